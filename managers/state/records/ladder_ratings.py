"""The task and the outcome of a rating job, and the rating that the state keeps (docs/design/evaluation.md)."""

from typing import Annotated, Literal, Self

from pydantic import Field, model_validator

from managers.state.records.base import Count, Digest, Game, Name, StateRecord, Time
from ringrift_core.evaluation.ratings.estimates import BundledNetResult, EloEstimate, ExpertName

LINKS_MAX = 2  # most former champions that one rating job plays against


class RatingLink(StateRecord, EloEstimate):
    """A former champion that extends the ladder upward."""

    SINCE = 3

    sha256: Digest


class RatingTask(StateRecord):
    """Rate a champion in fresh games."""

    SINCE = 3

    kind: Literal["rating"] = "rating"
    game: Game
    model: Digest
    bundled: ExpertName
    links: Annotated[tuple[RatingLink, ...], Field(max_length=LINKS_MAX)] = ()
    games: Annotated[int, Field(ge=1, le=2000)]  # per opponent
    quick: bool = False  # play only the bundled net, unless that gives only a bound
    no_net_baseline: bool  # False: the gate has shown that the net beats the search without a net
    seed: Count


class RatingResult(StateRecord, EloEstimate):
    """What a rating job has measured."""

    SINCE = 3

    games: Count  # total games against the bundled net, rungs and links
    vs_bundled: BundledNetResult
    fails_no_net_baseline: bool = False


class RatingOutcome(RatingResult):
    """A rating whose matches are stored."""

    kind: Literal["rating"] = "rating"

    @model_validator(mode="after")
    def _require_games(self) -> Self:
        if self.vs_bundled.is_bundled_net:
            raise ValueError("a rating needs games against the bundled net")
        return self


class LadderRating(RatingResult):
    """The rating of a present or former champion."""

    at: Time
    node: Name | None  # the node that played the games
