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
BISECTION_STEPS = 40  # when a bound is computed


def log_capital_factors(claimed: npt.ArrayLike, scores: npt.ArrayLike) -> FloatArray:
    """The change of the logarithm of the capital by one score, [..., stakes]; 0 < claimed < 1, 0 <= scores <= 1."""
    claimed = np.asarray(claimed, np.float64)
    scores = np.asarray(scores, np.float64)
    gain = (claimed - scores) / (1 - claimed)
    factors: FloatArray = np.log1p(gain[..., None] * STAKES)
    return factors


def log_e_value(capital: FloatArray) -> FloatArray:
    """The logarithm of the mean capital, [...], from the logarithms of the capitals by stake, [..., stakes]."""
    top = capital.max(axis=-1)
    mean = np.exp(capital - top[..., None]).mean(axis=-1)
    evidence: FloatArray = top + np.log(mean)
    return evidence


def log_betting_capital(claimed: npt.ArrayLike, scores: npt.ArrayLike, counts: npt.ArrayLike) -> FloatArray:
    """The logarithms of the capitals, [..., stakes]; claimed, scores, counts are [..., distinct scores]."""
    weights = np.asarray(counts, np.float64)[..., None]
    capital: FloatArray = (weights * log_capital_factors(claimed, scores)).sum(axis=-2)
    return capital


def mean_lower_bound(counts: npt.ArrayLike, alpha: float) -> FloatArray:
    """Lower bound [...] of a mean, wrong with probability at most alpha; `counts` [..., P + 1] of scores 0, 1/P, .. 1.

    In [0, 1) for any counts, and valid whenever the counting stops.
    """
    counts = np.asarray(counts, np.float64)
    lost = 1 - np.arange(counts.shape[-1]) / (counts.shape[-1] - 1)  # 1 - x; its upper bound gives the result
    low = np.zeros(counts.shape[:-1])
    high = np.ones(counts.shape[:-1])
    for _ in range(BISECTION_STEPS):
        middle = (low + high) / 2
        refuted = log_e_value(log_betting_capital(middle[..., None], lost, counts)) >= -math.log(alpha)
        low = np.where(refuted, low, middle)
        high = np.where(refuted, middle, high)
    return 1 - high
