"""Hides ratings from decisions and reports if a withdrawn guest played them, or if they contradict the gate. Pure.

Nobody verifies a rating. A champion whose rating is hidden counts as unrated, and so is rated again. The state keeps a
withdrawn guest's rating, so that it counts again if a person restores the guest.
"""

from math import inf

from managers.state.cluster_state import ClusterState
from managers.state.net_history_cache import cache_until_nets_change
from managers.state.records.ladder_ratings import LadderRating, RatingLink, RatingTask
from managers.state.records.learners import Learner
from ringrift_core.evaluation.elo_conversion import win_rate_to_elo
from ringrift_core.evaluation.ratings.gain_verdict import Outcome
from ringrift_core.evaluation.ratings.gains import GAIN_MIN_ELO, clear_margin, judge_gain
from ringrift_core.game.config_key import ConfigKey

GATE_ERROR_ELO = 100.0  # about two standard errors of a gauntlet's shortest match against the champion


def with_valid_ratings(state: ClusterState) -> ClusterState:
    """Return the state without the ratings that must not count, and those that build on them."""
    withdrawn = {guest for guest, withdrawal in state.withdrawals.items() if withdrawal.reason}
    changed = {}
    for game, learner in state.learners.items():
        ratings = _select_plausible_ratings(learner)
        if withdrawn and any(rating.node in withdrawn for rating in ratings.values()):
            ratings = _drop_withdrawn_ratings(state, game, ratings, withdrawn)
        if len(ratings) < len(learner.ladder_ratings):
            changed[game] = learner.model_copy(update={"ladder_ratings": ratings})
    return state.model_copy(update={"learners": {**state.learners, **changed}}) if changed else state


@cache_until_nets_change
def _select_plausible_ratings(learner: Learner) -> dict[str, LadderRating]:
    """Leave out a net's first rating if it shows a loss, a gain where the gate saw none, or far more than it saw."""
    players = ConfigKey.parse(learner.game).players
    ratings = dict(learner.ladder_ratings)
    earlier = None  # the latest rating of a champion from which only gauntlets lead to this one
    gate_elo = 0.0  # the gain since then, by those gauntlets
    for reign in learner.reigns:
        if reign.kind != "gate":
            earlier = None
        share = learner.nets[reign.sha256].champion_share if reign.sha256 in learner.nets else None
        gate_elo += win_rate_to_elo(share, players) if share is not None and 0 < share < 1 else inf

        rating = ratings.get(reign.sha256)
        if rating is None:
            continue
        if earlier is not None and rating.is_first:
            verdict = judge_gain(earlier, rating, players)
            gain_min_elo = verdict.change.elo - clear_margin(verdict.change)
            is_unproven = verdict.is_gain and gate_elo < GAIN_MIN_ELO  # only the gate's games are verified
            if verdict.outcome is Outcome.LOSS or is_unproven or gain_min_elo > gate_elo + GATE_ERROR_ELO:
                del ratings[reign.sha256]
                continue
        earlier = rating
        gate_elo = 0.0
    return ratings


def _drop_withdrawn_ratings(
    state: ClusterState, game: str, ratings: dict[str, LadderRating], withdrawn: set[str]
) -> dict[str, LadderRating]:
    links_by_net: dict[str, tuple[RatingLink, ...]] = {}  # of each net's latest rating
    for job in state.jobs.finished_for_game(game, "rating"):
        if isinstance(job.task, RatingTask) and job.outcome is not None:
            links_by_net.setdefault(job.task.model, job.task.links)

    # A link was rated before the nets that played against it, so one pass finds a whole chain.
    valid = {}
    hidden = set[str]()
    for sha256, rating in ratings.items():
        if rating.node in withdrawn or any(link.sha256 in hidden for link in links_by_net.get(sha256, ())):
            hidden.add(sha256)
        else:
            valid[sha256] = rating
    return valid
