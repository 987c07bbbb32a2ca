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
STEP_MIN = 1e-10  # the fit has converged below this step, in natural units of strength (about 1e-8 Elo)
ROUNDING_SLACK = 1e-9  # a step may lower the log posterior by this share


@dataclass(frozen=True, slots=True)
class Rankings:
    """Orders of finishing without ties, best first."""

    agents: IndexArray  # [orders, players]; an agent may take several seats
    seats: IndexArray  # [orders, players]
    weights: FloatArray  # [orders] number of games with this order


@dataclass(frozen=True, slots=True, eq=False)
class FittedStrengths:
    """The fitted strengths in natural units; only differences between them are meaningful."""

    agents: FloatArray  # [agents], sum 0
    seats: FloatArray  # [players], sum 0
    covariance: FloatArray  # [agents + players, agents + players], valid for differences only


def fit_strengths(rankings: Rankings, agents: int, precision: float) -> FittedStrengths:
    """Find the most probable strengths of agents and seats.

    Each has a Gaussian prior with this `precision` (> 0) around the mean of its kind.
    """
    players = rankings.agents.shape[1]
    prior = _prior_precision(agents, players, precision)
    strengths = np.zeros(agents + players)
    value, gradient, information = _log_posterior(rankings, strengths, prior)
    for _ in range(ROUNDS_MAX):
        step = cho_solve(cho_factor(information), gradient)
        if np.abs(step).max() < STEP_MIN:
            # At the maximum, the inverse of the information approximates the posterior covariance (Laplace).
            covariance = cho_solve(cho_factor(information), np.eye(len(strengths)))
            return FittedStrengths(strengths[:agents], strengths[agents:], covariance)

        # A full Newton step may overshoot. Halve it until the posterior does not fall.
        trial = _log_posterior(rankings, strengths + step, prior)
        while trial[0] < value - ROUNDING_SLACK * abs(value):
            step /= 2
            trial = _log_posterior(rankings, strengths + step, prior)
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
    parameters = len(strengths)
    # Each player's strength is the sum of two parameters: that of its agent and that of its seat.
    indices = (rankings.agents, rankings.seats + parameters - players)
    player_strengths = strengths[indices[0]] + strengths[indices[1]]
    value = -0.5 * strengths @ prior @ strengths
    slope = np.zeros((games, players))
    curvature = np.zeros((games, players, players))
    weights = rankings.weights

    # Each place is a softmax choice among the players who have not finished ahead. Column 0 of those took it.
    for place in range(players - 1):
        contenders = player_strengths[:, place:]
        strongest = contenders.max(axis=1)
        odds = np.exp(contenders - strongest[:, None])
        total = odds.sum(axis=1)
        value += weights @ (contenders[:, 0] - strongest - np.log(total))

        # By player, the gradient of a log softmax is one-hot - p, and its negative Hessian is diag(p) - p p^T.
        probs = odds / total[:, None]
        slope[:, place:] -= weights[:, None] * probs
        slope[:, place] += weights
        curvature[:, place:, place:] -= weights[:, None, None] * probs[:, :, None] * probs[:, None, :]
        diagonal = np.arange(place, players)
        curvature[:, diagonal, diagonal] += weights[:, None] * probs

    # Add each player's derivatives to both of its parameters.
    gradient = sum(np.bincount(index.ravel(), slope.ravel(), parameters) for index in indices) - prior @ strengths
    information = prior.copy()
    for rows in indices:
        for columns in indices:
            cells = (rows[:, :, None] * parameters + columns[:, None, :]).ravel()
            information += np.bincount(cells, curvature.ravel(), parameters * parameters).reshape(
                parameters, parameters
            )
    return float(value), gradient, information
