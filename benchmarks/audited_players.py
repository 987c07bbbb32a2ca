"""Players that round as other hardware does, and a faulty one.

GPU types are emulated in fp32, because many CPUs are slow in them.
"""

from copy import deepcopy
from typing import Any

import numpy as np
import torch
import torch.nn.functional as F  # noqa: N812 - its usual name
from torch.overrides import TorchFunctionMode

from ringrift_core.nn.net import Net
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.search.evaluator import Evaluation, Evaluator, Positions
from ringrift_core.search.gumbel import RootResults
from ringrift_core.selfplay.game_loop import ActiveGame, Selfplay

PRECISIONS = ("fp32", "tf32", "fp16", "bf16", "int8", "limit")
LIMIT_FACTOR = 4  # takes the error of the bundled nets in bf16 to about what autotune/accuracy.py allows
ROUNDED_OPERATIONS = {"conv2d", "linear", "embedding_bag", "matmul", "add_", "cat"}
TF32_MASK = -(1 << 13)  # keeps ten bits of the mantissa


class RoundingMode(TorchFunctionMode):
    """Rounds the result of every layer to 16 bits; in TF32, truncates the operands of convolutions."""

    def __init__(self, dtype: torch.dtype) -> None:
        super().__init__()
        self._dtype = dtype

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:  # noqa: ANN401
        if self._dtype == torch.float32 and func is F.conv2d:
            args = (*((arg.view(torch.int32) & TF32_MASK).view(torch.float32) for arg in args[:2]), *args[2:])
        result = func(*args, **(kwargs or {}))
        if func.__name__ in ROUNDED_OPERATIONS and result.is_floating_point():
            result.copy_(result.to(self._dtype))
        return result


class EmulatedGpu:
    """Evaluates with PyTorch's kernels, which also sum in another order than ours."""

    def __init__(self, net: Net, dtype: torch.dtype) -> None:
        self._evaluator = NetEvaluator(deepcopy(net).to(dtype).float(), batch=96)
        self._evaluator._cpu_net = None  # noqa: SLF001 - our kernels cannot be intercepted
        self._dtype = dtype

    def evaluate(self, positions: Positions) -> Evaluation:
        """Evaluate the positions."""
        with RoundingMode(self._dtype):
            return self._evaluator.evaluate(positions)


class AmplifiedErrorEvaluator:
    """Multiplies the error of bf16, as a deeper or sharper net may."""

    def __init__(self, net: Net) -> None:
        self._evaluators = NetEvaluator(net), EmulatedGpu(net, torch.bfloat16)

    def evaluate(self, positions: Positions) -> Evaluation:
        """Evaluate the positions."""
        exact, rounded = (evaluator.evaluate(positions) for evaluator in self._evaluators)
        odds = exact.values * (rounded.values / exact.values.clip(1e-30)) ** LIMIT_FACTOR
        logits = exact.logits + LIMIT_FACTOR * (rounded.logits - exact.logits)
        return Evaluation(logits, odds / odds.sum(1, keepdims=True))


class CheatingPlayer(Selfplay):
    """Reports honest searches and plays something else."""

    def _choose_and_record(self, games: list[ActiveGame], roots: RootResults, *, learner: bool) -> list[int]:
        super()._choose_and_record(games, roots, learner=learner)
        rng = np.random.default_rng(len(games[0].choices))
        chosen = [int(rng.choice(roots.legal[i])) for i in range(len(games))]
        for game, choice in zip(games, chosen, strict=True):
            game.choices[-1] = choice
        return chosen


def perturbed(net: Net, sigma: float) -> Net:
    """A copy whose weights are multiplied by random factors with this standard deviation."""
    copy = deepcopy(net).requires_grad_(requires_grad=False)
    generator = torch.Generator().manual_seed(1)
    for weights in copy.parameters():
        weights.mul_(1 + sigma * torch.randn(weights.shape, generator=generator))
    return copy


def evaluator_in(precision: str, net: Net) -> Evaluator:
    """An evaluator in one of PRECISIONS."""
    if precision == "limit":
        return AmplifiedErrorEvaluator(net)
    if precision in {"fp32", "int8"}:
        return NetEvaluator(net, dtype=torch.int8 if precision == "int8" else torch.float32)
    return EmulatedGpu(net, {"tf32": torch.float32, "fp16": torch.float16, "bf16": torch.bfloat16}[precision])
