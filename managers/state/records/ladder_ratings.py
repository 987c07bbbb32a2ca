"""The task and the outcome of a rating job, and the rating that the state keeps (docs/design/evaluation.md)."""

from typing import Annotated, Literal, Self

from pydantic import Field, model_validator

from managers.state.records.base import Count, Digest, Game, Name, StateRecord, Time, optional_field
from ringrift_core.evaluation.ratings.estimates import EloEstimate, ExpertName, NetStrength, StrangerResult

LINKS_MAX = 2  # most former champions that one rating job plays against
BASELINES_MAX = 3


class RatingLink(StateRecord, EloEstimate):
    """A former champion that extends the ladder upward."""

    sha256: Digest


class RatingBaseline(StateRecord, NetStrength):
    """An earlier net over which a gain would count."""

    sha256: Digest | None  # None for a bundled net that has never been champion


class RatingTask(StateRecord):
    """Rate a champion in fresh games."""

    kind: Literal["rating"] = "rating"
    game: Game
    model: Digest
    bundled: ExpertName
    links: Annotated[tuple[RatingLink, ...], Field(max_length=LINKS_MAX)] = ()
    games: Annotated[int, Field(ge=1, le=2000)]  # per opponent
    quick: bool = False  # play only the bundled net, unless that gives only a bound
    no_net_baseline: bool  # False: the gate has shown that the net beats the search without a net
    seed: Count
    baselines: Annotated[tuple[RatingBaseline, ...], Field(max_length=BASELINES_MAX)] = optional_field(())
    long_match_games: Annotated[int, Field(ge=0, le=2000)] = optional_field(0)
    stranger_games: Annotated[int, Field(ge=0, le=4000)] = optional_field(0)

    @property
    def net_digests(self) -> list[str | None]:
        """The nets that may play: the champion, the links, and the baselines that strangers have yet to meet."""
        unmet = (baseline.sha256 for baseline in self.baselines if baseline.vs_strangers is None)
        return [self.model, *(link.sha256 for link in self.links), *unmet]


class RatingResult(StateRecord, NetStrength):
    """What a rating job has measured."""

    vs_strangers: StrangerResult | None = optional_field(None)
    # What the strangers won against the task's baselines, if they had not met them before.
    baseline_strangers: Annotated[dict[Digest, StrangerResult], Field(max_length=BASELINES_MAX)] = optional_field({})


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
    is_first: bool = optional_field(default=False)  # only a first one is ever repeated
