"""Pipeline: builds the managers of one node around its consensus, launcher and data folder, and runs them as services.

    async with Pipeline(settings, folder, run, consensus, launcher) as pipeline: ...

One Supervisor runs every service, under the name that users know. Controllers run on every state change and also at
fixed intervals, so a lost notification cannot stall them. They act only by proposing commands to the state. Events are
for people and external subscribers: no service here subscribes to them.
"""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Set
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from functools import partial
from types import TracebackType
from typing import Self

import numpy as np

from config.schema import Settings
from managers.cluster.machine_records import MachineReport
from managers.cluster.membership import Membership
from managers.cluster.net_reports import AwaitedNet, NetReports
from managers.cluster.own_record import OwnRecord, join_of
from managers.cluster.sightings import machine_of, short
from managers.deciders.curriculum import curriculum_weights
from managers.deciders.decision import Decision, Wait
from managers.deciders.dispatcher import Dispatcher
from managers.deciders.feedback_loop_controller import FeedbackLoopController
from managers.deciders.gauntlet_parts import Ahead, ahead_of
from managers.deciders.gauntlet_splitter import GauntletSplitter
from managers.deciders.lost_nets import lost_findings, without_lost
from managers.deciders.promotion_controller import PromotionController
from managers.deciders.queue_populator import QueuePopulator
from managers.deciders.rollback_manager import RollbackManager
from managers.deciders.room import NodeCapacity
from managers.deciders.selfplay_scheduler import SelfplayScheduler
from managers.deciders.shadow_tournament import ShadowTournament
from managers.deciders.training_coordinator import TrainingCoordinator
from managers.deciders.voter_policy import VoterPolicy, better_leader, waits_for
from managers.deciders.witnesses import Withdrawn
from managers.events.event_router import EventRouter
from managers.events.node_events import NodeEvents
from managers.events.service_events import ServiceEvents
from managers.jobs.data_counter import DataCounter, MissingShards, all_announced, no_guests
from managers.jobs.distillation import Distillation
from managers.jobs.gpu_grants import GpuGrants
from managers.jobs.gpu_use import gpu_use_of
from managers.jobs.job_manager import JobManager, NodeIdentity, OnReport
from managers.jobs.own_selfplay import OwnSelfplay
from managers.promotion.evidence import Evidence
from managers.promotion.first_nets import FirstNets
from managers.promotion.manual_promotion import ManualPromotion
from managers.promotion.manual_rollback import ManualRollback
from managers.promotion.model_installer import ModelInstaller
from managers.promotion.net_intake import Fetch, NetIntake, fetch_nothing
from managers.runtime.every import every
from managers.runtime.finding import FINE, Finding
from managers.runtime.gpu_probe import Gpu, own_probe
from managers.runtime.machine_lacks import Lack
from managers.runtime.node_folder import NodeFolder
from managers.runtime.node_pause import NodePause
from managers.runtime.resource_watch import Resources, ResourceWatch
from managers.runtime.service import Beat, Service
from managers.runtime.supervisor import Supervisor
from managers.state.cluster_role import ClusterRole
from managers.state.cluster_state import ClusterState, Result, TransitionKind
from managers.state.commands import Body
from managers.state.jobs import Job, JobStatus
from managers.state.leadership import Leadership
from managers.state.learners import DataCount
from managers.state.members import DISTILLATION_LEADER, is_guest
from managers.state.ports import JobInputs, Launcher, LedConsensus, NoJobInputs, Report
from managers.state.proposer import Clock, Proposer
from ringrift_core.errors import RingriftError, StorageError

PASS_S = 1.0  # between two passes of a controller while the state does not change
PASS_LEAST_S = 0.05  # between two passes while it changes often
TOGETHER_MAX = 128  # commands of a decision that the leader proposes at the same time
REST_S = 5.0  # between checks of the disk while the node is idle; also how long it must be idle
MEASURE_S = 4.0  # between two measurements of the machine: one for each heartbeat
STEP_TIMEOUT_S = 120.0  # for one pass; disks are slow at times
ROLLBACK_S = 5.0  # between two evaluations of the canary games; each costs some milliseconds
CHECK_S = 30.0  # between two checks of the canonical files against the champions' digests
CLEAN_S = 300.0  # between two clean-ups of job folders, and of unfinished files

