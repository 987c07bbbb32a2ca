"""LocalNode: this node in one session: its identity, machine and jobs, the replicated state, and the other members.

It is built first, and starts nothing. The file exchange, the pipeline and the services of p2p are built on it.
"""

import logging
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field

import numpy as np

from managers.cluster.contacts import GossipView
from managers.cluster.forwarded_conditions import collect_member_conditions
from managers.cluster.heartbeat_table import NodeReport, reported_capacities
from managers.cluster.membership import Membership
from managers.cluster.self_description import OwnMemberFields, build_node_report
from managers.cluster.usage_records import GpuEfficiency
from managers.deciders.scheduling.free_capacity import ReportedCapacity
from managers.events.event_router import EventRouter
from managers.events.publishers import NodeEventPublisher, ServiceEventPublisher
from managers.jobs.gpu.allocator import GpuAllocator
from managers.jobs.gpu.slow_modes import GpuSlowModeTracker
from managers.jobs.job_manager import JobManager, NodeIdentity, OnReport
from managers.machine.local_machine import LocalMachine
from managers.machine.node_folder import NodeFolder
from managers.machine.node_pause import NodePause
from managers.promotion.installer import ModelInstaller
from managers.runtime.cancellation import await_unless_impossible
from managers.runtime.circuit_breaker import CircuitBreaker
from managers.runtime.clock import SteadyClock
from managers.runtime.condition import Condition, ConditionRegistry, ConditionType
from managers.runtime.duties import DutyRegistry
from managers.runtime.live_settings import LiveSettings
from managers.runtime.service import Service, ServiceStatus
from managers.runtime.supervisor import Supervisor
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import CommandPayload
from managers.state.exclusive_role import ExclusiveRole
from managers.state.leadership_claim import Leadership
from managers.state.ports import JobMessage, Launcher, LeaderAwareConsensus
from managers.state.proposer import Clock, Proposer
from managers.state.records.jobs import Job
from ringrift_core.config.schema import Settings
from ringrift_core.errors import StorageError

WRITE_TIMEOUT_S = 2.5  # timeout of an admin's write, so that the user gets a response within 3 s even without a quorum

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class LocalObservations:
    """What the services of this node have observed and the replicated state does not hold."""

    waits: dict[str, tuple[Condition, ...]] = field(default_factory=dict)  # by controller
    champion_files: tuple[Condition, ...] = ()  # canonical files that are not the champions
    silent_s: Mapping[str, float] = field(default_factory=dict)  # by silent member; set while leading
    voter_change_wait: str = ""  # set while leading: what a change of voters waits for
    state_risks: tuple[Condition, ...] = ()  # what endangers the state of the cluster
    settings_conflicts: tuple[Condition, ...] = ()  # local settings that differ from those in force
    better_leader: str | None = None  # set while leading: the voter that should lead in this node's place
    probe_results: Mapping[str, str] = field(default_factory=dict)  # set while leading: probe outcomes by silent node
    gpu_efficiency: GpuEfficiency | None = None  # set while leading


@dataclass(frozen=True, slots=True)
class NodeSession:
    """One session of a node: its member record, its clock and its events."""

    own: OwnMemberFields
    clock: Clock
    router: EventRouter
    check_clock: Callable[[], Awaitable[None]] | None = None  # raises StorageError if the clock must not date commands


