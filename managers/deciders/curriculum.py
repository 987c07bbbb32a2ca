"""Curriculum weights: a configuration that is improving gets more games, a stagnant one fewer.

The weights are computed from the state on each call and stored nowhere. Through an exponential moving average, each net
moves the weight towards its largest value (promoted, passed) or its smallest one (not passed, rolled back).
"""

from collections.abc import Mapping

from managers.state.cluster_state import ClusterState
from managers.state.learners import Learner, NetStatus
from ringrift_core.config.schema import Settings

IMPROVING = frozenset({NetStatus.PASSED, NetStatus.PROMOTED})
STAGNANT = frozenset({NetStatus.NOT_PASSED, NetStatus.ROLLED_BACK})


def curriculum_weights(state: ClusterState, settings: Settings, now: float) -> Mapping[str, float]:
    """The weight of each configuration."""
    return {game: curriculum_weight(state.learner(game), settings, now) for game in settings.games}


def curriculum_weight(learner: Learner, settings: Settings, now: float) -> float:
    """The weight of one configuration; a net counts from the first rebalancing after it was made."""
    curriculum, weight = settings.curriculum, 1.0
    if not curriculum.adaptive:
        return weight
    settled = now - now % curriculum.rebalance_seconds
    for net in learner.nets.values():
        if net.at > settled or net.status not in IMPROVING | STAGNANT:
            continue
        target = curriculum.weight_max if net.status in IMPROVING else curriculum.weight_min
        weight += curriculum.ema_alpha * (target - weight)
    return weight
