"""Confidence intervals of win rates, for reports and matches of fixed length; gauntlets decide by gate/sprt.py.

The intervals assume a number of games that was fixed beforehand; after a test that stopped early they are too narrow.
"""

from collections.abc import Sequence
from math import sqrt

import numpy as np

from ringrift_core.errors import InvalidArgumentError

CONFIDENCE = 0.95
Z = 1.959964  # two-sided quantile of the normal distribution for CONFIDENCE


def clopper_pearson(won: int, games: int, confidence: float = CONFIDENCE) -> tuple[float, float]:
    """Return the exact two-sided interval of the win rate after winning `won` of `games` independent games.

    Raises InvalidArgumentError if there are no games.
    """
    from scipy.special import betaincinv  # noqa: PLC0415 - nodes import this module, and must not load scipy

    if not 0 <= won <= games or games < 1:
        raise InvalidArgumentError(f"cannot compute a win rate from {won} of {games} games")
    if not 0 < confidence < 1:
        raise InvalidArgumentError(f"the confidence level must be between 0 and 1, not {confidence}")

    tail = (1 - confidence) / 2
    low = float(betaincinv(won, games - won + 1, tail)) if won else 0.0
    high = float(betaincinv(won + 1, games - won, 1 - tail)) if won < games else 1.0
    return low, high


def block_win_rate_interval(counts: Sequence[int], confidence: float = CONFIDENCE) -> tuple[float, float]:
    """Return the two-sided confidence interval of a win rate that was measured in blocks of P games.

    `counts[k]` is the number of blocks with k wins, [P + 1]. This is Wilson's interval for the effective number of
    independent games. Student's quantile accounts for the estimated variance.
    """
    effect = design_effect(counts)
    games_per_block = len(counts) - 1
    block_count = float(sum(counts))
    shares = np.arange(games_per_block + 1) / games_per_block
    mean = float(np.array(counts, np.float64) @ shares) / block_count
    effective_games = block_count * games_per_block / effect
    return wilson_interval(mean, effective_games, max(block_count - 1, 1), confidence)


def wilson_interval(mean: float, games: float, freedom: float, confidence: float) -> tuple[float, float]:
    """Wilson's interval for an effective number of games, with Student's quantile for some degrees of freedom."""
    t_squared = student_quantile((1 + confidence) / 2, freedom) ** 2
    middle = (mean + t_squared / (2 * games)) / (1 + t_squared / games)
    half_width = sqrt(t_squared * (mean * (1 - mean) / games + t_squared / (4 * games * games))) / (
        1 + t_squared / games
    )
    return max(0.0, middle - half_width), min(1.0, middle + half_width)


def student_quantile(probability: float, freedom: float) -> float:
    """Return a quantile of Student's t distribution."""
    from scipy.special import stdtrit  # noqa: PLC0415 - nodes import this module, and few of them need scipy

    return float(stdtrit(freedom, probability))


def design_effect(counts: Sequence[int]) -> float:
    """Return the factor by which dependence within blocks inflates the variance of a win rate.

    `counts[k]` is the number of blocks with k of P games won. The result is clamped to 1..P, so that an interval is
    never narrower than for independent games. If all games had the same result, the dependence cannot be estimated, and
    a block counts as one game.
    """
    blocks = np.array(counts, np.float64)
    games = len(blocks) - 1
    block_count = float(blocks.sum())
    if games < 1 or block_count < 1 or blocks.min() < 0:
        raise InvalidArgumentError(f"cannot compute a win rate from the block counts {list(counts)}")

    shares = np.arange(games + 1) / games
    mean = float(blocks @ shares) / block_count
    if block_count <= 1 or not 0 < mean < 1:
        return float(games)

    variance = float(blocks @ (shares - mean) ** 2) / (block_count - 1)
    independent_variance = mean * (1 - mean) / games
    return min(max(1.0, variance / independent_variance), games)
