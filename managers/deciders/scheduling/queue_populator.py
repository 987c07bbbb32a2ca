"""QueuePopulator: keeps every free core busy with selfplay, each job with the net that should play now.

Selfplay jobs run until they are cancelled: when their time is up and another configuration is behind its share, when
the first net is ready, when their settings change, or when another job needs the core. Their node gives them each new
net while they run. A job also ends when its first net has long been outdated.

In a large cluster a job has many cores (teams.py). Such a team is sized for a machine's free capacity,
and is cancelled if that is gone before it starts. Rented machines have teams too, and play only the
configurations that are assigned to them (selfplay_scheduler.py).
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from math import ceil

from managers.deciders.decision import Decision, wait_condition
from managers.deciders.scheduling.free_capacity import ReportedCapacity, free_memory_bytes, usable_gpus
from managers.deciders.scheduling.job_dispatcher import NO_HEARTBEATS, NO_UNFIT
from managers.deciders.scheduling.job_resources import process_memory_bytes
from managers.deciders.scheduling.selfplay_scheduler import (
    BOOTSTRAPPED,
    OUTDATED_JOBS,
    GameAssignment,
    SelfplayScheduler,
    SelfplayShareBalance,
)
from managers.deciders.scheduling.teams import (
    TEAM_MAX,
    cores_per_job_max,
    is_open_ended,
    is_preemptible,
    process_count,
    split_cores,
)
from managers.state.cluster_state import ClusterState
from managers.state.commands import Cancel, Enqueue
from managers.state.records.jobs import QUEUED_MAX, Job, JobStatus
from managers.state.records.tasks import NET_FREE_EVALUATORS, SelfplayTask
from ringrift_core.config.schema import Settings

SELFPLAY_PRIORITY = 50
SURPLUS_MAX = 64  # this many jobs may stay queued without a free core, since absent nodes often come back
PASS_MAX = 1000  # most jobs that one pass queues, or cancels as surplus; the next pass follows at once
ACTIVE_MAX = QUEUED_MAX - 1000  # the rest of the queue is kept for training runs, gauntlets and canaries
TEAM_WAIT_S = 30.0  # a queued team is cancelled if it finds no capacity within this time
# A job ends early if new jobs use this many times its simulations, because most of its games would go unused.
SHALLOW = 4

Team = tuple[int, str]  # cores and configuration; "" stands for the configuration that is furthest behind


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
        """Cancel obsolete selfplay jobs, queue new ones for the free cores, and report the paused configurations.

        `unfit` and `machines` are as for the Dispatcher; teams are made to fit them.
        """
        if state.halt is not None:
            return Decision()
        if not self._settings.active_games:
            paused = tuple(
                wait_condition(game, "selfplay", "the game is in paused_games") for game in self._settings.games
            )
            return Decision(tuple(map(self._cancel_for_inactive_game, _preemptible_jobs(state))), paused)

        # Cancel the jobs whose net, settings or configuration are out of date.
        waits = tuple(self._scheduler.pause_conditions(state, now))
        resting_games = {wait.game for wait in waits}
        balance = self._scheduler.share_balance(state, now)
        assigned_games = self._scheduler.assign_games_to_rentals(state, now, unfit)
        tasks = {game: self._scheduler.build_task(state, game) for game in self._settings.active_games}
        cancellations = tuple(self._cancel_obsolete(state, tasks, balance, resting_games, assigned_games, now))
        cancelled_ids = {payload.job for payload in cancellations}
        draining = {member.node for member in state.members.values() if member.draining}
        remaining_jobs = [
            job for job in _preemptible_jobs(state) if job.id not in cancelled_ids and job.node not in draining
        ]

        # Work out which jobs are missing: single cores in a small cluster, otherwise teams that fit each machine.
        team_size = cores_per_job_max(state)
        if team_size == 1 and not assigned_games:
            missing_cores = self.target_selfplay_cores(state) - sum(job.cores for job in remaining_jobs)
            wanted_teams = [(1, "")] * min(missing_cores, PASS_MAX)
            surplus = _cancel_surplus(remaining_jobs, -missing_cores)
        else:
            teams = Counter(self._plan_multicore_jobs(state, tasks, team_size, unfit, machines, assigned_games))
            for job in remaining_jobs:
                if job.status is JobStatus.QUEUED:
                    # A queued job stands for a planned team of its own game, or else for one of any game.
                    planned_game = job.game if teams[job.cores, job.game] > 0 else ""
                    teams[job.cores, planned_game] -= 1
            wanted_teams = sorted(teams.elements(), reverse=True)
            surplus = _cancel_surplus(remaining_jobs, -teams.total())

        # Queue the missing jobs. They take over the time slices of the cancelled ones.
        for name in cancelled_ids:
            balance = self._balance_without_slice(balance, state.jobs.active[name])
        new_jobs_max = max(0, min(PASS_MAX, ACTIVE_MAX - len(state.jobs.active)))
        enqueues = self._enqueue_selfplay(tasks, balance, resting_games, wanted_teams[:new_jobs_max])
        return Decision((*cancellations, *surplus, *enqueues), waits)

    def target_selfplay_cores(self, state: ClusterState) -> int:
        """Count the cores that should play selfplay: all that no other job has, and at least the reserved ones."""
        target_cores = 0
        running = state.jobs.assigned_by_node()
        for member in state.members.values():
            if member.draining or not member.is_real:
                continue
            busy_cores = sum(job.cores for job in running.get(member.node, ()) if not is_preemptible(job))
            targets = self._scheduler.get_hybrid_job_targets(member)
            target_cores += max(targets.gpu + targets.cpu - busy_cores, self._scheduler.reserved_cores(member))
        return target_cores

    def _plan_multicore_jobs(
        self,
        state: ClusterState,
        tasks: Mapping[str, SelfplayTask],
        size: int,
        unfit: Mapping[str, str],
        machines: Mapping[str, ReportedCapacity],
        assigned: GameAssignment,
    ) -> Iterator[Team]:
        """Yield the teams that the free cores and memory of each machine can hold."""
        running = state.jobs.assigned_by_node()
        for node, member in state.members.items():
            jobs = running.get(node, ())
            machine = machines.get(node)
            free_cores = member.cores - sum(job.cores for job in jobs)
            if free_cores <= 0 or node in unfit or not member.is_real or member.draining:
                continue

            # The game may be chosen later, so allow for the one that needs the most memory.
            has_gpu = usable_gpus(member, machine) > 0
            process_bytes = max(process_memory_bytes(task, gpus=has_gpu) for task in tasks.values())
            free_cores = int(min(free_cores, free_memory_bytes(member, jobs, machine, gpus=has_gpu) / process_bytes))
            if node in assigned:
                yield from _divide_cores_among_games(free_cores, assigned[node], jobs)
            else:
                yield from ((cores, "") for cores in split_cores(free_cores, size))

    def _cancel_obsolete(
        self,
        state: ClusterState,
        tasks: Mapping[str, SelfplayTask],
        balance: SelfplayShareBalance,
        resting: Collection[str],
        assigned: GameAssignment,
        now: float,
    ) -> Iterator[Cancel]:
        games = self._settings.active_games
        scheduler = self._scheduler
        fields = self._configured_fields
        bootstrapped = {game for game in games if scheduler.has_enough_bootstrap_games(state, game, now)}
        reassigned = _find_misassigned_selfplay(state, assigned, resting) if len(games) > 1 else ()

        for job in _preemptible_jobs(state):
            assert isinstance(job.task, SelfplayTask)
            if job.game not in games:
                yield self._cancel_for_inactive_game(job)
            elif job.task.model != tasks[job.game].model and self._has_outdated_net(job, job.task.model, now):
                yield Cancel(job=job.id, reason="selfplay has switched to another net")
            elif self._has_outdated_sims(job, job.task, tasks[job.game].sims, now):
                yield Cancel(job=job.id, reason=f"selfplay uses {tasks[job.game].sims} simulations now")
            elif state.settings is not None and fields(job.task) != fields(tasks[job.game]):
                yield Cancel(job=job.id, reason="the selfplay settings have changed")
            elif job.game in bootstrapped:
                yield Cancel(job=job.id, reason=BOOTSTRAPPED)
            elif job.id in reassigned:
                yield Cancel(job=job.id, reason=f"{job.node} has been assigned other configurations")
            elif job.node not in assigned and self._should_yield_to_other_game(job, balance, resting, now):
                reason = "stopped at the end of its time slice, to give another configuration a turn"
                yield Cancel(job=job.id, reason=reason)
            elif _is_stuck_multicore_job(job, now):
                yield Cancel(job=job.id, reason=f"no node has room for {job.cores} selfplay processes")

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
        is_planned = self._settings.selfplay.sims == "auto" and not task.games
        # A deeper search ends a surplus, and the plan then returns to the search that caused it. So a deep job stays
        # longer, or all jobs would restart every few minutes.
        if is_planned and task.sims > sims:
            return runtime_s >= OUTDATED_JOBS * self._time_slice_s
        return (is_planned and SHALLOW * task.sims <= sims) or runtime_s >= self._time_slice_s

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

    def _enqueue_selfplay(
        self,
        tasks: Mapping[str, SelfplayTask],
        balance: SelfplayShareBalance,
        resting: Collection[str],
        wanted: Iterable[Team],
    ) -> Iterator[Enqueue]:
        """Queue the wanted teams. Each one changes the balance from which the next one's game is chosen."""
        for cores, assigned_game in wanted:
            game = assigned_game or balance.most_underserved(resting)
            if game is None:
                break
            attempts_max = self._settings.jobs.attempts_max
            yield Enqueue(task=tasks[game], priority=SELFPLAY_PRIORITY, cores=cores, attempts_max=attempts_max)
            balance = balance.with_core_seconds(game, cores * self._time_slice_s)


