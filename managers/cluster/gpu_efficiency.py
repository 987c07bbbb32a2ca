"""Measures the share of paid GPU time that reaches training, and where the rest goes; pure.

    meter.record(at, state, reports, silent, withdrawn)  # on the leader, about every POLL_S
    meter.efficiency

A rented machine is paid for from its invitation on. Selfplay time, over the last PERIOD_S, must pass three stages:
a job computes (`classify_gpu_time`), its games are counted, and a training run uses them (backlogs.py).
The useful share is the product of the stages' pass rates, so games that are still between stages do not lower it. Time
spent on training and evaluation always counts as useful.
"""

import math
from collections import defaultdict, deque
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from managers.cluster.backlogs import SampleUsageCounts, UncountedGames, UntrainedSamples
from managers.cluster.hardware_reports import GpuReport
from managers.cluster.heartbeat_table import NodeReport
from managers.cluster.usage_records import GpuEfficiency, WasteCause
from managers.jobs.game_counts import COUNTS_PER_S_MAX, PAUSE_S
from managers.machine.gpu_problems import IDLE_SHARE
from managers.runtime.condition import ConditionType
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import Job, JobStatus
from managers.state.records.members import Member

TARGET_SHARE = 0.8  # the bottleneck is named if the share is below this
RECOVERED_SHARE = 0.85  # a warning lasts until the share is above this, so that it does not flap
PERIOD_S = 1800.0
POLL_S = 15.0
GAP_MAX_S = 125.0  # a longer gap between two polls, as when the leader slept, is not measured
START_S = 900.0  # a new machine gets this long to boot, install, compile and fetch its first net
WARN_AFTER_S = 300.0  # a low share needs attention only after this much time per GPU, not counting starts
COUNTED_S = 240.0  # a finished game gets this long to be written and copied, plus the pause between a node's counts


@dataclass(frozen=True, slots=True)
class UsefulGpuWork:
    """What a running job computes."""

    selfplay_game: str | None  # None: training or evaluation
    games_per_s: float = 0.0  # the selfplay rate that the job reports


@dataclass(slots=True)
class _IntervalGpuSeconds:
    """How GPU time was spent between two polls, and what became of earlier games and samples in that time."""

    began: float
    wasted: dict[WasteCause, float] = field(default_factory=lambda: defaultdict(float))
    # The part of `wasted` on new machines, by node and cause.
    startup: dict[tuple[str, WasteCause], float] = field(default_factory=dict)
    worked: dict[str | None, float] = field(default_factory=lambda: defaultdict(float))  # by selfplay_game
    worked_by_node: dict[str, float] = field(default_factory=lambda: defaultdict(float))
    counted_s: float = 0.0
    uncounted_s: float = 0.0
    samples: dict[str, SampleUsageCounts] = field(default_factory=dict)  # by configuration


