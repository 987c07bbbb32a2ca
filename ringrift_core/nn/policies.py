"""Compares the policies of two evaluations, such as those of one net in two precisions."""

import numpy as np
import numpy.typing as npt

from ringrift_core.search.evaluator import Evaluation, Evaluator, Positions


def policy(answer: Evaluation, positions: Positions) -> npt.NDArray[np.float64]:
    """The probability of each legal decision, [legal]."""
    offsets = positions.legal.offsets
    position = np.repeat(np.arange(len(positions)), np.diff(offsets))
    highest = np.maximum.reduceat(answer.logits, offsets[:-1]).astype(np.float64)
    weights = np.exp(answer.logits - highest[position])
    chances: npt.NDArray[np.float64] = weights / np.add.reduceat(weights, offsets[:-1])[position]
    return chances


def policy_distance(one: Evaluator, other: Evaluator, positions: Positions) -> float:
    """The share of probability that two evaluators give to different decisions, as a mean over the positions."""
    first, second = (policy(it.evaluate(positions), positions) for it in (one, other))
    return float(np.abs(first - second).sum() / (2 * len(positions)))
