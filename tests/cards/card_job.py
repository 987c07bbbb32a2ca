"""`python -m tests.cards.card_job SPEC`: a job on a machine with GPUs that only keep time (shared_card.py).

The shipped job runs, with a stand-in for the class that computes a net on a GPU. It answers with chances that mean
nothing, after the time that the card would need. As the CUDA runtime does, a process sees the cards that
CUDA_VISIBLE_DEVICES names when it starts, and loads kernels at its first call. A training computes on cores.
"""

import json
import os
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np
import torch

from ringrift_core.jobs.__main__ import main
from ringrift_core.nn import card_net, cards
from ringrift_core.nn.net import Net
from tests.cards.card_speed import batch_s
from tests.cards.shared_card import FOLDER, SharedCard

LOADING_S = 0.6  # for kernels, at the first call in a precision
SLOWDOWN_MAX = 50.0
ANSWERS = 1 << 21


def visible() -> list[SharedCard]:
    """The cards that this process may use."""
    names = [name for name in os.environ.get("CUDA_VISIBLE_DEVICES", "").split(",") if name]
    return [SharedCard(Path(os.environ[FOLDER]), name) for name in names]


class TimedNet:
    """In place of CardNet: the card is busy for as long as it would be, and answers anything."""

    _loaded: set[torch.dtype] = set()  # noqa: RUF012 - by process, as kernels are

    def __init__(self, net: Net, device: torch.device, dtype: torch.dtype, *, compiled: bool = False) -> None:
        self.computed_on = ""
        self._card = visible()[device.index or 0]
        self._net = (net.key.board_type, net.arch.name)
        self._dtype, self._compiled = dtype, compiled
        self._seats = net.key.players
        rng = np.random.default_rng(1)
        self._logits = rng.normal(0, 1.5, ANSWERS).astype(np.float32)
        self._win = rng.dirichlet([3.0] * self._seats, 1 << 16).astype(np.float32)
        self._left_at = (time.monotonic(), time.process_time())
        self._calls = 0

    def __call__(self, arrays: Mapping[str, Any]) -> tuple[Any, Any]:
        """Chances for each decision and each seat."""
        positions, legal = len(arrays["counts"]), len(arrays["ids"])
        wall_s, cpu_s = time.monotonic() - self._left_at[0], time.process_time() - self._left_at[1]
        slowdown = min(SLOWDOWN_MAX, max(1.0, wall_s / cpu_s)) if cpu_s > 0 else None
        board, size = self._net
        seconds = batch_s(self._card.name, board, size, positions, "fp32" if self._dtype == torch.float32 else "bf16")
        if self._dtype not in self._loaded:
            self._loaded.add(self._dtype)
            seconds += LOADING_S
        self._card.compute(seconds, slowdown)
        self.computed_on = self._card.uuid
        self._calls += 1
        shift = 7919 * self._calls % (ANSWERS // 2)
        row = shift % (len(self._win) // 2)
        answer = self._logits[shift : shift + legal], self._win[row : row + positions]
        self._left_at = (time.monotonic(), time.process_time())
        return answer


def plug_in() -> None:
    """Give this process the cards that it may see."""
    found = visible()
    if not found:
        return
    planted = {
        cards: {
            "count": lambda: len(found),
            "name_of": lambda device: found[device.index or 0].name,
            "uuid_of": lambda device: found[device.index or 0].uuid,
            "wait_for": lambda _device: None,
            "release_memory": lambda: None,
        },
        card_net: {"CardNet": TimedNet},
    }
    for module, names in planted.items():
        for name, made in names.items():
            setattr(module, name, made)


if __name__ == "__main__":
    if json.loads(Path(sys.argv[1]).read_text())["kind"] != "training":
        plug_in()
    sys.exit(main())
