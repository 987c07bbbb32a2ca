"""Chooses the net to start from where a configuration's current net is lost, or it has none yet; pure.

The leader decides as if lost nets did not exist: selfplay and the next run continue from the last available net.

Once adapted (ringrift_core/nn/weight_transfer.py), a net works on every board of its shape and with any number of
players. Such a net passes its gauntlet long before one that begins with games of the heuristic.
"""

from collections.abc import Collection, Iterator, Mapping

from managers.runtime.condition import Condition, ConditionType
from managers.state.cluster_state import ClusterState
from managers.state.records.learners import Learner
from ringrift_core.game.board_types import SHAPES
from ringrift_core.game.config_key import ConfigKey


def replace_lost_nets(state: ClusterState, lost: Collection[str]) -> ClusterState:
    """The state that the leader's deciders see: each lost current net is replaced by the last available one."""
    learners = {game: learner for game, learner in state.learners.items() if learner.current in lost}
    if not learners:
        return state
    resumed = {
        game: learner.model_copy(update={"current": last_available_net(learner, lost)})
        for game, learner in learners.items()
    }
    return state.model_copy(update={"learners": {**state.learners, **resumed}})


def last_available_net(learner: Learner, lost: Collection[str]) -> str | None:
    """The nearest ancestor of the current net that is not lost, else the champion; None if there is neither."""
    seen = set[str]()
    sha256 = learner.current
    while sha256 is not None and sha256 in lost and sha256 not in seen:
        seen.add(sha256)
        net = learner.nets.get(sha256)
        sha256 = None if net is None else net.parent
    if sha256 is None or sha256 in lost:
        sha256 = learner.champion
    return None if sha256 in lost else sha256


def lost_net_conditions(state: ClusterState, lost: Mapping[str, str]) -> Iterator[Condition]:
    """Yield a condition for each lost current net. `lost` maps configurations to the digests of those nets."""
    for game, sha256 in lost.items():
        fallback = last_available_net(state.learner(game), lost.values())
        text = f"the newest net of {game}, {sha256[:16]}, is only on machines that are not responding"
        detail = f"selfplay and training continue with {fallback[:16] if fallback else 'heuristic-v1'}"
        yield Condition(
            type=ConditionType.NET_UNAVAILABLE, message=text, game=game, detail=detail, remedy="restart those machines"
        )


def find_related_champion(state: ClusterState, game: str) -> tuple[str, str] | None:
    """Find a champion that can be adapted to `game`, and return its configuration and digest.

    Return None if there is none, or if `game` has already had a net. A larger board changes less than another player
    does, so the nearest number of players comes first.
    """
    if state.learner(game).has_learning_started:
        return None
    key = ConfigKey.parse(game)

    def distance(learner: Learner) -> tuple[int, int]:
        champion = learner.nets.get(learner.champion or "")
        samples = champion.samples_total if champion else 0
        return abs(ConfigKey.parse(learner.game).players - key.players), -samples

    related = [
        other
        for other in state.learners.values()
        if other.champion and _has_same_board_shape(ConfigKey.parse(other.game), key)
    ]
    nearest = min(related, key=distance, default=None)
    return None if nearest is None or nearest.champion is None else (nearest.game, nearest.champion)


def _has_same_board_shape(one: ConfigKey, other: ConfigKey) -> bool:
    return SHAPES[one.board_type].hexagonal == SHAPES[other.board_type].hexagonal
