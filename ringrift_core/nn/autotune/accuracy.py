"""Checks that a reduced precision is accurate enough for a net, by comparing its outputs with those in fp32.

Speed depends on a net's size and is cached. The error depends on its weights, so every net is checked.
"""

import logging
from math import inf

import numpy as np
import numpy.typing as npt
import torch

from ringrift_core.fallback_reports import ComputeFallback
from ringrift_core.nn.autotune.speed_measurement import PRECISION_NAMES
from ringrift_core.nn.backends import cuda_devices
from ringrift_core.nn.backends.gpu_transfer import CPU
from ringrift_core.nn.net import Net
from ringrift_core.nn.net_evaluator import NetEvaluator, all_finite
from ringrift_core.search.evaluator import Evaluation, Positions

logger = logging.getLogger(__name__)


def policy_softmax(evaluation: Evaluation, positions: Positions) -> npt.NDArray[np.float64]:
    """The probability of each legal decision, [legal]."""
    offsets = positions.legal.offsets
    position = np.repeat(np.arange(len(positions)), np.diff(offsets))
    highest = np.maximum.reduceat(evaluation.logits, offsets[:-1]).astype(np.float64)
    weights = np.exp(evaluation.logits - highest[position])
    probabilities: npt.NDArray[np.float64] = weights / np.add.reduceat(weights, offsets[:-1])[position]
    return probabilities


def total_variation(one: Evaluation, other: Evaluation, positions: Positions) -> float:
    """The share of probability that two policies give to different decisions, as a mean over the positions."""
    return float(np.abs(policy_softmax(one, positions) - policy_softmax(other, positions)).sum() / (2 * len(positions)))


def find_accurate_dtype(
    net: Net, device: torch.device, fastest: torch.dtype, positions: Positions, error_max: float
) -> torch.dtype:
    """Return `fastest` if the net's outputs stay within `error_max` of those in fp32, or else a more precise type.

    The reference is computed on the device too, because a core needs many seconds for a large net.
    """
    expected = NetEvaluator(net, device).evaluate(positions)
    dtype = fastest
    while dtype != torch.float32:
        error = _output_error(NetEvaluator(net, device, dtype), positions, expected)
        if error <= error_max:
            break
        # fp16 has three more bits of precision than bf16, and is as fast on a GPU
        fallback = torch.float16 if dtype == torch.bfloat16 and device.type != CPU else torch.float32
        reason = "overflows" if error == inf else f"has an error of {error:.1%} (limit: {error_max:.0%})"
        names = PRECISION_NAMES[dtype], PRECISION_NAMES[fallback]
        extra = ComputeFallback.PRECISION.log_extra if fallback == torch.float32 else None
        logger.warning("this net for %s %s in %s: falling back to %s", net.key, reason, *names, extra=extra)
        dtype = fallback
    cuda_devices.release_memory()  # frees the temporary copies of the net
    return dtype


def _output_error(evaluator: NetEvaluator, positions: Positions, expected: Evaluation) -> float:
    """The larger of an evaluator's policy error and value error; infinite after an overflow."""
    actual = evaluator.evaluate(positions)
    if not all_finite(actual.logits, actual.values, expected.logits):
        return inf
    value_error = float(abs(actual.values - expected.values).sum(1).mean())
    return max(total_variation(actual, expected, positions), value_error)
