"""Dispatcher: assigns queued jobs to nodes, and preempts selfplay jobs for others.

Jobs are placed by priority, which rises while they wait. NodeSelector ranks the nodes, and a job goes to the best one
that it fits. A job that ran out of memory on one node goes to another one that has enough, if there is one. An
interrupted gauntlet or rating prefers the node that has its games.

A GPU has one job at a time: selfplay, a run, a helper or a trial. A run takes a GPU that is playing its game if it can,
because the samples are there. Matches run on cores, and tests go where most are idle.

Selfplay keeps a share of every node's cores, except against canaries, which are short, and against a training run while
a gauntlet is running, since training starts only after new games. A job that finds no free core preempts the newest
selfplay job on a core. That job is cancelled, not requeued: its games are on the disk and count, and which
configuration plays next is decided again. A requeued job would start its time over with each interruption and never
finish.

A job that a user has pinned to a node runs only there, and is cancelled if that node cannot take it.
"""

import math
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field
from itertools import islice, takewhile
from types import MappingProxyType

from managers.audit.trust import TrustPolicy
from managers.deciders.decision import Decision, describe_retry, wait_condition
from managers.deciders.scheduling.child_jobs import rank_nodes_for_child_job
from managers.deciders.scheduling.cpu_trainers import find_dedicated_trainers
from managers.deciders.scheduling.ddp_groups import DdpGroupPlanner, gpus_used_for_batch
from managers.deciders.scheduling.free_capacity import (
    NO_GPU,
    TOO_LITTLE_MEMORY,
    FreeCapacity,
    ReportedCapacity,
)
from managers.deciders.scheduling.gpu_runs import nodes_without_gpu
from managers.deciders.scheduling.job_resources import is_open_ended, job_memory_bytes
from managers.deciders.scheduling.node_selector import NodeSelector, RankedNode
from managers.deciders.scheduling.selfplay_scheduler import GameAssignment, SelfplayScheduler
from managers.deciders.scheduling.training_limits import RUN_S, rank_helper_nodes
from managers.deciders.scheduling.trial_scheduler import member_trial_slots
from managers.runtime.condition import Condition
from managers.state.cluster_state import ClusterState
from managers.state.commands import Cancel, CommandPayload, RequeueJob
from managers.state.records.jobs import JOURNALED_KINDS, Job, JobStatus
from managers.state.records.tasks import CHILD_KINDS, GauntletPartTask, GauntletTask, is_child_task, required_nets
from ringrift_core.config.rental_section import PROOF_MACHINES
from ringrift_core.config.schema import Settings
from ringrift_core.units import GB

AGEING_S = 600.0  # after this wait, a job's priority has risen by AGEING, and smaller jobs no longer overtake it
AGEING = 10
PINNED_WAIT_S = 600.0  # how long a pinned job waits for its node to restart or to finish other work
FILLERS = frozenset({"selfplay", "part"})  # these kinds use only spare cores, so their waiting is not reported
RETURNS_MAX = 3  # after more losses, a match no longer prefers the node with its games, which may keep crashing
RETURN_WAIT_S = 15.0  # after that node has restarted, the match waits this long for its first heartbeat
NODES_MAX = 5  # most nodes that one message lists
HAS_CAPACITY = "has capacity; the job will start within a second"
NO_UNFIT: Mapping[str, str] = MappingProxyType({})
NO_HEARTBEATS: Mapping[str, ReportedCapacity] = MappingProxyType({})


