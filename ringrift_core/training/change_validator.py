"""DeltaValidator: compares a helper's changes with those that the run has made from the same weights.

Honest changes of a trained net are mostly gradient noise: their cosine is only about 0.1 (docs/design/net-traffic.md).
So one round reveals only gross faults, and the direction is also followed from round to round.
"""

from math import sqrt

from ringrift_core.errors import StorageError
from ringrift_core.training.round_weights import WeightDelta

LENGTH_MIN, LENGTH_MAX = 0.01, 4.0  # of a helper's change, as multiples of the run's own
OPPOSITION_MAX = 0.3  # limit of the cumulative sum (CUSUM) of negative cosines
NOISE_SIGMAS = 3.0  # the cosine with white noise has a standard deviation of 1 / sqrt(weights)
NOISE_ROUNDS = 4  # in a row


class DeltaValidator:
    """Follows one helper through one run."""

    def __init__(self) -> None:
        self._opposition = 0.0
        self._uncorrelated_rounds = 0

    def validate(self, delta: WeightDelta, own: WeightDelta) -> None:
        """StorageError if a change is not plausible as the result of training."""
        weights, step_ratio = delta.weights.float(), delta.steps / own.steps
        length, own_length = float(weights.norm()), float(own.weights.norm())
        expected_max = max(1.0, step_ratio) * own_length
        if length > LENGTH_MAX * expected_max:
            raise StorageError("the change is far larger than the one made on this machine")
        if length <= LENGTH_MIN * min(1.0, step_ratio) * own_length:
            raise StorageError("the change is far smaller than the one made on this machine")
        cosine = float(weights @ own.weights) / (length * own_length)
        # A long change undoes more at the same angle.
        self._opposition = max(0.0, self._opposition - cosine * max(1.0, length / expected_max))
        if self._opposition > OPPOSITION_MAX:
            raise StorageError("the change reverses the one made on this machine")
        is_uncorrelated = abs(cosine) * sqrt(len(weights)) < NOISE_SIGMAS
        self._uncorrelated_rounds = self._uncorrelated_rounds + 1 if is_uncorrelated else 0
        if self._uncorrelated_rounds >= NOISE_ROUNDS:
            raise StorageError(f"the last {NOISE_ROUNDS} changes cannot be distinguished from noise")
