"""Looks up the ratings of nets in the replicated state."""

from collections.abc import Iterable

from managers.state.records.learners import Learner
from managers.state.records.tasks import AgentRating


def find_rating(ratings: Iterable[AgentRating], sha256: str) -> AgentRating | None:
    """A net's rating at its highest simulation count, the one that the gate plays with."""
    return max((it for it in ratings if it.sha256 == sha256), key=lambda it: it.sims or 0, default=None)


def elo_at_promotion(learner: Learner, sha256: str | None, seq: int | None = None) -> float | None:
    """A net's Elo when it last became champion, up to `seq` of the state; None if it never did or was not rated."""
    reigns = (it for it in reversed(learner.reigns) if it.sha256 == sha256 and (seq is None or it.seq <= seq))
    return next((it.elo for it in reigns if it.elo is not None), None)


def search_adjusted_elo(learner: Learner) -> float | None:
    """The champion's Elo at its promotion, without what it owes to a change of the search version."""
    reign = learner.current_reign
    if reign is None or reign.elo is None:
        return None
    return reign.elo - (learner.search_gain if reign.search == learner.rated_search else 0.0)
