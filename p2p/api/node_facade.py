"""The interface between the HTTP handlers and a running node: what they can read, and the orders they can give."""

import asyncio
from collections.abc import Mapping, Sequence

from managers.cluster.net_reports import NetReports
from managers.cluster.sightings import Seen
from managers.deciders.decision import Wait
from managers.deciders.room import NodeCapacity
from managers.pipeline import Pipeline
from managers.report.curves import Sample
from managers.report.status import JobActivity, work_of
from managers.report.status_board import StatusBoard
from managers.report.status_records import Status
from managers.runtime.health import Health
from managers.runtime.service import ServiceStatus
from managers.runtime.supervisor import Supervisor
from managers.state.cluster_state import ClusterState, Result
from managers.state.commands import Body, Cancel, HaltAll, ResumeAll
from p2p.net.principals import Principal

ADMIN = Principal.ADMIN.value  # recorded in the replicated state as who gave a command
SETTLE_S = 0.05  # after a service was started, before its state is reported
SERVICE_S = 30.0  # for a service, and those that need it, to stop


class NodeFacade:
    """A node as the handlers see it."""

    def __init__(self, pipeline: Pipeline, board: StatusBoard, provenance: Mapping[str, str]) -> None:
        """`provenance` says where each setting comes from, by path."""
        node = pipeline.node
        self._node, self._pipeline, self._board = node, pipeline, board
        self.settings, self.provenance, self.folder, self.clock = node.settings, provenance, node.folder, node.clock
        self.consensus, self.membership, self.journal = node.consensus, node.membership, pipeline.journal
        self.installer, self.registry, self.intake = node.installer, node.installer.registry, pipeline.intake
        self.promotion, self.rollback = pipeline.promotion, pipeline.rollback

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
        return self._node.state

    @property
    def uptime_s(self) -> float:
        """Seconds since this node started."""
        return self._board.uptime_s

    @property
    def leads(self) -> bool:
        """Whether this node is the leader."""
        return self._node.leads

    @property
    def net_reports(self) -> NetReports:
        """What all nodes report of the champions' nets."""
        return self._pipeline.net_reports

    @property
    def work(self) -> Mapping[str, JobActivity]:
        """The jobs that run, as far as this node knows."""
        return work_of(self._pipeline)

    @property
    def silent(self) -> Mapping[str, str]:
        """Other nodes whose heartbeats are missing, and for how long."""
        return self._node.silent

    @property
    def known_nodes(self) -> Seen:
        """What this node knows about the others."""
        return self._board.known_nodes()

    @property
    def doubted(self) -> Mapping[str, str]:
        """Members that may neither train nor judge for now, and why."""
        return self._node.membership.reliance.doubted

    @property
    def unfit(self) -> Mapping[str, str]:
        """Nodes that get no jobs, and why."""
        return self._node.unfit

    @property
    def machines(self) -> Mapping[str, NodeCapacity]:
        """Memory and GPUs that nodes have for jobs, as far as this one knows."""
        return self._node.machines

    @property
    def waits(self) -> Sequence[Wait]:
        """What is not done now, and why; only the leader decides anything."""
        return self._node.waits

    def baseline_elo(self, game: str) -> float | None:
        """The Elo that was set as the baseline of a champion; reads the disk."""
        return self.rollback.baseline_elo(game)

    def runs_here(self, job: str) -> bool:
        """Whether a job has a process on this node, or is about to get one."""
        return job in self._node.jobs.running

    def health(self) -> Health:
        """The health of the node now."""
        return self._board.health()

    async def halt(self, reason: str) -> Result:
        """Stop all jobs and start no others; StorageError if that cannot be written now."""
        return await self.write(HaltAll(by=ADMIN, reason=reason))

    async def resume(self) -> Result:
        """End a halt; StorageError if that cannot be written now."""
        return await self.write(ResumeAll(by=ADMIN))

    async def cancel(self, job: str, reason: str) -> Result:
        """Cancel a job permanently; StorageError if that cannot be written now."""
        return await self.write(Cancel(job=job, reason=reason))

    async def write(self, body: Body) -> Result:
        """Write an order to the replicated state; StorageError if that is impossible now."""
        return await self._node.write(body)

    async def train(self, game: str, size: str | None) -> Result:
        """Queue a training run now; `size` is that of a new net."""
        order = self._pipeline.training.dispatch_training_job(self.state, game, size)
        return await self._node.proposer("TRAINING").propose_once(order)

    def daemons(self) -> Mapping[str, ServiceStatus]:
        """The status of all services, by name."""
        return self._node.services

    async def start(self, name: str) -> None:
        """Start a service; RulesError if it cannot be started."""
        self._supervisor_of(name).start(name)
        await asyncio.sleep(SETTLE_S)

    async def stop(self, name: str) -> None:
        """Stop a service and those that depend on it; TimeoutError if one does not stop within SERVICE_S."""
        async with asyncio.timeout(SERVICE_S):
            await self._supervisor_of(name).stop(name)

    def _supervisor_of(self, name: str) -> Supervisor:
        return next((it for it in self._node.supervisors if name in it.status()), self._pipeline.supervisor)
