"""NoisyEvaluator: shows what a search may find on a machine that rounds differently."""

from dataclasses import dataclass

import numpy as np

from ringrift_core.search.evaluator import Evaluation, Evaluator, Positions


@dataclass(frozen=True, slots=True)
class NoisyEvaluator:
    """Adds Gaussian noise with standard deviation `sigma` to the policy and value logits of an evaluator."""

    evaluator: Evaluator
    sigma: float
    rng: np.random.Generator

    def evaluate(self, positions: Positions) -> Evaluation:
        """Evaluate the positions, with new noise each time."""
        exact = self.evaluator.evaluate(positions)
        logits = exact.logits + self.sigma * self.rng.standard_normal(exact.logits.shape, np.float32)
        odds = exact.values * np.exp(self.sigma * self.rng.standard_normal(exact.values.shape, np.float32))
        return Evaluation(logits, odds / odds.sum(1, keepdims=True))
