"""Muon: steps along the orthogonalised momentum of each matrix (Jordan et al. 2024); AdamW trains the other weights.

Our nets have no normalisation, so the inputs of a layer share a large mean that dominates its gradient. An orthogonal
step moves equally far in the other directions. torch.optim.Muon takes no convolutions, and always computes in bf16,
which is very slow on many CPUs.
"""

from collections import defaultdict
from collections.abc import Iterable
from typing import Any

import torch
from torch import Tensor
from torch.optim.adamw import adamw

MOMENTUM = 0.95
NEWTON_SCHULZ = (3.4445, -4.7750, 2.0315)  # factors of x, x^3 and x^5, which take singular values to 0.7 .. 1.2
ITERATIONS = 5
NORM_MIN = 1e-12
UPDATE_RMS = 0.2  # root mean square of an update; close to AdamW's, so one learning rate serves both (Liu et al. 2025)
STACK_MAX = 16  # matrices that are orthogonalised at once; bounds the extra memory
ADAMW = {"betas": (0.9, 0.999), "eps": 1e-8, "amsgrad": False, "maximize": False}  # as in torch.optim.AdamW

ParamGroup = dict[str, Any]


class Muon:
    """AdamW, except for parameter groups with `muon=True`.

    It is not a torch.optim.Optimizer: those import torch._dynamo, which takes as long as importing torch itself.
    """

    def __init__(self, groups: Iterable[ParamGroup], *, recordable: bool = False, **defaults: object) -> None:
        """Each group needs `params`, `lr` and `weight_decay`; `defaults` apply to groups without their own value.

        A CUDA graph can record the steps of a `recordable` optimiser. It keeps its step counters beside the weights,
        and has one learning rate, which `set_rate` must set.
        """
        self.param_groups: list[ParamGroup] = [{**ADAMW, **defaults, **group} for group in groups]
        self.state: dict[Tensor, dict[str, Tensor]] = {}
        self._weights: list[Tensor] = [weight for group in self.param_groups for weight in group["params"]]
        self._device_rate = self._weights[0].new_zeros(()) if recordable else None
        # Otherwise the counters are on the CPU, so that reading them does not wait for the GPU.
        self._counter_device = self._weights[0].device if recordable else torch.device("cpu")

    def set_rate(self, rate: float) -> None:
        """Set the learning rate of all groups."""
        for group in self.param_groups:
            group["lr"] = rate
        if self._device_rate is not None:
            self._device_rate.fill_(rate)

    def zero_grad(self) -> None:
        """Drop all gradients."""
        for weight in self._weights:
            weight.grad = None

    @torch.no_grad()
    def step(self) -> None:
        """Update all weights that have a gradient."""
        for group in self.param_groups:
            weights = [weight for weight in group["params"] if weight.grad is not None]
            if group.get("muon"):
                self._update_matrices(weights, group)
            else:
                self._update_adamw(weights, group)

    def state_dict(self) -> dict[str, Any]:
        """Return the moments and the parameter groups, with each weight replaced by its index."""
        numbers = {weight: number for number, weight in enumerate(self._weights)}
        groups = [{**group, "params": [numbers[weight] for weight in group["params"]]} for group in self.param_groups]
        return {"state": {numbers[weight]: moments for weight, moments in self.state.items()}, "param_groups": groups}

    def load_state_dict(self, saved: dict[str, Any]) -> None:
        """Restore a `state_dict()`. Raises LookupError or ValueError if it has different parameter groups."""
        groups = saved["param_groups"]
        if [len(group["params"]) for group in groups] != [len(group["params"]) for group in self.param_groups]:
            raise ValueError("its optimiser has different parameter groups")

        weights = dict(zip((number for group in groups for number in group["params"]), self._weights, strict=True))
        self.state = {}
        for number, moments in saved["state"].items():
            weight = weights[number]
            self.state[weight] = {name: moment.to(weight) for name, moment in moments.items() if name != "step"}
            self.state[weight]["step"] = torch.tensor(float(moments["step"]), device=self._counter_device)

        for own_group, group in zip(self.param_groups, groups, strict=True):
            own_group.update(group, params=own_group["params"])

    def _get_or_init_moments(self, weights: list[Any], *names: str) -> list[list[Tensor]]:
        """Return a list of the weights' step counters, then a list for each named moment. New ones start at zero."""
        for weight in weights:
            if weight not in self.state:
                step = torch.zeros((), device=self._counter_device)
                self.state[weight] = {"step": step, **{name: torch.zeros_like(weight) for name in names}}
        return [[self.state[weight][name] for weight in weights] for name in ("step", *names)]

    def _update_adamw(self, weights: list[Any], group: ParamGroup) -> None:
        steps, means, squares = self._get_or_init_moments(weights, "exp_avg", "exp_avg_sq")
        gradients = [weight.grad for weight in weights]
        beta1, beta2 = group["betas"]
        options = {name: group[name] for name in ("lr", "weight_decay", "eps", "amsgrad", "maximize")}
        if self._device_rate is not None:
            options.update(lr=self._device_rate, fused=True, capturable=True)
        adamw(weights, gradients, means, squares, [], steps, beta1=beta1, beta2=beta2, **options)

    def _update_matrices(self, weights: list[Any], group: ParamGroup) -> None:
        rate = group["lr"] if self._device_rate is None else self._device_rate
        if weights:
            torch._foreach_mul_(weights, 1 - rate * group["weight_decay"])  # decoupled weight decay
        by_shape = defaultdict(list)
        for weight in weights:
            by_shape[weight.shape].append(weight)
        for same_shape in by_shape.values():
            for first in range(0, len(same_shape), STACK_MAX):
                self._update_muon(same_shape[first : first + STACK_MAX], rate)

    def _update_muon(self, weights: list[Any], rate: float | Tensor) -> None:
        """Update weights of one shape; a convolution counts as a matrix [output, input and tap]."""
        _, momenta = self._get_or_init_moments(weights, "exp_avg")
        gradients = [weight.grad for weight in weights]

        # Update the momentum, then look one step ahead with it (Nesterov).
        torch._foreach_lerp_(momenta, gradients, 1 - MOMENTUM)
        nesterov = torch.stack(gradients).lerp_(torch.stack(momenta), MOMENTUM)
        updates = orthogonalise(nesterov.flatten(2))

        # The entries of an orthogonal matrix have an RMS of 1 / sqrt(longer side). Rescale them to UPDATE_RMS.
        scale = UPDATE_RMS * max(updates.shape[1:]) ** 0.5
        torch._foreach_sub_(weights, (updates * (rate * scale)).reshape(nesterov.shape).unbind())


def orthogonalise(matrices: Tensor) -> Tensor:
    """Move the singular values of matrices [k, rows, columns] close to 1, by Newton-Schulz iteration.

    Rows and columns of zeros stay zero.
    """
    if matrices.shape[1] > matrices.shape[2]:  # transposing gives a smaller Gram matrix
        return orthogonalise(matrices.mT).mT
    linear, cubic, quintic = NEWTON_SCHULZ
    # Dividing by the Frobenius norm puts all singular values in 0 .. 1.
    x: Tensor = matrices / torch.linalg.matrix_norm(matrices, keepdim=True).clamp(min=NORM_MIN)
    for _ in range(ITERATIONS):
        gram = x @ x.mT
        # The next x is linear * x + (cubic * gram + quintic * gram^2) @ x
        polynomial = torch.baddbmm(gram, gram, gram, beta=cubic, alpha=quintic)
        x = torch.baddbmm(x, polynomial, x, beta=linear)
    return x
