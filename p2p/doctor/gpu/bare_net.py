"""`python -m p2p.doctor.gpu.bare_net SPEC_FILE`: benchmarks a net alone on the GPU that this process sees.

It runs like a node's job, and writes one report. The positions and samples are prepared before timing starts, so the
speeds are upper bounds for selfplay and training. With `only_make`, it only writes a net with random weights.
"""

import itertools
import json
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from time import perf_counter

import numpy as np
import torch
from torch import nn

from p2p.doctor.gpu.results import NetBenchmarkResult, NetBenchmarkSpec
from ringrift_core.config.net_sizes import NET_VERSION
from ringrift_core.errors import RulesError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.runtime.lifecycle import exit_with_parent
from ringrift_core.nn.autotune.accuracy import policy_softmax
from ringrift_core.nn.autotune.inference_settings import choose_device, make_evaluator, random_positions
from ringrift_core.nn.autotune.speed_measurement import GPU_PRECISIONS
from ringrift_core.nn.backends import cuda_devices, gpu_net
from ringrift_core.nn.formats.checkpoint import load_checkpoint, save_checkpoint
from ringrift_core.nn.formats.checkpoint_metadata import CheckpointMetadata
from ringrift_core.nn.net import Net
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.players.names import expert_net_path
from ringrift_core.search.evaluator import Positions
from ringrift_core.training.loading.batch_feed import open_batch_feed
from ringrift_core.training.loading.batch_stream import SampleStream
from ringrift_core.training.loading.tensors import BatchTensorBuilder
from ringrift_core.training.process_rank import Rank
from ringrift_core.training.replay_window.window_builder import ShardReader, build_replay_window
from ringrift_core.training.trainer import Trainer, TrainerSettings

CALLERS = 3  # threads that feed the GPU with ready positions
COMPARED = 64  # positions compared with the CPU's results; few, because the CPU is slow
MEASURE_S = 2.0  # duration of each speed measurement
WARMUP_CALLS = 3
READY = 8  # number of preloaded batches that training cycles through
# Standard deviation of the random values that replace a new net's all-zero weights, which would run faster.
WEIGHT = 0.02


def main() -> int:
    """Write the report."""
    exit_with_parent(lambda: sys.exit(1))
    spec = NetBenchmarkSpec.model_validate_json(Path(sys.argv[1]).read_text(encoding="utf-8"))
    report = {"sha256": write_random_net(spec)} if spec.only_make else {"net": benchmark_net(spec).model_dump()}
    print(json.dumps({"event": "done", **report}), flush=True)  # noqa: T201 - the protocol of a job
    return 0


def write_random_net(spec: NetBenchmarkSpec) -> str:
    """Write a net with random weights; returns the digest of its file."""
    torch.manual_seed(1)
    net = Net(ConfigKey.parse(spec.game), spec.size, NET_VERSION)
    for parameter in net.parameters():
        if not parameter.any():
            nn.init.normal_(parameter, std=WEIGHT)
    return save_checkpoint(spec.net, net, CheckpointMetadata(1, datetime.now(UTC).isoformat(timespec="seconds")))


def benchmark_net(spec: NetBenchmarkSpec) -> NetBenchmarkResult:
    """Measure the net's accuracy and speed on the GPU. Errors of PyTorch are returned in `trouble`."""
    if not cuda_devices.gpu_count():
        return NetBenchmarkResult(trouble=explain_missing_gpu())
    key = ConfigKey.parse(spec.game)
    device = choose_device("cuda")
    try:
        net = load_checkpoint(spec.net, key).net
        evaluator = make_evaluator(net, device)
        positions = random_positions(net, evaluator.batch)
        evaluator.evaluate(positions)
        return NetBenchmarkResult(
            computed_on=evaluator.computed_on,
            differences=output_error_against_cpu(key, net, device),
            precision=evaluator.precision,
            positions_per_s={name: measure_inference_speed(evaluator, positions, name) for name in GPU_PRECISIONS},
            samples_per_s=measure_training_speeds(spec, net, device),
        )
    except RuntimeError as error:
        return NetBenchmarkResult(trouble=explain_cuda_error(str(error)))


