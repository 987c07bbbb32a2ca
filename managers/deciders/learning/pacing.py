"""Chooses steps, batches and simulations from the cluster's speed; pure.

A loop learns best when each new sample is drawn about PASSES times. So a run learns from all samples that are new since
the last one, unless that would take longer than RUN_S. Where training cannot keep up with selfplay, selfplay searches
more deeply: it then makes fewer samples at the same cost. Fields named `rows` count the samples that selfplay makes.

All speeds come from the latest runs in the state. Values that a user has set are never changed.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain, takewhile
from typing import NamedTuple

from managers.deciders.learning.evaluation_budget import is_short_of_cores
from managers.deciders.learning.traffic_budgets import min_new_net_interval_s
from managers.deciders.learning.young_loop import choose_deeper_sims, is_young, needs_fast_feedback
from managers.deciders.scheduling.cpu_trainers import is_small_cpu_cluster
from managers.deciders.scheduling.ddp_groups import DDP_SHARE_S, DdpGroupPlanner
from managers.deciders.scheduling.expert_search import EXPERT_SEARCH_VERSION, EXPERT_SIMS_MIN, needs_expert_search
from managers.deciders.scheduling.job_resources import SAMPLES_PER_DEVICE, job_devices_max
from managers.deciders.scheduling.training_limits import (
    GPUS_PER_TRAINER,
    RUN_S,
    concurrent_runs_max,
    gpu_counts_per_trainer,
)
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import Job, JobStatus, JobTable
from managers.state.records.tasks import NET_FREE_EVALUATORS, TrainingOutcome, TrainingTask
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_sections import MACHINES_MAX
from ringrift_core.jobs.spec import resolve_playout_cap
from ringrift_core.nn.net_cost import inference_multiplications
from ringrift_core.training.replay_window.window_size import RECENT_MIN, replay_window_size

PASSES = 2.0  # how often each new sample is drawn
SLACK = 0.9  # usable share of `training.passes`; a run that wanted all of it would wait for ever
RUN_OVERHEAD_S = 10.0  # about what a run takes to begin and to end
NET_S = 60.0  # shortest time between the starts of two runs
YOUNG_NET_S = 5.0  # replaces NET_S and RUN_S while a loop needs fast feedback
COUNT_LAG_S = 60.0  # samples that are counted now may have been played this long ago
GROWTH_RUN_S = 240.0  # a run that grows a net is planned shorter than RUN_S, because its speed is only estimated
BATCH_MIN = 256
BATCH_MAX = 4096  # exceeded only to use more GPUs
STEPS_MAX = 4000  # a run that would need more steps gets a larger batch
STEPS_MIN = 100  # a batch is enlarged for more GPUs only while the run keeps this many steps
TRAINERS = (2, 4, 8)  # numbers of GPUs that divide a batch
GROUP_BATCH_MAX = TRAINERS[-1] * SAMPLES_PER_DEVICE
CPU_COST_PER_S = 5e9  # assumed speed of one core: samples per second times the multiplications of the net
SIMS_MIN = 16
SIMS_MAX = 2048
LOAD_HIGH = 1.5  # searches get deeper when training would have to be this many times faster
LOAD_LOW = 1.0  # searches get shallower when the training load would still stay below this


@dataclass(frozen=True, slots=True)
class TrainingAndSelfplayRates:
    """How fast a configuration learns and makes new samples, by its latest runs."""

    samples_per_s: float  # training speed, without the time that a run takes to begin and to end
    batch: int  # batch size of the measured run
    gpu_headroom: float  # factor by which a larger batch would multiply the GPUs that train on that machine
    rows_per_s: float  # selfplay speed between the latest two runs; 0 after the first run
    cost_growth: float  # cost of the present net, relative to the net that made those samples
    since: float  # when the second latest run was queued
    latest_at: float  # when the latest run was queued
    on_gpu: bool = False  # the runs were sized for a GPU
    mean_rows_per_s: float = 0.0  # selfplay speed over the runs of the last RUN_S, and at least the latest three
    speedup: float = 1.0  # the factor in `samples_per_s` that is due to helpers


@dataclass(frozen=True, slots=True)
class StepsAndBatch:
    """How much a run learns."""

    steps: int  # 0: as many as the samples allow
    batch: int


class SelfplaySearchDepth(NamedTuple):
    """The search of a selfplay job."""

    sims: int
    until: float  # when the job ended, or now


class LearningLoopTuner:
    """Chooses what the settings leave to the loop (`auto`)."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        # Cached results, each with the table of jobs or members that it was computed from.
        self._speeds: tuple[JobTable | None, Mapping[str, TrainingAndSelfplayRates]] = (None, {})
        self._concurrent: tuple[object, int] = (None, 1)

    def learning_speeds(self, state: ClusterState) -> Mapping[str, TrainingAndSelfplayRates]:
        """The speed of each configuration that has had a run."""
        if self._speeds[0] is not state.jobs:
            self._speeds = (state.jobs, dict(_measure_speeds(state, self.settings)))
        return self._speeds[1]

    def next_run_at(self, state: ClusterState, game: str) -> float:
        """The earliest time at which the next run of a configuration may be queued."""
        speed = self.learning_speeds(state).get(game)
        latest_at = state.learner(game).trained_at if speed is None else speed.latest_at
        if latest_at is None:
            return 0.0
        return latest_at + max(self.settings.training.min_interval_seconds, self._min_run_interval_s(state, game))

    def _min_run_interval_s(self, state: ClusterState, game: str) -> float:
        """The shortest time between two runs, where the loop chooses their steps."""
        if self.settings.training.steps != "auto":
            return 0.0
        interval_s = YOUNG_NET_S if needs_fast_feedback(state, self.settings, game) else NET_S
        return max(interval_s, min_new_net_interval_s(state, game))

    def choose_run_size(
        self, state: ClusterState, game: str, cost: float = 1.0, *, has_gpu: bool = True
    ) -> StepsAndBatch:
        """Choose the steps and the batch size for the next run of a configuration that already has a net.

        `cost` is the time of a step relative to earlier runs. It exceeds 1 when the net grows. Such a run learns from
        the whole window, as far as GROWTH_RUN_S allows, except in a young loop on CPUs. If `has_gpu` is false, a speed
        that was measured on a GPU is replaced by an estimate for CPUs.
        """
        training = self.settings.training
        learner = state.learner(game)
        if training.steps != "auto":
            return StepsAndBatch(training.steps, BATCH_MIN if training.batch_size == "auto" else training.batch_size)

        speed = self.learning_speeds(state).get(game)
        if speed is not None and speed.on_gpu and not has_gpu:
            net_cost = inference_multiplications(game, learner.nets[learner.player or ""].arch)
            speed = replace(speed, samples_per_s=min(speed.samples_per_s, CPU_COST_PER_S / net_cost), batch=BATCH_MIN)

        # Draw each new sample PASSES times, as far as the time for a run allows.
        run_s = RUN_S if cost > 1 else max(RUN_S, self._min_run_interval_s(state, game))
        samples_max = STEPS_MAX * BATCH_MIN if speed is None else run_s * speed.samples_per_s
        samples = min(samples_max, min(PASSES, SLACK * training.passes) * learner.untrained_data.rows)
        if cost > 1:
            samples_max *= GROWTH_RUN_S / RUN_S / cost
            if has_gpu or not is_young(learner):
                samples = max(samples, replay_window_size(learner.total_data.rows))
            samples = min(samples_max, samples)
        if speed is not None and needs_fast_feedback(state, self.settings, game):
            # A backlog is skipped: a run that drew all of it would delay the next net, and widen its window.
            samples = min(samples, max(RECENT_MIN, self._min_run_interval_s(state, game) * speed.samples_per_s))

        batch = training.batch_size
        if batch == "auto":
            # A smaller batch gets fewer GPUs and fills them less, so its steps may be no faster than those measured.
            steps_max = STEPS_MAX if speed is None else min(STEPS_MAX, samples_max / speed.batch)
            is_long = speed is not None and cost * samples > DDP_SHARE_S * speed.samples_per_s
            group_gpus = DdpGroupPlanner(state, self.settings).gpus_max(GROUP_BATCH_MAX) if is_long else 0
            trainers = max(_training_gpu_count(state, self.settings), _round_gpu_count(group_gpus))
            batch = _choose_batch_size(samples, steps_max, trainers)
        return StepsAndBatch(max(1, round(samples / batch)), batch)

    def choose_sims(self, state: ClusterState, game: str) -> int:
        """Choose the simulations of a full search, so that selfplay makes no more samples than training can use.

        The *load* is the share of its time that training needs to keep up. Starting from the present depth, the
        simulations double while the load exceeds LOAD_HIGH, and halve while it would stay below LOAD_LOW.
        """
        configured = self.settings.selfplay.sims
        if configured != "auto":
            return configured
        sims_min = self.min_sims(state, game)
        if needs_fast_feedback(state, self.settings, game):
            return choose_deeper_sims(state, self.settings, game) or sims_min
        if is_short_of_cores(state, self.settings) and is_small_cpu_cluster(state):
            return sims_min  # one trainer keeps up, and the rates that games reach during their turns do not add up

        latest_search = next(_recent_search_depths(state, game), None)
        sims = sims_min if latest_search is None else max(sims_min, latest_search.sims)
        speeds = self.learning_speeds(state)
        speed = speeds.get(game)
        if speed is None or not speed.rows_per_s:
            return sims

        # Measure the load. If configurations take turns at training, their loads add up.
        runs = self._concurrent_runs_max(state)
        competing = speeds if runs < len(speeds) else {game: speed}
        total_load = sum(map(self._training_time_share, competing.values()))
        load = max(self._training_time_share(speed), total_load / runs)
        if min_new_net_interval_s(state, game):  # paid samples should not leave the window before a run has seen them
            interval_s = min(speed.latest_at - speed.since, max(RUN_S, self._min_run_interval_s(state, game)))
            new_samples = speed.rows_per_s / speed.cost_growth * interval_s
            window = replay_window_size(state.learner(game).total_data.rows + int(new_samples))
            load = max(load, LOAD_HIGH * new_samples / max(1, window))

        # The load is proportional to the samples per simulation, so dividing by those predicts it at any depth.
        # With mixed searches or a net that has grown, this is a lower bound: enough to deepen, but not to go back.
        searches = takewhile(lambda search: search.until >= speed.since, _recent_search_depths(state, game))
        recent_sims = {search.sims for search in searches}
        unit_load = load / self._samples_per_sim(max(SIMS_MIN, min(recent_sims, default=sims)))
        unit_load = max(unit_load, self._current_run_load(state, game, speed))
        is_exact = recent_sims <= {sims} and all(other.cost_growth == 1 for other in competing.values())
        while sims < SIMS_MAX and unit_load * self._samples_per_sim(sims) > LOAD_HIGH:
            sims *= 2

        # Going back also takes a low mean rate. Samples are counted in bursts, so the minute between two short runs
        # can show half of the true rate.
        mean_load = self._training_time_share(replace(speed, rows_per_s=speed.mean_rows_per_s))
        unit_load = max(unit_load, mean_load / self._samples_per_sim(sims))
        while is_exact and sims > sims_min and unit_load * self._samples_per_sim(sims // 2) < LOAD_LOW:
            sims = max(sims_min, sims // 2)
        return sims

    def min_sims(self, state: ClusterState, game: str) -> int:
        """Return the simulations that the loop chooses while training keeps up."""
        return EXPERT_SIMS_MIN if needs_expert_search(state, self.settings, game) else SIMS_MIN

    def choose_search_version(self, state: ClusterState, game: str) -> int:
        """Choose the search with which nets play selfplay games."""
        if needs_expert_search(state, self.settings, game):
            return EXPERT_SEARCH_VERSION
        return min(self.settings.selfplay.search_version, state.common_search_version)

    def choose_full_share(self, state: ClusterState, game: str) -> float | None:
        """Choose the share of full searches; None leaves it to the job.

        Cheap searches make more games, but a loop on CPUs is short of samples.
        """
        selfplay = self.settings.selfplay
        is_default = selfplay.full_share is None and selfplay.cheap_sims is None
        is_deeper = needs_expert_search(state, self.settings, game) or choose_deeper_sims(state, self.settings, game)
        return 1.0 if is_default and is_deeper else selfplay.full_share

    def _current_run_load(self, state: ClusterState, game: str, speed: TrainingAndSelfplayRates) -> float:
        """Return a lower bound on the load since the active run was queued, scaled to one sample per simulation.

        Finished runs show new machines only ten minutes later, and a hundred GPUs fill many windows in that time.
        """
        run = next(iter(state.jobs.active_for_game(game, "training")), None) if speed.on_gpu else None
        if run is None or run.task.kind != "training":
            return 0.0
        new_samples = state.learner(game).total_data.rows - run.task.rows_made
        rows_per_s = new_samples / (state.now - run.queued_at + COUNT_LAG_S)
        searches = takewhile(lambda search: search.until >= run.queued_at, _recent_search_depths(state, game))
        sims = max(SIMS_MIN, min((search.sims for search in searches), default=0))
        return self._training_time_share(replace(speed, rows_per_s=rows_per_s)) / self._samples_per_sim(sims)

    def _concurrent_runs_max(self, state: ClusterState) -> int:
        if self._concurrent[0] is not state.members:
            self._concurrent = (state.members, concurrent_runs_max(state, self.settings))
        return self._concurrent[1]

    def _training_time_share(self, speed: TrainingAndSelfplayRates) -> float:
        """The share of the time that runs need to draw each new sample PASSES times."""
        training = self.settings.training
        can_use_headroom = speed.gpu_headroom > 1 and training.steps == training.batch_size == "auto"
        headroom = speed.gpu_headroom if can_use_headroom else 1
        return PASSES * speed.rows_per_s / speed.cost_growth / speed.samples_per_s / headroom

    def _samples_per_sim(self, sims: int) -> float:
        """Return the mean number of samples per simulation. Cheap searches cost simulations but make no sample."""
        selfplay = self.settings.selfplay
        cheap_sims, full_share = resolve_playout_cap(sims, selfplay.cheap_sims, selfplay.full_share)
        return full_share / (full_share * sims + (1 - full_share) * cheap_sims)


def _training_gpu_count(state: ClusterState, settings: Settings) -> int:
    """How many GPUs of one machine should train.

    Measured speeds cannot show this: a run on one GPU has few samples, so a small batch, and so one GPU again.
    """
    gpus = gpu_counts_per_trainer(state, settings)
    return _round_gpu_count(min(max(gpus, default=0), sum(gpus) // GPUS_PER_TRAINER))


def _round_gpu_count(gpus: int) -> int:
    return max((count for count in TRAINERS if count <= gpus), default=1)


def _gpu_headroom(state: ClusterState, settings: Settings, job: Job, task: TrainingTask) -> float:
    """Return the GPUs that should train on a run's machine, as a multiple of those that the run used."""
    member = state.members.get(job.node or "")
    if member is None or member.gpus <= 1:
        return 1.0
    return max(1.0, min(_training_gpu_count(state, settings), member.gpus) / job_devices_max(task))


def _choose_batch_size(samples: float, steps_max: float, trainers: int) -> int:
    """The smallest batch that needs at most `steps_max` steps, and uses all `trainers` if STEPS_MIN remain."""
    filling_batch = trainers * SAMPLES_PER_DEVICE if trainers > 1 else 0
    batch = BATCH_MIN
    wanted_batch = min(filling_batch, samples / STEPS_MIN)
    while 2 * batch <= max(BATCH_MAX, filling_batch) and (samples / batch > steps_max or 2 * batch <= wanted_batch):
        batch *= 2
    return batch


def _recent_search_depths(state: ClusterState, game: str) -> Iterator[SelfplaySearchDepth]:
    """The searches of a configuration's selfplay by nets, the latest first."""
    active_jobs = state.jobs.active_for_game(game, "selfplay")
    for job in chain(reversed(active_jobs), state.jobs.finished_for_game(game, "selfplay")):
        task = job.task
        if task.kind == "selfplay" and task.model not in NET_FREE_EVALUATORS:
            yield SelfplaySearchDepth(task.sims, state.now if job.ended_at is None else job.ended_at)


def _measure_speeds(state: ClusterState, settings: Settings) -> Iterator[tuple[str, TrainingAndSelfplayRates]]:
    """Yield the rates of each configuration, measured from its latest successful runs."""
    runs: dict[str, list[tuple[Job, TrainingTask]]] = {game: [] for game in settings.games}
    runs_with_helpers = set[str]()
    for job in reversed(state.jobs.finished.values()):
        if job.task.kind == "helper":
            runs_with_helpers.add(job.task.run)
        elif job.task.kind == "training" and job.status is JobStatus.SUCCEEDED and job.game in runs:
            runs[job.game].append((job, job.task))
            if all(len(history) > RUN_S / NET_S for history in runs.values()):
                break

    for game, game_runs in runs.items():
        if not game_runs:
            continue
        latest, latest_task = game_runs[0]
        earlier, earlier_task = game_runs[:2][-1]  # the same run if there is only one
        between_s = latest.queued_at - earlier.queued_at
        rows = latest_task.rows_made - earlier_task.rows_made

        # Measure the run with the larger net, or else the faster run: a smaller net says nothing of a larger one, and
        # short runs seem slow.
        comparable = (
            game_runs[:1] if latest_task.sized_for == "cpu" and earlier_task.sized_for == "gpu" else game_runs[:2]
        )
        job, run = max(comparable, key=lambda pair: (_trained_inference_cost(pair[0]), _samples_per_s(*pair)))
        player = state.learner(game).nets.get(earlier_task.parent or "")
        cost_growth = 1.0
        if player is not None:
            cost_growth = max(1.0, _trained_inference_cost(job) / inference_multiplications(game, player.arch))

        speed = TrainingAndSelfplayRates(
            samples_per_s=_samples_per_s(job, run),
            batch=run.batch,
            gpu_headroom=_gpu_headroom(state, settings, job, run),
            rows_per_s=rows / between_s if between_s > 0 else 0.0,
            cost_growth=cost_growth,
            since=earlier.queued_at,
            latest_at=latest.queued_at,
            on_gpu=run.sized_for == "gpu",
            mean_rows_per_s=_mean_selfplay_rate(game_runs),
            speedup=_measure_helper_speedup(job, run) if job.id in runs_with_helpers else 1.0,
        )
        yield game, speed


def _mean_selfplay_rate(runs: Sequence[tuple[Job, TrainingTask]]) -> float:
    """Return new samples per second over the last RUN_S, or three runs if that is longer. `runs` is newest first."""
    latest, task = runs[0]
    recent_count = sum(latest.queued_at - job.queued_at <= RUN_S for job, _ in runs)
    earliest, earliest_task = runs[: max(3, recent_count)][-1]
    return (task.rows_made - earliest_task.rows_made) / max(1.0, latest.queued_at - earliest.queued_at)


def _measure_helper_speedup(job: Job, task: TrainingTask) -> float:
    alone_s = 0.0 if job.pace is None else job.pace.alone_s
    return min(MACHINES_MAX, max(1.0, alone_s * _samples_per_s(job, task) / (task.steps * task.batch)))


def _trained_inference_cost(job: Job) -> float:
    assert isinstance(job.outcome, TrainingOutcome)
    return inference_multiplications(job.game, job.outcome.arch)


def _samples_per_s(job: Job, task: TrainingTask) -> float:
    took_s = max(1.0, (job.ended_at or 0.0) - (job.started_at or job.queued_at))
    return task.steps * task.batch / max(took_s - RUN_OVERHEAD_S, took_s / 2)
