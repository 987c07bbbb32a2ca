"""`ringrift bench train`: compares the trainer with a bare PyTorch loop, and each precision and thread count.

Trainer and bare loop take turns, in fp32 on one thread. The bare loop does forward, losses, backward and AdamW step on
a few batches that are ready in memory. The trainer also replays shards, draws and shuffles samples, applies symmetries,
encodes, clips gradients and keeps a moving average of the weights.

All combinations of precision and threads then take turns in one process. One that is less than half as fast as the
fastest gets only one turn. These are bare steps, on batches that are ready. Last comes whole training as a job does it,
with the job's choice and with all the work on its data.
"""

import itertools
import tempfile
from collections.abc import Iterable, Iterator
from copy import deepcopy
from dataclasses import asdict, dataclass, replace
from datetime import UTC, datetime
from pathlib import Path
from statistics import median
from time import perf_counter
from typing import Any

import numba
import torch

from ringrift_core.commands.bench.engine import cpu_name, median_speedup
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.selfplay import run_selfplay
from ringrift_core.jobs.spec import SelfplaySpec
from ringrift_core.nn.autotune.inference_settings import choose_device
from ringrift_core.nn.autotune.speed_measurement import GPU_PRECISIONS, PRECISIONS, SLOWDOWN_MAX, TunedSettings
from ringrift_core.nn.instructions import detect_cpu_instruction_sets
from ringrift_core.nn.net import Net
from ringrift_core.system.resources import usable_cores
from ringrift_core.text_normalization import normalize_keyword
from ringrift_core.training.autotune import (
    SETTINGS,
    TrainingStepBenchmark,
    TuningOptions,
    make_benchmark_source,
    tune_training_settings,
)
from ringrift_core.training.loading.batch_feed import iter_batches, open_batch_feed, prepare_groups
from ringrift_core.training.loading.batch_stream import SampleStream, StreamCursor, cache_for_device, threads_for_device
from ringrift_core.training.loading.tensors import Batch, BatchTensorBuilder
from ringrift_core.training.losses import compute_losses
from ringrift_core.training.process_rank import Rank
from ringrift_core.training.replay_window.window_builder import ShardReader, build_replay_window
from ringrift_core.training.run_files.run_folder import TUNED_FILE
from ringrift_core.training.trainer import Trainer

TURN_S = 1.0  # how long one combination of precision and threads is measured at a time
GAMES = 400  # played if no shards are given
WARM_UP_STEPS = 2
PRELOADED_BATCHES = 8  # batches that the bare loop uses in turn

Batches = list[Batch]


@dataclass(frozen=True, slots=True)
class PrecisionThreadsSpeed:
    """A precision and a number of threads, and how fast training is with them."""

    precision: str
    threads: int
    samples_per_s: float


@dataclass(frozen=True, slots=True)
class TrainBenchResult:
    """The figures of one net."""

    arch: str
    batch: int
    trainer_per_s: float  # samples per second
    bare_per_s: float
    share: float  # median ratio of the trainer's speed to that of the bare loop


@dataclass(slots=True)
class BatchFeed:
    """Assembles batches from shards in random order, as in a training run."""

    stream: SampleStream
    assembler: BatchTensorBuilder

    def batches(self) -> Iterator[Batch]:
        """Yield batches without end, preparing them on this thread."""
        return iter_batches(prepare_groups(self.stream, self.assembler, Rank(), 0), self.stream, self.assembler)


def bench_train(
    game: str, folder: Path | None, archs: list[str], *, batch: int, steps: int, runs: int
) -> dict[str, object]:
    """Measure nets of the given sizes on the shards of a folder, or on newly played games; return the JSON report."""
    key = ConfigKey.parse(game)
    numba.set_num_threads(1)
    torch.set_num_threads(1)
    with tempfile.TemporaryDirectory(prefix="ringrift-") as temporary:
        if folder is None:
            folder = Path(temporary)
            spec = SelfplaySpec(game=game, model="heuristic", out=folder, seed=1, games=GAMES, sims=0)
            run_selfplay(spec, lambda _report: None, lambda: False)

        reader = ShardReader((folder,))
        window = build_replay_window(reader, key, datetime.now(UTC), None)
        stream = SampleStream(reader, window, batch, seed=1, root_share=0.2)
        device = choose_device("auto")
        feed = BatchFeed(stream, BatchTensorBuilder(key, device))
        results = [
            asdict(compare_with_bare_loop(Net(key, arch), device, feed, steps, runs))
            | bench_precision_and_threads(Net(key, arch), device, feed, runs)
            for arch in map(normalize_keyword, archs)
        ]
    machine = {"cpu": cpu_name(), "instructions": detect_cpu_instruction_sets()}
    return {"game": game, "steps": steps, "runs": runs, "results": results, **machine}


