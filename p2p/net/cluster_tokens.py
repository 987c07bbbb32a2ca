"""ClusterTokens: checks tokens against the replicated state, so that every node of a cluster can verify them.

There are view tokens (view_token.py), and the admin token of the cluster. The state holds a slow, salted digest of it
(p2p/membership/admin_token.py). Where the state has one, orders to the cluster need this token, even at nodes that have
a different token or none.
"""

import asyncio
import hashlib
from collections.abc import Callable

from managers.state.cluster_state import ClusterState
from managers.state.ports import StateSource
from p2p.net.credentials import Credentials, Grant, Token, is_token
from p2p.net.principals import Principal
from p2p.net.view_token import may_view

SCRYPT = {"n": 1 << 14, "r": 8, "p": 1, "dklen": 32}  # 16 MiB and some 40 ms for each guess
SOURCE = "a request"


class ClusterTokens:
    """The tokens of a cluster, as one of its nodes sees them."""

    def __init__(
        self,
        credentials: Credentials | None = None,
        node: str = "",
        source: StateSource | None = None,
        wall: Callable[[], float] = lambda: 0.0,
    ) -> None:
        """`credentials` are those of this node; without a `source` it is in no cluster; `wall` gives unix seconds."""
        self._credentials = credentials or Credentials()
        self._node = node
        self._source = source
        self._wall = wall
        self._digests: dict[bytes, str] = {}  # of this node's token and of the cluster's, by a quick digest
        self._computing = asyncio.Lock()  # one at a time: each takes a core and memory

    @property
    def _own(self) -> Token | None:
        return self._credentials.admin

    def _state(self) -> ClusterState:
        return ClusterState() if self._source is None else self._source.state

    @property
    def has_admin_token(self) -> bool:
        """Whether the cluster has an admin token."""
        return self._state().admin_token is not None

    async def grant_of(self, text: str) -> Grant | None:
        """What a token allows that is not one of this node's; None for an unknown one."""
        if not is_token(text):
            return None
        if may_view(self._state(), text, self._wall()):
            return Grant(Principal.VIEWER, lambda: may_view(self._state(), text, self._wall()), Token(text, SOURCE))
        present = self._state().admin_token
        if present is None or self._state().is_guest(self._node) or await self.own_digest() == present.digest:
            return None
        return (
            Grant(Principal.ADMIN, lambda: self._is_current(present.digest), Token(text, SOURCE))
            if await self._hash_token(text) == present.digest
            else None
        )

    def _is_current(self, digest: str) -> bool:
        record = self._state().admin_token
        return record is not None and record.digest == digest

    async def accepts_admin_token(self, text: str | None) -> bool:
        """Whether the cluster accepts orders from a caller with this token, or with none."""
        present = self._state().admin_token
        return present is None or (text is not None and await self._hash_token(text) == present.digest)

    async def own_digest(self) -> str | None:
        """The digest of this node's admin token, if it has one."""
        return None if self._own is None else await self._hash_token(self._own.reveal())

    async def _hash_token(self, text: str) -> str:
        salt = self._state().cluster_id.encode()
        quick = hashlib.sha256(salt + text.encode()).digest()
        if quick not in self._digests:
            async with self._computing:
                slow = await asyncio.to_thread(hashlib.scrypt, text.encode(), salt=salt, **SCRYPT)
            digest, present = slow.hex(), self._state().admin_token
            is_own = self._own is not None and self._own.matches(text)
            if not is_own and (present is None or present.digest != digest):
                return digest  # wrong tokens are not remembered
            self._digests[quick] = digest
        return self._digests[quick]
