"""A sequential test of a candidate's share of wins, over blocks of games.

A block is one opening played once in every seat rotation; the candidate wins k of its P games. The games of a block
depend on one another in unknown ways, so the test assumes only that the mean share k / P is at most h0
(H0) or at least h1 (H1), and holds its error rates for every distribution of k with such a mean.

It is a betting test, with one bettor against each hypothesis. The bettor against H0 stakes a fraction f of their
wealth on each block, so a block with the share x multiplies the wealth by 1 - f + f * x / h0. Under H0 this factor has
a mean of at most 1, which makes the wealth a non-negative supermartingale. The probability that it ever reaches
1 / alpha is then at most alpha (Ville 1939). This holds however often it is checked and however few the losses are, so
the test needs no pseudo-counts and no minimum number of blocks. The bettor against H1 stakes on losses in the same way.

For single games and f = (h1 - h0) / (1 - h0), the first wealth is Wald's likelihood ratio and the second its inverse.
Fishtest's generalised test chooses f in hindsight instead. Only simulation supports its error rates, and in its normal
approximation they do not hold when losses are few.

The best f (the Kelly fraction) depends on the distribution of k. So each bettor divides their wealth among the best
fractions for four alternatives:

1. The mean is h1, and the games of a block are independent.
2. The mean is h1, and in some blocks all games have the same result.
3. The mean is h1, and in every block all games have the same result.
4. The games are independent, and the odds are as far above those of h1 as those are above h0.

The third guarantees that the test ends. Since log is concave, its expected log wealth grows by at least KL(h1, h0) per
block under any distribution with the mean h1. docs/measurements.md has the number of games needed.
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
WEIGHTS = np.array([0.6, 0.2, 0.1, 0.1])  # initial wealth for each of the four alternatives
CORRELATED_SHARE = 0.4  # share of the blocks whose games all have the same result, in alternative 2
FRACTION_MAX = 0.99  # a block without a win leaves one hundredth, so that no wealth ever drops to zero
BISECTION_STEPS = 50  # bisection steps on [0, FRACTION_MAX], enough to reach rounding error
GAMES_MAX = 4  # the most games in a block: one per seat rotation


class SprtOutcome(StrEnum):
    """The verdict of a test."""

    PASSED = "passed"  # a share of h0 or less is disproved
    FAILED = "failed"  # a share of h1 or more is disproved
    UNDECIDED = "undecided"


@dataclass(frozen=True, slots=True)
class Sprt:
    """Tests a win rate of at most h0 against one of at least h1. Invalid parameters raise InvalidArgumentError.

    If the true share is h0 or less, the probability that it ever returns PASSED is at most alpha; if it is h1 or more,
    that of FAILED is at most beta. This holds however often the test is evaluated.
    """

    h0: float  # share of its games that the candidate wins, mean of k / P over openings
    h1: float
    alpha: float = 0.05
    beta: float = 0.05

    def __post_init__(self) -> None:
        # The loss rates must stay in order after rounding too, because the second bettor uses them.
        if not (0 < self.h0 < self.h1 < 1 and 1 - self.h1 < 1 - self.h0 < 1):
            raise InvalidArgumentError(f"a test needs 0 < h0 < h1 < 1, not h0 = {self.h0} and h1 = {self.h1}")
        if not (0 < self.alpha < 0.5 and 0 < self.beta < 0.5):
            raise InvalidArgumentError(f"a test needs error rates between 0 and 0.5, not {self.alpha} and {self.beta}")

    @property
    def bounds(self) -> tuple[float, float]:
        """The log ratios at which the test ends: (log beta, log 1 / alpha)."""
        return log(self.beta), -log(self.alpha)

    def llr(self, counts: Sequence[int]) -> float:
        """Return the test statistic, which plays the part of a log-likelihood ratio.

        It is the log wealth of the bettor who is closer to ending the test, negated for the bettor against H1. It is 0
        while neither has gained.

        `counts[k]` is the number of blocks in which the candidate won k of P games, for P = 1..4. Invalid counts raise
        InvalidArgumentError.
        """
        return float(self.llrs(_validate_counts(counts)))

    def llrs(self, counts: ArrayLike) -> FloatArray:
        """Compute `llr` for many tests at once. `counts` has the shape [..., P + 1] and is not validated."""
        blocks = np.asarray(counts, np.float64)
        games = blocks.shape[-1] - 1
        against_h0 = _log_wealth(_wealth_factors(self.h0, self.h1, games), blocks)
        # Betting against H1 is the same bet with wins and losses exchanged.
        against_h1 = _log_wealth(_wealth_factors(1 - self.h1, 1 - self.h0, games), blocks[..., ::-1])

        low, high = self.bounds
        is_closer_to_passing = against_h0 / high >= against_h1 / -low
        llrs = np.where(is_closer_to_passing, np.maximum(against_h0, 0.0), np.minimum(-against_h1, 0.0))
        return np.asarray(llrs, np.float64)

    def outcome(self, counts: Sequence[int]) -> SprtOutcome:
        """Return the verdict for these block counts, which are given as for `llr`."""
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
    """Return a bettor's log wealth [...] for block counts [..., P + 1] and `factors` [fractions, P + 1]."""
    log_wealths = np.stack([blocks @ row for row in np.log(factors)])
    # Add up the four stakes by log-sum-exp, which cannot overflow.
    largest = log_wealths.max(axis=0)
    return np.asarray(largest + np.log(np.tensordot(WEIGHTS, np.exp(log_wealths - largest), axes=1)), np.float64)


@lru_cache(maxsize=256)
def _wealth_factors(h0: float, h1: float, games: int) -> FloatArray:
    """Factor by which a block with k wins multiplies the wealth that is bet at each fraction, [fractions, P + 1]."""
    wins = np.arange(games + 1)
    combinations = np.array([comb(games, count) for count in wins])

    def binomial(share: float) -> FloatArray:
        return np.asarray(combinations * share**wins * (1 - share) ** (games - wins))

    # The distribution of the wins in a block, under each alternative of the module docstring.
    independent = binomial(h1)
    correlated = np.where(wins == games, h1, 0.0) + np.where(wins == 0, 1 - h1, 0.0)
    partly_correlated = (1 - CORRELATED_SHARE) * independent + CORRELATED_SHARE * correlated
    odds = h1 / (1 - h1)
    stronger_odds = odds * odds * (1 - h0) / h0
    stronger = binomial(stronger_odds / (1 + stronger_odds))
    alternatives = (independent, partly_correlated, correlated, stronger)

    # A stake of 1 gains share / h0 - 1, which is a fair bet if the mean share is h0.
    gains = wins / (games * h0) - 1
    return np.array([1 + _kelly_fraction(gains, probs) * gains for probs in alternatives])


def _kelly_fraction(gains: FloatArray, probs: FloatArray) -> float:
    """The fraction at which wealth grows fastest if a bet of 1 gains gains[k] with probability probs[k], [P + 1]."""

    def growth_slope(fraction: float) -> float:
        """Return the derivative of the expected log wealth. It decreases, and is zero at the best fraction."""
        return float((probs * gains / (1 + fraction * gains)).sum())

    if growth_slope(FRACTION_MAX) >= 0:
        return FRACTION_MAX
    if growth_slope(0.0) <= 0:  # h0 and h1 differ by no more than rounding
        return 0.0

    low = 0.0
    high = FRACTION_MAX
    for _ in range(BISECTION_STEPS):
        middle = (low + high) / 2
        if growth_slope(middle) > 0:
            low = middle
        else:
            high = middle
    return low
