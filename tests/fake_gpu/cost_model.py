"""The cost model of a GPU: time and memory of inference and training.

Convolutions run at a share of the GPU's peak, everything else at a share of its memory's bandwidth; a small batch takes
as long as its kernels take to launch. The work of each net is counted (count_nets.py); the shares are assumptions.
"""

import csv
from dataclasses import dataclass
from pathlib import Path

PEAK_SHARE = 0.4  # of the dense 16-bit peak that convolutions reach
NARROW = {"2x32": 0.125, "nano": 0.25, "micro": 0.5}  # of that, where channels do not fill the matrix units
BANDWIDTH_SHARE = 0.85
LAUNCH_S = 3e-6  # a kernel, on the GPU
FP32 = 2.0  # a batch in fp32 (TF32) takes this many times as long
NO_TENSOR_CORES = 4.0  # the same for fp32 and bf16 before Ampere, whose tensor cores know only fp16
AMPERE = (8, 0)
BACKWARD = 2.0  # a backward pass takes this many times as long as the forward pass
CONTEXT_BYTES = 500 << 20  # of each process: the CUDA context with the kernels and workspaces of cuDNN and cuBLAS
ALLOCATOR_OVERHEAD = 1.5  # reserved memory over the peak of live tensors
TRAINING_COPIES = 5  # of the weights in fp32: net, average, gradients and two moments
TABLE = Path(__file__).with_name("net_costs.csv")


@dataclass(frozen=True)
class GpuSpec:
    """The data sheet of a GPU."""

    flops: float  # dense 16-bit, per second
    bytes_per_s: float
    memory_bytes: int
    capability: tuple[int, int]


@dataclass(frozen=True)
class NetCost:
    """A forward pass in 16 bits; all but the first two fields are per position."""

    weights: int
    kernels: int
    flop: int
    moved_bytes: int
    inference_bytes: int  # peak of live tensors
    training_bytes: int  # the same with the tensors that the backward pass needs


CARDS = {
    "Tesla T4": GpuSpec(65e12, 0.32e12, 15 << 30, (7, 5)),
    "NVIDIA GeForce RTX 3070": GpuSpec(40.6e12, 0.448e12, 8 << 30, (8, 6)),
    "NVIDIA GeForce RTX 4090": GpuSpec(165e12, 1.01e12, 24 << 30, (8, 9)),
    "NVIDIA A100-SXM4-80GB": GpuSpec(312e12, 2.0e12, 80 << 30, (8, 0)),
    "NVIDIA H100 PCIe": GpuSpec(756e12, 2.0e12, 80 << 30, (9, 0)),
    "NVIDIA H100 80GB HBM3": GpuSpec(989e12, 3.35e12, 80 << 30, (9, 0)),
}
NETS = {
    (board, size): NetCost(*map(int, numbers))
    for board, size, *numbers in csv.reader(TABLE.read_text().splitlines()[1:])
}


def batch_s(card: str, board: str, size: str, positions: int, precision: str = "fp16") -> float:
    """Seconds for the forward pass of a batch; from Ampere on, bf16 is as fast as fp16."""
    gpu, net = CARDS[card], NETS[board, size]
    flops = PEAK_SHARE * NARROW.get(size, 1.0) * gpu.flops
    position_s = net.flop / flops + net.moved_bytes / (BANDWIDTH_SHARE * gpu.bytes_per_s)
    if precision != "fp16" and gpu.capability < AMPERE:
        position_s *= NO_TENSOR_CORES
    elif precision == "fp32":
        position_s *= FP32
    return max(LAUNCH_S * net.kernels, positions * position_s)


def activation_bytes(board: str, size: str, positions: int, precision: str = "fp16", *, training: bool = False) -> int:
    """Memory that the allocator reserves for one pass."""
    net = NETS[board, size]
    position_bytes = net.training_bytes if training else net.inference_bytes
    return int(ALLOCATOR_OVERHEAD * positions * position_bytes * (2 if precision == "fp32" else 1))


def process_bytes(board: str, size: str, positions: int, precision: str = "fp16", *, training: bool = False) -> int:
    """GPU memory of a process with one net and one stream."""
    weight_bytes = 4 * TRAINING_COPIES if training else 4 if precision == "fp32" else 2
    activations = activation_bytes(board, size, positions, precision, training=training)
    return CONTEXT_BYTES + weight_bytes * NETS[board, size].weights + activations