# A node's duty: the services that it runs without being asked
REQUESTS = frozenset({"AUTO_PROMOTION"})  # only of nets that people submit
EVALUATION = frozenset({"FEEDBACK_LOOP", "SHADOW_TOURNAMENT", "AUTO_PROMOTION", "ROLLBACK"})
EVERYTHING = EVALUATION | {
    "QUEUE_POPULATOR", "TRAINING_COORDINATOR", "FIRST_NETS", "DATA_COUNTER", "OWN_SELFPLAY", "DISTILLATION",
}  # fmt: skip
QUEUED_BY = {  # without the service, jobs of the kind stay in the queue
    "selfplay": "QUEUE_POPULATOR", "training": "TRAINING_COORDINATOR", "canary": "SHADOW_TOURNAMENT",
}  # fmt: skip

logger = logging.getLogger(__name__)
Decide = Callable[[ClusterState, float], Decision]
Look = Callable[[], Awaitable[None]]


@dataclass(slots=True)
class LocalStatus:
    """What only this node knows and the replicated state does not hold: waits, findings, the machine's resources."""

    waits: dict[str, tuple[Wait, ...]] = field(default_factory=dict)  # by controller
    findings: tuple[Finding, ...] = ()
    resources: Resources | None = None
    write_problem: str = ""  # why the state cannot be written; "" when it can
    silent_s: Mapping[str, float] = field(default_factory=dict)  # by silent member; set while leading
    voters_wait: str = ""  # set while leading: what a change of voters waits for
    dangers: tuple[Finding, ...] = ()  # what endangers the state of the cluster
    better_leader: str | None = None  # set while leading: the voter that should lead in this node's place
    stored_lacks: tuple[Lack, ...] = ()  # what this machine lacks by what the node has stored over time
    probed: Mapping[str, str] = field(default_factory=dict)  # set while leading: what silent nodes do when asked


@dataclass(frozen=True, slots=True)
class NodeRun:
    """One session of a node: its member record, its clock and its events."""

    own: OwnRecord
    clock: Clock
    router: EventRouter


@dataclass(frozen=True, slots=True)
class SharedFiles:
    """What the exchange of files with other nodes does for the managers (p2p/exchange); by default there are none."""

    inputs: JobInputs = field(default_factory=NoJobInputs)
    fetch_net: Fetch = fetch_nothing
    announced: Callable[[str], Set[str] | None] = all_announced  # shards that enough nodes hold
    guests: Callable[[str], Mapping[str, DataCount]] = no_guests  # what guests have made, as far as this node counts it
    accused: Callable[[], Mapping[str, str]] = dict  # guests that have not played as they say, and what is wrong
    withdrawn: Withdrawn = dict
    missing: Callable[[], tuple[MissingShards, ...]] = tuple
    champions: Callable[[], Mapping[str, Mapping[str, str]]] = dict  # digests by node and configuration
    awaited: Callable[[], Mapping[str, Mapping[str, AwaitedNet]]] = dict  # champions to install, by node and digest
    lost: Callable[[], Set[str]] = frozenset  # nets that no node can send


ALONE = SharedFiles()


