"""Measures the speed of a net with given run settings on this machine; result_cache.py caches the fastest."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from time import perf_counter

import torch
from llvmlite.binding import get_host_cpu_features, get_host_cpu_name

from ringrift_core.config.environment import onednn_isa_max
from ringrift_core.game.rules.jit_cache import target_cpu_signature
from ringrift_core.nn.backends import cuda_devices
from ringrift_core.nn.backends.gpu_transfer import CPU

PRECISIONS = {"fp32": torch.float32, "bf16": torch.bfloat16}
CPU_PRECISIONS = {"int8": torch.int8, **PRECISIONS}  # for inference; the fastest on most CPUs comes first
GPU_PRECISIONS = {**PRECISIONS, "fp16": torch.float16}
PRECISION_NAMES = {dtype: name for name, dtype in (CPU_PRECISIONS | GPU_PRECISIONS).items()}
NATIVE_BF16_GAIN = 1.5  # a GPU with this speedup over fp32 computes bf16 in hardware
FP16_GAIN = 1.15  # fp16 can overflow, so it is chosen only if it is faster than the others by this factor
PASSES_MIN = 3  # at least this many passes are timed, unless they exceed LONG_S
SHORT_S = 0.05  # short passes are repeated for at least this time
LONG_S = 0.5  # after this time no further pass is timed
SLOWDOWN_MAX = 2.0  # settings that are more than this many times slower than others are not tried further
SPEEDUP_MIN = 1.03  # more threads or a larger batch are chosen only if they are faster by more than this factor


@dataclass(frozen=True, slots=True)
class TunedSettings:
    """The settings with which a net runs, and their speed."""

    precision: str
    batch: int
    positions_per_s: float  # 0 when it was not measured
    threads: int = 1
    compiled: bool = False  # whether torch.compile is used

    def has_same_settings(self, other: "TunedSettings") -> bool:
        """Whether only the speeds differ."""
        return self == replace(other, positions_per_s=self.positions_per_s)


def describe_hardware(device: torch.device) -> str:
    """Describe what affects the speed of nets on a device: its model, its instructions, and what computes there."""
    if device.type != CPU:
        return f"torch {torch.__version__} on {cuda_devices.gpu_model(device)}"
    features = " ".join(sorted(name for name, present in get_host_cpu_features().items() if present))
    capability = torch.backends.cpu.get_cpu_capability()
    return (
        f"own kernels for {target_cpu_signature()[1]}, torch {torch.__version__} with {capability}, "
        f"oneDNN up to {onednn_isa_max() or 'any'} on {get_host_cpu_name()}: {features}"
    )


def fp16_if_faster(
    fp32: TunedSettings, bf16: TunedSettings, measure_fp16: Callable[[], TunedSettings]
) -> TunedSettings | None:
    """Measure fp16 if a GPU's bf16 is slow. Return its settings if it is clearly the fastest, and otherwise None.

    This is measured because `torch.cuda.is_bf16_supported()` is also true where bf16 is emulated, as on a T4.
    """
    if bf16.positions_per_s >= NATIVE_BF16_GAIN * fp32.positions_per_s:
        return None
    fp16 = measure_fp16()
    return fp16 if fp16.positions_per_s > FP16_GAIN * max(fp32.positions_per_s, bf16.positions_per_s) else None


def measure_throughput(
    once: Callable[[], object], positions: int, warm_up: Callable[[], object] | None = None
) -> float:
    """Measure the positions per second of `once`, which processes `positions` positions per call.

    The first call, or `warm_up` instead, does not count, however long it takes: on a GPU it loads kernels. Of the
    others the fastest counts, because other work on the machine can only make a pass slower.
    """
    first_call = warm_up or once
    first_call()

    durations_s: list[float] = []
    while sum(durations_s) < (SHORT_S if len(durations_s) >= PASSES_MIN else LONG_S):
        started = perf_counter()
        once()
        durations_s.append(perf_counter() - started)
    return positions / min(durations_s)