def bench_precision_and_threads(net: Net, device: torch.device, feed: BatchFeed, runs: int) -> dict[str, object]:
    """Measure all precisions and thread counts on this machine, and find what a job with all cores would choose."""
    cores = usable_cores() if device.type == "cpu" else 1  # one thread launches all work of a GPU
    batch = feed.stream.batch
    preloaded = list(itertools.islice(feed.batches(), PRELOADED_BATCHES))
    with tempfile.TemporaryDirectory(prefix="ringrift-") as folder:
        timer = TrainingStepBenchmark(net, device, batch, make_benchmark_source(feed.stream, feed.assembler))
        choice = tune_training_settings(timer, TuningOptions("auto", cores), Path(folder) / TUNED_FILE)
    speeds = measure_all_combinations(net, device, preloaded, cores, runs)
    training_per_s = measure_whole_training(net, device, feed.stream, choice, runs * TURN_S)
    torch.set_num_threads(1)
    return tuning_report(speeds, choice) | {"training_per_s": round(training_per_s, 1)}


def measure_whole_training(
    net: Net, device: torch.device, stream: SampleStream, choice: TunedSettings, duration_s: float
) -> float:
    """Train as a job with all cores does, after its first step, and return the samples per second."""
    threads = threads_for_device(device.type, usable_cores())
    stream = replace(stream, cursor=StreamCursor(), threads=threads, cache=cache_for_device(device.type))
    trainer = create_trainer(net, device, choice.precision)
    with open_batch_feed(stream, BatchTensorBuilder(net.key, device), Rank(), 0) as batches:
        trainer.step(*next(batches))
        return measure_samples_per_s(trainer, choice.threads, batches, duration_s)


def create_trainer(net: Net, device: torch.device, precision: str) -> Trainer:
    """Make a trainer for a copy of the net."""
    return Trainer(deepcopy(net), SETTINGS, device, bf16=precision == "bf16", fp16=precision == "fp16")


def compare_with_bare_loop(net: Net, device: torch.device, feed: BatchFeed, steps: int, runs: int) -> TrainBenchResult:
    """Measure one net, alternating between the bare loop and the trainer."""
    batch = feed.stream.batch
    batches = feed.batches()
    preloaded = list(itertools.islice(batches, PRELOADED_BATCHES))
    trainer = create_trainer(net, device, "fp32")
    bare_loop = BareTrainingLoop(net.to(device))

    # The first steps load kernels, and on a GPU record the graph.
    for batch_tensors in itertools.islice(batches, WARM_UP_STEPS):
        trainer.step(*batch_tensors)
    bare_loop.measure_samples_per_s(preloaded, WARM_UP_STEPS, batch)

    trainer_rates = []
    bare_rates = [bare_loop.measure_samples_per_s(preloaded, steps, batch)]
    for _ in range(runs):
        started = perf_counter()
        losses = [trainer.step(*next(batches)) for _ in range(steps)]
        float(losses[-1].total)  # waits for the device
        trainer_rates.append(batch * steps / (perf_counter() - started))
        bare_rates.append(bare_loop.measure_samples_per_s(preloaded, steps, batch))
    share = median_speedup(trainer_rates, bare_rates)
    return TrainBenchResult(net.arch.name, batch, round(median(trainer_rates), 1), round(median(bare_rates), 1), share)


class BareTrainingLoop:
    """A minimal training loop."""

    def __init__(self, net: Net) -> None:
        self._net = net.train()
        self._optimiser = torch.optim.AdamW(net.parameters(), lr=SETTINGS.learning_rate)

    def measure_samples_per_s(self, batches: Batches, steps: int, batch: int) -> float:
        """Samples per second over some steps."""
        started = perf_counter()
        for inputs, targets, _ in itertools.islice(itertools.cycle(batches), steps):
            outputs = self._net(inputs, auxiliary=True)
            losses = compute_losses(outputs, inputs, targets, ownership_weight=0.3, score_weight=0.3)
            self._optimiser.zero_grad()
            losses.total.backward()  # type: ignore[no-untyped-call]
            self._optimiser.step()
        if next(self._net.parameters()).device.type == "cuda":
            torch.cuda.synchronize()
        return batch * steps / (perf_counter() - started)


