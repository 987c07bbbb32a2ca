"""Chooses the initial net of a configuration that has none: a related configuration's champion, if any.

Nets work on every board of their shape and with any number of players, once they are adapted (ringrift_core/nn/
adaptation.py). Such a net passes its gauntlet long before one that begins with games of the heuristic. Pure.
"""

from managers.state.cluster_state import ClusterState
from managers.state.learners import Learner
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.geometry import SHAPES


def find_related_champion(state: ClusterState, game: str) -> tuple[str, str] | None:
    """A related configuration with its champion's digest; None without one, or when `game` has had a net already.

    A larger board changes less than another player does, so the nearest number of players comes first.
    """
    if state.learner(game).has_started:
        return None
    key = ConfigKey.parse(game)

    def distance(learner: Learner) -> tuple[int, int]:
        champion = learner.nets.get(learner.champion or "")
        return abs(ConfigKey.parse(learner.game).players - key.players), -(champion.samples_total if champion else 0)

    related = [
        it for it in state.learners.values() if it.champion and _is_same_board_shape(ConfigKey.parse(it.game), key)
    ]
    nearest = min(related, key=distance, default=None)
    return None if nearest is None or nearest.champion is None else (nearest.game, nearest.champion)


def _is_same_board_shape(one: ConfigKey, other: ConfigKey) -> bool:
    return SHAPES[one.board_type].hexagonal == SHAPES[other.board_type].hexagonal
