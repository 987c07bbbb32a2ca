"""View tokens: the holder may see everything on any node's dashboard, but change nothing.

A token has a name and a secret. The replicated state has its digest and expiry, so every node can check it.
"""

import hashlib
import hmac
import secrets

from managers.state.cluster_state import ClusterState
from managers.state.commands import AddViewToken
from p2p.net.node_key import encode_base64url

VIEW_TOKEN_PREFIX = "rrv1."
NAME_PREFIX = "guest."
NAME_BYTES = 4  # random ones (managers/state/records/tokens.py: GUEST_NAME)
SECRET_BYTES = 32
DOMAIN = b"ringrift-view/1\0"


def make_view_token(until: float) -> tuple[AddViewToken, str]:
    """Make a token that is valid until a time (unix seconds); the command that adds it to the state, and its text."""
    name = secrets.token_hex(NAME_BYTES)
    text = f"{VIEW_TOKEN_PREFIX}{name}.{encode_base64url(secrets.token_bytes(SECRET_BYTES))}"
    return AddViewToken(name=NAME_PREFIX + name, digest=_hash_view_token(text), expires_at=int(until)), text


def is_valid_view_token(state: ClusterState, text: str, now: float) -> bool:
    """Whether a string is a view token that is valid now."""
    if not text.startswith(VIEW_TOKEN_PREFIX):
        return False
    token = state.view_tokens.get(f"{NAME_PREFIX}{text.removeprefix(VIEW_TOKEN_PREFIX).partition('.')[0]}")
    return token is not None and now < token.expires_at and hmac.compare_digest(token.digest, _hash_view_token(text))


def _hash_view_token(text: str) -> str:
    return encode_base64url(hashlib.sha256(DOMAIN + text.encode("utf-8", "surrogatepass")).digest())
