"""What a rating says about a net: its Elo on the ladder, and its results against the bundled net and strangers.

Job reports, the replicated state and HTTP responses share these records. Loads no kernels.
"""

from math import isclose
from typing import Annotated, Literal, Self

from pydantic import BaseModel, ConfigDict, Field, model_validator

# "old" is a cluster's joint fit of its own matches, which is not comparable with any other rating.
EloScale = Literal["ladder", "old"]
EloBound = Literal["lower", "upper"]
ExpertName = Annotated[str, Field(pattern="^expert-v[0-9]{1,3}$")]
Share = Annotated[float, Field(ge=0, le=1)]
ELO_MAX = 1e5
BOUND_PREFIXES = {None: "", "lower": "at least ", "upper": "at most "}


class EloEstimate(BaseModel):
    """An Elo on the ladder of one game."""

    model_config = ConfigDict(frozen=True, extra="forbid", allow_inf_nan=False)

    elo: Annotated[float, Field(ge=-ELO_MAX, le=ELO_MAX)]
    margin: Annotated[float, Field(ge=0, le=ELO_MAX)]  # half the 95 % interval, including the opponents' errors
    bound: EloBound | None = None  # the games were one-sided: the true Elo may be far above a lower bound


class BundledNetResult(BaseModel):
    """A direct match against a bundled net, which takes all other seats. Both sides have the same search."""

    model_config = ConfigDict(frozen=True, extra="forbid", allow_inf_nan=False)

    opponent: ExpertName
    games: Annotated[int, Field(ge=0, le=1_000_000)]  # 0 only for the bundled net itself
    wins: Annotated[int, Field(ge=0, le=1_000_000)]
    share: Share
    low: Share  # 95 % interval
    high: Share
    even_share: Share  # what an equally strong net wins: 1 / players

    @classmethod
    def for_bundled_net(cls, name: str, players: int) -> Self:
        """Return the result of a bundled net against itself, which is exactly even and needs no games."""
        share = 1 / players
        return cls(opponent=name, games=0, wins=0, share=share, low=share, high=share, even_share=share)

    @model_validator(mode="after")
    def _check_share(self) -> Self:
        share = self.even_share if self.is_bundled_net else self.wins / self.games
        if not isclose(self.share, share) or self.low > self.high:
            raise ValueError("the win rate does not match the games or its interval")
        return self

    @property
    def is_bundled_net(self) -> bool:
        """Whether the net is the bundled net itself."""
        return self.games == 0

    @property
    def is_weaker(self) -> bool:
        """Whether the net is measurably weaker than the bundled net."""
        return self.high < self.even_share

    @property
    def summary(self) -> str:
        """The result as a phrase that follows the net's name: "wins 62 % against the bundled net (...)"."""
        if self.is_bundled_net:
            return "is the bundled net"
        details = f"{100 * self.low:.0f}-{100 * self.high:.0f} %, {self.games} games"
        if self.even_share < 1 / 2:
            details += f"; an equal net wins {100 * self.even_share:.0f} %"
        return f"wins {100 * self.share:.0f} % against the bundled net ({details})"


class StrangerResult(BaseModel):
    """The games of all strangers against copies of one net. Each stranger plays equally many."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    strangers: Annotated[tuple[Annotated[str, Field(pattern="^[a-z0-9:-]{1,40}$")], ...], Field(max_length=8)]
    games: Annotated[int, Field(ge=1, le=1_000_000)]
    wins: Annotated[int, Field(ge=0)]  # of the strangers

    @model_validator(mode="after")
    def _check_wins(self) -> Self:
        if self.wins > self.games:
            raise ValueError("the strangers have more wins than games")
        return self

    @property
    def share(self) -> float:
        """The strangers' win rate."""
        return self.wins / self.games


class NetStrength(EloEstimate):
    """Everything that has been measured about a net's strength."""

    games: Annotated[int, Field(ge=0, lt=1 << 62)]  # against the bundled net, rungs and links
    vs_bundled: BundledNetResult
    vs_strangers: StrangerResult | None = None
    fails_no_net_baseline: bool = False


def format_elo(elo: float, margin: float | None, bound: EloBound | None = None, scale: EloScale = "ladder") -> str:
    """An Elo for people, such as `at least 2400 +- 60` or `2180 +- 204 (old scale)`."""
    interval = "" if margin is None else f" +- {margin:.0f}"
    mark = " (old scale)" if scale == "old" else ""
    return f"{BOUND_PREFIXES[bound]}{elo:.0f}{interval}{mark}"
