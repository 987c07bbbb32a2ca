"""`python -m tests.e2e.programs.gpu_trial_job net|job SPEC_FILE`: the programs of `doctor --gpu` on simulated GPUs.

RINGRIFT_PLANTED names faults: `fp32`: jobs evaluate small batches in fp32; `no-cuda`: PyTorch is a CPU build; `leak`:
each net gets a new CUDA stream; `kernels`: the CUDA kernels fail their check.
"""

import os
import sys
from pathlib import Path

import torch

from p2p.doctor.gpu import bare_net
from ringrift_core.errors import CudaError
from ringrift_core.jobs import selfplay, training
from ringrift_core.jobs.__main__ import main
from ringrift_core.nn.autotune import inference_settings, result_cache
from ringrift_core.nn.autotune.speed_measurement import TunedSettings
from ringrift_core.nn.backends.gpu_net import GpuNet
from ringrift_core.selfplay import concurrency
from ringrift_core.selfplay.slots import timing
from tests.e2e.programs.paced_job import pace_selfplay
from tests.fake_gpu import fake_torch
from tests.fake_gpu.driver import FOLDER, connect_visible
from tests.fake_gpu.thread_placement import search_on_cores

PLANTED = os.environ.get("RINGRIFT_PLANTED", "").split()
REST_S = 0.1  # after a tick of selfplay: the doctor measures for a fixed time, and no test needs a high speed


def leak_stream(net: GpuNet, _weights: object) -> None:
    net._stream = torch.cuda.Stream()


def refuse_kernels(*_: object) -> None:
    raise CudaError("a simulated GPU runs no kernels")


if __name__ == "__main__":
    program = sys.argv.pop(1)
    bare_net.MEASURE_S = bare_net.SELFPLAY_S = 0.2  # these GPUs always have the same speed
    bare_net.check_cuda_kernels = refuse_kernels if "kernels" in PLANTED else lambda *_: None
    timing.prepare_graph_pass = refuse_kernels
    timing.WARM_UP_TICKS = 1
    selfplay.REPORT_EVERY_S = training.REPORT_EVERY_S = 0.5
    concurrency.GAMES_MIN = 1 << 20  # batches that still grow after the short wait of a test would look like a leak
    training.LOG_EVERY = 10
    if "no-cuda" in PLANTED:
        torch.version.cuda = None
    elif drivers := connect_visible():
        exact_max = bare_net.COMPARED if program == "net" else 0  # the doctor compares with the CPU
        fake_torch.install(drivers, exact_max=exact_max)
        result_cache.cache_dir = lambda: Path(os.environ[FOLDER])  # the tuner measures each simulated GPU anew
        search_on_cores()
    # These GPUs run in real time, so the tuner's choice would depend on the host's load.
    settings = TunedSettings("bf16", 256, 0.0)
    if "fp32" in PLANTED:
        settings = TunedSettings("fp32", 1024 if program == "net" else 128, 0.0)
    setattr(inference_settings, "get_tuned_settings", lambda _net, _device: settings)  # noqa: B010
    if "leak" in PLANTED:
        GpuNet.load_weights = leak_stream
    if program == "job" and os.environ["CUDA_VISIBLE_DEVICES"]:
        pace_selfplay(REST_S)
    sys.exit(bare_net.main() if program == "net" else main())
