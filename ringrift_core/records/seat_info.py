"""Who takes part in a recorded game, as its file and the HTTP API describe it."""

import re
from typing import Annotated, Literal

from pydantic import AfterValidator, BaseModel, ConfigDict, Field

GameKind = Literal["selfplay", "gauntlet", "person"]


def short_player_name(label: str) -> str:
    """The name in a label of a job or a match, without the digest of a net's file and the number of simulations."""
    return re.sub("^[0-9a-f]{64} |:[0-9]+$", "", label)


class SeatInfo(BaseModel):
    """Who sits somewhere: a person, a net or a built-in player."""

    model_config = ConfigDict(frozen=True, extra="ignore", allow_inf_nan=False)

    name: Annotated[str, AfterValidator(short_player_name)]
    sha256: str | None = None  # None: a person
    version: int | None = None  # the net's version
    sims: int | None = None  # simulations per decision
    seconds: float | None = None  # search time per decision, instead of `sims`; with neither, there is no search
    search: Annotated[int, Field(exclude_if=lambda version: version == 1)] = 1  # version of the search