class Dispatcher:
    """Decides which node gets which job."""

    def __init__(
        self,
        settings: Settings,
        scheduler: SelfplayScheduler,
        quarantined: Callable[[], Mapping[str, str]] = dict,
    ) -> None:
        """`quarantined` gives members that may neither train nor evaluate for now, and why."""
        self._settings = settings
        self._scheduler = scheduler
        self._quarantined = quarantined

    def decide(
        self,
        state: ClusterState,
        now: float,
        unfit: Mapping[str, str] = NO_UNFIT,
        machines: Mapping[str, ReportedCapacity] = NO_HEARTBEATS,
    ) -> Decision:
        """Assign queued jobs to nodes, and cancel the selfplay jobs that they preempt.

        `unfit` maps nodes that get no jobs to the reason. `machines` are the resources in each node's latest heartbeat;
        for a node without one its member record counts. A draining node finishes its jobs, but its selfplay is
        cancelled, because it would never finish, and its helpers return to the queue. So do the trials of a rented
        machine, which is about to be destroyed.
        """
        if state.halt is not None:
            return Decision()
        commands: list[CommandPayload] = [*_evict_draining(state), *self._requeue_cpu_runs_for_gpu(state, now, unfit)]
        queued = _ready_jobs(state, now)
        if not queued:
            return Decision(tuple(commands), tuple(_retry_wait_conditions(state, now)))

        placer = self._build_placer(state, now, unfit, machines)
        for job in queued:
            commands += placer.place(job, now)
        return Decision(tuple(commands), (*_retry_wait_conditions(state, now), *placer.wait_conditions()))

    def unschedulable_reasons(
        self,
        job: Job,
        state: ClusterState,
        now: float,
        unfit: Mapping[str, str] = NO_UNFIT,
        machines: Mapping[str, ReportedCapacity] = NO_HEARTBEATS,
    ) -> dict[str, str]:
        """Map each node to the reason why it does not take a queued job, or to "" if the job fits.

        The jobs that are ahead in the queue are placed first.
        """
        placer = self._build_placer(state, now, unfit, machines)
        for earlier in takewhile(lambda other: other.id != job.id, _ready_jobs(state, now)):
            placer.place(earlier, now)
        return placer.unschedulable_reasons(job, now)

    def _requeue_cpu_runs_for_gpu(
        self, state: ClusterState, now: float, unfit: Mapping[str, str]
    ) -> Iterator[RequeueJob]:
        """Requeue long runs that began on CPU cores before any rented GPU had joined: paid machines wait for them."""
        for job in state.jobs.active.values():
            if job.kind != "training" or job.pinned_node or job.started_at is None or now - job.started_at <= RUN_S:
                continue
            trainer = state.members.get(job.node or "")
            if trainer is None or trainer.gpus:
                continue
            candidates = (
                state.members[node] for node in rank_helper_nodes(state, self._settings, job) if node not in unfit
            )
            join_times = [member.joined_at for member in candidates if member.gpus and member.is_rented]
            if join_times and min(join_times) > job.started_at:
                yield RequeueJob(job=job.id, fence=job.fence, reason="moving to a rented GPU")

    def _build_placer(
        self, state: ClusterState, now: float, unfit: Mapping[str, str], machines: Mapping[str, ReportedCapacity]
    ) -> "JobPlacer":
        trust = TrustPolicy.from_settings(self._settings, self._quarantined())
        selector = NodeSelector(state, unfit, trust)
        assigned_games = self._scheduler.assign_games_to_rentals(state, now, unfit)
        return JobPlacer(
            state, selector, self._free_capacities(state, selector, machines), self._settings, assigned_games
        )

    def _free_capacities(
        self, state: ClusterState, selector: NodeSelector, machines: Mapping[str, ReportedCapacity]
    ) -> Mapping[str, FreeCapacity]:
        running = state.jobs.assigned_by_node()
        capacities = {}
        for node, member in state.members.items():
            if not selector.why_unfit(member):
                selfplay_cores = self._scheduler.reserved_cores(member)
                capacities[node] = FreeCapacity.from_member(
                    member, running.get(node, ()), selfplay_cores, machines.get(node)
                )
        return capacities


@dataclass(slots=True)
class SelfplayNodeFillOrder:
    """The order in which selfplay jobs with equal needs fill the nodes."""

    steps: deque[FreeCapacity]
    # Nodes that jobs had to avoid when all other nodes were full, so that the search is not repeated.
    full: set[str] = field(default_factory=set)

    def first_fit(self, job: Job, barred: str | None) -> FreeCapacity | None:
        """The first node that a job fits, except the `barred` one; full nodes are dropped permanently."""
        while self.steps and not self.steps[0].can_fit(job):
            self.steps.popleft()
        if not self.steps:
            return None
        first_capacity = self.steps[0]
        if first_capacity.member.node != barred:
            return first_capacity

        if barred in self.full:
            return None
        others = (free for free in self.steps if free.member.node != barred and free.can_fit(job))
        alternative = next(others, None)
        if alternative is None:
            self.full.add(barred)
        return alternative


