"""Gives scarce cores mostly to the games that have gained least over their bundled nets; pure.

The bundled nets have had unequal training, so the same gain takes minutes in one game and hours in another. With equal
turns, some games would race ahead while others never get a new champion.
"""

from managers.deciders.learning.evaluation_budget import is_short_of_cores
from managers.state.cluster_state import ClusterState
from managers.state.records.learners import Learner
from ringrift_core.config.schema import Settings
from ringrift_core.players.ladder import EXPERT_ELOS

HALVING_ELO = 60.0  # this gain halves a game's weight
WEIGHT_MIN = 1 / 6  # so that a game which cannot gain does not stop the others


def compute_game_weights(state: ClusterState, settings: Settings) -> dict[str, float]:
    """Return the factor on each active game's share of selfplay. All are 1 if the user has set the shares."""
    is_default = not settings.scheduler.model_fields_set
    if is_default and settings.selfplay.bootstrap == "expert" and is_short_of_cores(state, settings):
        return {game: _weight(state.learner(game)) for game in settings.active_games}
    return dict.fromkeys(settings.active_games, 1.0)


def _weight(learner: Learner) -> float:
    """Weigh a game by its latest rated champion, since a rating takes a while."""
    for reign in reversed(learner.reigns):
        if (rating := learner.ladder_ratings.get(reign.sha256)) is not None:
            gain = max(0.0, rating.elo - EXPERT_ELOS[learner.game])
            return max(WEIGHT_MIN, float(0.5 ** (gain / HALVING_ELO)))
    return 1.0
