"""Measures the games per hour of configurations and nodes, from the counts in the replicated state."""

import math
from collections import deque
from dataclasses import dataclass
from itertools import pairwise

from managers.state.cluster_state import ClusterState

WINDOW_S = 600.0  # over which games are counted
SHARD_S = 90.0  # between two counts while games are played; after this the time without counts is part of the measure
SPAN_MIN_S = 20.0  # between the first and the last count, for a rate to be given
IDLE_S = 20.0  # without selfplay and without new games, after which the rate is 0; a job is replaced faster
POINTS_MAX = 128
PARTS = 3  # of the counted time, whose rates show how steady the rate is


@dataclass(frozen=True, slots=True)
class NodeThroughput:
    """The measured figures of one node; None: not measured yet."""

    games_per_h: float | None = None


class GamesPerHourMeter:
    """The rate of one configuration or node; times are unix seconds that never decrease."""

    def __init__(self) -> None:
        self._points: deque[tuple[float, int]] = deque(maxlen=POINTS_MAX)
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
        """The latest games per hour; None before enough was measured."""
        if self._is_idle:
            return 0.0
        if len(self._points) < 2:
            return None
        started, first = self._points[0]
        ended, last = self._points[-1]
        quiet_s = now - ended
        if quiet_s > WINDOW_S:
            return 0.0
        span_s = ended - started if quiet_s <= SHARD_S else now - started
        return None if span_s < SPAN_MIN_S else (last - first) * 3600 / span_s

    def range_per_h(self, now: float) -> tuple[float, float] | None:
        """The lowest and the highest rate among the parts of the counted time; None while there are few counts."""
        latest = self.games_per_h(now)
        last = len(self._points) - 1
        if not latest or last < 2 * PARTS:
            return None
        marks = [self._points[last * part // PARTS] for part in range(PARTS + 1)]
        rates = [(games - before) * 3600 / (at - started) for (started, before), (at, games) in pairwise(marks)]
        return min(latest, *rates), max(latest, *rates)


class NodeThroughputMeter:
    """Measures the output of all members; times are unix seconds that never decrease."""

    def __init__(self) -> None:
        self._rates: dict[str, GamesPerHourMeter] = {}

    def record(self, now: float, state: ClusterState) -> None:
        """Record the number of games of each member at a moment."""
        playing = {it.node for it in state.jobs.active.values() if it.kind == "selfplay"}
        self._rates = {node: self._rates.get(node) or GamesPerHourMeter() for node in state.members}
        for node, rate in self._rates.items():
            counts = (it.data.get(node) for it in state.learners.values())
            rate.record(now, sum(it.games for it in counts if it is not None), is_playing=node in playing)

    def by_node(self, now: float) -> dict[str, NodeThroughput]:
        """The latest figures, by node."""
        return {node: NodeThroughput(rate.games_per_h(now)) for node, rate in self._rates.items()}
