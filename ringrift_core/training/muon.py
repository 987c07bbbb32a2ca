"""Muon: steps along the orthogonalised momentum of each matrix (Jordan et al. 2024); AdamW trains the other weights.

Our nets have no normalisation, so the inputs of a layer share a large mean that dominates its gradient. An orthogonal
step moves equally far in the other directions. torch.optim.Muon takes no convolutions, and always computes in bf16,
which is very slow on many CPUs.
"""

from collections import defaultdict
from typing import Any

import torch
from torch import Tensor

MOMENTUM = 0.95
NEWTON_SCHULZ = (3.4445, -4.7750, 2.0315)  # factors of x, x^3 and x^5, which take singular values to 0.7 .. 1.2
ITERATIONS = 5
NORM_MIN = 1e-12
UPDATE_RMS = 0.2  # about that of AdamW, so that one learning rate serves both (Liu et al. 2025)
STACK_MAX = 16  # matrices that are orthogonalised at once; bounds the extra memory


class Muon(torch.optim.AdamW):
    """AdamW, except for parameter groups with `muon=True`."""

    @torch.no_grad()
    def step(self, closure: None = None) -> None:  # type: ignore[override]
        """Update all weights that have a gradient."""
        groups = self.param_groups
        self.param_groups = [group for group in groups if not group.get("muon")]
        try:
            super().step(closure)
        finally:
            self.param_groups = groups
        for group in groups:
            by_shape = defaultdict(list)
            for weight in group["params"]:
                if group.get("muon") and weight.grad is not None:
                    by_shape[weight.shape].append(weight)
            for weights in by_shape.values():
                for first in range(0, len(weights), STACK_MAX):
                    self._update(weights[first : first + STACK_MAX], group["lr"], group["weight_decay"])

    def _update(self, weights: list[Any], rate: float, decay: float) -> None:
        """Update weights of one shape; a convolution counts as a matrix [output, input and tap]."""
        for weight in weights:
            if not self.state[weight]:  # AdamW loads only states that have a step
                self.state[weight] = {"step": torch.zeros(()), "exp_avg": torch.zeros_like(weight)}
        momenta, gradients = [self.state[weight]["exp_avg"] for weight in weights], [weight.grad for weight in weights]
        torch._foreach_lerp_(momenta, gradients, 1 - MOMENTUM)
        nesterov = torch.stack(gradients).lerp_(torch.stack(momenta), MOMENTUM)
        updates = orthogonalise(nesterov.flatten(2))
        scale = UPDATE_RMS * max(updates.shape[1:]) ** 0.5
        torch._foreach_mul_(weights, 1 - rate * decay)
        torch._foreach_add_(weights, updates.reshape(nesterov.shape).unbind(), alpha=-rate * scale)


def orthogonalise(matrices: Tensor) -> Tensor:
    """Matrices [k, rows, columns] with their singular values near 1; rows and columns of zeros stay zero."""
    if matrices.shape[1] > matrices.shape[2]:
        return orthogonalise(matrices.mT).mT
    linear, cubic, quintic = NEWTON_SCHULZ
    x: Tensor = matrices / torch.linalg.matrix_norm(matrices, keepdim=True).clamp(min=NORM_MIN)
    for _ in range(ITERATIONS):
        gram = x @ x.mT
        x = torch.baddbmm(x, torch.baddbmm(gram, gram, gram, beta=cubic, alpha=quintic), x, beta=linear)
    return x