class Pipeline:
    """The learning loop of one node; `async with` runs it, leaving it stops all jobs and gives them back."""

    def __init__(
        self,
        settings: Settings,
        folder: NodeFolder,
        run: NodeRun,
        consensus: LedConsensus[ClusterState, Result],
        launcher: Launcher,
        files: SharedFiles = ALONE,
        duty: frozenset[str] = EVERYTHING,
    ) -> None:
        node, session = settings.node.node_id, run.own.session
        self.settings = settings
        self.folder = folder
        self.consensus = consensus
        self.duty, self._files = duty, files
        self.own_record, self.clock, self.router, self.journal = run.own, run.clock, run.router, run.router.journal
        self.events = NodeEvents(run.router, node, time.monotonic)
        self.report_listeners: list[OnReport] = []  # called with every report of every job; they must not raise
        self.identity = NodeIdentity(node, session)
        self.leadership = Leadership(consensus, node, session)
        self._proposers: dict[str, Proposer] = {}
        self._wakes: set[asyncio.Event] = set()
        self._was_member = False
        self._worked_at = time.monotonic()  # when a job last ran here
        self._settled: object = None  # what the state said of champions when they were all installed
        self.local_status = LocalStatus()
        self._done_at = {"job folders": time.monotonic()}  # by task; not at the start: the state may lack jobs then
        self._weights: Mapping[str, float] = {}  # of the curriculum, as last published
        self._damaged: tuple[Finding, ...] = ()  # canonical files, at the last check

        # this node's jobs, and what it knows about the other nodes
        self.pause = NodePause(run.clock)
        gpus = GpuGrants.of(settings, self._gpus)
        self._launcher = launcher
        self.jobs = JobManager(
            self.identity, settings, folder, launcher, self.proposer, self._on_report, gpus, files.inputs
        )
        self.own_selfplay = OwnSelfplay(launcher, self.jobs, lambda: not self._unfit, time.monotonic)
        self.membership = Membership(self.identity, settings, self.jobs, lambda: self.leadership.leads)
        self._resources = ResourceWatch(settings, folder.root, own_probe(), lambda: gpu_use_of(self.jobs, settings))
        self.data = DataCounter(settings, folder, files.announced, files.missing, files.guests)

        # deciders
        self.withdrawn, doubts = files.withdrawn, self.membership.reliance.doubts
        self.evidence = Evidence(folder, launcher, lambda: consensus.state, doubts, withdrawn=self.withdrawn)
        self.scheduler, self.training = SelfplayScheduler(settings), TrainingCoordinator(settings)
        self.promotions = PromotionController(settings, self.evidence.result, self.evidence.objection)
        self.rollbacks = RollbackManager(settings, self.withdrawn)

        # nets that people promote or roll back, and the champions' files
        self.installer = ModelInstaller(settings, folder)
        self.intake = NetIntake(folder, run.clock, fetch=files.fetch_net)
        desk = self._leader_proposer("PROMOTION_DESK")
        self.promotion = ManualPromotion(consensus, desk, self.intake, self.installer, self.promotions, run.clock)
        self.rollback = ManualRollback(settings, consensus, self.proposer("requests"), self.installer, run.clock)

        self.supervisor = Supervisor(
            self._services(), np.random.default_rng(session), on_change=ServiceEvents(run.router, node)
        )
        self._stack, self._work = AsyncExitStack(), asyncio.TaskGroup()

    async def __aenter__(self) -> Self:
        self.local_status.resources = await asyncio.to_thread(self._resources.measure)  # for the first heartbeat
        for leftover in await self._launcher.sweep():
            logger.warning(
                "stopped leftover processes of an earlier run: job %s, processes %s", leftover.name, leftover.pids
            )
        for finding in await asyncio.to_thread(self.installer.repair, self.clock()):
            logger.warning("%s: %s: %s", finding.game, finding.what, finding.text)
        self.consensus.on_applied(self._on_applied)
        self.consensus.on_snapshot(self._on_snapshot)
        if self.consensus.leader_term is not None:  # leads already, as in a cluster of one: joins without waiting
            await self._join_and_lead()
        await self._stack.enter_async_context(self._work)
        self._stack.push_async_callback(self._give_back)  # runs after the supervisor has stopped
        await self._stack.enter_async_context(self.supervisor)
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._stack.__aexit__(kind, error, trace)

    async def _give_back(self) -> None:
        await self.own_selfplay.end()
        await self.jobs.close(self.consensus.state, lambda: self.consensus.write_problem)

    def proposer(self, name: str) -> Proposer:
        """The proposer with this client name; made once and then shared, except those for attempts of jobs."""
        if name.startswith("jobs/"):  # one per attempt, used once
            return self._new_proposer(name)
        if name not in self._proposers:
            self._proposers[name] = self._new_proposer(name)
        return self._proposers[name]

    def role(self, name: str) -> ClusterRole:
        """An exclusive role of the cluster, for work of this node."""
        write, state = self.proposer(name).propose_once, lambda: self.consensus.state
        return ClusterRole(name, self.identity.node, self.identity.session, state, write, self.clock)

    @property
    def silent(self) -> Mapping[str, str]:
        """Other nodes that have been silent for a full lease period, each with a message saying for how long."""
        return self.membership.silent(self.consensus.state, time.monotonic())

    @property
    def net_reports(self) -> NetReports:
        """What all nodes report of the champions' nets."""
        installed = {**self._files.champions(), **self.membership.champions(self.consensus.state)}
        own = {self.identity.node: self.installer.installed}
        return NetReports(installed | own, self._files.awaited(), self.silent)

    @property
    def accused(self) -> Mapping[str, str]:
        """Guests that have not played as they say, as this node has found out, and what is wrong."""
        return self._files.accused()

    @property
    def unfit(self) -> Mapping[str, str]:
        """Nodes that get no jobs now, and why, as far as this node knows."""
        found = self.membership.unfit(self.consensus.state, time.monotonic())
        return found | {self.identity.node: self._unfit} if self._unfit else found

    @property
    def lost(self) -> Mapping[str, str]:
        """The current nets that no node can send, by configuration; only the leader knows them."""
        found, learners = self._files.lost(), self.consensus.state.learners.values()
        return {it.game: it.current for it in learners if it.current is not None and it.current in found}

    @property
    def findings(self) -> Iterator[Finding]:
        """What is wrong with canonical files, members and nets."""
        found = self.local_status.findings
        yield from (it for it in found if it.what not in FINE)
        yield from self.membership.reliance.findings
        yield from lost_findings(self.consensus.state, self.lost)

    @property
    def machines(self) -> Mapping[str, NodeCapacity]:
        """Free memory, GPUs and running jobs of this node and, while it leads, of the others."""
        resources, gpus = short(self.local_status.resources), self.membership.own_gpus(self.local_status.resources)
        own = {} if resources is None else {self.identity.node: machine_of(resources, gpus, self.jobs.running)}
        return {**self.membership.machines, **own}

    @property
    def own_machine(self) -> MachineReport:
        """What this machine is and lacks, as the node tells the leader."""
        return self.membership.own_machine(self.local_status.resources, self.local_status.stored_lacks)

    @property
    def _unfit(self) -> str:
        """Why this machine has no room for jobs; "" when it has, or before its first measurement."""
        return self.pause.reason or ("" if self.local_status.resources is None else self.local_status.resources.unfit)

    def _gpus(self) -> tuple[Gpu, ...]:
        """The GPUs of this machine as last probed."""
        return () if self.local_status.resources is None else self.local_status.resources.gpus.devices

    @property
    def waits(self) -> tuple[Wait, ...]:
        """What every controller waits for, and why."""
        return tuple(wait for waits in self.local_status.waits.values() for wait in waits)

    def _note_write_problem(self, why: str) -> None:
        if why and not self.local_status.write_problem:
            logger.error(
                "cannot save the cluster state; no new decisions will be made until saving works again: %s", why
            )
        self.local_status.write_problem = why

    # ---- services ----

    def _services(self) -> list[Service]:
        settings, splitter = self.settings, GauntletSplitter(self.settings, self.scheduler)
        reliance, populator = self.membership.reliance, QueuePopulator(settings, self.scheduler)
        controllers: Mapping[str, Decide] = {
            "QUEUE_POPULATOR": lambda state, now: populator.decide(state, now, self.unfit, self.machines),
            "TRAINING_COORDINATOR": self.training.decide,
            "FEEDBACK_LOOP": FeedbackLoopController(settings, self.evidence.is_refuted).decide,
            "SHADOW_TOURNAMENT": ShadowTournament(settings, self.withdrawn).decide,
            "DISPATCHER": partial(self._dispatch, Dispatcher(settings, self.scheduler, lambda: reliance.doubted)),
            "GAUNTLET_SPLITTER": lambda state, now: splitter.decide(state, now, self._chunks_ahead(state), self.unfit),
        }
        decide_promotions = partial(self.promotions.decide, only_requested=self.duty == REQUESTS)
        promote = partial(self._run_controller, "AUTO_PROMOTION", decide_promotions, in_thread=True)
        roll_back = partial(self._run_controller, "ROLLBACK", self.rollbacks.decide, in_thread=True)
        choose_voters = partial(self._run_controller, "VOTER_POLICY", partial(self._choose_voters, VoterPolicy()))
        services = [
            self._service("JOB_MANAGER", self._run_jobs, critical=True),
            self._service("MEMBERSHIP", self._keep_membership, critical=True),
            *(self._service(name, partial(self._run_controller, name, decide)) for name, decide in controllers.items()),
            self._service("AUTO_PROMOTION", promote, wake=False),
            self._service("ROLLBACK", roll_back, wake=False, interval_s=ROLLBACK_S),
            self._service("VOTER_POLICY", choose_voters, wake=False),
            self._service("CURRICULUM", self._report_curriculum, wake=False),
            self._service("JOB_REAPER", self._reap_jobs),
            self._service("MODEL_DISTRIBUTION", self._install_champions),
            self._service("DATA_COUNTER", self._count_data, wake=False),
            self._service("RESOURCE_WATCH", self._watch_resources, wake=False, interval_s=MEASURE_S),
            self._service("OWN_SELFPLAY", self._run_own_selfplay, wake=False),
            Service(name="PROMOTION_DESK", run=self.promotion.run),
            self.evidence.service,
            *self._distillation(),
            *self._first_nets(),
        ]
        return [service for service in services if service.name not in EVERYTHING - self.duty]

    def _distillation(self) -> tuple[Service, ...]:
        """What trains small nets, unless the settings want none; a guest may hold no role for it."""
        size = self.settings.training.distilled_size
        if size is None or is_guest(self.identity.node):
            return ()
        role, state, fit = self.role(DISTILLATION_LEADER), lambda: self.consensus.state, lambda: not self._unfit
        made = Distillation(size, self.jobs, self._launcher, self.training, role, state, fit, self.clock)
        return (made.service,)

    def _first_nets(self) -> tuple[Service, ...]:
        """What lets configurations begin with the net of a related one, if they need not begin with random weights."""
        if self.settings.selfplay.bootstrap == "none" or len(self.settings.games) == 1:
            return ()
        state, leads = lambda: self.consensus.state, lambda: self.leadership.leads
        return (FirstNets(self.settings, self.intake, self.promotion, state, leads).service,)

    def _service(
        self, name: str, look: Look, *, critical: bool = False, wake: bool = True, interval_s: float = PASS_S
    ) -> Service:
        """A service that calls `look` at fixed intervals and, with `wake`, on every state change."""
        run = partial(self._every, look, wake=wake, interval_s=interval_s)
        return Service(name=name, run=run, critical=critical, progress_s=10 * PASS_S)

    async def _every(self, action: Look, beat: Beat, *, wake: bool = True, interval_s: float = PASS_S) -> None:
        event = asyncio.Event()
        if wake:
            self._wakes.add(event)
        try:
            await every(
                interval_s, action, timeout_s=STEP_TIMEOUT_S, wake=event, min_interval_s=PASS_LEAST_S, beat=beat
            )
        finally:
            self._wakes.discard(event)

    def wake_controllers(self) -> None:
        """Run the controllers now: something other than the state has changed, such as who leads."""
        for event in self._wakes:
            event.set()

    def _is_due(self, task: str, interval_s: float) -> bool:
        """Whether a task is due that is done at longer intervals than its service looks; begins the next interval."""
        now = time.monotonic()
        if now - self._done_at.get(task, -interval_s) < interval_s:
            return False
        self._done_at[task] = now
        return True

    # ---- controllers: they decide while this node leads ----

    async def _run_controller(self, name: str, decide: Decide, *, in_thread: bool = False) -> None:
        if not self.leadership.leads:
            self.local_status.waits.pop(name, None)
            return
        state, now = without_lost(self.consensus.state, self._files.lost()), self.clock()
        decision = await asyncio.to_thread(decide, state, now) if in_thread else decide(state, now)
        await self._carry_out(name, self._leader_proposer(name), decision)

    async def _carry_out(self, name: str, proposer: Proposer, decision: Decision) -> None:
        """Propose the commands of a decision; stops when the log cannot be written: the next pass decides again."""
        self.local_status.waits[name] = decision.waits
        step = TOGETHER_MAX if self.leadership.leads else 1
        for first in range(0, len(decision.bodies), step):
            bodies = decision.bodies[first : first + step]
            try:
                answers = await proposer.propose_together(bodies)
            except StorageError as error:
                self._note_write_problem(str(error))
                return
            self._note_write_problem("")
            for body, answer in zip(bodies, answers, strict=True):
                if not answer.accepted:
                    logger.info("%s: %s was refused: %s", name, body.kind, answer.reason)

    def _dispatch(self, dispatcher: Dispatcher, state: ClusterState, now: float) -> Decision:
        unfit = self.unfit
        why = unfit.get(self.identity.node)
        waits = tuple(Wait(game, "jobs", why) for game in self.settings.games if why)
        return dispatcher.decide(self._dispatched_here(state), now, unfit, self.machines) + Decision(waits=waits)

    def _dispatched_here(self, state: ClusterState) -> ClusterState:
        """The state without the queued jobs that this node does not dispatch."""
        resting = {kind for kind, service in QUEUED_BY.items() if service not in self.duty}
        active = {
            name: job for name, job in state.jobs.active.items()
            if job.status is not JobStatus.QUEUED or job.kind not in resting
        }  # fmt: skip
        return state.model_copy(update={"jobs": state.jobs.model_copy(update={"active": active})}) if resting else state

    def _chunks_ahead(self, state: ClusterState) -> Mapping[str, Ahead]:
        """The chunks that each running gauntlet has yet to play, by job, as its node last reported them."""
        own = {name: ahead_of(it.progress) for name, it in self.jobs.running.items() if it.job.kind == "gauntlet"}
        return {**self.membership.ahead(state), **own}

    def _choose_voters(self, policy: VoterPolicy, state: ClusterState, now: float) -> Decision:
        absent_s = self.membership.absent_s(state, time.monotonic())
        self.local_status.silent_s = {node: for_s for node, for_s in absent_s.items() if for_s}
        self.local_status.voters_wait = waits_for(state, absent_s)
        decision = policy.decide(state, now, absent_s)
        self.local_status.better_leader = better_leader(state, policy.stable)
        return decision

    # ---- the other services ----

    async def _run_jobs(self) -> None:
        if self.jobs.running or self.own_selfplay.playing:
            self._worked_at = time.monotonic()
        self.jobs.pause = self.pause.reason
        self.jobs.reconcile(self.consensus.state, self._work)

    async def _reap_jobs(self) -> None:
        self.membership.update(self.consensus.state, time.monotonic())
        decision = self.membership.expired(self.consensus.state, time.monotonic(), self.accused)
        if self.leadership.leads:
            self.membership.reliance.note_lost(self.consensus.state, self.lost, self.silent)
        await self._carry_out("JOB_REAPER", self._leader_proposer("JOB_REAPER"), decision)
        if self._is_due("job folders", CLEAN_S):
            await asyncio.to_thread(self.jobs.cleanup_completed_jobs, self.consensus.state)

    async def _count_data(self) -> None:
        if self._is_due("unfinished files", CLEAN_S):
            count = await asyncio.to_thread(self.data.discard_leftovers, self.clock())
            if count:
                logger.info("removed %d unfinished files left by killed processes", count)
        rests = time.monotonic() - self._worked_at >= REST_S
        if not (self.data.is_due and self._is_due("data", REST_S - PASS_S / 2 if rests else 0.0)):
            return
        decision = await asyncio.to_thread(self.data.decide, self.consensus.state)
        await self._carry_out("DATA_COUNTER", self.proposer("DATA_COUNTER"), decision)

    async def _watch_resources(self) -> None:
        before, self.local_status.resources = (
            self.local_status.resources,
            await asyncio.to_thread(self._resources.measure),
        )
        if self._unfit and (before is None or not before.unfit):
            logger.error("not starting any jobs: %s", self._unfit)
            self.events.publish_low_resources(self.local_status.resources, str(self.folder.root))

    async def _run_own_selfplay(self) -> None:
        await self.own_selfplay.update(self.consensus.state, self.consensus.write_problem, self._work)
        self.local_status.waits["OWN_SELFPLAY"] = self.own_selfplay.waits

    async def _report_curriculum(self) -> None:
        """Emit an event when the curriculum weights change; the scheduler computes them itself."""
        weights = curriculum_weights(self.consensus.state, self.settings, self.clock())
        if weights != self._weights:
            self.events.publish_weights(weights, self._weights)
            self._weights = weights

    async def _install_champions(self) -> None:
        state, now = self.consensus.state, self.clock()
        champions = [(it.game, it.reign, it.blocked, it.rollbacks) for it in state.learners.values()]
        if champions == self._settled and not self._is_due("champions", REST_S - PASS_S / 2):
            return
        found = await asyncio.to_thread(self.installer.install, state, now)
        if self._is_due("canonical files", CHECK_S):
            self._damaged = await asyncio.to_thread(self.installer.check, state, now)
        for finding in (*found, *self._damaged):
            self._report_finding(finding)
        self.local_status.findings = (*(it for it in found if it.what != "installed"), *self._damaged)
        self._settled = None if self.local_status.findings else champions

    def _report_finding(self, finding: Finding) -> None:
        """Log a new finding, and emit an event for a damaged file; one that differs only in its text is not new."""
        known = {(it.game, it.what, it.sha256) for it in self.local_status.findings}
        if (finding.game, finding.what, finding.sha256) in known:
            return
        log = logger.info if finding.what in FINE else logger.error
        log("distribution: canonical net of %s: %s: %s", finding.game, finding.what, finding.text)
        champion = self.consensus.state.learner(finding.game).champion
        if finding.what == "damaged" and champion is not None:
            self.events.publish_damaged(finding, champion)

    # ---- the state ----

    async def _keep_membership(self) -> None:
        """Take part, unless this node was removed while it ran: then it does not rejoin automatically."""
        is_member = self.identity.node in self.consensus.state.members
        if is_member or not self._was_member:
            await self._join_and_lead()
        self._was_member |= is_member

    async def _join_and_lead(self) -> None:
        """Join with this session, which ends the node's earlier leases; claim leadership after a won election."""
        proposer = self.proposer("MEMBERSHIP")
        member = self.consensus.state.members.get(self.identity.node)
        if member is None or member.session < self.identity.session:
            await self._propose_required(
                proposer, await asyncio.to_thread(join_of, self.settings, self._resources, self.own_record)
            )
        if (claim := self.leadership.claim_due(self.clock())) is not None:
            await self._propose_required(proposer, claim)

    async def _propose_required(self, proposer: Proposer, body: Body) -> None:
        """Propose a command that this node cannot run without; RingriftError when it is refused."""
        answer = await proposer.propose(body)
        if not answer.accepted:
            raise RingriftError(f"the node cannot start: {answer.reason}")

    def _on_report(self, job: Job, report: Report) -> None:
        self.events.publish_progress(job, report)
        for listener in self.report_listeners:
            listener(job, report)

    def _on_applied(self, before: ClusterState, after: ClusterState, result: Result) -> None:
        self.journal.advance(after.seq)
        self.events.publish_transitions(before, after, result)
        only_counts = [it.what for it in result.transitions] == [TransitionKind.DATA_COUNTED]
        if result.accepted and not only_counts:  # counts come all the time, and can wait for the next pass
            self.wake_controllers()

    def _on_snapshot(self, _version: int, before: ClusterState, after: ClusterState) -> None:
        """A snapshot replaced the state: emit an event about the skipped changes and run the controllers at once."""
        if after.seq > before.seq:
            self.journal.note_gap(before.seq, after.seq)
            self.events.publish_missed(before.seq, after.seq)
        self.wake_controllers()

    def _new_proposer(self, name: str) -> Proposer:
        return Proposer(self.consensus, self._client(name), self.clock)

    def _leader_proposer(self, name: str) -> Proposer:
        """A proposer for a leader's decisions: the state refuses its commands once their epoch has ended."""
        if name not in self._proposers:
            self._proposers[name] = Proposer(
                self.consensus, self._client(name), self.clock, lambda: self.leadership.epoch
            )
        return self._proposers[name]

    def _client(self, name: str) -> str:
        return f"{self.identity.node}/{self.identity.session}/{name}"
