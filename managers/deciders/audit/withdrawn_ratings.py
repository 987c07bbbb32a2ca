"""Hides the ratings of withdrawn guests from decisions and reports. Pure.

Nobody verifies a guest's rating. The state keeps it, so that it counts again if a person restores the guest.
"""

from managers.state.cluster_state import ClusterState
from managers.state.records.ladder_ratings import LadderRating, RatingLink, RatingTask
from managers.state.records.learners import Learner


def without_withdrawn_ratings(state: ClusterState) -> ClusterState:
    """Return the state without the ratings that withdrawn guests have played, and those that build on them."""
    withdrawn = {guest for guest, withdrawal in state.withdrawals.items() if withdrawal.reason}
    if not withdrawn:
        return state
    changed = {
        game: learner.model_copy(update={"ladder_ratings": _select_valid_ratings(state, learner, withdrawn)})
        for game, learner in state.learners.items()
        if any(rating.node in withdrawn for rating in learner.ladder_ratings.values())
    }
    return state.model_copy(update={"learners": {**state.learners, **changed}}) if changed else state


def _select_valid_ratings(state: ClusterState, learner: Learner, withdrawn: set[str]) -> dict[str, LadderRating]:
    links_by_net: dict[str, tuple[RatingLink, ...]] = {}  # of each net's latest rating
    for job in state.jobs.finished_for_game(learner.game, "rating"):
        if isinstance(job.task, RatingTask) and job.outcome is not None:
            links_by_net.setdefault(job.task.model, job.task.links)

    # A link was rated before the nets that played against it, so one pass finds a whole chain.
    valid = {}
    hidden = set[str]()
    for sha256, rating in learner.ladder_ratings.items():
        if rating.node in withdrawn or any(link.sha256 in hidden for link in links_by_net.get(sha256, ())):
            hidden.add(sha256)
        else:
            valid[sha256] = rating
    return valid
