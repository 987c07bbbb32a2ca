"""Decides from repeated searches (repeated_searches.py) whether a player is the one that it claims to be."""

from dataclasses import dataclass
from math import log
from typing import Annotated

from pydantic import BaseModel, ConfigDict, Field

from ringrift_core.evaluation.gate.sprt import Sprt, SprtOutcome

LAST_SAMPLES = 6  # samples of each game that are compared, at most
FIRST_SAMPLES = 750  # positions of a new player that are compared before less of its games is searched again
FIRST_SHARE, LATER_SHARE = 1 / 8, 1 / 16  # of its games
# An honest player has about `full_share` auditable samples per game even if its net changes at every decision.
AUDITABLE_PER_GAME_MIN = 0.1
COVERAGE_GAMES = 100  # fewer games may have no auditable sample by chance
LOW_COVERAGE = (
    "too few of its samples can be compared with its net. It runs a release before 0.4.0 (upgrade it), searches with "
    "very many simulations, or attributes nearly all its moves to earlier nets"
)
NO_COUNTS = (0, 0)
ALARM = 2.5  # log likelihood ratio at which a CUSUM chart calls for a larger sample

Count = Annotated[int, Field(ge=0, lt=1 << 53)]
NearerFarther = tuple[Count, Count]  # positions where the shard was nearer, and farther; it may be neither


class AuditCounts(BaseModel):
    """Compares what shards recorded with second searches: which is farther from the first searches."""

    model_config = ConfigDict(frozen=True)

    targets: NearerFarther = NO_COUNTS  # the policy targets
    values: NearerFarther = NO_COUNTS  # the win probabilities
    choices: NearerFarther = NO_COUNTS  # how the reference search rates the decisions that were played
    rows: Count = 0

    def __add__(self, other: "AuditCounts") -> "AuditCounts":
        return AuditCounts(
            targets=_add_counts(self.targets, other.targets),
            values=_add_counts(self.values, other.values),
            choices=_add_counts(self.choices, other.choices),
            rows=self.rows + other.rows,
        )

    @property
    def next_audit_share(self) -> float:
        """The share of a player's next games to be searched again."""
        return FIRST_SHARE if self.rows < FIRST_SAMPLES else LATER_SHARE


@dataclass(frozen=True, slots=True)
class LowCoverageDetector:
    """Notices a player whose recent games leave too little to compare: it reports itself where its net took over."""

    deficit: float = 0.0  # games without enough auditable samples (a CUSUM), bounded so that it recovers soon

    def with_games(self, games: int, auditable: int) -> "LowCoverageDetector":
        """The coverage after more games, which have `auditable` samples together."""
        deficit = self.deficit + games - auditable / AUDITABLE_PER_GAME_MIN
        return LowCoverageDetector(min(2 * COVERAGE_GAMES, max(0.0, deficit)))

    @property
    def is_low(self) -> bool:
        """Whether the owner should be notified."""
        return self.deficit >= COVERAGE_GAMES


@dataclass(frozen=True, slots=True)
class CheatingTest:
    """A sequential test of a player.

    Each run has a false alarm probability below `alpha` if positions are independent and the player
    is the farther one in at most `honest_share` of those that count. Honest players stay near or below one half.
    """

    honest_share: float = 0.65
    cheating_share: float = 0.8  # the share of players that should be found fast
    alpha: float = 1e-8

    def find_violation(self, found: AuditCounts) -> str:
        """What the player does wrong; "" while nothing is proved."""
        for counts, wrong in (
            (found.choices, "its moves do not match those of its net"),
            (found.targets, "its policy targets do not match those of its net"),
            (found.values, "its win probabilities do not match those of its net"),
        ):
            if self._sprt.outcome(counts) is SprtOutcome.PASSED:
                return wrong
        return ""

    def reset_if_proved_honest(self, found: AuditCounts) -> AuditCounts:
        """The same without counts that have proved a player honest: one that begins to cheat is found as soon."""
        kept = {
            name: NO_COUNTS if self._sprt.outcome(getattr(found, name)) is SprtOutcome.FAILED else getattr(found, name)
            for name in ("targets", "values", "choices")
        }
        return found.model_copy(update=kept)

    @property
    def _sprt(self) -> Sprt:
        return Sprt(self.honest_share, self.cheating_share, self.alpha / 3, self.alpha / 3)


@dataclass(frozen=True, slots=True)
class CusumChart:
    """Page's CUSUM chart for the same two hypotheses: it forgets honest games, and gives an early warning, no proof."""

    sums: tuple[float, ...] = (0.0, 0.0, 0.0)  # for targets, values and choices

    def with_sample(self, compared: AuditCounts) -> "CusumChart":
        """The chart after another sample."""
        test = CheatingTest()
        up = log(test.cheating_share / test.honest_share)
        down = log((1 - test.cheating_share) / (1 - test.honest_share))
        steps = zip(self.sums, (compared.targets, compared.values, compared.choices), strict=True)
        return CusumChart(tuple(max(0.0, total + up * farther + down * nearer) for total, (nearer, farther) in steps))

    @property
    def is_alarming(self) -> bool:
        """Whether the player is probably faulty."""
        return max(self.sums) >= ALARM


def _add_counts(one: NearerFarther, other: NearerFarther) -> NearerFarther:
    return one[0] + other[0], one[1] + other[1]