class JobPlacer:
    """The free capacity of all nodes while one decision fills it.

    Nodes only get fuller: a job that fits nowhere now fits nowhere later, and a node that is full for one selfplay job
    is full for the next. So the computing time grows with jobs plus nodes and not with their product.
    """

    def __init__(
        self,
        state: ClusterState,
        selector: NodeSelector,
        capacities: Mapping[str, FreeCapacity],
        settings: Settings,
        assigned: GameAssignment,
    ) -> None:
        self._state = state
        self._settings = settings
        self._selector = selector
        self._free = capacities
        self._assigned = assigned

        # Caches that save a search for each of many similar jobs.
        self._unplaceable: set[tuple[str, int, int, tuple[str, ...]]] = set()  # kind, cores, bytes, barred nodes
        # The nodes for selfplay, by game, nets, whether the job is open-ended, and its GPUs.
        self._queues: dict[tuple[str, tuple[str, ...], bool, int], SelfplayNodeFillOrder] = {}
        # by game and kind: the first job that fit nowhere, and its unschedulable reasons
        self._waiting: dict[tuple[str, str], tuple[Job, Mapping[str, str]]] = {}
        # The two nodes with the most memory, so that one remains if the other is barred.
        self._largest = sorted((capacity.memory_max_bytes, node) for node, capacity in capacities.items())[-2:]

    def place(self, job: Job, now: float) -> list[CommandPayload]:
        """Return the commands that assign a job to the best node that it fits.

        A job that finds none and has waited for more than AGEING_S reserves every node that may have it and has enough
        memory for it.
        """
        if job.pinned_node is not None:
            return self._place_pinned(job, job.pinned_node, now)
        if self._awaits_journal_node(job, now):
            return []

        oom_node = self._last_oom_node(job, now)
        if job.kind == "selfplay":
            capacity = self._selfplay_node_order(job).first_fit(job, oom_node)
        elif job.kind == "trial":
            capacity = self._place_trial(job, oom_node)
        elif is_child_task(job.task):
            capacity = self._place_child(job, now)
        else:
            capacity = self._choose_node(job, oom_node, now)
        if capacity is not None:
            return capacity.reserve_and_assign(job)

        # The job fits nowhere: record why, and reserve nodes for it if it has waited long.
        if (job.game, job.kind) not in self._waiting:
            reasons = {} if job.kind in FILLERS else self.unschedulable_reasons(job, now)
            self._waiting[job.game, job.kind] = (job, reasons)
        if job.kind not in {"selfplay", "part", "canary", "trial", *CHILD_KINDS} and now - job.queued_at > AGEING_S:
            self._reserve_nodes(job, now)

        return []

    def _awaits_journal_node(self, job: Job, now: float) -> bool:
        """Whether the node with a match's games has just restarted, and takes no jobs yet."""
        member = self._state.members.get(_preferred_journal_node(job) or "")
        return member is not None and member.node not in self._free and now - member.joined_at < RETURN_WAIT_S

    def _reserve_nodes(self, job: Job, now: float) -> None:
        """Keep later jobs off the cores that could run this one, so that it does not starve.

        A node with GPUs needs no reservation: each of its jobs can start with one core or GPU, so priority suffices.
        """
        refused = {*self._selector.refusals(job), *self._gpuless_nodes(job, now)}
        for node, capacity in self._free.items():
            has_memory = capacity.memory_max_bytes >= capacity.job_memory_needed(job)
            if node not in refused and has_memory and not capacity.gpus:
                capacity.reserved = True

    def wait_conditions(self) -> Iterator[Condition]:
        """Explain why jobs fit nowhere, with one condition for the first such job of each game and kind."""
        for (game, kind), (job, reasons) in self._waiting.items():
            if kind in CHILD_KINDS:  # optional, so a lack of memory needs nobody to act
                yield wait_condition(game, kind, f"{job.id} {describe_unschedulable_job(reasons)}")
                continue

            # Someone has to act if no node has enough memory, or if cores are idle for lack of it.
            largest_bytes, node = self._largest[-1] if self._largest else (math.inf, "")
            needed_bytes = self._free[node].job_memory_needed(job) if node else 0
            with_cores = (free for free in self._free.values() if free.free_cores > 0)
            short_of_memory = (free for free in with_cores if free.unschedulable_reason(job) is TOO_LITTLE_MEMORY)
            if largest_bytes < needed_bytes:
                reason = (
                    f"{node} has the most memory for jobs ({largest_bytes / GB:.2f} GB): free some there, "
                    "or start a node with more"
                )
            elif capacity := next(short_of_memory, None):
                left = f"{capacity.free_cores} free cores and {max(0.0, capacity.memory_bytes) / GB:.2f} GB left"
                needed_bytes = capacity.job_memory_needed(job)
                reason = f"{capacity.member.node} has {left}: close other programs there, or lower its node.cores"
            else:
                if reasons:
                    yield wait_condition(game, kind, f"{job.id} {describe_unschedulable_job(reasons)}")
                continue
            reason = f"{job.id} needs {needed_bytes / GB:.2f} GB of memory; {reason}"
            yield wait_condition(game, kind, reason, is_stuck=True, lacks_memory=True)

    def unschedulable_reasons(self, job: Job, now: float) -> dict[str, str]:
        """Map each node to the reason why it does not take a job, or to "" if the job fits."""
        if job.pinned_node is not None:
            return {job.pinned_node: self._pinned_wait_reason(job, job.pinned_node, now)}

        # Where several reasons apply, the later one replaces the earlier.
        reasons = {node: self._selector.why_unfit(member) for node, member in self._state.members.items()}
        reasons |= {node: capacity.explain_unschedulable(job) for node, capacity in self._free.items()}
        reasons |= dict.fromkeys(self._gpuless_nodes(job, now), NO_GPU.message)
        reasons |= {node: reason for node, reason in self._selector.refusals(job).items() if node in self._free}
        if is_open_ended(job):
            reasons |= dict.fromkeys(self._rentals_on_other_games(job), "plays other configurations")
        for node, reason in (
            (self._last_oom_node(job, now), "ran out of memory on this job, so another node will try first"),
            (parent_gauntlet_node(job, self._state), "is running that gauntlet itself"),
        ):
            if node is not None and node in self._free:
                reasons[node] = reason

        if is_child_task(job.task):  # the nodes that it may use come first, because messages name only a few
            ranked = rank_nodes_for_child_job(self._state, self._settings, job, now)
            return {node: reasons[node] or ranked[node] for node in sorted(ranked, key=lambda node: bool(ranked[node]))}
        return reasons

    def _place_pinned(self, job: Job, node: str, now: float) -> list[CommandPayload]:
        """Assign a pinned job to its node, let it wait, or cancel it.

        Only selfplay may wait for capacity without a limit, since a queued run blocks all training of its game.
        """
        if not (reason := self._pinned_wait_reason(job, node, now)):
            return self._free[node].reserve_and_assign(job)
        is_overdue = now - max(job.queued_at, job.not_before, self._state.running_since) > PINNED_WAIT_S
        may_wait = not is_overdue or (job.kind == "selfplay" and node in self._free)
        if may_wait and node in self._state.members:
            return []
        return [Cancel(job=job.id, reason=f"the requested node {node} cannot run it: {reason}")]

    def _pinned_wait_reason(self, job: Job, node: str, now: float) -> str:
        """Why a node does not take the job that is pinned to it; "" if it does."""
        if (member := self._state.members.get(node)) is None:
            return "it has left the cluster"
        if reason := self._selector.why_unfit(member) or self._selector.refusals(job).get(node):
            return reason
        capacity = self._free[node]
        return NO_GPU.message if nodes_without_gpu(job, {node: capacity}, now) else capacity.explain_unschedulable(job)

    def _place_child(self, job: Job, now: float) -> FreeCapacity | None:
        reasons = self.unschedulable_reasons(job, now)
        return next((self._free[node] for node, reason in reasons.items() if not reason), None)

    def _place_trial(self, job: Job, oom_node: str | None) -> FreeCapacity | None:
        """Choose the least loaded node for a trial. Each failed attempt moves it on to the next node."""
        refused = {*self._selector.refusals(job), oom_node}
        fitting = [free for node, free in self._free.items() if node not in refused and free.can_fit(job)]
        fitting.sort(
            key=lambda free: (free.other_cores + free.trials) / member_trial_slots(free.member, needs_gpu=False)
        )
        return fitting[job.attempts % len(fitting)] if fitting else None

    def _gpuless_nodes(self, job: Job, now: float) -> tuple[str, ...]:
        """List the nodes that a training run must avoid because they lack a GPU."""
        if job.kind != "training":
            return ()
        refused = self._selector.refusals(job)
        return nodes_without_gpu(job, {node: free for node, free in self._free.items() if node not in refused}, now)

    def _last_oom_node(self, job: Job, now: float) -> str | None:
        """The node on which a job's last attempt ran out of memory, if another node has enough.

        A selfplay job may return to that node AGEING_S after its retry was due.
        """
        node = job.exhausted_node
        if node is None or (job.kind == "selfplay" and now - job.not_before > AGEING_S):
            return None
        node_memory_sizes = self._largest
        if gpuless_nodes := self._gpuless_nodes(job, now):
            excluded = {*gpuless_nodes, *self._selector.refusals(job)}
            node_memory_sizes = [
                (capacity.memory_max_bytes, name) for name, capacity in self._free.items() if name not in excluded
            ]
        has_alternative = any(name != node and size >= job_memory_bytes(job.task) for size, name in node_memory_sizes)
        return node if has_alternative else None

    def _choose_node(self, job: Job, oom_node: str | None, now: float) -> FreeCapacity | None:
        """Return the best-ranked node that may run a job and has the capacity for it, or None."""
        barred_nodes = tuple(node for node in (parent_gauntlet_node(job, self._state), oom_node) if node is not None)
        barred_nodes += self._gpuless_nodes(job, now)
        if job.kind == "part":
            barred_nodes += tuple(sorted(find_dedicated_trainers(self._state, self._settings)))

        # Skip the search if a job with the same needs has found no node.
        # Each gauntlet excludes a different node: the trainer of its candidate.
        task = job.task.of if isinstance(job.task, GauntletPartTask) else job.task
        candidate = task.candidate if isinstance(task, GauntletTask) else ""
        needs = (f"{job.kind} {candidate}", job.cores, job_memory_bytes(job.task), barred_nodes)
        if needs in self._unplaceable:
            return None

        assigned_cores = {node: capacity.assigned_cores for node, capacity in self._free.items()}
        with_gpu = {node for node, capacity in self._free.items() if capacity.available_gpus(job) > 0}
        for choice in self._rerank_nodes(job, self._selector.rank_nodes(job, assigned_cores, with_gpu), with_gpu):
            if not choice.unfit and choice.node not in barred_nodes and self._free[choice.node].can_fit(job):
                return self._free[choice.node]
        self._unplaceable.add(needs)
        return None

    def _rerank_nodes(self, job: Job, ranked: Sequence[RankedNode], with_gpu: Set[str]) -> Sequence[RankedNode]:
        """Demote the nodes that would have to download the job's nets or repeat its games, or would slow training.

        A node with a free GPU still comes before all nodes without one.
        """
        other_game_rentals = self._rentals_on_other_games(job)
        rank_counts = self._ddp_rank_counts(job)
        playing = {node for node in with_gpu if self._free[node].is_playing_on_gpu(job.game)}
        undisturbed = playing | {node for node in with_gpu if self._free[node].free_gpus > 0}
        last_run = next(self._state.jobs.finished_for_game(job.game, job.kind), None) if with_gpu else None
        window_node = None if last_run is None else last_run.node  # it has most of the replay window
        unproven = self._unproven_rentals(job)
        trainers = find_dedicated_trainers(self._state, self._settings)
        too_small = {node for node, free in self._free.items() if free.member.cores < job.cores}
        journal_node = _preferred_journal_node(job)
        is_long_test = job.kind in JOURNALED_KINDS and self._state.working_gpus > 0
        is_demoting = (
            other_game_rentals or with_gpu or is_long_test or unproven or trainers or too_small or journal_node
        )
        if not is_demoting and len(set(rank_counts.values())) <= 1:
            return ranked

        # Earlier entries of this sort key weigh more. Ties keep the selector's order.
        def penalties(candidate: RankedNode) -> tuple[float, ...]:
            node = candidate.node
            ranks, local_ranks = rank_counts.get(node, (0, 0))
            suits_role = (node in trainers) == (job.kind == "training")  # runs prefer trainers; other jobs avoid them
            return (
                node not in with_gpu,
                node not in unproven,
                node != journal_node,
                -self._free[node].match_speed() if is_long_test and node in self._free else 0,
                node in other_game_rentals,
                -ranks,
                -local_ranks,
                node not in undisturbed,
                node != window_node,
                node not in playing,
                node in too_small,
                not suits_role,
            )

        return sorted(ranked, key=penalties)

    def _unproven_rentals(self, job: Job) -> set[str]:
        """Return the rented machines that are preferred for a job because none has completed one of its kind yet.

        The cluster rents at most PROOF_MACHINES until they have shown that they work (docs/design/rental.md).
        """
        if job.kind not in {"training", "gauntlet"}:
            return set()
        rented = {node for node, member in self._state.members.items() if member.is_rented}
        if not 0 < len(rented) <= PROOF_MACHINES:
            return set()
        rented_jobs = (past for past in reversed(self._state.jobs.finished.values()) if past.node in rented)
        is_proven = any(past.kind == job.kind and past.status is JobStatus.SUCCEEDED for past in rented_jobs)
        return set() if is_proven else rented

    def _ddp_rank_counts(self, job: Job) -> Mapping[str, tuple[int, int]]:
        """How many ranks a training run could have on each node: with a DDP group, and on that machine alone."""
        if job.task.kind != "training":
            return {}
        ddp = DdpGroupPlanner(self._state, self._settings)
        batch = job.task.batch
        return {
            node: (
                ddp.usable_rank_count(free.member, batch, job.cores),
                max(1, gpus_used_for_batch(free.gpus, batch)),
            )
            for node, free in self._free.items()
        }

    def _rentals_on_other_games(self, job: Job) -> set[str]:
        return {node for node, games in self._assigned.items() if job.game not in games}

    def _selfplay_node_order(self, job: Job) -> SelfplayNodeFillOrder:
        """The nodes for selfplay jobs like this one, ranked once at the start of the decision."""
        key = (job.game, required_nets(job.task), is_open_ended(job), job.gpus)
        if key not in self._queues:
            other_game_rentals = self._rentals_on_other_games(job) if is_open_ended(job) else ()
            free_nodes = [
                node for node, free in self._free.items() if node not in other_game_rentals and free.can_fit(job)
            ]
            # Rented machines come first, because they can play only the games that are assigned to them.
            ranked = sorted(
                self._selector.rank_nodes(job, among=free_nodes), key=lambda choice: choice.node not in self._assigned
            )
            self._queues[key] = SelfplayNodeFillOrder(deque(self._free[choice.node] for choice in ranked))
        return self._queues[key]


