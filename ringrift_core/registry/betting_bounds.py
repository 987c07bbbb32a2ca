"""Tests by betting whether a mean is high enough; the evidence may be checked after every observation.

Claim: each score x in [0, 1] has, given everything before it, a mean of at least m. A bettor against the claim stakes
a fixed share c of the largest allowed stake. The capital begins at 1, and each score multiplies it by
1 + c (m - x) / (1 - m): it is never negative and does not grow on average while the claim holds. The evidence E is the
mean capital of several such bettors. By Ville's inequality P(E ever reaches 1 / alpha) <= alpha if the claim holds, for
any distribution of the scores and any number of checks (Waudby-Smith and Ramdas 2024, "Estimating means of bounded
random variables by betting"; Shafer and Vovk).
The order of the scores does not matter, so counts of equal scores are enough. Logarithms are natural.
"""

import math

import numpy as np
import numpy.typing as npt

FloatArray = npt.NDArray[np.float64]

# Shares of the largest stake: small ones find small drops in many games, large ones large drops in few.
STAKES = np.array([0.03, 0.08, 0.16, 0.28, 0.45, 0.65, 0.85, 0.95])
BISECTION_STEPS = 40  # halvings of the interval when a bound is computed


def log_capital_factors(claimed: npt.ArrayLike, scores: npt.ArrayLike) -> FloatArray:
    """Return how much each score changes the log capital of each bettor, [..., stakes].

    The `claimed` means must lie in (0, 1), and the `scores` in [0, 1].
    """
    claimed = np.asarray(claimed, np.float64)
    scores = np.asarray(scores, np.float64)
    gain = (claimed - scores) / (1 - claimed)
    factors: FloatArray = np.log1p(gain[..., None] * STAKES)
    return factors


def log_e_value(capital: FloatArray) -> FloatArray:
    """Return the log of the bettors' mean capital, [...], given their log capitals, [..., stakes]."""
    largest = capital.max(axis=-1)
    mean = np.exp(capital - largest[..., None]).mean(axis=-1)
    evidence: FloatArray = largest + np.log(mean)
    return evidence


def log_betting_capital(claimed: npt.ArrayLike, scores: npt.ArrayLike, counts: npt.ArrayLike) -> FloatArray:
    """Return each bettor's log capital, [..., stakes]. The arguments have the shape [..., distinct scores]."""
    weights = np.asarray(counts, np.float64)[..., None]
    capital: FloatArray = (weights * log_capital_factors(claimed, scores)).sum(axis=-2)
    return capital


def mean_lower_bound(counts: npt.ArrayLike, alpha: float) -> FloatArray:
    """Return a lower bound of a mean score that is wrong with a probability of at most `alpha`.

    `counts` [..., P + 1] has the number of scores 0, 1/P, .. 1. The bound lies in [0, 1), and is valid whenever the
    counting stops.
    """
    counts = np.asarray(counts, np.float64)
    # The test can only refute a mean that is too high. So find the lowest refuted mean of the losses, 1 - score.
    losses = 1 - np.arange(counts.shape[-1]) / (counts.shape[-1] - 1)
    low = np.zeros(counts.shape[:-1])
    high = np.ones(counts.shape[:-1])
    for _ in range(BISECTION_STEPS):
        middle = (low + high) / 2
        is_refuted = log_e_value(log_betting_capital(middle[..., None], losses, counts)) >= -math.log(alpha)
        low = np.where(is_refuted, low, middle)
        high = np.where(is_refuted, middle, high)
    return 1 - high
