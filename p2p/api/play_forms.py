"""Request bodies of games between people and computer players."""

from typing import Annotated, Self

from pydantic import Field, model_validator

from managers.state.records.base import StateRecord

SIMS_MAX = 2000  # on the largest board such a search takes 90 MB and a minute
SECONDS_MAX = 30.0  # other games on this node wait meanwhile


class SeatPlayerSpec(StateRecord):
    """Who plays for a seat."""

    who: Annotated[str, Field(min_length=1, max_length=64)]  # person, champion, expert, a digest or a built-in player
    sims: Annotated[int, Field(ge=0, le=SIMS_MAX)] | None = None
    seconds: Annotated[float, Field(gt=0, le=SECONDS_MAX)] | None = None  # of search per decision, in place of `sims`

    @model_validator(mode="after")
    def _check_one_search_limit(self) -> Self:
        if self.sims is not None and self.seconds is not None:
            raise ValueError("limit the search either by sims or by seconds, not both")
        return self


class RecordedPositionRef(StateRecord):
    """A position of a recorded game."""

    id: Annotated[str, Field(max_length=128)]
    ply: Annotated[int, Field(ge=0, lt=1 << 20)]  # plies that are played already


class NewGameRequest(StateRecord):
    """A new game."""

    game: str
    seats: Annotated[tuple[SeatPlayerSpec, ...], Field(min_length=2, max_length=4)]
    from_: Annotated[RecordedPositionRef | None, Field(alias="from")] = None


class LessonRequest(StateRecord):
    """The plies that a learner has chosen since the start of a lesson."""

    plies: Annotated[tuple[Annotated[str, Field(max_length=1000)], ...], Field(max_length=16)] = ()


class PlyRequest(StateRecord):
    """A ply in notation."""

    text: Annotated[str, Field(max_length=10_000)]