def _divide_cores_among_games(free: int, games: Sequence[str], running: Sequence[Job]) -> Iterator[Team]:
    """Teams for the free cores of a machine, so that its configurations have about equally many."""
    busy_cores = {
        game: sum(job.cores for job in running if (job.kind, job.game) == ("selfplay", game)) for game in games
    }
    added_cores = Counter[str]()
    for _ in range(free):
        added_cores[min(games, key=lambda game: busy_cores[game] + added_cores[game])] += 1
    return ((cores, game) for game, count in added_cores.items() for cores in split_cores(count, TEAM_MAX))


def _find_misassigned_selfplay(state: ClusterState, assigned: GameAssignment, resting: Collection[str]) -> set[str]:
    """Find the selfplay jobs whose game is not assigned to their machine, or exceeds its share of the cores."""
    job_ids = set[str]()
    cores = Counter[tuple[str, str]]()
    for job in filter(is_open_ended, _preemptible_jobs(state)):
        if job.node is None or not assigned.get(job.node) or job.game in resting:
            continue
        games = assigned[job.node]
        cores[job.node, job.game] += job.cores
        if job.game not in games or cores[job.node, job.game] > ceil(state.members[job.node].cores / len(games)):
            job_ids.add(job.id)
    return job_ids


def _cancel_surplus(jobs: Sequence[Job], surplus: int) -> Iterator[Cancel]:
    """Cancel queued jobs if most of `jobs` were meant for cores that the cluster no longer has."""
    if 2 * surplus > len(jobs) and surplus > SURPLUS_MAX:
        waiting = [job for job in jobs if job.status is JobStatus.QUEUED]
        for job in waiting[-surplus:][:PASS_MAX]:
            yield Cancel(job=job.id, reason="there are not enough cores for all jobs")


def _is_stuck_multicore_job(job: Job, now: float) -> bool:
    is_waiting_team = job.status is JobStatus.QUEUED and process_count(job) > 1
    return is_waiting_team and now - max(job.queued_at, job.not_before) > TEAM_WAIT_S


def _preemptible_jobs(state: ClusterState) -> list[Job]:
    unended = (JobStatus.QUEUED, JobStatus.LEASED, JobStatus.RUNNING)
    return [job for job in state.jobs.active.values() if is_preemptible(job) and job.status in unended]
