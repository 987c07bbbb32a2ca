"""ExclusiveRole: work that only one node does at a time, namely the node that holds the role's lease."""

from collections.abc import Awaitable, Callable

from managers.state.cluster_state import CommandResult
from managers.state.commands import CommandPayload, TakeRole, YieldRole
from managers.state.ports import StateSource
from managers.state.proposer import Clock
from managers.state.records.members import RoleLease
from ringrift_core.errors import StorageError

LEASE_S = 400.0
RENEW_BEFORE_S = 300.0  # a lease that ends sooner is renewed

WriteCommand = Callable[[CommandPayload], Awaitable[CommandResult]]  # StorageError while the state cannot be written


class ExclusiveRole:
    """A role in the replicated state, as one session of a node sees it."""

    def __init__(
        self, name: str, node: str, session: int, source: StateSource, write: WriteCommand, clock: Clock
    ) -> None:
        self._name = name
        self._node = node
        self._session = session
        self._source = source
        self._write = write
        self._clock = clock

    @property
    def lease(self) -> RoleLease | None:
        """The latest lease, which may have ended; None before the first."""
        return self._source.state.roles.get(self._name)

    @property
    def other_holder(self) -> str | None:
        """The other node that has the role now; None if there is none."""
        lease = self.lease
        if lease is None or lease.node == self._node or lease.until <= self._clock():
            return None
        return lease.node

    async def acquire(self) -> str:
        """Take the role, or renew its lease if that is due. Return the reason for a failure, or "" on success."""
        lease = self.lease
        now = self._clock()
        is_own = lease is not None and (lease.node, lease.session) == (self._node, self._session)
        if lease is not None and is_own and lease.until - now >= RENEW_BEFORE_S:
            return ""
        claim = TakeRole(role=self._name, node=self._node, session=self._session, lease_s=LEASE_S)
        return await self._try_write(claim)

    async def release(self) -> None:
        """Give up the role. If that cannot be written, other nodes have to wait until the lease ends."""
        await self._try_write(YieldRole(role=self._name, node=self._node, session=self._session))

    async def _try_write(self, payload: CommandPayload) -> str:
        try:
            return (await self._write(payload)).reason
        except StorageError as error:
            return str(error)
