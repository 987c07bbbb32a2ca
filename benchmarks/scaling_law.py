"""A law for the Elo of a net by its size and its training, and its fit to measured nets.

Elo rises linearly with the logarithm of whichever is scarce: the net's cost, or the samples that it has trained on.
Neumann and Gros find such laws for AlphaZero ("Scaling laws for a multi-agent reinforcement learning model", 2023).
Each of the two gives a limit, and here their reciprocal odds add up.
"""

from collections.abc import Sequence
from dataclasses import astuple, dataclass
from math import exp2, inf, log2, log10

import numpy as np
import numpy.typing as npt
from scipy.optimize import least_squares

from ringrift_core.evaluation.elo_conversion import ELO_SCALE
from ringrift_core.nn.net_cost import inference_multiplications

GAME = "hex8_2p"
UNIT_SIZE = "nano"
UNIT_SAMPLES = 1e6


@dataclass(frozen=True, slots=True)
class RatedNet:
    """The net of a run after some CPU time."""

    size: str
    sims: int  # of the run's selfplay
    core_minutes: float | None  # None for the bundled expert
    samples: int
    elo: float
    elo_error: float  # standard error of its match


@dataclass(frozen=True, slots=True)
class ScalingLaw:
    """The two limits of a net's Elo; a slope is the gain per doubling."""

    size_elo: float  # the limit of UNIT_SIZE
    size_slope: float
    samples_elo: float  # the limit after UNIT_SAMPLES
    samples_slope: float

    def ceiling(self, size: str) -> float:
        """The Elo that a size approaches with endless training."""
        return self.size_elo + self.size_slope * log2(
            inference_multiplications(GAME, size) / inference_multiplications(GAME, UNIT_SIZE)
        )

    def elo(self, size: str, samples: float) -> float:
        """The Elo of a net that has had this size from the start."""
        samples_limit = self.samples_elo + self.samples_slope * log2(samples / UNIT_SAMPLES)
        return -ELO_SCALE * log10(_inverse_odds(self.ceiling(size)) + _inverse_odds(samples_limit))

    def samples_to_reach(self, size: str, elo: float) -> float:
        """The inverse of `elo`; infinite from the ceiling up."""
        gap = _inverse_odds(elo) - _inverse_odds(self.ceiling(size))
        if gap <= 0:
            return inf
        doublings = (-ELO_SCALE * log10(gap) - self.samples_elo) / self.samples_slope
        return UNIT_SAMPLES * exp2(doublings)


def fit_law(nets: Sequence[RatedNet]) -> tuple[ScalingLaw, ScalingLaw]:
    """The law that fits best, and the standard errors of its fields; needs more nets than the law has fields."""

    def residuals(fields: npt.NDArray[np.float64]) -> list[float]:
        return [(ScalingLaw(*fields).elo(net.size, net.samples) - net.elo) / net.elo_error for net in nets]

    best_elo = max(net.elo for net in nets)
    fit = least_squares(residuals, astuple(ScalingLaw(best_elo, 100.0, best_elo, 100.0)))
    # Runs differ by more than their matches do, so the errors grow with the misfit.
    misfit = max(1.0, 2 * fit.cost / (len(nets) - len(fit.x)))
    jacobian = np.asarray(fit.jac, np.float64)
    errors = np.sqrt(misfit * np.diag(np.linalg.inv(jacobian.T @ jacobian)))
    return ScalingLaw(*fit.x.round(1).tolist()), ScalingLaw(*errors.round(1).tolist())


def _inverse_odds(elo: float) -> float:
    odds: float = 10 ** (-elo / ELO_SCALE)
    return odds
