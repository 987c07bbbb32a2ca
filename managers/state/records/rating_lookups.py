"""Looks up the ratings of nets in the replicated state."""

from collections.abc import Iterable

from managers.state.records.adopted_nets import list_reigns_since_adoption
from managers.state.records.ladder_ratings import RatingBaseline
from managers.state.records.learners import Learner, Reign
from managers.state.records.tasks import AgentRating
from ringrift_core.evaluation.ratings.estimates import BundledNetResult, NetStrength
from ringrift_core.evaluation.ratings.strangers import BUNDLED_STRANGER_RESULTS, find_bundled_strength


def find_rating(ratings: Iterable[AgentRating], sha256: str) -> AgentRating | None:
    """A net's rating at its highest simulation count, the one that the gate plays with."""
    own_ratings = (rating for rating in ratings if rating.sha256 == sha256)
    return max(own_ratings, key=lambda rating: rating.sims or 0, default=None)


def result_against_bundled(learner: Learner, sha256: str | None) -> BundledNetResult | None:
    """A net's direct result against the bundled net; None if it has not been measured."""
    rating = learner.ladder_ratings.get(sha256 or "")
    return None if rating is None else rating.vs_bundled


def list_surviving_reigns(learner: Learner) -> list[Reign]:
    """The first reign of each champion, without those that a return to an earlier champion has undone."""
    first_reigns = {reign.sha256: reign for reign in reversed(learner.reigns)}
    digests: list[str] = []
    for reign in list_reigns_since_adoption(learner):
        if reign.sha256 in digests:
            del digests[digests.index(reign.sha256) :]
        digests.append(reign.sha256)
    return [first_reigns[sha256] for sha256 in digests]


def list_strengths(learner: Learner) -> dict[str, RatingBaseline]:
    """Collect what is known of each rated net, by digest. Strangers may have met a net in a later net's rating."""
    ratings = learner.ladder_ratings
    later_results = {net: result for rating in ratings.values() for net, result in rating.baseline_strangers.items()}
    strengths = {}
    for sha256, rating in ratings.items():
        fields = {name: getattr(rating, name) for name in NetStrength.model_fields}
        if rating.vs_bundled.is_bundled_net:
            fields["vs_strangers"] = BUNDLED_STRANGER_RESULTS.get((learner.game, rating.vs_bundled.opponent))
        fields["vs_strangers"] = fields["vs_strangers"] or later_results.get(sha256)
        strengths[sha256] = RatingBaseline(sha256=sha256, **fields)
    return strengths


def find_start_reign(learner: Learner, since: float) -> Reign | None:
    """Find the reign with which a period begins. Return None if the game had no champion then."""
    adoption = next((reign for reign in reversed(learner.reigns) if reign.kind == "bundled"), None)
    if adoption is not None and adoption.at > since:  # a new start, and never a gain
        return adoption
    # The state forgets the oldest reigns. A period that reaches back further begins with the oldest one that is left.
    has_forgotten = since and learner.reigns and learner.reigns[0].replaced is not None
    oldest_reign = list_surviving_reigns(learner)[0] if has_forgotten else None
    return next((reign for reign in reversed(learner.reigns) if reign.at <= since), oldest_reign)


def find_start_strength(learner: Learner, since: float) -> RatingBaseline | None:
    """Find the net with which the champions of a period are compared. Return None if no such net is rated."""
    strengths = list_strengths(learner)
    later_nets = (reign.sha256 for reign in list_surviving_reigns(learner) if reign.at > since)
    first_rated = next((strengths[sha256] for sha256 in later_nets if sha256 in strengths), None)
    if (start_reign := find_start_reign(learner, since)) is not None:
        return strengths.get(start_reign.sha256, first_rated)
    if first_rated is not None and first_rated.vs_bundled.is_weaker:  # the game is learning from scratch
        return first_rated
    # Without a champion, the owner had the bundled net.
    return RatingBaseline(sha256=None, **dict(find_bundled_strength(learner.game)))


def last_old_scale_elo(learner: Learner, sha256: str) -> float | None:
    """A net's latest Elo on the old scale; None if it never had one."""
    if (rating := learner.old_scale_rating(sha256)) is not None:
        return rating.elo
    reigns = (reign for reign in reversed(learner.reigns) if reign.sha256 == sha256)
    return next((reign.elo for reign in reigns if reign.elo is not None), None)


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
