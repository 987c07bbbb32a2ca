"""Decides from repeated searches (repeated_searches.py) whether a player is the one that it claims to be."""

from dataclasses import dataclass
from math import log
from typing import Annotated

from pydantic import BaseModel, ConfigDict, Field

from ringrift_core.evaluation.gate.sprt import Sprt, SprtOutcome

LAST_SAMPLES = 6  # at most this many samples at the end of each game are compared
FIRST_SAMPLES = 750  # a player counts as new until this many of its positions have been compared
FIRST_SHARE = 1 / 8  # share of a new player's games that are searched again
LATER_SHARE = 1 / 16  # the same share once it is no longer new
# An honest player has about `full_share` auditable samples per game even if its net changes at every decision.
AUDITABLE_PER_GAME_MIN = 0.1
COVERAGE_GAMES = 100  # low coverage is reported only after this many games, since fewer may show it by chance
LOW_COVERAGE = (
    "too few of its samples can be compared with its net. It searches with very many simulations, or attributes nearly "
    "all its moves to earlier nets"
)
NO_COUNTS = (0, 0)
ALARM = 2.5  # log likelihood ratio at which a CUSUM chart calls for a larger sample

Count = Annotated[int, Field(ge=0, lt=1 << 53)]
# Two counts of positions: those at which the shard was nearer to the reference search than the control search was, and
# those at which it was farther. Ties count as neither.
NearerFarther = tuple[Count, Count]


class AuditCounts(BaseModel):
    """Counts how often a shard's records were nearer to or farther from the reference search than the control was."""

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
    """Notices a player whose recent games leave too little to compare.

    A player reports where its own net took over a game, so it could avoid audits by claiming late takeovers.
    """

    deficit: float = 0.0  # games without enough auditable samples (a CUSUM), bounded so that it recovers soon

    def with_games(self, games: int, auditable: int) -> "LowCoverageDetector":
        """Return the detector after `games` more games, which have `auditable` samples in total."""
        deficit = self.deficit + games - auditable / AUDITABLE_PER_GAME_MIN
        return LowCoverageDetector(min(2 * COVERAGE_GAMES, max(0.0, deficit)))

    @property
    def is_low(self) -> bool:
        """Whether the owner should be notified."""
        return self.deficit >= COVERAGE_GAMES


@dataclass(frozen=True, slots=True)
class CheatingTest:
    """A sequential test of whether a player's shards come from the net that they name.

    Each run has a false alarm probability below `alpha`, if positions are independent and the shard is farther from the
    reference than the control in at most `honest_share` of the untied positions. Honest players stay near or below one
    half.
    """

    honest_share: float = 0.65
    cheating_share: float = 0.8  # the test is tuned to find players with this share quickly
    alpha: float = 1e-8

    def find_violation(self, compared: AuditCounts) -> str:
        """Return what the counts prove that the player does wrong, or "" if they prove nothing."""
        for counts, violation in (
            (compared.choices, "its moves do not match those of its net"),
            (compared.targets, "its policy targets do not match those of its net"),
            (compared.values, "its win probabilities do not match those of its net"),
        ):
            if self._sprt.outcome(counts) is SprtOutcome.PASSED:
                return violation
        return ""

    def reset_if_proved_honest(self, compared: AuditCounts) -> AuditCounts:
        """Clear the counts that have proved a player honest, so that its past does not hide later cheating."""
        resets = {
            name: NO_COUNTS
            for name in ("targets", "values", "choices")
            if self._sprt.outcome(getattr(compared, name)) is SprtOutcome.FAILED
        }
        return compared.model_copy(update=resets)

    @property
    def _sprt(self) -> Sprt:
        # The tests of targets, values and choices share the error rate.
        return Sprt(self.honest_share, self.cheating_share, self.alpha / 3, self.alpha / 3)


@dataclass(frozen=True, slots=True)
class CusumChart:
    """Page's CUSUM chart for the hypotheses of CheatingTest.

    Earlier honest games build up no credit, so it warns early. An alarm is not proof of cheating.
    """

    sums: tuple[float, ...] = (0.0, 0.0, 0.0)  # for targets, values and choices

    def with_sample(self, compared: AuditCounts) -> "CusumChart":
        """Return the chart after the counts of another audit."""
        test = CheatingTest()
        # Each position adds its log-likelihood ratio of cheating to honest play.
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
