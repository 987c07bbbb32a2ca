"""A sequential test of a candidate's share of wins, over blocks of games.

A block is one opening played once in every seat rotation; the candidate wins k of its P games. The games of a block
depend on one another in unknown ways, so the test assumes only that the mean share k / P is at most h0
(H0) or at least h1 (H1), and holds its error rates for every distribution of k with such a mean.

It is a betting test with one bettor against each hypothesis. The one against H0 stakes a fraction f of their wealth on
each block: a block of share x multiplies it by 1 - f + f * x / h0. While the mean is at most h0 no such factor has a
mean above 1, so the wealth is a non-negative supermartingale and ever reaches 1 / alpha with a probability of at most
alpha (Ville 1939), however often it is checked and however few the losses are: no pseudo-counts, no minimum number of
blocks. The one against H1 stakes on losses in the same way. For single games and f = (h1 - h0) / (1 - h0) the first is
Wald's likelihood ratio and the second its inverse; fishtest's generalised test is the pair with f chosen in hindsight:
only simulation vouches for its error rates, and in its normal approximation they do not hold where losses are few.

Each bettor divides their wealth among four fractions, each the best (Kelly) against one alternative of mean h1 or
more: games of an opening independent, some openings decided alike in all their games, all openings so, a candidate
better by the same odds again. The third guarantees that the test terminates: log is concave, so under any distribution
of mean h1 its wealth grows by at least kl(h1, h0) a block. docs/measurements.md has the number of games needed.
"""

import operator
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import lru_cache
from math import comb, log

import numpy as np
from numpy.typing import ArrayLike, NDArray

from ringrift_core.errors import InvalidArgumentError

FloatArray = NDArray[np.float64]
WEIGHTS = np.array([0.6, 0.2, 0.1, 0.1])  # wealth per alternative: independent, some alike, all alike, better again
CORRELATED_SHARE = 0.4  # of the openings, in the alternative where some are decided alike
FRACTION_MAX = 0.99  # a block without a win leaves one hundredth, so that no wealth ever drops to zero
BISECTION_STEPS = 50  # bisection steps on [0, FRACTION_MAX], enough to reach rounding error
GAMES_MAX = 4  # per block: one per seat rotation


class SprtOutcome(StrEnum):
    """The verdict of a test."""

    PASSED = "passed"  # a share of h0 or less is disproved
    FAILED = "failed"  # a share of h1 or more is disproved
    UNDECIDED = "undecided"


@dataclass(frozen=True, slots=True)
class Sprt:
    """The test of a share of at most h0 against one of at least h1; InvalidArgumentError for invalid parameters.

    If the true share is h0 or less, the probability that it ever returns PASSED is at most alpha; if it is h1 or more,
    that of FAILED is at most beta. This holds however often the test is evaluated.
    """

    h0: float  # share of its games that the candidate wins, mean of k / P over openings
    h1: float
    alpha: float = 0.05
    beta: float = 0.05

    def __post_init__(self) -> None:
        if not (0 < self.h0 < self.h1 < 1 and 1 - self.h1 < 1 - self.h0 < 1):  # the second part: also after rounding
            raise InvalidArgumentError(f"a test needs 0 < h0 < h1 < 1, not h0 = {self.h0} and h1 = {self.h1}")
        if not (0 < self.alpha < 0.5 and 0 < self.beta < 0.5):
            raise InvalidArgumentError(f"a test needs error rates between 0 and 0.5, not {self.alpha} and {self.beta}")

    @property
    def bounds(self) -> tuple[float, float]:
        """The log ratios at which the test ends: (log beta, log 1 / alpha)."""
        return log(self.beta), -log(self.alpha)

    def llr(self, counts: Sequence[int]) -> float:
        """Log wealth of the bettor who is closer to ending the test, negated for the one against H1.

        It is 0 while neither has gained. counts[k]: number of blocks in which the candidate won k of P games, [P + 1],
        P = 1..4; InvalidArgumentError for anything else.
        """
        return float(self.llrs(_validate_counts(counts)))

    def llrs(self, counts: ArrayLike) -> FloatArray:
        """The same for many tests at once: counts [..., P + 1], unchecked, to [...]."""
        blocks = np.asarray(counts, np.float64)
        games = blocks.shape[-1] - 1
        won = _log_wealth(_wealth_factors(self.h0, self.h1, games), blocks)
        lost = _log_wealth(_wealth_factors(1 - self.h1, 1 - self.h0, games), blocks[..., ::-1])
        low, high = self.bounds
        llrs = np.where(won / high >= lost / -low, np.maximum(won, 0.0), np.minimum(-lost, 0.0))
        return np.asarray(llrs, np.float64)

    def outcome(self, counts: Sequence[int]) -> SprtOutcome:
        """The verdict after these blocks; `counts` as in `llr`."""
        low, high = self.bounds
        llr = self.llr(counts)
        if llr >= high:
            return SprtOutcome.PASSED
        return SprtOutcome.FAILED if llr <= low else SprtOutcome.UNDECIDED


def _validate_counts(counts: Sequence[int]) -> Sequence[int]:
    if not 2 <= len(counts) <= GAMES_MAX + 1:
        raise InvalidArgumentError(
            f"expected 2 to {GAMES_MAX + 1} block counts (for blocks of 1 to {GAMES_MAX} games), not {len(counts)}"
        )
    try:
        blocks = [operator.index(count) for count in counts]
    except TypeError:
        raise InvalidArgumentError(f"block counts must be integers, not {counts}") from None
    if min(blocks) < 0:
        raise InvalidArgumentError(f"block counts must not be negative: {blocks}")
    return blocks


def _log_wealth(factors: FloatArray, blocks: FloatArray) -> FloatArray:
    """Log of the wealth after blocks [..., P + 1] with factors [fractions, P + 1]: [...]."""
    logs = np.stack([blocks @ row for row in np.log(factors)])
    top = logs.max(axis=0)
    return np.asarray(top + np.log(np.tensordot(WEIGHTS, np.exp(logs - top), axes=1)), np.float64)


@lru_cache(maxsize=256)
def _wealth_factors(h0: float, h1: float, games: int) -> FloatArray:
    """Factor by which a block with k wins multiplies the wealth that is bet at each fraction, [fractions, P + 1]."""
    wins = np.arange(games + 1)
    odds = h1 / (1 - h1)
    again = odds * odds * (1 - h0) / h0
    shares = (h1, again / (1 + again))
    ways = np.array([comb(games, count) for count in wins])
    free, better = (ways * share**wins * (1 - share) ** (games - wins) for share in shares)
    alike = np.where(wins == games, h1, 0.0) + np.where(wins == 0, 1 - h1, 0.0)
    gains = wins / (games * h0) - 1
    alternatives = (free, (1 - CORRELATED_SHARE) * free + CORRELATED_SHARE * alike, alike, better)
    return np.array([1 + _kelly_fraction(gains, probs) * gains for probs in alternatives])


def _kelly_fraction(gains: FloatArray, probs: FloatArray) -> float:
    """The fraction at which wealth grows fastest if a bet of 1 gains gains[k] with probability probs[k], [P + 1]."""

    def growth(fraction: float) -> float:
        return float((probs * gains / (1 + fraction * gains)).sum())

    if growth(FRACTION_MAX) >= 0:
        return FRACTION_MAX
    if growth(0.0) <= 0:  # shares that rounding cannot tell apart
        return 0.0
    low = 0.0
    high = FRACTION_MAX
    for _ in range(BISECTION_STEPS):
        middle = (low + high) / 2
        low, high = (middle, high) if growth(middle) > 0 else (low, middle)
    return low