def explain_missing_gpu() -> str:
    """Why PyTorch finds no GPU."""
    if torch.version.cuda is None:
        return f"PyTorch {torch.__version__} is built without CUDA; reinstall it: pip install --force-reinstall torch"
    try:
        torch.cuda.init()  # type: ignore[no-untyped-call]
    except (RuntimeError, AssertionError) as error:
        return explain_cuda_error(str(error))
    return f"PyTorch {torch.__version__} finds no GPU; check CUDA_VISIBLE_DEVICES"


def explain_cuda_error(error: str) -> str:
    """The text for an error of CUDA, with what to do."""
    first_line = error.strip().splitlines()[0]
    message = f"PyTorch {torch.__version__} with CUDA {torch.version.cuda} cannot use the GPU: {first_line}"
    if "no kernel image" in error:
        return f"{message}; install a PyTorch version that supports this GPU: newer for new GPUs, older for old ones"
    if "driver" in error and "too old" in error:
        return f"{message}; upgrade the NVIDIA driver, or install a PyTorch build for an older CUDA version"
    if "out of memory" in error:
        return f"{message}; stop other programs that use GPU memory (nvidia-smi lists them)"
    return f"{message}; check dmesg and restart the machine"


def output_error_against_cpu(key: ConfigKey, net: Net, device: torch.device) -> dict[str, float]:
    """Return the largest difference between a GPU and a CPU probability, by precision.

    If the game has a bundled net, that trained net is used instead of `net`.
    """
    with suppress(RulesError):  # the game has no bundled net
        net = load_checkpoint(expert_net_path(key), key).net
    positions = random_positions(net, COMPARED)
    expected = NetEvaluator(net).evaluate(positions)
    errors = {}
    for name, dtype in GPU_PRECISIONS.items():
        actual = NetEvaluator(net, device, dtype, COMPARED).evaluate(positions)
        policy_error = np.abs(policy_softmax(actual, positions) - policy_softmax(expected, positions)).max()
        value_error = np.abs(actual.values - expected.values).max()
        errors[name] = float(max(policy_error, value_error))
    return errors


def measure_inference_speed(evaluator: NetEvaluator, positions: Positions, precision: str) -> float:
    """The speed of the net on encoded positions, with the copies to the GPU and back.

    Several threads call it, so that the GPU computes for one while another prepares its batch.
    """
    arrays = evaluator.encode(positions)
    nets = [gpu_net.GpuNet(evaluator.net, evaluator.device, GPU_PRECISIONS[precision]) for _ in range(CALLERS)]
    with ThreadPoolExecutor(CALLERS) as callers:
        speeds = callers.map(lambda net: measure_throughput(lambda: net(arrays), len(positions), lambda: None), nets)
        return round(sum(speeds), 1)


def measure_training_speeds(spec: NetBenchmarkSpec, net: Net, device: torch.device) -> dict[str, float]:
    """Measure training in samples per second, by precision, on batches that are already on the GPU."""
    key = ConfigKey.parse(spec.game)
    reader = ShardReader((spec.shards,))
    stream = SampleStream(reader, build_replay_window(reader, key, datetime.now(UTC), None), spec.batch, 1, 0.0)
    with open_batch_feed(stream, BatchTensorBuilder(key, device), Rank(), 0) as feed:
        ready_batches = list(itertools.islice(feed, READY))

    speeds = {}
    for precision in GPU_PRECISIONS:
        settings = TrainerSettings(steps=1 << 30)
        trainer = Trainer(net, settings, device, bf16=precision == "bf16", fp16=precision == "fp16")
        batches = itertools.cycle(ready_batches)
        speeds[precision] = measure_throughput(
            lambda: trainer.step(*next(batches)),  # noqa: B023 - called within this iteration
            spec.batch,
            lambda: cuda_devices.synchronize(device),
        )
    return speeds


def measure_throughput(once: Callable[[], object], amount: int, finish: Callable[[], None]) -> float:
    """Return the items per second, where each call of `once` processes `amount` items.

    `finish` waits for queued work. The first calls load kernels and are not timed.
    """
    for _ in range(WARMUP_CALLS):
        once()
    finish()

    started = perf_counter()
    calls = sum(1 for _ in repeat_until_deadline(started + MEASURE_S, once))
    finish()
    return round(calls * amount / (perf_counter() - started), 1)


def repeat_until_deadline(end: float, once: Callable[[], object]) -> Iterator[object]:
    """Call `once` until the time `end`, at least one time, and yield its results."""
    yield once()
    while perf_counter() < end:
        yield once()


if __name__ == "__main__":
    sys.exit(main())
