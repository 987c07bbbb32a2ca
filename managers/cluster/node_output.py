"""NodeThroughput: what each node produces over time, measured from the counts of games in the replicated state."""

from dataclasses import dataclass

from managers.cluster.game_rate import GameRate
from managers.state.cluster_state import ClusterState


@dataclass(frozen=True, slots=True)
class NodeThroughput:
    """The measured figures of one node; None: not measured yet."""

    games_per_h: float | None = None


class ThroughputMeter:
    """Measures the output of all members; times are unix seconds that never fall."""

    def __init__(self) -> None:
        self._rates: dict[str, GameRate] = {}

    def record(self, now: float, state: ClusterState) -> None:
        """Take the number of games of each member at a moment."""
        playing = {it.node for it in state.jobs.active.values() if it.kind == "selfplay"}
        self._rates = {node: self._rates.get(node) or GameRate() for node in state.members}
        for node, rate in self._rates.items():
            counts = (it.data.get(node) for it in state.learners.values())
            rate.record(now, sum(it.games for it in counts if it is not None), is_playing=node in playing)

    def by_node(self, now: float) -> dict[str, NodeThroughput]:
        """The latest figures, by node."""
        return {node: NodeThroughput(rate.games_per_h(now)) for node, rate in self._rates.items()}