class RentedGpuEfficiencyMeter:
    """Measures the rented machines of a cluster while this node leads it."""

    def __init__(self) -> None:
        self._polled_at: float | None = None
        self._elapsed_s = 0.0  # the measured time without gaps; the times below are on this scale
        self._intervals: deque[_IntervalGpuSeconds] = deque()
        self._rented_at: dict[str, float] = {}
        self._uncounted: dict[str, dict[str, UncountedGames]] = {}  # by node and configuration
        self._untrained: dict[str, UntrainedSamples] = {}
        self.efficiency: GpuEfficiency | None = None  # None: nothing was rented in the period

    def record(
        self,
        at: float,
        state: ClusterState,
        reports: Mapping[str, NodeReport],
        silent: Collection[str] = (),
        withdrawn: Collection[str] = (),
        collecting: Collection[str] = (),
    ) -> None:
        """Poll the cluster, unless the previous poll is less than POLL_S old; `at` is monotonic seconds.

        `reports` are the latest heartbeats by node; `withdrawn` are the guests whose games were retracted.
        `collecting` are the games whose next run is not due yet.
        """
        if self._polled_at is not None and at - self._polled_at < POLL_S:
            return

        # Begin a new interval, and drop those that have left the period.
        passed_s = 0.0 if self._polled_at is None or at - self._polled_at > GAP_MAX_S else at - self._polled_at
        self._intervals.append(_IntervalGpuSeconds(self._elapsed_s))
        self._polled_at = at
        self._elapsed_s += passed_s
        while self._intervals[0].began < self._elapsed_s - PERIOD_S:
            self._intervals.popleft()

        rented = [member for member in state.members.values() if member.is_rented]
        starting = [node for node in state.invitations if state.is_rented(node)]
        nodes = (*starting, *(member.node for member in rented))
        self._rented_at = {node: self._rented_at.get(node, self._elapsed_s) for node in nodes}

        # Charge the time of each GPU to useful work or to a cause of waste.
        jobs = state.jobs.assigned_by_node()
        gpu_count = len(starting)
        for node in starting:
            self._charge_gpu_time(state, node, WasteCause.STARTING, passed_s, passed_s)
        for member in rented:
            node = member.node
            gpus = max(1, member.gpus) if member.is_real else 1
            gpu_count += gpus
            if node in withdrawn or node in silent:
                cause = WasteCause.RETRACTED if node in withdrawn else WasteCause.SILENT
                self._intervals[-1].wasted[cause] += gpus * passed_s
                continue
            for use, share in classify_gpu_time(member, jobs.get(node, ()), reports.get(node)):
                self._charge_gpu_time(state, node, use, share * gpus * passed_s, passed_s)

        self._update_backlogs(state, withdrawn, collecting)
        self.efficiency = self._summarize(withdrawn, gpu_count)

    def _charge_gpu_time(
        self, state: ClusterState, node: str, use: WasteCause | UsefulGpuWork, gpu_s: float, passed_s: float
    ) -> None:
        interval = self._intervals[-1]
        if isinstance(use, WasteCause):
            interval.wasted[use] += gpu_s
            if gpu_s and self._elapsed_s - self._rented_at[node] <= START_S:
                interval.startup[node, use] = gpu_s
            return
        interval.worked[use.selfplay_game] += gpu_s
        interval.worked_by_node[node] += gpu_s
        if (game := use.selfplay_game) is not None:
            backlogs = self._uncounted.setdefault(node, {})
            if game not in backlogs:
                backlogs[game] = UncountedGames(_counted_games(state, node, game))
            backlogs[game].add(self._elapsed_s, gpu_s, use.games_per_s * passed_s)

    def _update_backlogs(self, state: ClusterState, withdrawn: Collection[str], collecting: Collection[str]) -> None:
        interval = self._intervals[-1]
        now = self._elapsed_s
        # The longest expected pause between two counts of a node. A node gets it once per configuration.
        pause_max_s = 2 * max(PAUSE_S, len(state.members) / COUNTS_PER_S_MAX)

        # Games that wait to be counted. Those of a former member are overdue at once.
        self._uncounted = {node: backlogs for node, backlogs in self._uncounted.items() if node not in withdrawn}
        for node, backlogs in self._uncounted.items():
            overdue_before = now - COUNTED_S - len(backlogs) * pause_max_s if node in state.members else math.inf
            for game, backlog in backlogs.items():
                interval.counted_s += backlog.pop_counted_gpu_s(_counted_games(state, node, game))
                interval.uncounted_s += backlog.pop_overdue_gpu_s(overdue_before, len(backlogs))
        self._uncounted = {node: backlogs for node, backlogs in self._uncounted.items() if node in state.members}

        # Samples that wait to be trained on.
        for game, learner in state.learners.items():
            if game not in self._untrained:
                self._untrained[game] = UntrainedSamples(learner)
            interval.samples[game] = self._untrained[game].update(now, state, game, is_due=game not in collecting)

    def _summarize(self, withdrawn: Collection[str], gpus: int) -> GpuEfficiency | None:
        wasted = _sum_by_key(pair for interval in self._intervals for pair in interval.wasted.items())
        worked = _sum_by_key(pair for interval in self._intervals for pair in interval.worked.items())
        paid_s = sum(wasted.values()) + sum(worked.values())
        if not paid_s:
            return None
        wasted = _sum_by_key((*wasted.items(), *self._wasted_work(worked, withdrawn)))
        useful_s = max(0.0, paid_s - sum(wasted.values()))

        # Start-up time is excused only for machines that are still rented. Otherwise, machines could keep failing to
        # start without a warning.
        startup_times = (pair for interval in self._intervals for pair in interval.startup.items())
        excused = _sum_by_key((cause, gpu_s) for (node, cause), gpu_s in startup_times if node in self._rented_at)
        expected_s = paid_s - sum(excused.values())
        was_raised = self.efficiency is not None and self.efficiency.needs_attention
        share_min = RECOVERED_SHARE if was_raised else TARGET_SHARE
        needs_attention = bool(gpus) and expected_s >= gpus * WARN_AFTER_S and useful_s < share_min * expected_s

        causes = sorted(wasted, key=lambda cause: -wasted[cause])
        main_cause = max(causes, key=lambda cause: wasted[cause] - excused[cause]) if needs_attention else causes[0]
        return GpuEfficiency(
            period_s=self._elapsed_s - self._intervals[0].began,
            gpu_hours=paid_s / 3600,
            share=useful_s / paid_s,
            wasted={cause.value: wasted[cause] / paid_s for cause in causes if wasted[cause] > 0},
            bottleneck=main_cause.value if needs_attention or useful_s < TARGET_SHARE * paid_s else None,
            needs_attention=needs_attention,
        )

    def _wasted_work(
        self, worked: Mapping[str | None, float], withdrawn: Collection[str]
    ) -> Iterable[tuple[WasteCause, float]]:
        """Estimate the GPU seconds of running jobs that the later stages lose, at the loss rates of the period."""
        intervals = self._intervals
        retracted_s = sum(interval.worked_by_node.get(node, 0.0) for interval in intervals for node in withdrawn)
        yield WasteCause.RETRACTED, retracted_s

        # Each stage loses a share of what the previous one has left: retraction, counting, then training.
        valid_share = 1 - _ratio(retracted_s, sum(worked.values()))
        uncounted_s = sum(interval.uncounted_s for interval in intervals)
        uncounted_share = _ratio(uncounted_s, uncounted_s + sum(interval.counted_s for interval in intervals))
        for game, gpu_s in worked.items():
            if game is None:
                continue
            yield WasteCause.UNCOUNTED, gpu_s * valid_share * uncounted_share
            outcomes = [interval.samples[game] for interval in intervals if game in interval.samples]
            skipped = sum(outcome.skipped for outcome in outcomes)
            overdue = sum(outcome.overdue for outcome in outcomes)
            samples = skipped + overdue + sum(outcome.trained for outcome in outcomes)
            counted_s = gpu_s * valid_share * (1 - uncounted_share)
            yield WasteCause.TRAINING_BEHIND, counted_s * _ratio(skipped, samples)
            yield WasteCause.TRAINING_STALLED, counted_s * _ratio(overdue, samples)