def measure_all_combinations(
    net: Net, device: torch.device, batches: Batches, threads_max: int, runs: int
) -> list[PrecisionThreadsSpeed]:
    """Measure all combinations in turns, `runs` times each."""
    precisions = PRECISIONS if device.type == "cpu" else GPU_PRECISIONS
    modes = [(precision, threads) for threads in doubling_counts(threads_max) for precision in precisions]
    trainers = {mode: create_trainer(net, device, mode[0]) for mode in modes}

    for mode in modes:
        measure_samples_per_s(trainers[mode], mode[1], batches, 0.0)  # the first step also sets things up

    # Measure each mode once, then repeat only those that are not far slower than the best.
    first_rates = {mode: measure_samples_per_s(trainers[mode], mode[1], itertools.cycle(batches)) for mode in modes}
    fast_modes = [mode for mode in modes if SLOWDOWN_MAX * first_rates[mode] >= max(first_rates.values())]
    rates_by_mode: dict[tuple[str, int], list[float]] = {mode: [] for mode in modes}
    for mode in fast_modes * runs:
        rates_by_mode[mode].append(measure_samples_per_s(trainers[mode], mode[1], itertools.cycle(batches)))
    return [
        PrecisionThreadsSpeed(*mode, round(median(rates_by_mode[mode] or [first_rates[mode]]), 1)) for mode in modes
    ]


def doubling_counts(most: int) -> Iterator[int]:
    """Yield 1, 2, 4, ... and finally `most`."""
    count = 1
    while count < most:
        yield count
        count *= 2
    yield most


def measure_samples_per_s(trainer: Trainer, threads: int, batches: Iterable[Batch], turn_s: float = TURN_S) -> float:
    """Train for `turn_s`, but at least one step, and return the samples per second."""
    torch.set_num_threads(threads)
    samples = 0
    loss = torch.zeros(())
    started = perf_counter()
    for inputs, targets, starts in batches:
        samples += len(targets.value)
        loss = trainer.step(inputs, targets, starts).total
        if perf_counter() - started >= turn_s:
            break
    float(loss)  # waits for the device
    return samples / (perf_counter() - started)


def tuning_report(speeds: list[PrecisionThreadsSpeed], choice: TunedSettings) -> dict[str, object]:
    """Report all speeds, a job's choice, and its speed relative to the fastest mode and the faster precision."""
    chosen = next(speed for speed in speeds if (speed.precision, speed.threads) == (choice.precision, choice.threads))
    best_rate = max(speed.samples_per_s for speed in speeds)
    best_precision_rate = max(speed.samples_per_s for speed in speeds if speed.threads == chosen.threads)
    return {
        "ways": [asdict(speed) for speed in speeds],
        "choice": {"precision": chosen.precision, "threads": chosen.threads},
        "step_per_s": chosen.samples_per_s,
        "choice_share": round(chosen.samples_per_s / best_rate, 4),
        "precision_share": round(chosen.samples_per_s / best_precision_rate, 4),
    }


def format_train_report(report: dict[str, Any]) -> str:
    """Format the report as a few lines per net."""
    instructions = ", ".join(f"{library} uses {name}" for library, name in report["instructions"].items())
    lines = [f"{report['cpu']}: {instructions}"]
    for result in report["results"]:
        lines.append(
            f"{report['game']} {result['arch']}: trainer {result['trainer_per_s']:.0f} samples/s, bare loop "
            f"{result['bare_per_s']:.0f}, share {result['share']:.3f} (batch {result['batch']}, fp32, one thread)"
        )
        lines += [
            f"  {speed['precision']}, threads {speed['threads']}: {speed['samples_per_s']:.0f}"
            for speed in result["ways"]
        ]
        choice = result["choice"]
        lines.append(
            f"  a training job would use {choice['precision']}, threads {choice['threads']}; its speed is "
            f"{result['choice_share']:.3f} of the fastest option and "
            f"{result['precision_share']:.3f} of the faster precision"
        )
        lines.append(
            f"  whole training with that choice: {result['training_per_s']:.0f} samples/s, "
            f"bare step {result['step_per_s']:.0f}"
        )
    return "\n".join(lines)
