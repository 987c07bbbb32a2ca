"""Creates view tokens, and checks them and the cluster's admin token against the replicated state.

A view token lets its holder see everything on any node's dashboard, but change nothing. It has a name and a secret.
The replicated state has its digest and expiry, so every node can check it.

The state holds a slow, salted digest of the admin token (p2p/membership/admin_token.py). Where the state has one,
admin requests to the cluster need this token, even at nodes that have a different token or none.
"""

import asyncio
import hashlib
import hmac
import secrets
from collections.abc import Callable

from managers.state.cluster_state import ClusterState
from managers.state.commands import AddViewToken
from managers.state.ports import StateSource
from managers.state.records.members import RENTER
from p2p.auth.node_key import encode_base64url
from p2p.auth.principals import Principal
from p2p.auth.token_credentials import AccessGrant, Credentials, SecretToken, is_well_formed_token

VIEW_TOKEN_PREFIX = "rrv1."  # noqa: S105
NAME_PREFIX = "guest."
NAME_BYTES = 4  # random bytes in a token's name (GUEST_NAME in managers/state/records/tokens.py)
SECRET_BYTES = 32
DOMAIN = b"ringrift-view/1\0"
SCRYPT = {"n": 1 << 14, "r": 8, "p": 1, "dklen": 32}  # 16 MiB and some 40 ms for each guess
SOURCE = "a request"


def make_view_token(until: float) -> tuple[AddViewToken, str]:
    """Create a view token that is valid until a time in unix seconds.

    Returns the command that adds the token to the state, and the token's text.
    """
    name = secrets.token_hex(NAME_BYTES)
    text = f"{VIEW_TOKEN_PREFIX}{name}.{encode_base64url(secrets.token_bytes(SECRET_BYTES))}"
    return AddViewToken(name=NAME_PREFIX + name, digest=_hash_view_token(text), expires_at=int(until)), text


def is_valid_view_token(state: ClusterState, text: str, now: float) -> bool:
    """Return whether a string is a view token that is valid now."""
    if not text.startswith(VIEW_TOKEN_PREFIX):
        return False
    name, _, _ = text.removeprefix(VIEW_TOKEN_PREFIX).partition(".")
    token = state.view_tokens.get(NAME_PREFIX + name)
    return token is not None and now < token.expires_at and hmac.compare_digest(token.digest, _hash_view_token(text))


class ClusterTokenVerifier:
    """Checks view tokens and the admin token against one node's copy of the replicated state."""

    def __init__(
        self,
        credentials: Credentials | None = None,
        node: str = "",
        source: StateSource | None = None,
        wall: Callable[[], float] = lambda: 0.0,
    ) -> None:
        """Create a verifier.

        `credentials` are this node's own tokens. A node without a `source` is in no cluster. `wall` returns unix
        seconds.
        """
        self._credentials = credentials or Credentials()
        self._node = node
        self._source = source
        self._wall = wall
        # Caches the slow digests of this node's and the cluster's token, by SHA-256.
        self._digests: dict[bytes, str] = {}
        self._hash_lock = asyncio.Lock()  # each slow hash takes a core and memory, so only one runs at a time

    @property
    def _cluster_state(self) -> ClusterState:
        return ClusterState() if self._source is None else self._source.state

    @property
    def has_admin_token(self) -> bool:
        """Whether the cluster has an admin token."""
        return self._cluster_state.admin_token is not None

    @property
    def has_renter(self) -> bool:
        """Whether a node of the cluster rents machines, or has done so."""
        return RENTER in self._cluster_state.roles

    async def authenticate(self, text: str) -> AccessGrant | None:
        """Return what a view token or the cluster's admin token allows, or None for an unknown token.

        The caller checks this node's own tokens first.
        """
        if not is_well_formed_token(text):
            return None
        token = SecretToken(text, SOURCE)
        if is_valid_view_token(self._cluster_state, text, self._wall()):
            return AccessGrant(
                Principal.VIEWER, lambda: is_valid_view_token(self._cluster_state, text, self._wall()), token
            )

        admin_token = self._cluster_state.admin_token
        if (
            admin_token is None
            or self._cluster_state.is_guest(self._node)
            or await self.hash_own_admin_token() == admin_token.digest
        ):
            return None
        if await self._hash_token(text) != admin_token.digest:
            return None
        return AccessGrant(Principal.ADMIN, lambda: self._is_admin_token_digest(admin_token.digest), token)

    def _is_admin_token_digest(self, digest: str) -> bool:
        record = self._cluster_state.admin_token
        return record is not None and record.digest == digest

    async def accepts_admin_token(self, text: str | None) -> bool:
        """Return whether the cluster accepts admin requests from a caller with this token, or with none."""
        admin_token = self._cluster_state.admin_token
        return admin_token is None or (text is not None and await self._hash_token(text) == admin_token.digest)

    async def hash_own_admin_token(self) -> str | None:
        """Return the digest of this node's admin token, if it has one."""
        return None if self._credentials.admin is None else await self._hash_token(self._credentials.admin.reveal())

    async def _hash_token(self, text: str) -> str:
        salt = self._cluster_state.cluster_id.encode()
        cache_key = hashlib.sha256(salt + text.encode()).digest()
        if cache_key not in self._digests:
            async with self._hash_lock:
                scrypt_hash = await asyncio.to_thread(hashlib.scrypt, text.encode(), salt=salt, **SCRYPT)
            digest = scrypt_hash.hex()
            admin_token = self._cluster_state.admin_token
            is_own = self._credentials.admin is not None and self._credentials.admin.matches(text)
            if not is_own and (admin_token is None or admin_token.digest != digest):
                return digest  # wrong tokens are not remembered
            self._digests[cache_key] = digest
        return self._digests[cache_key]


def _hash_view_token(text: str) -> str:
    return encode_base64url(hashlib.sha256(DOMAIN + text.encode("utf-8", "surrogatepass")).digest())
