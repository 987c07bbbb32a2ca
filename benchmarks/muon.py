"""Muon, the optimiser of a net's matrices: it steps along their momentum, made orthogonal (Keller Jordan, 2024).

So a step changes a matrix equally in all directions, also in those that few samples ask for. torch.optim.Muon takes no
convolutions, works on one matrix at a time, and always computes in bf16, which is very slow on many CPUs.
"""

from collections.abc import Sequence
from contextlib import AbstractContextManager

import torch
from torch import Tensor

MOMENTUM = 0.95
POLYNOMIAL = (3.4445, -4.7750, 2.0315)  # of x, x^3 and x^5; repeated, it takes singular values to 0.7 .. 1.2
REPEATS = 5
LEAST_NORM = 1e-12


class Muon:
    """Moves matrices of similar shapes, which it pads to the largest one and treats as one tensor."""

    def __init__(self, weights: Sequence[Tensor]) -> None:
        """A convolution counts as a matrix [output, input and tap]."""
        self._weights = list(weights)
        rows, columns = max(map(len, weights)), max(it[0].numel() for it in weights)
        self.momentum = weights[0].new_zeros(len(weights), rows, columns)
        self._steps = torch.zeros_like(self.momentum)
        self._parts = [
            padded[: len(it), : it[0].numel()].view(it.shape) for padded, it in zip(self._steps, weights, strict=True)
        ]

    @torch.no_grad()
    def step(self, rate: float, decay: float, precision: AbstractContextManager[object]) -> None:
        """Shrink the weights by the share `decay`, and move them by `rate` in each direction."""
        torch._foreach_copy_(self._parts, [it.grad for it in self._weights])  # type: ignore[misc]
        self.momentum.lerp_(self._steps, 1 - MOMENTUM)
        with precision:
            self._steps.copy_(orthogonal(self._steps.lerp_(self.momentum, MOMENTUM)))
        torch._foreach_mul_(self._weights, 1 - decay)
        torch._foreach_add_(self._weights, self._parts, alpha=-rate)


def orthogonal(matrices: Tensor) -> Tensor:
    """Matrices [k, rows, columns] with their singular values near 1; rows and columns of zeros stay so."""
    linear, cubic, quintic = POLYNOMIAL
    x: Tensor = matrices / torch.linalg.matrix_norm(matrices, keepdim=True).clamp(min=LEAST_NORM)
    for _ in range(REPEATS):
        square = x @ x.mT
        x = torch.baddbmm(x, torch.baddbmm(square, square, square, beta=cubic, alpha=quintic), x, beta=linear)
    return x
