"""Looks up the ratings of nets in the replicated state."""

from collections.abc import Iterable

from managers.state.records.learners import Learner
from managers.state.records.tasks import AgentRating
from ringrift_core.evaluation.ratings.estimates import BundledNetResult


def find_rating(ratings: Iterable[AgentRating], sha256: str) -> AgentRating | None:
    """A net's rating at its highest simulation count, the one that the gate plays with."""
    own_ratings = (rating for rating in ratings if rating.sha256 == sha256)
    return max(own_ratings, key=lambda rating: rating.sims or 0, default=None)


def result_against_bundled(learner: Learner, sha256: str | None) -> BundledNetResult | None:
    """A net's direct result against the bundled net; None if it has not been measured."""
    rating = learner.ladder_ratings.get(sha256 or "")
    return None if rating is None else rating.vs_bundled


def elo_at_promotion(learner: Learner, sha256: str | None, seq: int | None = None) -> float | None:
    """A net's Elo when it last became champion, up to `seq` of the state; None if it never did or was not rated.

    It is on the learner's `elo_scale`. A rating on the ladder does not drift, so it holds for every reign.
    """
    if learner.ladder_ratings:
        rating = learner.rating(sha256)
        return None if rating is None else rating.elo
    reigns = (
        reign for reign in reversed(learner.reigns) if reign.sha256 == sha256 and (seq is None or reign.seq <= seq)
    )
    return next((reign.elo for reign in reigns if reign.elo is not None), None)


def search_adjusted_elo(learner: Learner) -> float | None:
    """The latest rated champion's Elo, without what it owes to a change of the search version or of the scale."""
    ratings = learner.ladder_ratings
    on_ladder = [ratings[reign.sha256].elo for reign in learner.reigns if reign.sha256 in ratings]
    old_reign = next((reign for reign in reversed(learner.reigns) if reign.elo is not None), None)
    if old_reign is None or old_reign.elo is None:
        return on_ladder[-1] if on_ladder else None

    old_elo = old_reign.elo - (learner.search_gain if old_reign.search == learner.rated_search else 0.0)
    if not on_ladder:
        return old_elo
    # Add the gain on the ladder since the champion that has both ratings, or else since the first one on the ladder.
    joint_elo = ratings[old_reign.sha256].elo if old_reign.sha256 in ratings else on_ladder[0]
    return old_elo + on_ladder[-1] - joint_elo
