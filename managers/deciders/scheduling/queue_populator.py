"""QueuePopulator: keeps every free GPU or core busy with selfplay, each job with the net that should play now.

A machine with GPUs plays one job on each, and leaves its cores to matches and to games without a net. Any other machine
plays one job on each core. Rented machines play only the configurations assigned to them (selfplay_scheduler.py).

Selfplay jobs run until they are cancelled: when their time is up and another configuration is behind its share, when
the first net is ready, when their settings change, or when another job needs the core or GPU. Their node gives them
each new net while they run. A job also ends when its first net has long been outdated.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass

from managers.deciders.decision import Decision, wait_condition
from managers.deciders.scheduling.free_capacity import ReportedCapacity, usable_gpus
from managers.deciders.scheduling.job_dispatcher import NO_HEARTBEATS, NO_UNFIT
from managers.deciders.scheduling.job_resources import is_open_ended, is_preemptible, uses_net
from managers.deciders.scheduling.selfplay_scheduler import (
    BOOTSTRAPPED,
    OUTDATED_JOBS,
    SelfplayScheduler,
    SelfplayShareBalance,
)
from managers.state.cluster_state import ClusterState
from managers.state.commands import Cancel, Enqueue
from managers.state.records.jobs import QUEUED_MAX, Job, JobStatus
from managers.state.records.members import Member
from managers.state.records.tasks import NET_FREE_EVALUATORS, SelfplayTask
from ringrift_core.config.schema import Settings

SELFPLAY_PRIORITY = 50
SURPLUS_MAX = 64  # this many jobs may stay queued without a free core, since absent nodes often come back
PASS_MAX = 1000  # most jobs that one pass queues, or cancels as surplus; the next pass follows at once
ACTIVE_MAX = QUEUED_MAX - 1000  # the rest of the queue is kept for training runs, gauntlets and canaries
# A job ends early if new jobs use this many times its simulations, because most of its games would go unused.
SHALLOW = 4


@dataclass(frozen=True, slots=True)
class NodeSlots:
    """The GPUs or the cores that a node has for selfplay, and the configurations that they may play."""

    count: int
    games: frozenset[str]


class QueuePopulator:
    """Decides which selfplay jobs to queue and to cancel."""

    def __init__(self, settings: Settings, scheduler: SelfplayScheduler) -> None:
        self._settings = settings
        self._scheduler = scheduler

    def decide(
        self,
        state: ClusterState,
        now: float,
        unfit: Mapping[str, str] = NO_UNFIT,
        machines: Mapping[str, ReportedCapacity] = NO_HEARTBEATS,
    ) -> Decision:
        """Cancel obsolete selfplay jobs, queue new ones for free GPUs and cores, and report paused configurations.

        `unfit` and `machines` are as for the Dispatcher.
        """
        if state.halt is not None:
            return Decision()
        if not self._settings.active_games:
            paused = tuple(
                wait_condition(game, "selfplay", "the game is in paused_games") for game in self._settings.games
            )
            return Decision(tuple(map(self._cancel_for_inactive_game, _preemptible_jobs(state))), paused)

        waits = tuple(self._scheduler.pause_conditions(state, now))
        tasks = {game: self._scheduler.build_task(state, game) for game in self._settings.active_games}
        playable_games = frozenset(tasks) - {wait.game for wait in waits}
        net_games = frozenset(game for game, task in tasks.items() if uses_net(task))
        assigned_games = self._scheduler.assign_games_to_rentals(state, now, unfit)

        # Find out what each node can play on its GPUs and on its cores.
        gpu_slots: dict[str, NodeSlots] = {}
        core_slots: dict[str, NodeSlots] = {}
        running = state.jobs.assigned_by_node()
        for node, member in state.members.items():
            if member.draining or not member.is_real or not member.cores:
                continue
            games = frozenset(assigned_games.get(node, tasks))
            other_jobs = [job for job in running.get(node, ()) if not is_preemptible(job)]
            gpus = usable_gpus(member, machines.get(node))
            free_gpus = 0 if node in unfit else gpus - sum(job.gpus for job in other_jobs)
            gpu_slots[node] = NodeSlots(free_gpus, games & net_games)
            cores = self._count_selfplay_cores(member, other_jobs)
            core_slots[node] = NodeSlots(cores, games - net_games if gpus else games)

        commands = [
            *self._fill_slots(state, tasks, playable_games, gpu_slots, now, on_gpu=True),
            *self._fill_slots(state, tasks, playable_games, core_slots, now, on_gpu=False),
        ]
        cancellations = [command for command in commands if isinstance(command, Cancel)]
        enqueues = [command for command in commands if isinstance(command, Enqueue)]
        new_jobs_max = max(0, min(PASS_MAX, ACTIVE_MAX - len(state.jobs.active)))
        return Decision((*cancellations, *enqueues[:new_jobs_max]), waits)

    def _count_selfplay_cores(self, member: Member, other_jobs: Sequence[Job]) -> int:
        """Count the cores that no other job has, but at least those reserved for selfplay."""
        busy_cores = sum(job.cores for job in other_jobs if not job.gpus)
        return max(member.cores - busy_cores, self._scheduler.reserved_cores(member))

    def _fill_slots(
        self,
        state: ClusterState,
        tasks: Mapping[str, SelfplayTask],
        playable: frozenset[str],
        slots: Mapping[str, NodeSlots],
        now: float,
        *,
        on_gpu: bool,
    ) -> Iterator[Cancel | Enqueue]:
        """Give each of the cluster's GPUs, or each of its cores, a job that is up to date."""
        jobs = [job for job in _preemptible_jobs(state) if (job.gpus > 0) == on_gpu]
        if not jobs and not any(node_slots.count for node_slots in slots.values()):
            return
        balance = self._scheduler.share_balance(state, now, on_gpu=on_gpu)
        cancellations = tuple(self._cancel_obsolete(state, jobs, tasks, playable, slots, balance, now))
        yield from cancellations

        # New jobs take over the time slices of the cancelled ones.
        cancelled_ids = {cancellation.job for cancellation in cancellations}
        for name in cancelled_ids:
            balance = self._balance_without_slice(balance, state.jobs.active[name])
        remaining_jobs = [job for job in jobs if job.id not in cancelled_ids]
        vacancies, surplus = _count_vacancies(slots, remaining_jobs)

        # Queued jobs may wait for the cores of an absent node. Those for a GPU would soon be of the wrong game.
        if on_gpu or (2 * len(surplus) > len(remaining_jobs) and len(surplus) > SURPLUS_MAX):
            reason = f"there are not enough {'GPUs' if on_gpu else 'cores'} for all jobs"
            yield from (Cancel(job=job.id, reason=reason) for job in surplus[:PASS_MAX])

        attempts_max = self._settings.jobs.attempts_max
        for games in sorted(vacancies, key=len):
            for _ in range(min(PASS_MAX, vacancies[games])):
                game = balance.most_underserved(tasks.keys() - (games & playable))
                if game is None:
                    break
                yield Enqueue(task=tasks[game], priority=SELFPLAY_PRIORITY, attempts_max=attempts_max, gpus=int(on_gpu))
                balance = balance.with_core_seconds(game, self._time_slice_s)

    def _cancel_obsolete(
        self,
        state: ClusterState,
        jobs: Sequence[Job],
        tasks: Mapping[str, SelfplayTask],
        playable: frozenset[str],
        slots: Mapping[str, NodeSlots],
        balance: SelfplayShareBalance,
        now: float,
    ) -> Iterator[Cancel]:
        fields = self._configured_fields
        bootstrapped = {game for game in tasks if self._scheduler.has_enough_bootstrap_games(state, game, now)}

        for job in jobs:
            assert isinstance(job.task, SelfplayTask)
            node_games = slots[job.node].games if job.node and job.node in slots else frozenset(tasks)
            if job.game not in tasks:
                yield self._cancel_for_inactive_game(job)
            elif job.task.model != tasks[job.game].model and self._has_outdated_net(job, job.task.model, now):
                yield Cancel(job=job.id, reason="selfplay has switched to another net")
            elif self._has_outdated_sims(job, job.task, tasks[job.game].sims, now):
                yield Cancel(job=job.id, reason=f"selfplay uses {tasks[job.game].sims} simulations now")
            elif state.settings is not None and fields(job.task) != fields(tasks[job.game]):
                yield Cancel(job=job.id, reason="the selfplay settings have changed")
            elif job.game in bootstrapped:
                yield Cancel(job=job.id, reason=BOOTSTRAPPED)
            elif is_open_ended(job) and job.game in playable - node_games:
                yield Cancel(job=job.id, reason=f"{job.node} has other configurations to play, or a GPU for this one")
            elif self._should_yield_to_other_game(job, balance, tasks.keys() - (node_games & playable), now):
                reason = "stopped at the end of its time slice, to give another configuration a turn"
                yield Cancel(job=job.id, reason=reason)

    def _cancel_for_inactive_game(self, job: Job) -> Cancel:
        status = "paused" if job.game in self._settings.games else "no longer trained"
        return Cancel(job=job.id, reason=f"{job.game} is {status}")

    def _configured_fields(self, task: SelfplayTask) -> tuple[object, ...]:
        """The parts of a task that the settings fix; its nets and automatic depth change as the cluster learns."""
        has_auto_sims = self._settings.selfplay.sims == "auto" and task.model not in NET_FREE_EVALUATORS
        opponents = [(opponent.model in NET_FREE_EVALUATORS, opponent.share) for opponent in task.opponents]
        sims = None if has_auto_sims else task.sims
        search = sims, task.cheap_sims, task.full_share, task.search_version, task.target_weight
        return search, task.opening_max, task.drawn_decisions, opponents

    def _has_outdated_net(self, job: Job, model: str, now: float) -> bool:
        """Whether a job that was queued with another net than the current one should end.

        The state does not show whether its node has given it the current one.
        """
        is_late = self._runtime_s(job, now) >= OUTDATED_JOBS * self._time_slice_s
        return model in NET_FREE_EVALUATORS or job.started_at is None or is_late

    def _has_outdated_sims(self, job: Job, task: SelfplayTask, sims: int, now: float) -> bool:
        """Whether a job should end because new jobs use another number of simulations."""
        if task.sims == sims or task.model in NET_FREE_EVALUATORS:
            return False
        runtime_s = self._runtime_s(job, now)
        if self._settings.selfplay.sims != "auto" or task.games:
            return runtime_s >= self._time_slice_s
        # A deeper search ends a surplus, and the plan then returns to the search that caused it. So a job stays unless
        # it is far too shallow, or all jobs would restart every few minutes.
        return SHALLOW * task.sims <= sims or runtime_s >= OUTDATED_JOBS * self._time_slice_s

    @property
    def _time_slice_s(self) -> float:
        return 60 * self._settings.selfplay.minutes_per_job

    @staticmethod
    def _runtime_s(job: Job, now: float) -> float:
        return 0.0 if job.started_at is None else now - job.started_at

    def _should_yield_to_other_game(
        self, job: Job, balance: SelfplayShareBalance, resting: Collection[str], now: float
    ) -> bool:
        """Whether a job's time slice is over and another configuration is further behind its share."""
        if self._runtime_s(job, now) < self._time_slice_s or len(balance.shares) <= 1:
            return False
        return self._balance_without_slice(balance, job).most_underserved(resting) not in {None, job.game}

    def _balance_without_slice(self, balance: SelfplayShareBalance, job: Job) -> SelfplayShareBalance:
        """Take back the time slice that a job was planned with. What it has run beyond that still counts."""
        if job.game not in balance.received:
            return balance
        return balance.with_core_seconds(job.game, -job.cores * self._time_slice_s)


def _count_vacancies(slots: Mapping[str, NodeSlots], jobs: Sequence[Job]) -> tuple[Counter[frozenset[str]], list[Job]]:
    """Count the slots that no job will fill, by the games that they may play. Also list queued jobs without a slot."""
    job_counts = Counter(job.node for job in jobs)
    vacancies = Counter[frozenset[str]]()
    for node, node_slots in slots.items():
        vacancies[node_slots.games] += max(0, node_slots.count - job_counts[node])

    # As in the Dispatcher, a queued job goes to a machine with few configurations if it can.
    choices = sorted(vacancies, key=len)
    surplus = []
    for job in jobs:
        if job.status is JobStatus.QUEUED:
            games = next((games for games in choices if vacancies[games] and job.game in games), None)
            if games is None:
                surplus.append(job)
            else:
                vacancies[games] -= 1
    return vacancies, surplus


def _preemptible_jobs(state: ClusterState) -> list[Job]:
    unended = (JobStatus.QUEUED, JobStatus.LEASED, JobStatus.RUNNING)
    return [job for job in state.jobs.active.values() if is_preemptible(job) and job.status in unended]
