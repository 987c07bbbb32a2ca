"""ClusterTokens: checks tokens against the replicated state, so that every node of a cluster can verify them.

There are view tokens (view_token.py), and the admin token of the cluster. The state holds a slow, salted digest of it
as the name of a role: the node that holds the role has set the token (p2p/membership/admin_token.py). Where the state
has one, orders to the cluster need this token, even at nodes that have a different token or none.
"""

import asyncio
import hashlib
from collections.abc import Callable

from managers.state.cluster_state import ClusterState
from managers.state.members import RoleLease, is_guest
from managers.state.ports import StateSource
from p2p.net.credentials import Credentials, Grant, Token, is_token
from p2p.net.principals import Principal
from p2p.net.view_token import may_view

ADMIN_ROLE = "ADMIN_TOKEN."  # before the digest
SCRYPT = {"n": 1 << 14, "r": 8, "p": 1, "dklen": 32}  # 16 MiB and some 40 ms for each guess
SOURCE = "a request"


def admin_role(state: ClusterState) -> RoleLease | None:
    """The role whose name has the digest of the cluster's admin token; None if no admin token is set."""
    found = [it for name, it in state.roles.items() if name.startswith(ADMIN_ROLE)]
    return max(found, key=lambda it: it.seq, default=None)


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
        self._own = None if credentials is None else credentials.admin
        self._is_guest = is_guest(node)
        self._source = source
        self._wall = wall
        self._names: dict[bytes, str] = {}  # roles of this node's token and of the cluster's, by a quick digest
        self._computing = asyncio.Lock()  # one at a time: each takes a core and memory

    def _state(self) -> ClusterState:
        return ClusterState() if self._source is None else self._source.state

    @property
    def has_admin_token(self) -> bool:
        """Whether the cluster has an admin token."""
        return admin_role(self._state()) is not None

    async def grant_of(self, text: str) -> Grant | None:
        """What a token allows that is not one of this node's; None for an unknown one."""
        if not is_token(text):
            return None
        if may_view(self._state(), text, self._wall()):
            return Grant(Principal.VIEWER, lambda: may_view(self._state(), text, self._wall()), Token(text, SOURCE))
        present = admin_role(self._state())
        if present is None or self._is_guest or await self.own_role() == present.name:
            return None
        return Grant(Principal.ADMIN, token=Token(text, SOURCE)) if await self.role_of(text) == present.name else None

    async def takes_orders(self, text: str | None) -> bool:
        """Whether the cluster accepts orders from a caller with this token, or with none."""
        present = admin_role(self._state())
        return present is None or (text is not None and await self.role_of(text) == present.name)

    async def own_role(self) -> str | None:
        """The role that this node's admin token has, or would have."""
        return None if self._own is None else await self.role_of(self._own.reveal())

    async def role_of(self, text: str) -> str:
        """The name of the role for an admin token."""
        salt = self._state().cluster_id.encode()
        quick = hashlib.sha256(salt + text.encode()).digest()
        if quick not in self._names:
            async with self._computing:
                slow = await asyncio.to_thread(hashlib.scrypt, text.encode(), salt=salt, **SCRYPT)
            name = f"{ADMIN_ROLE}{slow.hex()}"
            is_own = self._own is not None and self._own.matches(text)
            if not is_own and name not in self._state().roles:
                return name  # wrong tokens are not remembered
            self._names[quick] = name
        return self._names[quick]
