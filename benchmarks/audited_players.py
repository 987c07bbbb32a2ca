"""Players that round as other hardware does, and a faulty one.

GPU types are emulated in fp32, because many CPUs are slow in them.
"""

from collections.abc import Sequence
from copy import deepcopy
from typing import Any

import numpy as np
import torch
import torch.nn.functional as F  # noqa: N812 - its usual name
from torch.overrides import TorchFunctionMode

from ringrift_core.game import GameBatch
from ringrift_core.game.batch import IntArray
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.net import Net
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.search.evaluator import Evaluation, Evaluator, Positions
from ringrift_core.search.kernels.graph_arrays import ROOT
from ringrift_core.search.settings import PuctSettings
from ringrift_core.selfplay.game_loop import Selfplay, SelfplaySettings
from ringrift_core.selfplay.slots.kernels import game_arrays as ga
from ringrift_core.selfplay.slots.runner import ThreadRunner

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


class RandomMoveRunner(ThreadRunner):
    """Stops each game after each search, as for a spectator, and replaces its decision by a random one."""

    def __init__(self, key: ConfigKey, settings: SelfplaySettings, slots: int, seed: int) -> None:
        super().__init__(key, settings, slots, threads=1)
        self._variant = GameBatch.start(key, 1).variant
        self._rng = np.random.default_rng(seed)
        self._root_node = ROOT if isinstance(settings.search, PuctSettings) else 0

    def _play(self, slots: IntArray) -> None:
        arrays = self.games.arrays
        watched_slot = arrays.settings[ga.WATCHED_SLOT]
        while len(slots):
            for i, slot in enumerate(slots):
                arrays.settings[ga.WATCHED_SLOT] = slot
                super()._play(slots[i : i + 1])
            decided = slots[arrays.status[slots] == ga.DECIDED]
            if len(decided):
                self._replace_decisions(decided)
            slots = decided[decided != watched_slot]
        arrays.settings[ga.WATCHED_SLOT] = watched_slot

    def _replace_decisions(self, slots: IntArray) -> None:
        games = self.games
        nodes = len(games.searches.states) // len(self.status)
        batch = GameBatch(games.board, self._variant, games.searches.states[slots * nodes + self._root_node])
        legal = batch.legal()
        choices = legal.ids[self._rng.integers(legal.offsets[:-1], legal.offsets[1:])]
        batch.apply(choices)
        games.arrays.states[slots] = batch.states
        games.arrays.choices[slots, games.arrays.header[slots, ga.CHOICE_COUNT] - 1] = choices


class CheatingPlayer(Selfplay):
    """Reports honest searches and plays something else."""

    def __init__(
        self,
        key: ConfigKey,
        judges: Sequence[Evaluator],
        settings: SelfplaySettings,
        **options: Any,  # noqa: ANN401 - those of Selfplay
    ) -> None:
        options["runner"] = RandomMoveRunner(key, settings, options["slots"], options["seed"])
        super().__init__(key, judges, settings, **options)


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
