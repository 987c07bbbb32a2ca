"""Compares the policies of two evaluations, such as those of one net in two precisions."""

import numpy as np
import numpy.typing as npt

from ringrift_core.search.evaluator import Evaluation, Evaluator, Positions


def policy_softmax(evaluation: Evaluation, positions: Positions) -> npt.NDArray[np.float64]:
    """The probability of each legal decision, [legal]."""
    offsets = positions.legal.offsets
    position = np.repeat(np.arange(len(positions)), np.diff(offsets))
    highest = np.maximum.reduceat(evaluation.logits, offsets[:-1]).astype(np.float64)
    weights = np.exp(evaluation.logits - highest[position])
    probabilities: npt.NDArray[np.float64] = weights / np.add.reduceat(weights, offsets[:-1])[position]
    return probabilities


def policy_distance(one: Evaluator, other: Evaluator, positions: Positions) -> float:
    """The `total_variation` between the policies of two evaluators."""
    return total_variation(one.evaluate(positions), other.evaluate(positions), positions)


def total_variation(one: Evaluation, other: Evaluation, positions: Positions) -> float:
    """The share of probability that two policies give to different decisions, as a mean over the positions."""
    return float(np.abs(policy_softmax(one, positions) - policy_softmax(other, positions)).sum() / (2 * len(positions)))
