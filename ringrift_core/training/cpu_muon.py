"""CpuMuon: the optimiser of muon_optimiser.py with one kernel call per weight, for contiguous fp32 weights on a CPU.

The weights of a small net are so short that torch spends most of an update between its operations.
"""

from typing import Any

import numpy as np
import torch

from ringrift_core.nn.backends.weight_packing import round_up
from ringrift_core.nn.kernels.float_matmul import LANES
from ringrift_core.nn.kernels.weight_updates import MUON_SCRATCH_ROWS, update_with_adamw, update_with_muon
from ringrift_core.system.worker_threads import map_in_threads
from ringrift_core.training.muon_optimiser import (
    ITERATIONS,
    MOMENTUM,
    NEWTON_SCHULZ,
    NORM_MIN,
    UPDATE_RMS,
    Muon,
    ParamGroup,
)

POLYNOMIALS: Any = np.array([NEWTON_SCHULZ] * ITERATIONS, np.float32)


class CpuMuon(Muon):
    """Has the state of `Muon`, and its results apart from rounding.

    Kernels check no bounds, so each moment is reshaped like its weight, which raises ValueError if the sizes differ.
    """

    def _update_adamw(self, weights: list[Any], group: ParamGroup) -> None:
        moments = self._get_or_init_moments(weights, "exp_avg", "exp_avg_sq")
        options = [float(value) for value in (group["lr"], group["weight_decay"], *group["betas"], group["eps"])]
        for weight, step, mean, square in zip(weights, *moments, strict=True):
            step_number = step.item() + 1
            step.fill_(step_number)
            arrays = [tensor.numpy().reshape(weight.numel()) for tensor in (weight, weight.grad, mean, square)]
            arguments: list[Any] = [*arrays, step_number, *options]
            update_with_adamw(*arguments)

    def _update_matrices(self, weights: list[Any], group: ParamGroup) -> None:
        rate = group["lr"]
        _, momenta = self._get_or_init_moments(weights, "exp_avg")
        tasks = []
        for weight, momentum in zip(weights, momenta, strict=True):
            shape = (weight.shape[0], weight.shape[1:].numel())
            tasks.append([tensor.numpy().reshape(shape) for tensor in (weight, weight.grad, momentum)])
        kept_share = 1.0 - rate * group["weight_decay"]

        def update(arrays: list[Any]) -> None:
            matrix, gradient, momentum = arrays
            rows, columns = matrix.shape
            scratch: Any = torch.empty(MUON_SCRATCH_ROWS, round_up(rows, LANES) * round_up(columns, LANES)).numpy()
            step_size = rate * UPDATE_RMS * max(rows, columns) ** 0.5
            update_with_muon(
                matrix, gradient, momentum, scratch, POLYNOMIALS, MOMENTUM, NORM_MIN, kept_share, step_size
            )

        # The largest matrix goes to this thread, which starts first.
        tasks.sort(key=lambda arrays: arrays[0].size, reverse=True)
        map_in_threads(update, tasks, torch.get_num_threads())
