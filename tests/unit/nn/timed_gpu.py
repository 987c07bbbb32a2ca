"""A GPU that only keeps time, on a clock of its own."""

from typing import ClassVar

import numpy as np
import pytest
import torch

from ringrift_core.nn.autotune import speed_measurement
from ringrift_core.nn.backends import cuda_devices, gpu_net

CARD = torch.device("cuda")
BF16, FP16, FP32 = torch.bfloat16, torch.float16, torch.float32


class TimedGpu:
    """In place of `GpuNet`; the class has the state of the card."""

    now_s = 0.0
    load_s = 0.0  # of kernels, in the first call of each precision
    launch_s = 0.0  # of each batch
    compiled_gain = 1.0
    position_s: ClassVar[dict[torch.dtype, float]] = {}
    loaded: ClassVar[set[torch.dtype]] = set()

    def __init__(self, net: object, device: torch.device, dtype: torch.dtype, *, compiled: bool = False) -> None:
        assert device == CARD
        self.computed_on = "GPU-timed"
        self._dtype, self._players, self._compiled = dtype, net.key.players, compiled  # type: ignore[attr-defined]

    def __call__(self, arrays):
        k, card = len(arrays["counts"]), TimedGpu
        took_s = card.launch_s + k * card.position_s[self._dtype]
        card.now_s += took_s / card.compiled_gain if self._compiled else took_s
        if self._dtype not in card.loaded:
            card.loaded.add(self._dtype)
            card.now_s += card.load_s
        return np.zeros(len(arrays["ids"]), np.float32), np.full((k, self._players), 1 / self._players, np.float32)


def plug_in(monkeypatch: pytest.MonkeyPatch) -> type[TimedGpu]:
    """Give this test such a card, new and with bf16 twice as fast as fp32."""
    state = {"now_s": 0.0, "load_s": 0.0, "launch_s": 0.0, "compiled_gain": 1.0, "loaded": set()}
    for name, value in (state | {"position_s": {FP32: 2e-5, BF16: 1e-5, FP16: 1e-5}}).items():
        monkeypatch.setattr(TimedGpu, name, value)
    monkeypatch.setattr(gpu_net, "GpuNet", TimedGpu)
    monkeypatch.setattr(speed_measurement, "perf_counter", lambda: TimedGpu.now_s)
    monkeypatch.setattr(cuda_devices, "gpu_count", lambda: 1)
    monkeypatch.setattr(cuda_devices, "gpu_model", lambda _device: "timed card")
    monkeypatch.setattr(cuda_devices, "gpu_uuid", lambda _device: "GPU-timed")
    return TimedGpu
