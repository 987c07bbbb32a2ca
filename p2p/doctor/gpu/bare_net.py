"""`python -m p2p.doctor.gpu.bare_net SPEC_FILE`: runs the measurements of `ringrift bench` on this process's GPU.

It runs like a node's job, and writes one report: the accuracy of the net, its speed alone, which bounds that of
selfplay and training, and the speed of selfplay without the rest of a job. With `only_make`, it only writes the net.
"""

import itertools
import json
import sys
from contextlib import suppress
from datetime import UTC, datetime
from math import inf
from pathlib import Path

import numpy as np
import torch

from p2p.doctor.gpu.results import NetBenchmarkResult, NetBenchmarkSpec, SearchResult
from ringrift_core.commands.bench.selfplay import SelfplayBenchOptions, create_benchmark_net, measure_selfplay
from ringrift_core.commands.bench.train import PRELOADED_BATCHES, BatchFeed, create_trainer, measure_samples_per_s
from ringrift_core.config.environment import allow_all_gpu_queues
from ringrift_core.errors import CudaError, RulesError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.autotune.accuracy import policy_softmax
from ringrift_core.nn.autotune.inference_settings import choose_device, make_evaluator, random_positions
from ringrift_core.nn.autotune.speed_measurement import GPU_PRECISIONS
from ringrift_core.nn.backends import cuda_devices
from ringrift_core.nn.formats.checkpoint import load_checkpoint, save_checkpoint
from ringrift_core.nn.formats.checkpoint_metadata import CheckpointMetadata
from ringrift_core.nn.net import Net
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.players.names import expert_net_path
from ringrift_core.search.settings import selfplay_search_settings
from ringrift_core.selfplay.slots.cuda_check import check_cuda_kernels
from ringrift_core.selfplay.slots.settings import SelfplaySettings
from ringrift_core.selfplay.slots.timing import prepare_net_alone
from ringrift_core.system.parent_process import exit_with_parent
from ringrift_core.training.loading.batch_stream import SampleStream
from ringrift_core.training.loading.tensors import BatchTensorBuilder
from ringrift_core.training.replay_window.window_builder import ShardReader, build_replay_window

COMPARED = 64  # positions compared with the CPU's results; few, because the CPU is slow
MEASURE_S = 2.0  # duration of each measurement of the net alone
SELFPLAY_S = 5.0
WARM_UP_STEPS = 3  # they load the kernels and record the graph


def main() -> int:
    """Write the report."""
    exit_with_parent(lambda: sys.exit(1))
    allow_all_gpu_queues()
    spec = NetBenchmarkSpec.model_validate_json(Path(sys.argv[1]).read_text(encoding="utf-8"))
    report = {"sha256": write_net(spec)} if spec.only_make else {"net": benchmark_net(spec).model_dump()}
    print(json.dumps({"event": "done", **report}), flush=True)  # noqa: T201 - the protocol of a job
    return 0


def write_net(spec: NetBenchmarkSpec) -> str:
    """Write the net of the test; returns the digest of its file."""
    net = create_benchmark_net(ConfigKey.parse(spec.game), spec.size, seed=1)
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
        evaluator.evaluate(random_positions(net, evaluator.batch))
        return NetBenchmarkResult(
            computed_on=evaluator.computed_on,
            differences=output_error_against_cpu(key, net, device),
            precision=evaluator.precision,
            positions_per_s=measure_inference_speeds(evaluator),
            samples_per_s=measure_training_speeds(spec, net, device),
            search=measure_search(spec, evaluator),  # last, because a kernel that crashes ends all use of the GPU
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


def measure_inference_speeds(tuned: NetEvaluator) -> dict[str, float]:
    """Measure the net alone in positions per second, by precision."""
    speeds = {}
    for precision, dtype in GPU_PRECISIONS.items():
        evaluator = NetEvaluator(tuned.net, tuned.device, dtype, tuned.batch)
        speeds[precision] = round(prepare_net_alone(evaluator).measure(MEASURE_S), 1)
    return speeds


def measure_training_speeds(spec: NetBenchmarkSpec, net: Net, device: torch.device) -> dict[str, float]:
    """Measure training in samples per second, by precision, on batches that are already on the GPU."""
    reader = ShardReader((spec.shards,))
    stream = SampleStream(reader, build_replay_window(reader, net.key, datetime.now(UTC), None), spec.batch, 1, 0.0)
    feed = BatchFeed(stream, BatchTensorBuilder(net.key, device))
    batches = list(itertools.islice(feed.batches(), PRELOADED_BATCHES))

    speeds = {}
    for precision in GPU_PRECISIONS:
        trainer = create_trainer(net, device, precision)
        measure_samples_per_s(trainer, 1, batches[:WARM_UP_STEPS], inf)
        speeds[precision] = round(measure_samples_per_s(trainer, 1, itertools.cycle(batches), MEASURE_S), 1)
    return speeds


def measure_search(spec: NetBenchmarkSpec, evaluator: NetEvaluator) -> SearchResult:
    """Check the CUDA kernels, whatever earlier jobs have found. If they pass, measure selfplay as a job places it."""
    cuda_devices.release_memory()  # the runner is sized by the free memory
    settings = SelfplaySettings(search=selfplay_search_settings(spec.search_version, spec.sims, on_gpu=True))
    options = SelfplayBenchOptions(spec.sims, spec.search_version, SELFPLAY_S, threads=spec.threads)
    try:
        check_cuda_kernels(evaluator.net.key, evaluator, settings)
        result = measure_selfplay(evaluator, "auto", options)
    except (CudaError, RuntimeError) as error:
        return SearchResult(trouble=str(error).strip().partition("\n")[0])
    return SearchResult(
        search_on=result.search_on,
        samples_per_s=result.samples_per_s,
        positions_per_s=result.judged_per_s,
        share=result.share_of_forward,
    )


if __name__ == "__main__":
    sys.exit(main())
