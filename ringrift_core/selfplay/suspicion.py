"""Decides from repeated searches (second_search.py) whether a player is the one that it claims to be."""

from dataclasses import dataclass
from math import log
from typing import Annotated

from pydantic import BaseModel, ConfigDict, Field

from ringrift_core.evaluation.sprt import Sprt, SprtOutcome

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
NONE = (0, 0)
ALARM = 2.5  # log likelihood ratio at which a CUSUM chart asks for a larger sample

Count = Annotated[int, Field(ge=0, lt=1 << 53)]
Counts = tuple[Count, Count]  # positions at which the shard was the nearer and the farther one; it may be neither


class Comparison(BaseModel):
    """Compares what shards recorded with second searches: which is farther from the first searches."""

    model_config = ConfigDict(frozen=True)

    targets: Counts = NONE  # the policy targets
    values: Counts = NONE  # the winning chances
    choices: Counts = NONE  # how good the first search finds the decisions that were played
    rows: Count = 0

    def __add__(self, other: "Comparison") -> "Comparison":
        return Comparison(
            targets=_sum(self.targets, other.targets),
            values=_sum(self.values, other.values),
            choices=_sum(self.choices, other.choices),
            rows=self.rows + other.rows,
        )

    @property
    def next_share(self) -> float:
        """The share of a player's next games to be searched again."""
        return FIRST_SHARE if self.rows < FIRST_SAMPLES else LATER_SHARE


@dataclass(frozen=True, slots=True)
class Coverage:
    """Notices a player whose recent games leave too little to compare: it says itself where its net took over."""

    deficit: float = 0.0  # games without enough auditable samples (a CUSUM), bounded so that it recovers soon

    def add(self, games: int, auditable: int) -> "Coverage":
        """The coverage after more games, which have `auditable` samples together."""
        return Coverage(min(2 * COVERAGE_GAMES, max(0.0, self.deficit + games - auditable / AUDITABLE_PER_GAME_MIN)))

    @property
    def is_low(self) -> bool:
        """Whether the owner should be told."""
        return self.deficit >= COVERAGE_GAMES


@dataclass(frozen=True, slots=True)
class Suspicion:
    """A sequential test of a player.

    It accuses with a probability below `alpha`, each time that it starts, if positions are independent and the player
    is the farther one in at most `share` of those that count. Honest players stay near or below one half.
    """

    share: float = 0.65
    clear: float = 0.8  # the share of players that should be found fast
    alpha: float = 1e-8

    def accuses(self, found: Comparison) -> str:
        """What the player does wrong; "" while nothing is proved."""
        for counts, wrong in (
            (found.choices, "its moves do not match those of its net"),
            (found.targets, "its policy targets do not match those of its net"),
            (found.values, "its win probabilities do not match those of its net"),
        ):
            if self._test.outcome(counts) is SprtOutcome.PASSED:
                return wrong
        return ""

    def remembered(self, found: Comparison) -> Comparison:
        """The same without counts that have proved a player honest: one that begins to cheat is found as soon."""
        kept = {
            name: NONE if self._test.outcome(getattr(found, name)) is SprtOutcome.FAILED else getattr(found, name)
            for name in ("targets", "values", "choices")
        }
        return found.model_copy(update=kept)

    @property
    def _test(self) -> Sprt:
        return Sprt(self.share, self.clear, self.alpha / 3, self.alpha / 3)


@dataclass(frozen=True, slots=True)
class Cusum:
    """Page's CUSUM chart for the same two hypotheses: it forgets honest games, and gives an early warning, no proof."""

    sums: tuple[float, ...] = (0.0, 0.0, 0.0)  # for targets, values and choices

    def add(self, compared: Comparison) -> "Cusum":
        """The chart after another sample."""
        test = Suspicion()
        up, down = log(test.clear / test.share), log((1 - test.clear) / (1 - test.share))
        steps = zip(self.sums, (compared.targets, compared.values, compared.choices), strict=True)
        return Cusum(tuple(max(0.0, total + up * farther + down * nearer) for total, (nearer, farther) in steps))

    @property
    def is_alarming(self) -> bool:
        """Whether the player is probably faulty."""
        return max(self.sums) >= ALARM


def _sum(one: Counts, other: Counts) -> Counts:
    return one[0] + other[0], one[1] + other[1]
