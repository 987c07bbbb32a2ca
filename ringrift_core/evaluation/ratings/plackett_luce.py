"""Fits the Plackett-Luce model by Newton's method: strengths from orders of finishing (docs/design/evaluation.md).

Player i gets the first place with probability exp(s_i) / sum of exp(s) over all players of the game; the next place is
decided likewise among the rest. With two players this is Bradley-Terry (Plackett 1975, Luce 1959). s is the strength of
an agent plus the advantage of the seat it began in. Weak Gaussian priors keep all strengths finite.
"""

from dataclasses import dataclass

import numpy as np
import numpy.typing as npt
from scipy.linalg import cho_factor, cho_solve

from ringrift_core.errors import InvariantError

FloatArray = npt.NDArray[np.float64]
IndexArray = npt.NDArray[np.int64]
ROUNDS_MAX = 200  # Newton needs about ten
STEP_MIN = 1e-10  # natural units of strength; 1e-8 Elo


@dataclass(frozen=True, slots=True)
class Rankings:
    """Orders of finishing without ties, best first."""

    agents: IndexArray  # [orders, players]; one agent may come several times
    seats: IndexArray  # [orders, players]
    weights: FloatArray  # [orders]: how many games


@dataclass(frozen=True, slots=True, eq=False)
class FittedStrengths:
    """The fitted strengths in natural units; only differences between them are meaningful."""

    agents: FloatArray  # [agents], sum 0
    seats: FloatArray  # [players], sum 0
    covariance: FloatArray  # [agents + players, agents + players], valid for differences only


def fit_strengths(rankings: Rankings, agents: int, precision: float) -> FittedStrengths:
    """The most probable strengths, with Gaussian priors of `precision` > 0 around the mean of agents and of seats."""
    players = rankings.agents.shape[1]
    prior = _prior_precision(agents, players, precision)
    strengths = np.zeros(agents + players)
    value, gradient, information = _log_posterior(rankings, strengths, prior)
    for _ in range(ROUNDS_MAX):
        step = cho_solve(cho_factor(information), gradient)
        if np.abs(step).max() < STEP_MIN:
            covariance = cho_solve(cho_factor(information), np.eye(len(strengths)))
            return FittedStrengths(strengths[:agents], strengths[agents:], covariance)
        while (trial := _log_posterior(rankings, strengths + step, prior))[0] < value - 1e-9 * abs(value):
            step /= 2
        strengths = strengths + step
        value, gradient, information = trial
    raise InvariantError("the fit of the ratings does not converge")


def _prior_precision(agents: int, players: int, precision: float) -> FloatArray:
    """Precision matrix of the priors; its last term keeps the two sums at 0, which the games do not determine."""
    kinds = np.zeros((2, agents + players))
    kinds[0, :agents] = 1
    kinds[1, agents:] = 1
    return precision * np.eye(agents + players) + kinds.T @ kinds


def _log_posterior(
    rankings: Rankings, strengths: FloatArray, prior: FloatArray
) -> tuple[float, FloatArray, FloatArray]:
    """The logarithm of the posterior, its gradient and its negative Hessian."""
    games, players = rankings.agents.shape
    number = len(strengths)
    places = (rankings.agents, rankings.seats + number - players)  # each player has two parameters
    sums = strengths[places[0]] + strengths[places[1]]
    value = -0.5 * strengths @ prior @ strengths
    slope = np.zeros((games, players))
    curve = np.zeros((games, players, players))
    weights = rankings.weights
    for place in range(players - 1):
        left = sums[:, place:]
        top = left.max(axis=1)
        odds = np.exp(left - top[:, None])
        total = odds.sum(axis=1)
        value += weights @ (left[:, 0] - top - np.log(total))
        probs = odds / total[:, None]
        slope[:, place:] -= weights[:, None] * probs
        slope[:, place] += weights
        curve[:, place:, place:] -= weights[:, None, None] * probs[:, :, None] * probs[:, None, :]
        diagonal = np.arange(place, players)
        curve[:, diagonal, diagonal] += weights[:, None] * probs
    gradient = sum(np.bincount(index.ravel(), slope.ravel(), number) for index in places) - prior @ strengths
    information = prior.copy()
    for one in places:
        for other in places:
            cells = (one[:, :, None] * number + other[:, None, :]).ravel()
            information += np.bincount(cells, curve.ravel(), number * number).reshape(number, number)
    return float(value), gradient, information
