"""The interface between the HTTP handlers and a running node: what they can read, and the orders they can give."""

import asyncio
from collections.abc import Callable, Mapping, Sequence

from config.schema import Settings
from managers.cluster.sightings import Seen
from managers.deciders.decision import Wait
from managers.deciders.room import NodeCapacity
from managers.events.event_journal import EventJournal
from managers.pipeline import Pipeline
from managers.report.curves import Sample
from managers.report.status import JobActivity, work_of
from managers.report.status_board import StatusBoard
from managers.report.status_records import Status
from managers.runtime.health import Health
from managers.runtime.limited_wait import wait_while_possible
from managers.runtime.node_folder import NodeFolder
from managers.runtime.service import ServiceStatus
from managers.runtime.supervisor import Supervisor
from managers.state.cluster_state import ClusterState, Result
from managers.state.commands import Cancel, HaltAll, ResumeAll
from p2p.net.principals import Principal
from ringrift_core.errors import StorageError
from ringrift_core.registry import ModelRegistry

ADMIN = Principal.ADMIN.value  # recorded in the replicated state as who gave a command
ORDER_S = 2.5  # to write a halt; the user gets an answer within 3 s even if there is no majority
SETTLE_S = 0.05  # after a service was started, before its state is reported
SERVICE_S = 30.0  # for a service, and those that need it, to stop


class NodeFacade:
    """A node as the handlers see it."""

    def __init__(
        self,
        pipeline: Pipeline,
        board: StatusBoard,
        supervisor: Callable[[], Supervisor | None],
        provenance: Mapping[str, str],
    ) -> None:
        self._pipeline = pipeline
        self._board = board
        self._supervisor = supervisor
        self._provenance = provenance

    async def freshen(self) -> None:
        """Rebuild the status if it is older than a second."""
        await self._board.freshen()

    def samples(self, game: str) -> tuple[Sample, ...]:
        """How a configuration has developed since this node started."""
        return self._board.samples(game)

    @property
    def status(self) -> Status:
        """The latest status."""
        return self._board.status

    @property
    def content(self) -> bytes:
        """The latest status as JSON."""
        return self._board.content

    @property
    def state(self) -> ClusterState:
        """The replicated state now."""
        return self._board.state

    @property
    def uptime_s(self) -> float:
        """Seconds since this node started."""
        return self._board.uptime_s

    @property
    def settings(self) -> Settings:
        """The settings that the node uses."""
        return self._pipeline.node.settings

    @property
    def provenance(self) -> Mapping[str, str]:
        """Where each setting comes from, by path."""
        return self._provenance

    @property
    def registry(self) -> ModelRegistry:
        """The registry of the nets on this node."""
        return self._pipeline.node.installer.registry

    @property
    def journal(self) -> EventJournal:
        """The latest events."""
        return self._pipeline.journal

    @property
    def work(self) -> Mapping[str, JobActivity]:
        """The jobs that run, as far as this node knows."""
        return work_of(self._pipeline)

    @property
    def silent(self) -> Mapping[str, str]:
        """Other nodes whose heartbeats are missing, and for how long."""
        return self._pipeline.node.silent

    @property
    def known_nodes(self) -> Seen:
        """What this node knows about the others."""
        return self._board.known_nodes()

    @property
    def doubted(self) -> Mapping[str, str]:
        """Members that may neither train nor judge for now, and why."""
        return self._pipeline.node.membership.reliance.doubted

    @property
    def unfit(self) -> Mapping[str, str]:
        """Nodes that get no jobs, and why."""
        return self._pipeline.node.unfit

    @property
    def machines(self) -> Mapping[str, NodeCapacity]:
        """Memory and GPUs that nodes have for jobs, as far as this one knows."""
        return self._pipeline.node.machines

    @property
    def waits(self) -> Sequence[Wait]:
        """What is not done now, and why; only the leader decides anything."""
        return self._pipeline.node.waits

    @property
    def folder(self) -> NodeFolder:
        """The node's data folder."""
        return self._pipeline.node.folder

    def baseline_elo(self, game: str) -> float | None:
        """The Elo that was set as the baseline of a champion; reads the disk."""
        return self._pipeline.rollback.baseline_elo(game)

    def runs_here(self, job: str) -> bool:
        """Whether a job has a process on this node, or is about to get one."""
        return job in self._pipeline.node.jobs.running

    def clock(self) -> float:
        """Unix seconds by the node's own clock, which never goes backward."""
        return self._pipeline.node.clock()

    def health(self) -> Health:
        """The health of the node now."""
        return self._board.health()

    async def halt(self, reason: str) -> Result:
        """Stop all jobs and start no others; StorageError if that cannot be written now."""
        return await self._written(HaltAll(by=ADMIN, reason=reason))

    async def resume(self) -> Result:
        """End a halt; StorageError if that cannot be written now."""
        return await self._written(ResumeAll(by=ADMIN))

    async def cancel(self, job: str, reason: str) -> Result:
        """Cancel a job permanently; StorageError if that cannot be written now."""
        return await self._written(Cancel(job=job, reason=reason))

    async def _written(self, body: HaltAll | ResumeAll | Cancel) -> Result:
        work, consensus = self._pipeline.node.proposer("ADMIN").propose(body), self._pipeline.consensus
        try:
            return await wait_while_possible(work, lambda: consensus.write_problem, ORDER_S)
        except TimeoutError as error:
            raise StorageError(
                f"the {body.kind} command could not be saved in time ({error}); it may still take effect, but try "
                "again to be sure"
            ) from None

    def daemons(self) -> Mapping[str, ServiceStatus]:
        """The status of all services, by name."""
        return {name: status for supervisor in self._supervisors() for name, status in supervisor.status().items()}

    async def start(self, name: str) -> None:
        """Start a service; RulesError if it cannot be started."""
        self._supervisor_of(name).start(name)
        await asyncio.sleep(SETTLE_S)

    async def stop(self, name: str) -> None:
        """Stop a service and those that depend on it; TimeoutError if one does not stop within SERVICE_S."""
        async with asyncio.timeout(SERVICE_S):
            await self._supervisor_of(name).stop(name)

    def _supervisors(self) -> list[Supervisor]:
        shell = self._supervisor()
        return [self._pipeline.supervisor, *([] if shell is None else [shell])]

    def _supervisor_of(self, name: str) -> Supervisor:
        own = self._pipeline.supervisor
        return next((it for it in self._supervisors() if name in it.status()), own)
