"""View tokens: the holder may see everything on any node's dashboard, but change nothing.

A token has a name and a secret. In the replicated state it is an invitation that nobody can accept, because it has a
digest of the token in place of a public key. So every node can check the token, whichever node created it. It expires
like other invitations, and removing its member revokes it. All of that also works with voters of earlier versions.
"""

import hashlib
import hmac
import secrets

from managers.state.cluster_state import ClusterState
from managers.state.commands import Join
from managers.state.members import Member, is_invitation
from p2p.net.node_key import encode_base64url

HEAD = "rrv1."
GUEST = "guest."
NAME_BYTES = 4  # random ones (managers/state/members.py: GUEST)
SECRET_BYTES = 32
DOMAIN = b"ringrift-view/1\0"


def make_view_token(until: float) -> tuple[Join, str]:
    """Make a token that is valid until a time (unix seconds); the command that adds it to the state, and its text."""
    name = secrets.token_hex(NAME_BYTES)
    text = f"{HEAD}{name}.{encode_base64url(secrets.token_bytes(SECRET_BYTES))}"
    record = Join(node=f"{GUEST}{name}", session=int(until), cores=0, public_key=_digest(text), spot=False)
    return record, text


def is_view_token(member: Member) -> bool:
    """Whether a member of the state is a view token; invited machines count as spot nodes."""
    return is_invitation(member) and not member.spot


def may_view(state: ClusterState, text: str, now: float) -> bool:
    """Whether a string is a view token that is valid now."""
    if not text.startswith(HEAD):
        return False
    member = state.members.get(f"{GUEST}{text.removeprefix(HEAD).partition('.')[0]}")
    if member is None or not is_view_token(member) or member.session <= now:
        return False
    return hmac.compare_digest(member.public_key, _digest(text))


def _digest(text: str) -> str:
    return encode_base64url(hashlib.sha256(DOMAIN + text.encode("utf-8", "surrogatepass")).digest())
