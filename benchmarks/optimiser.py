"""Changes the weights of a net, given their gradients: the matrices with Muon, everything else with AdamW."""

from collections.abc import Sequence
from contextlib import AbstractContextManager
from typing import Any

import torch
from torch import Tensor

from ringrift_core.nn.net import Net
from benchmarks.muon import Muon

BETAS = (0.9, 0.99)
MUON_RATE = 4.0  # Muon's learning rate as a multiple of AdamW's
MUON_DECAY = 100.0  # the same for the weight decay: Muon's steps never get shorter, so weights would grow without end
SIDE_LEAST = 16  # of a matrix for Muon; the few outputs of the last layers are better scaled one by one
CONVOLUTION_DIMS = 4  # of a weight


class Optimiser:
    """The optimisers of one net."""

    def __init__(self, net: Net, weight_decay: float, *, muon: bool) -> None:
        """Without `muon`, AdamW changes all weights."""
        weights = list(net.parameters())
        matrices = [it for it in weights if muon and is_matrix(it)]
        kinds = ([it for it in matrices if it.ndim == dims] for dims in (CONVOLUTION_DIMS, 2))
        self._muons = [Muon(it) for it in kinds if it]
        others = [it for it in weights if not (muon and is_matrix(it))]
        self._adamw = torch.optim.AdamW(parameter_groups(others, weight_decay), betas=BETAS)
        self._weight_decay = weight_decay

    def step(self, rate: float, precision: AbstractContextManager[object]) -> None:
        """Make one step with this learning rate."""
        for group in self._adamw.param_groups:
            group["lr"] = rate
        self._adamw.step()
        for muon in self._muons:
            muon.step(MUON_RATE * rate, min(1.0, MUON_RATE * rate * MUON_DECAY * self._weight_decay), precision)

    def state(self) -> dict[str, Any]:
        """AdamW's state, and Muon's momenta if it is used; in the same memory layout on every device."""
        state = self._adamw.state_dict()
        moments = {key: {name: it.contiguous() for name, it in own.items()} for key, own in state["state"].items()}
        return {**state, "state": moments} | ({"muon": [it.momentum for it in self._muons]} if self._muons else {})

    def resume(self, state: dict[str, Any]) -> None:
        """Load a state; LookupError, RuntimeError or ValueError when it does not fit."""
        self._adamw.load_state_dict(state)
        for weight, moments in self._adamw.state.items():  # AdamW is fast only if both have one layout
            moments |= {name: torch.empty_like(weight).copy_(it) for name, it in moments.items() if it.ndim > 1}
        for muon, momentum in zip(self._muons, state.get("muon", ()), strict=True):
            if momentum.shape != muon.momentum.shape:
                raise ValueError("its momenta have another shape")
            muon.momentum.copy_(momentum)


def is_matrix(weight: Tensor) -> bool:
    """Whether a weight is one for Muon."""
    return weight.ndim > 1 and min(len(weight), weight[0].numel()) >= SIDE_LEAST


def parameter_groups(parameters: Sequence[Tensor], weight_decay: float) -> list[dict[str, Any]]:
    """Parameter groups for AdamW: weight decay applies to weights, not to biases."""
    weights, biases = [it for it in parameters if it.ndim > 1], [it for it in parameters if it.ndim <= 1]
    return [{"params": weights, "weight_decay": weight_decay}, {"params": biases, "weight_decay": 0.0}]
