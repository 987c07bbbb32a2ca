"""Pipeline: the learning loop of one node: its deciders, jobs and champions, run as services.

    async with Pipeline(node, exchange) as pipeline: ...

One Supervisor runs every service, under the name that users know. Controllers run on every state change and also at
fixed intervals, so a lost notification cannot stall them. They act only by proposing commands to the state. Events are
for people and external subscribers: no service here subscribes to them.
"""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import AsyncExitStack
from functools import partial
from types import TracebackType
from typing import Self

from managers.audit.valid_ratings import with_valid_ratings
from managers.cluster.download_reports import ChampionInstallReports
from managers.cluster.learning_watchdog import LearningWatchdog, LearningWatchdogInputs
from managers.cluster.self_description import build_join_command
from managers.deciders.decider_set import DeciderSet
from managers.deciders.decision import Decision, wait_condition
from managers.deciders.learning.promotion_controller import PromotionController
from managers.deciders.learning.starting_net import lost_net_conditions, replace_lost_nets
from managers.deciders.scheduling.gauntlet_parts import PendingChunks, parse_pending_chunks
from managers.deciders.scheduling.gpu_runs import has_usable_gpu
from managers.deciders.scheduling.selfplay_scheduler import curriculum_weights
from managers.deciders.scheduling.training_coordinator import TrainingCoordinator
from managers.deciders.scheduling.training_groups import decide_helper_jobs, undersized_group_conditions
from managers.deciders.scheduling.trial_scheduler import decide_experiments
from managers.deciders.voter_policy import VoterPolicy, describe_voter_shortage, find_better_leader
from managers.exchange_port import FileExchange
from managers.jobs.distillation import DistillationService, LocalTrainingRunner
from managers.jobs.game_counts import COUNTING_DUTY
from managers.jobs.offline_selfplay import NoQuorumSelfplay
from managers.learning_loop import PASS_S, Decide, LearningLoop
from managers.local_node import LocalNode
from managers.machine.gpu_probe import create_gpu_probe
from managers.machine.resource_monitor import ResourceMonitor, ResourceSnapshot
from managers.promotion.gauntlet_verifier import GauntletVerifier
from managers.promotion.manual_promotion import ManualPromotion
from managers.promotion.manual_rollback import ManualRollback
from managers.promotion.net_importer import NetImporter
from managers.promotion.warm_start import WarmStarter
from managers.runtime.clock import machine_lag_s
from managers.runtime.condition import Condition
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from managers.state.cluster_state import SMALL_CLUSTER_MAX, ClusterState, CommandResult, TransitionKind
from managers.state.commands import CommandPayload
from managers.state.proposer import Proposer
from managers.state.records.jobs import JobStatus
from managers.state.records.learners import Learner, NetRecord
from managers.state.records.members import DISTILLATION_LEADER
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RingriftError, StorageError

PASS_MIN_S = 0.05  # shortest time between two passes, however often the state changes
# State changes wake the controllers of a large cluster at most once in this time multiplied by the number of members,
# because each pass visits all members and jobs.
WAKE_S_PER_MEMBER = 0.005
PROPOSALS_MAX = 128  # commands of a decision that the leader proposes at the same time
IDLE_S = 5.0  # a node that has been idle for this long checks its disk only at this interval
MEASURE_S = 4.0  # the machine is measured at this interval, once for each heartbeat
STEP_TIMEOUT_S = 120.0  # timeout of one pass; disks are slow at times
CHECK_S = 30.0  # canonical files are checked against the champions' digests at this interval
MONITOR_S = 5.0  # the learning duties are updated at this interval, which visits all jobs
CLEAN_S = 300.0  # job folders and unfinished files are cleaned up at this interval

