"""The training losses: policy and value cross-entropy, and the auxiliary ownership, score and finish losses."""

from dataclasses import dataclass

import torch
import torch.nn.functional as F  # noqa: N812 - its usual name
from torch import Tensor

from ringrift_core.nn.net import NetInputs, NetOutputs
from ringrift_core.training.kernels.batches import PADDING
from ringrift_core.training.loading.tensors import TrainingTargets

FINISH_WEIGHT = 2.0
PADDING_LOGIT = -1e30  # has a probability of 0, and a finite logarithm


@dataclass(frozen=True, slots=True)
class Losses:
    """Means over a batch, as scalar tensors; policy and value in nats."""

    total: Tensor  # weighted sum of the others and of the finish loss
    policy: Tensor
    value: Tensor
    ownership: Tensor
    score: Tensor


def compute_losses(
    outputs: NetOutputs, inputs: NetInputs, targets: TrainingTargets, *, ownership_weight: float, score_weight: float
) -> Losses:
    """Compute the losses of a batch. `outputs` must include the auxiliary heads."""
    assert outputs.ownership is not None and outputs.score is not None and outputs.finish is not None  # noqa: PT018
    logits = outputs.logits.masked_fill(targets.policy == PADDING, PADDING_LOGIT)
    policy = policy_loss(logits, inputs.counts, targets.policy.clamp(min=0))
    value = -(targets.value * torch.log_softmax(outputs.win, 1)).sum(1).mean()
    ownership = F.cross_entropy(outputs.ownership, targets.ownership)
    score = F.smooth_l1_loss(outputs.score, targets.score)
    finish = F.binary_cross_entropy_with_logits(outputs.finish, targets.finish)

    total = policy + value + ownership_weight * ownership + score_weight * score + FINISH_WEIGHT * finish
    return Losses(total, policy, value, ownership, score)


def policy_loss(logits: Tensor, counts: Tensor, target: Tensor) -> Tensor:
    """Return the mean cross-entropy between the policy targets and the softmax over each position's legal ids.

    `logits` and `target` hold all positions end to end. Position i has the next `counts[i]` entries.
    """
    rows = torch.repeat_interleave(counts, output_size=len(logits))  # the position of each entry

    # Take the log-softmax within each position, subtracting its maximum so that exp() cannot overflow.
    row_maxima = torch.full((len(counts),), -torch.inf, device=logits.device)
    row_maxima = row_maxima.scatter_reduce(0, rows, logits.detach(), "amax")
    shifted = logits - row_maxima[rows]
    log_sums = torch.zeros_like(row_maxima).index_add(0, rows, shifted.exp()).log()
    log_policy = shifted - log_sums.index_select(0, rows)
    return -(target * log_policy).sum() / len(counts)
