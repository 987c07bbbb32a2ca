"""Lets a game continue from a champion that it did not train: the bundled net, or the net of a related game."""

from managers.state.records.base import StateRecord, append_bounded
from managers.state.records.ladder_ratings import LadderRating
from managers.state.records.learners import REIGNS_MAX, Learner, Reign
from ringrift_core.evaluation.ratings.estimates import BundledNetResult, EloEstimate, ExpertName
from ringrift_core.game.config_key import ConfigKey


class BundledNet(StateRecord, EloEstimate):
    """A bundled net's line of the ladder. Commands carry it, because other releases may have other nets."""

    name: ExpertName


def adopt_champion(learner: Learner, bundled: BundledNet | None) -> Learner:
    """Make the new champion the current net. If it is a bundled net, also rate it and mark all samples as outdated."""
    reign = learner.reigns[-1]
    learner = learner.model_copy(update={"current": reign.sha256})
    if bundled is None:
        return learner

    result = BundledNetResult.for_bundled_net(bundled.name, ConfigKey.parse(learner.game).players)
    rating = LadderRating(elo=bundled.elo, margin=bundled.margin, games=0, vs_bundled=result, at=reign.at, node=None)
    ratings = append_bounded(learner.ladder_ratings, reign.sha256, rating, REIGNS_MAX)
    return learner.model_copy(update={"ladder_ratings": ratings, "outdated_rows": learner.total_data.rows})


def list_reigns_since_adoption(learner: Learner) -> tuple[Reign, ...]:
    """List the reigns from which gains are counted: those since the bundled net last took over, or else all."""
    adoptions = (index for index, reign in enumerate(learner.reigns) if reign.kind == "bundled")
    return learner.reigns[max(adoptions, default=0) :]


def is_bundled_net(learner: Learner, sha256: str | None) -> bool:
    """Whether the game has adopted this net as the bundled one."""
    rating = None if sha256 is None else learner.ladder_ratings.get(sha256)
    return rating is not None and rating.vs_bundled.is_bundled_net
