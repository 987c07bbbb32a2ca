"""Measures the speed of training in each precision and with each number of threads, and judges a job's choice.

All combinations take turns in one process. One that is less than half as fast as the fastest gets only one turn.
"""

from collections.abc import Iterator
from copy import deepcopy
from dataclasses import asdict, dataclass
from itertools import cycle
from statistics import median
from time import perf_counter

import torch

from ringrift_core.nn.fastest import GPU_PRECISIONS, PRECISIONS, SLOWDOWN_MAX, RunSettings
from ringrift_core.nn.net import Net, NetInputs
from ringrift_core.training.batches import TrainingTargets
from ringrift_core.training.trainer import Trainer
from ringrift_core.training.tuning import SETTINGS

TURN_S = 1.0

Batches = list[tuple[NetInputs, TrainingTargets]]


@dataclass(frozen=True, slots=True)
class TrainingSpeed:
    """A precision and a number of threads, and how fast training is with them."""

    precision: str
    threads: int
    samples_per_s: float


def measure_run_settings(
    net: Net, device: torch.device, batches: Batches, threads_max: int, runs: int
) -> list[TrainingSpeed]:
    """Measure all combinations in turns, `runs` times each."""
    precisions = PRECISIONS if device.type == "cpu" else GPU_PRECISIONS
    modes = [(precision, threads) for threads in doubling_counts(threads_max) for precision in precisions]
    trainers = {
        mode: Trainer(deepcopy(net), SETTINGS, device, bf16=mode[0] == "bf16", fp16=mode[0] == "fp16") for mode in modes
    }
    for mode in modes:
        measure_samples_per_s(trainers[mode], mode[1], batches[:1], 0.0)  # the first step also sets things up
    first = {mode: measure_samples_per_s(trainers[mode], mode[1], batches) for mode in modes}
    quick = [mode for mode in modes if SLOWDOWN_MAX * first[mode] >= max(first.values())]
    turns: dict[tuple[str, int], list[float]] = {mode: [] for mode in modes}
    for mode in quick * runs:
        turns[mode].append(measure_samples_per_s(trainers[mode], mode[1], batches))
    return [TrainingSpeed(*mode, round(median(turns[mode] or [first[mode]]), 1)) for mode in modes]


def doubling_counts(most: int) -> Iterator[int]:
    """Yield 1, 2, 4, ... and finally `most`."""
    count = 1
    while count < most:
        yield count
        count *= 2
    yield most


def measure_samples_per_s(trainer: Trainer, threads: int, batches: Batches, turn_s: float = TURN_S) -> float:
    """Samples per second in one turn of at least one step."""
    torch.set_num_threads(threads)
    samples, started = 0, perf_counter()
    for inputs, targets in cycle(batches):
        samples += len(targets.value)
        float(trainer.step(inputs, targets).total)  # reading the loss waits for the device
        if perf_counter() - started >= turn_s:
            break
    return samples / (perf_counter() - started)


def tuning_report(speeds: list[TrainingSpeed], choice: RunSettings) -> dict[str, object]:
    """The JSON form: all speeds, the job's choice, and its speed relative to the fastest and to the other precision."""
    chosen = next(speed for speed in speeds if (speed.precision, speed.threads) == (choice.precision, choice.threads))
    best = max(speed.samples_per_s for speed in speeds)
    rival = max(speed.samples_per_s for speed in speeds if speed.threads == chosen.threads)
    return {
        "ways": [asdict(speed) for speed in speeds],
        "choice": {"precision": chosen.precision, "threads": chosen.threads},
        "choice_share": round(chosen.samples_per_s / best, 4),
        "precision_share": round(chosen.samples_per_s / rival, 4),
    }
