"""Measures the games per hour of configurations and nodes, from the counts in the replicated state."""

import math
from collections import deque
from dataclasses import dataclass
from itertools import pairwise

from managers.state.cluster_state import ClusterState

WINDOW_S = 600.0  # rates are measured over this period
SHARD_S = 90.0  # counts normally arrive within this time; a longer wait lowers the rate
SPAN_MIN_S = 20.0  # a rate needs counts that are at least this far apart
IDLE_S = 20.0  # the rate is 0 after this long without selfplay or new games; replacing a job takes less time
POINTS_MAX = 128
PARTS = 3  # the period is split into this many parts, whose rates show how steady the rate is


@dataclass(frozen=True, slots=True)
class NodeThroughput:
    """The measured figures of one node; None: not measured yet."""

    games_per_h: float | None = None


class GamesPerHourMeter:
    """The rate of one configuration or node; times are unix seconds that never decrease."""

    def __init__(self) -> None:
        self._points: deque[tuple[float, int]] = deque(maxlen=POINTS_MAX)  # pairs of a time and the count of games
        self._active_at = -math.inf  # when a job was last playing, or the number last changed
        self._is_idle = False

    def record(self, now: float, games: int, *, is_playing: bool = True) -> None:
        """Record the number of games at a moment, and whether a selfplay job is running; only changes are stored."""
        if is_playing or not self._points or games != self._points[-1][1]:
            self._active_at = now
        self._is_idle = now - self._active_at > IDLE_S
        if self._is_idle:  # the pause is not part of the next measurement
            self._points.clear()

        if not self._points or games != self._points[-1][1]:
            self._points.append((now, games))
        while len(self._points) > 1 and now - self._points[1][0] > WINDOW_S:
            self._points.popleft()

    def games_per_h(self, now: float) -> float | None:
        """Return the recent games per hour, or None until enough was measured."""
        if self._is_idle:
            return 0.0
        if len(self._points) < 2:
            return None

        first_at, first_count = self._points[0]
        last_at, last_count = self._points[-1]
        quiet_s = now - last_at
        if quiet_s > WINDOW_S:
            return 0.0
        # Games are counted in bursts, so the time since the last count is included only if the next one is late.
        span_s = last_at - first_at if quiet_s <= SHARD_S else now - first_at
        return None if span_s < SPAN_MIN_S else (last_count - first_count) * 3600 / span_s

    def range_per_h(self, now: float) -> tuple[float, float] | None:
        """Return the lowest and the highest rate among the parts of the period, or None while there are few counts."""
        overall_rate = self.games_per_h(now)
        last_index = len(self._points) - 1
        if not overall_rate or last_index < 2 * PARTS:
            return None
        boundaries = [self._points[last_index * part // PARTS] for part in range(PARTS + 1)]
        rates = [(games - before) * 3600 / (at - started) for (started, before), (at, games) in pairwise(boundaries)]
        return min(overall_rate, *rates), max(overall_rate, *rates)


class NodeThroughputMeter:
    """Measures the output of all members; times are unix seconds that never decrease."""

    def __init__(self) -> None:
        self._rates: dict[str, GamesPerHourMeter] = {}

    def record(self, now: float, state: ClusterState) -> None:
        """Record the number of games of each member at a moment."""
        playing = {job.node for job in state.jobs.active.values() if job.kind == "selfplay"}
        self._rates = {node: self._rates.get(node) or GamesPerHourMeter() for node in state.members}
        for node, rate in self._rates.items():
            counts = (learner.data.get(node) for learner in state.learners.values())
            rate.record(now, sum(count.games for count in counts if count is not None), is_playing=node in playing)

    def by_node(self, now: float) -> dict[str, NodeThroughput]:
        """Return the latest throughput of each node."""
        return {node: NodeThroughput(rate.games_per_h(now)) for node, rate in self._rates.items()}