def _preferred_journal_node(job: Job) -> str | None:
    return job.journal_node if not job.attempts and job.losses <= RETURNS_MAX else None


def describe_unschedulable_job(by_node: Mapping[str, str]) -> str:
    """What a queued job is waiting for, as a message that lists each node's unschedulable reason."""
    reasons = [f"{node}: {reason or HAS_CAPACITY}" for node, reason in islice(by_node.items(), NODES_MAX)]
    return f"waiting for a node ({'; '.join(reasons) or 'none has joined'})"


def _ready_jobs(state: ClusterState, now: float) -> list[Job]:
    """The queued jobs that may begin, the next one first."""
    queued = [job for job in state.jobs.active.values() if job.status is JobStatus.QUEUED and job.not_before <= now]
    return sorted(queued, key=lambda job: (-aged_priority(job, now), job.queued_at))


def _retry_wait_conditions(state: ClusterState, now: float) -> Iterator[Condition]:
    for job in state.jobs.active.values():
        if job.status is JobStatus.QUEUED and (reason := describe_retry(job, now)):
            yield wait_condition(job.game, job.kind, f"{job.id}: {reason}")


def parent_gauntlet_node(job: Job, state: ClusterState) -> str | None:
    """The node that runs the gauntlet of a part, unless it may have parts too (gauntlet_splitter.py)."""
    gauntlet = state.jobs.active.get(job.task.gauntlet) if isinstance(job.task, GauntletPartTask) else None
    member = None if gauntlet is None else state.members.get(gauntlet.node or "")
    return None if member is None or member.gpus else member.node


def _evict_draining(state: ClusterState) -> Iterator[Cancel | RequeueJob]:
    draining = [member.node for member in state.members.values() if member.draining]
    running = state.jobs.assigned_by_node() if draining else {}
    for node in draining:
        for job in running.get(node, ()):
            if job.kind == "selfplay":
                yield Cancel(job=job.id, reason=f"{node} is draining")
            elif is_child_task(job.task) or (job.kind == "trial" and state.is_rented(node)):
                yield RequeueJob(job=job.id, fence=job.fence, reason=f"{node} is draining")


def aged_priority(job: Job, now: float) -> float:
    """The priority of a job, which rises while it waits; selfplay and optional jobs never overtake other kinds."""
    if job.kind in {"selfplay", "trial"} or is_child_task(job.task):
        return job.priority
    return job.priority + AGEING * max(0.0, now - job.queued_at) / AGEING_S