def classify_gpu_time(
    member: Member, jobs: Sequence[Job], report: NodeReport | None
) -> Iterator[tuple[WasteCause | UsefulGpuWork, float]]:
    """Split the time of a responsive machine into shares that add up to 1; its `jobs` share it by their cores."""
    if report is None or report.session != member.session:
        yield WasteCause.STARTING, 1.0
        return
    progress = {(running.job, running.fence): running.word for running in report.jobs}
    started = [job for job in jobs if job.status is JobStatus.RUNNING and (job.id, job.fence) in progress]
    if not started:
        cause = WasteCause.DOWNLOADING if any((job.id, job.fence) in progress for job in jobs) else WasteCause.IDLE
        yield WasteCause.DRAINING if member.draining else cause, 1.0
        return

    # Jobs on cores take no GPU time.
    on_gpu = {name for device in (report.gpus.devices if report.gpus else ()) for name in device.jobs}
    started = [job for job in started if job.id in on_gpu] or started
    used_share = _gpu_utilization(member, report)
    cores = sum(job.cores for job in started)
    yield WasteCause.GPU_UNUSED, 1.0 - used_share
    for job in started:
        metrics = progress[job.id, job.fence].gauge
        games_per_s = 0.0 if metrics is None else metrics.per_s or 0.0
        work = UsefulGpuWork(job.game, games_per_s) if job.kind == "selfplay" else UsefulGpuWork(None)
        yield work, used_share * job.cores / cores


def _gpu_utilization(member: Member, report: NodeReport) -> float:
    """Return the share of a machine's GPUs that its jobs use. It is 1 if the machine has none or reports none."""
    if report.gpus is None:
        return 1.0
    devices = report.gpus.devices
    if not devices:
        has_broken_driver = report.machine is not None and any(
            condition.type is ConditionType.GPU_DEGRADED for condition in report.machine.conditions
        )
        return 0.0 if member.gpus or has_broken_driver else 1.0
    return sum(map(_device_utilization, devices)) / len(devices)


def _device_utilization(device: GpuReport) -> float:
    """Return the used share of one GPU.

    Every GPU waits at times, so a load of at least IDLE_SHARE counts as full use.
    """
    if device.trouble or not device.jobs:
        return 0.0
    load = 1.0 if device.busy_percent is None else max(0.0, device.busy_percent / 100)
    return load if load < IDLE_SHARE else 1.0


def _counted_games(state: ClusterState, node: str, game: str) -> int:
    count = state.learner(game).data.get(node)
    return 0 if count is None else count.games


def _sum_by_key[Key](amounts: Iterable[tuple[Key, float]]) -> defaultdict[Key, float]:
    sums = defaultdict[Key, float](float)
    for key, amount in amounts:
        sums[key] += amount
    return sums


def _ratio(part: float, whole: float) -> float:
    return min(1.0, part / whole) if whole else 0.0