# Values of `Pipeline.duty`: the optional services that a node runs. Services outside EVERYTHING always run.
REQUESTED_PROMOTIONS = frozenset({"AUTO_PROMOTION", "RATINGS"})  # handle only nets that users submit
EVALUATION = frozenset({"FEEDBACK_LOOP", "SHADOW_TOURNAMENT", "AUTO_PROMOTION", "ROLLBACK", "RATINGS"})
EXPERIMENTS = frozenset({"EXPERIMENTS"})
EVERYTHING = EVALUATION | EXPERIMENTS | {
    "QUEUE_POPULATOR", "TRAINING_COORDINATOR", "FIRST_NETS", "DATA_COUNTER", "OWN_SELFPLAY", "DISTILLATION",
}  # fmt: skip
QUEUED_BY = {  # jobs of a kind are dispatched only if this service is part of the node's duty
    "selfplay": "QUEUE_POPULATOR", "training": "TRAINING_COORDINATOR", "canary": "SHADOW_TOURNAMENT",
    "trial": "EXPERIMENTS", "rating": "RATINGS",
}  # fmt: skip

logger = logging.getLogger(__name__)
Tick = Callable[[], Awaitable[None]]


class Pipeline:
    """The learning loop of one node; `async with` runs it, leaving it stops and requeues all jobs."""

    def __init__(self, node: LocalNode, files: FileExchange, duty: frozenset[str] = EVERYTHING) -> None:
        settings = node.live_settings
        consensus = node.consensus
        clock = node.clock
        self.node = node
        self.files = files
        self.duty = duty
        self.consensus = consensus  # part of the documented Python interface, like `router` and `journal`
        self.router = node.router
        self.journal = node.router.journal
        self.start_hooks: list[Tick] = []  # awaited before any service runs, if this node leads from the start
        self._wakes: set[asyncio.Event] = set()
        self._was_member = False
        self._write_problem = ""  # why the latest decision could not be written
        self._worked_at = time.monotonic()  # when a job last ran here
        # The champions, blocked nets and rollbacks at the last installation without problems.
        self._installed_champions: object = None
        # When each infrequent task last ran. Job folders are not cleaned at the start, when the state may lack jobs.
        self._done_at = {"job folders": time.monotonic()}
        self._weights: Mapping[str, float] = {}  # the curriculum weights that were last published
        self._damaged: tuple[Condition, ...] = ()  # the canonical files that failed the last check

        # this node's machine
        gpu_probe = None if settings.local.uses_slurm else create_gpu_probe()  # Slurm allocates GPUs itself
        self._resources = ResourceMonitor(settings.local, node.folder.root, gpu_probe)
        self.own_selfplay = NoQuorumSelfplay(node.jobs, node.machine, time.monotonic)
        self._own_training = LocalTrainingRunner(node.jobs, files.inputs, node, node.machine)

        # deciders
        quarantine = node.membership.reliability.quarantine
        withdrawn = files.guest_withdrawal_times
        self.evidence = GauntletVerifier(node.folder, node.launcher, node, quarantine, withdrawn=withdrawn)
        self.promotions = PromotionController(settings, self.evidence.read_result, self.evidence.find_promotion_blocker)

        # nets that people promote or roll back
        self.intake = NetImporter(node.folder, clock, inputs=files.inputs, get_state=lambda: node.state)
        proposer = node.leader_proposer("PROMOTION_DESK")
        self.promotion = ManualPromotion(consensus, proposer, self.intake, node.installer, self.promotions, clock)
        self.rollback = ManualRollback(settings, consensus, node.proposer("requests"), node.installer, clock)

        # monitoring of outcomes
        self._counting = node.duties.register(
            COUNTING_DUTY,
            lambda: files.game_counter.deadline_s,
            is_pending=self._is_counting_games,
            is_blocked=node.is_write_blocked,
        )
        self._learning = LearningWatchdog(node.duties)
        node.duties.add_pre_poll_hook(self._update_learning_duties)

        self.supervisor = node.create_supervisor(self._build_services())
        self._stack = AsyncExitStack()
        self._work = asyncio.TaskGroup()

    async def __aenter__(self) -> Self:
        self.node.machine.resources = await asyncio.to_thread(self._resources.measure)  # for the first heartbeat
        for leftover in await self.node.launcher.sweep():
            logger.warning(
                "stopped leftover processes of an earlier run: job %s, processes %s", leftover.name, leftover.pids
            )
        for condition in await asyncio.to_thread(self.node.installer.repair_registry, self.node.clock()):
            logger.warning("%s: %s: %s", condition.game, condition.reason.lower(), condition.message)
        await self.promotion.log.open(self.node.folder.promotion_requests)

        journal_seq = self.journal.go_live(self.consensus.state.seq)
        self._report_missed_events(journal_seq, self.consensus.state.seq)
        self.consensus.on_applied(self._on_applied)
        self.consensus.on_snapshot(self._on_snapshot)
        if self.consensus.leader_term is not None:  # a node that already leads, as in a cluster of one, joins at once
            await self._join_and_claim_if_elected()
            for hook in self.start_hooks:
                await hook()

        self._stack.push_async_callback(self._install_champions)  # a run may end right after a promotion or a rating
        await self._stack.enter_async_context(self._work)
        self._stack.push_async_callback(self._stop_and_requeue_jobs)  # runs after the supervisor has stopped
        await self._stack.enter_async_context(self.supervisor)
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._stack.__aexit__(kind, error, trace)

    async def _stop_and_requeue_jobs(self) -> None:
        await self.own_selfplay.close()
        await self.node.jobs.close(self.node.state, lambda: self.consensus.write_problem)

    @property
    def training(self) -> TrainingCoordinator:
        """The training coordinator for the current settings."""
        return self.deciders.training

    @property
    def net_reports(self) -> ChampionInstallReports:
        """What all nodes report of the champions' nets."""
        installed = self.node.membership.installed_champions(self.node.state, self.files.peer_champions)
        own = {self.node.name: self.node.installer.installed}
        return ChampionInstallReports(
            installed | own, self.files.awaited_champions_by_node, self.node.silent_nodes, self.files.download_receipts
        )

    @property
    def lost(self) -> Mapping[str, str]:
        """The current nets that no node can send, by configuration; only the leader knows them."""
        lost = self.files.lost
        learners = self.node.state.learners.values()
        return {
            learner.game: learner.current
            for learner in learners
            if learner.current is not None and learner.current in lost
        }

    @property
    def conditions(self) -> Iterator[Condition]:
        """What is wrong with canonical files, members, settings and nets."""
        for condition in self.node.status.champion_files:
            if condition.needs_attention:
                yield condition.model_copy(update={"node": self.node.name})
        yield from self.node.membership.reliability.quarantine_conditions
        yield from self.files.conditions
        yield from self.node.live_settings.conditions
        yield from lost_net_conditions(self.node.state, self.lost)
        yield from undersized_group_conditions(self.node.state, self.node.settings, self.node.clock())

    def _record_write_problem(self, reason: str) -> None:
        if reason and not self._write_problem:
            logger.error(
                "cannot save the cluster state; no new decisions will be made until saving works again: %s", reason
            )
        self._write_problem = reason

    # ---- services ----

    def _build_services(self) -> list[Service]:
        node = self.node
        controllers: Mapping[str, Decide] = {
            "RUN_HELPER": lambda state, now: decide_helper_jobs(node.settings, state, now, node.silent_nodes),
            "EXPERIMENTS": self._decide_experiments,
            "DISPATCHER": self._dispatch_jobs,
            "GAUNTLET_SPLITTER": lambda state, now: self.deciders.splitter.decide(
                state, now, self._pending_gauntlet_chunks(state), self.node.unfit_nodes
            ),
        }
        ticks = {name: partial(self._run_controller, name, decide) for name, decide in controllers.items()}
        choose_voters = partial(self._run_controller, "VOTER_POLICY", partial(self._choose_voters, VoterPolicy()))

        services = [
            self._periodic_service("JOB_MANAGER", self._reconcile_jobs, critical=True),
            self._periodic_service("MEMBERSHIP", self._ensure_membership, critical=True),
            *self._learning_loop_services(),
            *(self._periodic_service(name, tick) for name, tick in ticks.items()),
            self._periodic_service("VOTER_POLICY", choose_voters, wake=False),
            self._periodic_service("CURRICULUM", self._publish_curriculum_change, wake=False),
            self._periodic_service("JOB_REAPER", self._revoke_stale_leases),
            self._periodic_service("MODEL_DISTRIBUTION", self._install_champions),
            self._periodic_service("DATA_COUNTER", self._count_new_games, wake=False),
            self._periodic_service("RESOURCE_WATCH", self._watch_resources, wake=False, interval_s=MEASURE_S),
            self._periodic_service("OWN_SELFPLAY", self._run_own_selfplay, wake=False),
            Service(name="PROMOTION_DESK", run=self.promotion.run),
            self.evidence.service,
            *self._distillation_services(),
            WarmStarter(node.live_settings, self.intake, self.promotion, node, node.leadership).service,
        ]
        return [service for service in services if service.name not in EVERYTHING - self.duty]

    def _learning_loop_services(self) -> Iterator[Service]:
        loop = LearningLoop(
            node=self.node,
            get_deciders=lambda: self.deciders,
            has_usable_gpu=lambda: self.has_usable_gpu,
            promotions=self.promotions,
            only_requested=self.duty == REQUESTED_PROMOTIONS,
        )
        for step in loop.steps:
            tick = partial(self._run_controller, step.service, step.decide, in_thread=step.is_slow)
            yield self._periodic_service(step.service, tick, wake=not step.is_slow, interval_s=step.interval_s)

    def _distillation_services(self) -> tuple[Service, ...]:
        """The service that trains small nets; none on a guest, which may not hold its role."""
        if self.node.own_record.is_guest:
            return ()
        role = self.node.role(DISTILLATION_LEADER)
        return (DistillationService(self._own_training, role, self.node.clock).service,)

    def _periodic_service(
        self, name: str, tick: Tick, *, critical: bool = False, wake: bool = True, interval_s: float = PASS_S
    ) -> Service:
        """A service that calls `tick` at fixed intervals and, with `wake`, on every state change."""
        run = partial(self._run_periodically, tick, wake=wake, interval_s=interval_s)
        return Service(name=name, run=run, critical=critical, progress_s=10 * PASS_S)

    async def _run_periodically(
        self, action: Tick, beat: Beat, *, wake: bool = True, interval_s: float = PASS_S
    ) -> None:
        event = asyncio.Event()
        if wake:
            self._wakes.add(event)
        try:
            await every(interval_s, action, timeout_s=STEP_TIMEOUT_S, wake=event, min_interval_s=PASS_MIN_S, beat=beat)
        finally:
            self._wakes.discard(event)

    def wake_controllers(self) -> None:
        """Run the controllers now: something other than the state has changed, such as who leads."""
        for event in self._wakes:
            event.set()

    def _is_due(self, task: str, interval_s: float) -> bool:
        """Whether a task that runs less often than its service is due; if so, its next interval starts."""
        now = time.monotonic()
        if now - self._done_at.get(task, -interval_s) < interval_s:
            return False
        self._done_at[task] = now
        return True

    # ---- controllers: they decide while this node leads ----

    @property
    def deciders(self) -> DeciderSet:
        """The deciders for the current settings."""
        return self.node.live_settings.derive_cached(self._build_deciders)

    @property
    def has_usable_gpu(self) -> bool:
        """Whether any node can train on a GPU, as far as this one knows."""
        node = self.node
        quarantined = filter(node.state.is_guest, node.membership.reliability.quarantined)
        return has_usable_gpu(node.state, node.settings, {*node.unfit_nodes, *quarantined}, node.machines)

    def _build_deciders(self, settings: Settings) -> DeciderSet:
        def is_refuted(learner: Learner, net: NetRecord) -> bool:
            return net.gauntlet in self.promotions.outdated or self.evidence.is_refuted(learner, net)

        reliability = self.node.membership.reliability
        return DeciderSet(
            settings,
            is_refuted,
            self.files.guest_withdrawal_times,
            lambda: reliability.quarantined,
        )

    async def _run_controller(self, name: str, decide: Decide, *, in_thread: bool = False) -> None:
        """Run one pass of a controller: if this node leads, decide and propose the resulting commands."""
        if not self.node.is_leader:
            self.node.status.waits.pop(name, None)
            return
        state = replace_lost_nets(with_valid_ratings(self.node.state), self.files.lost)
        now = self.node.clock()
        decision = await asyncio.to_thread(decide, state, now) if in_thread else decide(state, now)
        await self._propose_decision(name, self.node.leader_proposer(name), decision)

    async def _propose_decision(self, name: str, proposer: Proposer, decision: Decision) -> str:
        """Propose the commands of a decision, and return why one was not applied, or "".

        Stops when the log cannot be written: the next pass decides again.
        """
        problem = ""
        self.node.status.waits[name] = decision.waits
        batch_size = PROPOSALS_MAX if self.node.is_leader else 1
        for first in range(0, len(decision.commands), batch_size):
            payloads = decision.commands[first : first + batch_size]
            try:
                results = await proposer.propose_batch(payloads)
            except StorageError as error:
                self._record_write_problem(str(error))
                return str(error)
            self._record_write_problem("")
            for payload, result in zip(payloads, results, strict=True):
                if not result.accepted:
                    logger.info("%s: %s was refused: %s", name, payload.kind, result.reason)
                    problem = result.reason
        return problem

    def _decide_experiments(self, state: ClusterState, now: float) -> Decision:
        if not any(experiment.is_running for experiment in state.experiments.values()):
            return Decision()
        node = self.node
        return decide_experiments(node.settings, state, now, node.unfit_nodes, self.files.guest_withdrawal_times())

    def _dispatch_jobs(self, state: ClusterState, now: float) -> Decision:
        dispatcher = self.deciders.dispatcher
        unfit = self.node.unfit_nodes
        reason = unfit.get(self.node.name)
        waits = tuple(wait_condition(game, "jobs", reason) for game in self.node.settings.active_games if reason)
        decision = dispatcher.decide(self._filter_dispatchable(state), now, unfit, self.node.machines)
        return decision + Decision(waits=waits)

    def _filter_dispatchable(self, state: ClusterState) -> ClusterState:
        """The state without the queued jobs that this node does not dispatch."""
        disabled_kinds = {kind for kind, service in QUEUED_BY.items() if service not in self.duty}
        if self.duty <= EXPERIMENTS:
            disabled_kinds.add("gauntlet")
        if not disabled_kinds:
            return state
        active = {
            name: job for name, job in state.jobs.active.items()
            if job.status is not JobStatus.QUEUED or job.kind not in disabled_kinds
        }  # fmt: skip
        jobs = state.jobs.model_copy(update={"active": active})
        return state.model_copy(update={"jobs": jobs})

    def _pending_gauntlet_chunks(self, state: ClusterState) -> Mapping[str, PendingChunks]:
        """The chunks that each running gauntlet has yet to play, by job, as its node last reported them."""
        running = self.node.jobs.running
        own_chunks = {
            name: parse_pending_chunks(attempt.progress)
            for name, attempt in running.items()
            if attempt.job.kind == "gauntlet"
        }
        return {**self.node.membership.pending_chunks(state), **own_chunks}

    def _choose_voters(self, policy: VoterPolicy, state: ClusterState, now: float) -> Decision:
        absent_s = self.node.membership.ineligible_voters_s(state, time.monotonic())
        self.node.status.silent_s = {node: seconds for node, seconds in absent_s.items() if seconds}
        self.node.status.voter_change_wait = describe_voter_shortage(state, absent_s)
        decision = policy.decide(state, now, absent_s)
        self.node.status.better_leader = find_better_leader(state, policy.stable)
        return decision

    # ---- the other services ----

    async def _reconcile_jobs(self) -> None:
        if self.node.jobs.running or self.own_selfplay.processes:
            self._worked_at = time.monotonic()
        self.node.jobs.pause_reason = self.node.machine.pause.reason
        self.node.jobs.is_owner_waiting = self.node.machine.pause.is_paused_for_owner
        self.node.jobs.reconcile(self.node.state, self._work, self.files.inputs)

    async def _revoke_stale_leases(self) -> None:
        membership = self.node.membership
        membership.update(self.node.state, time.monotonic())
        decision = membership.decide_lease_revocations(self.node.state, time.monotonic(), self.files.audit_failures)
        if self.node.is_leader:
            membership.reliability.quarantine_for_lost_nets(self.node.state, self.lost, self.node.silent_nodes)
        await self._propose_decision("JOB_REAPER", self.node.leader_proposer("JOB_REAPER"), decision)
        if self._is_due("job folders", CLEAN_S):
            await asyncio.to_thread(self.node.jobs.cleanup_completed_jobs, self.node.state)

    async def _count_new_games(self) -> None:
        if self._is_due("unfinished files", CLEAN_S):
            machine_time = self.node.clock() - machine_lag_s(self.node.clock)
            count = await asyncio.to_thread(self.files.game_counter.delete_abandoned_files, machine_time)
            if count:
                logger.info("removed %d unfinished files left by killed processes", count)

        is_idle = time.monotonic() - self._worked_at >= IDLE_S
        interval_s = IDLE_S - PASS_S / 2 if is_idle else 0.0
        if not (self.files.game_counter.is_report_due and self._is_due("data", interval_s)):
            return
        with self._counting.track_attempt():
            decision = await asyncio.to_thread(self.files.game_counter.decide_count_updates, self.node.state)
            refusal = await self._propose_decision("DATA_COUNTER", self.node.proposer("DATA_COUNTER"), decision)
            if error := self.files.game_counter.error or refusal:
                self._counting.record_failure(error)

    def _is_counting_games(self) -> bool:
        return "DATA_COUNTER" in self.duty and self.files.game_counter.counts_own_games(self.node.state)

    def _update_learning_duties(self) -> None:
        node = self.node
        state = self.node.state
        if self.duty != EVERYTHING or not (node.is_leader or node.name in state.voters):
            self._learning.update(None)
        elif self._is_due("learning duties", MONITOR_S):
            unfit = node.unfit_nodes
            has_cores = any(member.cores and name not in unfit for name, member in state.members.items())
            snapshot = LearningWatchdogInputs(
                replace_lost_nets(state, self.files.lost),
                node.settings,
                node.clock(),
                node.membership.job_progress(state),
                can_run_jobs=has_cores and not node.is_write_blocked(),
                promotion_waits=node.status.waits.get("AUTO_PROMOTION", ()) if node.is_leader else None,
                dispatch_waits=node.status.waits.get("DISPATCHER", ()),
            )
            self._learning.update(snapshot)

    async def _watch_resources(self) -> None:
        node = self.node
        machine = self.node.machine
        before = machine.resources
        machine.resources = await asyncio.to_thread(self._measure_resources)
        if (pressure := machine.resources.pressure) and (before is None or not before.pressure):
            logger.error("not starting any jobs: %s", pressure.summary)
            node.events.publish_low_resources(machine.resources, str(node.folder.root))

    def _measure_resources(self) -> ResourceSnapshot:
        computing = (running for running in tuple(self.node.jobs.running.values()) if running.device)
        return self._resources.measure({index for running in computing for index in running.gpus})

    async def _run_own_selfplay(self) -> None:
        await self.own_selfplay.start_or_stop_processes(self.node.state, self.consensus.write_problem, self._work)
        self.node.status.waits["OWN_SELFPLAY"] = self.own_selfplay.waits

    async def _publish_curriculum_change(self) -> None:
        """Emit an event when the curriculum weights change; the scheduler computes them itself."""
        weights = curriculum_weights(self.node.state, self.node.settings, self.node.clock())
        if weights != self._weights:
            self.node.events.publish_curriculum(weights, self._weights)
            self._weights = weights

    async def _install_champions(self) -> None:
        state = with_valid_ratings(self.node.state)
        now = self.node.clock()
        champions = [
            (learner.game, learner.current_reign, learner.blocked, learner.rollbacks, learner.ladder_ratings)
            for learner in state.learners.values()
        ]
        if champions == self._installed_champions and not self._is_due("champions", IDLE_S - PASS_S / 2):
            return

        conditions = await asyncio.to_thread(self.node.installer.install_champions, state, now)
        if self._is_due("canonical files", CHECK_S):
            self._damaged = await asyncio.to_thread(self.node.installer.verify_installed, state, now)
        for condition in (*conditions, *self._damaged):
            self._report_file_condition(condition)
        problems = (condition for condition in conditions if condition.reason != "Installed")
        self.node.status.champion_files = (*problems, *self._damaged)
        self._installed_champions = None if self.node.status.champion_files else champions

    def _report_file_condition(self, condition: Condition) -> None:
        """Log a new condition, and emit an event for a damaged file; one that differs only in its text is not new."""
        reported = {(earlier.key, earlier.reason) for earlier in self.node.status.champion_files}
        if (condition.key, condition.reason) in reported:
            return
        log = logger.error if condition.needs_attention else logger.info
        log("distribution: canonical net of %s: %s: %s", condition.game, condition.reason.lower(), condition.message)
        if condition.reason != "Damaged":  # other conditions may be about the registry instead of a game
            return
        if (champion := self.node.state.learner(condition.game).champion) is not None:
            self.node.events.publish_damaged_champion(condition, champion)

    # ---- the state ----

    async def _ensure_membership(self) -> None:
        """Join the cluster, unless this node was removed while it ran: then it does not rejoin automatically."""
        is_member = self.node.name in self.node.state.members
        if is_member or not self._was_member:
            await self._join_and_claim_if_elected()
        self._was_member |= is_member

    async def _join_and_claim_if_elected(self) -> None:
        """Join with this session, which ends the node's earlier leases; claim leadership after a won election."""
        node = self.node
        proposer = self.node.proposer("MEMBERSHIP")
        member = node.state.members.get(node.name)
        if member is None or member.session < node.session:
            join = await asyncio.to_thread(build_join_command, node.settings, self._resources, node.own_record)
            await self._propose_or_raise(proposer, join)
        if (claim := node.leadership.claim_or_renew_command(node.clock())) is not None:
            await self._propose_or_raise(proposer, claim)

    async def _propose_or_raise(self, proposer: Proposer, payload: CommandPayload) -> None:
        """Propose a command that this node cannot run without; RingriftError when it is refused."""
        result = await proposer.propose(payload)
        if not result.accepted:
            raise RingriftError(f"the node cannot start: {result.reason}")

    def _on_applied(self, before: ClusterState, after: ClusterState, result: CommandResult) -> None:
        self.journal.advance(after.seq)
        self.node.events.publish_transitions(before, after, result)
        only_counts = [transition.what for transition in result.transitions] == [TransitionKind.DATA_COUNTED]
        if not result.accepted or only_counts:  # counts come all the time, and can wait for the next pass
            return
        if len(after.members) <= SMALL_CLUSTER_MAX or self._is_due("wake", WAKE_S_PER_MEMBER * len(after.members)):
            self.wake_controllers()

    def _report_missed_events(self, known_seq: int, present_seq: int) -> None:
        if present_seq > known_seq:
            self.journal.note_gap(known_seq, present_seq)
            self.node.events.publish_events_missed(known_seq, present_seq)

    def _on_snapshot(self, _version: int, before: ClusterState, after: ClusterState) -> None:
        """A snapshot replaced the state: emit an event about the skipped changes and run the controllers at once."""
        self._report_missed_events(before.seq, after.seq)
        self.wake_controllers()