class LocalNode:
    """What all parts of a node share."""

    def __init__(
        self,
        settings: LiveSettings,
        folder: NodeFolder,
        run: NodeSession,
        consensus: LeaderAwareConsensus[ClusterState, CommandResult],
        launcher: Launcher,
        gossip: GossipView,
        breaker: CircuitBreaker,
    ) -> None:
        """`breaker` guards this node's calls to other nodes."""
        self.name = settings.local.node.node_id
        self.session = run.own.session
        self.live_settings = settings
        self.folder = folder
        self.consensus = consensus
        self.launcher = launcher
        self.own_record = run.own
        self.clock = run.clock
        self.check_clock = run.check_clock
        self.router = run.router
        self._breaker = breaker
        self._proposers: dict[str, Proposer] = {}
        self.report_listeners: list[OnReport] = []  # called with every report of every job; they must not raise
        self.status = LocalObservations()
        self.conditions = ConditionRegistry(run.clock)
        self.duties = DutyRegistry(self.conditions, run.clock, self.name)
        self.supervisors: list[Supervisor] = []  # first the pipeline's supervisor, then that of the services around it

        identity = NodeIdentity(self.name, self.session, run.own.is_guest)
        self.events = NodeEventPublisher(run.router, self.name, time.monotonic)
        self.leadership = Leadership(consensus, self.name, self.session)
        self.machine = LocalMachine(NodePause(run.clock))
        gpus = GpuAllocator(self.machine.gpus)
        self.jobs = JobManager(identity, settings, folder, launcher, self.proposer, self._on_job_report, gpus)
        self.membership = Membership(identity, settings, self.jobs, self.machine, self.leadership, gossip)
        self.installer = ModelInstaller(settings, folder)
        self._fallbacks = GpuSlowModeTracker(self.name, time.monotonic)
        self.conditions.add_source(self._fallbacks.active_warnings)

    # ---- settings ----

    @property
    def settings(self) -> Settings:
        """The effective settings now; cluster-wide values change while the node runs, so do not keep them."""
        return self.live_settings.current

    @property
    def games(self) -> tuple[str, ...]:
        """The games of the cluster, as far as this node knows."""
        return self.settings.games

    # ---- the replicated state ----

    @property
    def state(self) -> ClusterState:
        """The replicated state now."""
        return self.consensus.state

    @property
    def is_leader(self) -> bool:
        """Whether this node is the leader and may decide."""
        return self.leadership.is_leader

    def is_write_blocked(self) -> bool:
        """Whether this node cannot write to the replicated state now, as without a leader or a quorum."""
        return bool(self.consensus.write_problem)

    def proposer(self, name: str) -> Proposer:
        """Return the shared proposer with this client name. Attempts of jobs get a new one, which is not kept."""
        proposer = self._proposers.get(name) or self._create_proposer(name, None)
        return proposer if name.startswith("jobs/") else self._proposers.setdefault(name, proposer)

    def leader_proposer(self, name: str) -> Proposer:
        """A proposer for a leader's decisions: the state refuses its commands once their epoch has ended."""
        if name not in self._proposers:
            self._proposers[name] = self._create_proposer(name, self.leadership)
        return self._proposers[name]

    async def write(self, body: CommandPayload) -> CommandResult:
        """Write a user's command to the replicated state; StorageError if that is impossible now."""
        work = self.proposer("ADMIN").propose(body)
        try:
            return await await_unless_impossible(work, lambda: self.consensus.write_problem, WRITE_TIMEOUT_S)
        except TimeoutError as error:
            raise StorageError(
                f"the {body.kind} command could not be saved in time ({error}); it may still take effect, but try "
                "again to be sure"
            ) from None

    def role(self, name: str) -> ExclusiveRole:
        """An exclusive role of the cluster, for work of this node."""
        propose = self.proposer(name).propose_once
        return ExclusiveRole(name, self.name, self.session, self.consensus, propose, self.clock)

    def observe_peer_time(self, peer_time: float) -> None:
        """Record the timestamp of another node's command; it may confirm that this node's clock has missed a pause."""
        step_s = self.clock.catch_up_with_peer(peer_time) if isinstance(self.clock, SteadyClock) else 0.0
        if step_s:
            logger.warning("this machine was suspended or its clock was corrected: skipping ahead %.0f s", step_s)

    def _create_proposer(self, name: str, leadership: Leadership | None) -> Proposer:
        client = f"{self.name}/{self.session}/{name}"
        return Proposer(self.consensus, client, self.clock, leadership, check_clock=self.check_clock)

    # ---- services ----

    def create_supervisor(self, services: Sequence[Service]) -> Supervisor:
        """Create a supervisor for some of this node's services; `async with` runs them."""
        rng = np.random.default_rng(self.session)
        events = ServiceEventPublisher(self.router, self.name)
        self.supervisors.append(Supervisor(services, rng, on_change=events))
        return self.supervisors[-1]

    @property
    def service_statuses(self) -> dict[str, ServiceStatus]:
        """The status of all services, by name."""
        return {name: status for supervisor in self.supervisors for name, status in supervisor.status().items()}

    # ---- machines and jobs, as far as this node knows ----

    @property
    def silent_nodes(self) -> Mapping[str, str]:
        """Other nodes that have been silent for a full lease period, each with a message saying for how long."""
        return self.membership.silent_reasons(self.state, self.membership.stall_adjusted_now(time.monotonic()))

    @property
    def down_nodes(self) -> Mapping[str, str]:
        """The nodes that are shown as down: the silent ones, and those whose outage was reported before that."""
        outages = (condition for condition in self.conditions.active if condition.type is ConditionType.NODE_DOWN)
        return {**{outage.node: "not responding" for outage in outages}, **self.silent_nodes}

    @property
    def unfit_nodes(self) -> Mapping[str, str]:
        """Nodes that get no jobs now, and why."""
        return self.membership.unfit_nodes(self.state, self.membership.stall_adjusted_now(time.monotonic()))

    @property
    def report(self) -> NodeReport:
        """This node's machine, jobs and installed champions now."""
        progress = self.membership.own_job_progress()
        installed = self.installer.installed
        return build_node_report(self.session, self.machine, self.jobs, progress, installed, self._breaker)

    @property
    def reports(self) -> Mapping[str, NodeReport]:
        """The report of this node and, while it leads, the latest of the others."""
        return {**self.membership.reports, self.name: self.report}

    @property
    def member_conditions(self) -> tuple[Condition, ...]:
        """The conditions that the other live members have reported; only the leader has them."""
        return tuple(collect_member_conditions(self.state, self.membership.reports, self.silent_nodes))

    @property
    def machines(self) -> Mapping[str, ReportedCapacity]:
        """The free memory, GPUs and running jobs of each node in `reports`."""
        return reported_capacities(self.reports)

    @property
    def wait_conditions(self) -> tuple[Condition, ...]:
        """What every controller waits for, and why."""
        return tuple(wait for waits in self.status.waits.values() for wait in waits)

    def _on_job_report(self, job: Job, report: JobMessage) -> None:
        self.events.publish_progress(job, report)
        if (running := self.jobs.running.get(job.id)) is not None and running.gpus:
            self._fallbacks.record_report(job.id, report)
        for listener in self.report_listeners:
            listener(job, report)
