"""SelfplaySettings: how selfplay games are played."""

from dataclasses import asdict, dataclass, field

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.search.settings import AnySettings, GumbelSettings


@dataclass(frozen=True, slots=True)
class SelfplaySettings:
    """Settings of selfplay games."""

    sims: int = 16  # simulations of a full search
    cheap_sims: int = 4  # simulations of the other searches, which give no policy target
    full_share: float = 1.0  # share of decisions with a full search (playout-cap randomisation)
    opening_max: int = 6  # a game begins with between 0 and this many random decisions
    drawn_decisions: int = 20  # after the opening this many decisions are sampled from the policy target
    opponent_shares: tuple[float, ...] = ()  # shares of the games against players 1, 2, ... of the table
    search: AnySettings = field(default_factory=GumbelSettings)

    def __post_init__(self) -> None:
        """Raise InvalidArgumentError if a value is out of range."""
        if self.sims < 0 or self.cheap_sims < 0 or self.opening_max < 0 or self.drawn_decisions < 0:
            raise InvalidArgumentError(
                "the numbers of simulations, opening decisions and sampled decisions must not be negative"
            )
        if not 0 < self.full_share <= 1:
            raise InvalidArgumentError(
                f"the share of full searches must be above 0 and at most 1, not {self.full_share}"
            )
        if min(self.opponent_shares, default=0) < 0 or sum(self.opponent_shares) > 1:
            raise InvalidArgumentError("the shares of opponents must not be negative, and must add up to at most 1")

    def to_record(self) -> dict[str, object]:
        """Return the settings as stored in a shard's manifest, where search version 1 is not recorded."""
        record = asdict(self)
        if self.search.VERSION != 1:
            record["search_version"] = self.search.VERSION
        return record
