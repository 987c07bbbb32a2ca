"""The noise with which the lower rungs of the ladder imitate weak nets."""

from types import SimpleNamespace

import numpy as np
import pytest

from ringrift_core.search.evaluator import Evaluation, NoisyEvaluator


def test_noise_shifts_logits_and_log_odds_by_sigma_and_values_stay_probabilities():
    net = SimpleNamespace(evaluate=lambda _positions: Evaluation(np.array([1.0, 2.0]), np.array([[0.2, 0.8]])))
    rng = SimpleNamespace(standard_normal=lambda shape, _dtype: np.reshape([2.0, -1.0], shape))
    evaluation = NoisyEvaluator(net, np.log(2), rng).evaluate(None)
    assert evaluation.logits == pytest.approx([2.386, 1.307], abs=1e-3)
    assert evaluation.values[0] == pytest.approx([2 / 3, 1 / 3])
