"""Finds the precision and number of threads that train a net fastest on this machine, by timing real steps.

bf16 is about twice as fast as fp32 on processors that support it and ten times slower on others. More threads are
slower when a net is small or a core is busy with something else. fp16 is for GPUs without fast bf16.
"""

from collections.abc import Callable
from copy import deepcopy
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from time import monotonic

import numpy as np
import torch

from ringrift_core.backoff import backoff_s
from ringrift_core.nn.autotune.result_cache import load_or_measure, load_or_pin_settings
from ringrift_core.nn.autotune.speed_measurement import (
    PRECISIONS,
    SPEEDUP_MIN,
    TunedSettings,
    describe_hardware,
    fp16_if_faster,
    measure_throughput,
)
from ringrift_core.nn.backends import cuda_devices
from ringrift_core.nn.backends.gpu_transfer import CPU
from ringrift_core.nn.net import Net, NetInputs
from ringrift_core.training.loading.batch_stream import SampleStream, TrainingSamples
from ringrift_core.training.loading.tensors import BatchTensorBuilder, TrainingTargets
from ringrift_core.training.trainer import Trainer, TrainerSettings

TIMED_SAMPLES_MIN = 16  # a timed step has at least this many samples
TRY_S = 2.0  # how long another thread count is tried; also the first pause before a try
SLOW_TRY_S = 0.25  # a try that is clearly slower ends after this time, so that it costs a short run little
TRY_STEPS = 3  # least number of steps in a try, and between two tries
TRY_GAIN = 1.1  # another number of threads is kept if it is faster by this factor
PAUSE_MAX_S = 32.0  # the longest pause between two tries
# Target duration of a timed step on one thread. It determines the step's number of samples, up to a full batch.
STEP_S = 0.2
SETTINGS = TrainerSettings(steps=1 << 30)

BatchSource = Callable[[int], tuple[NetInputs, TrainingTargets]]  # returns the given number of samples, at most a batch


def make_benchmark_source(stream: SampleStream, builder: BatchTensorBuilder) -> BatchSource:
    """Make a function that returns the first samples of a stream. They are replayed once, at its first call."""

    @cache
    def first_batch() -> TrainingSamples:
        return next(stream.batches())

    return lambda count: builder.build_tensors(first_batch().select(np.arange(count)), np.zeros(count, np.int64))


@dataclass(frozen=True, slots=True)
class TuningOptions:
    """The precisions and numbers of threads to choose from."""

    precision: str  # the only precision allowed, or "auto" for any
    threads: int  # the most threads allowed

    @property
    def precisions(self) -> tuple[str, ...]:
        """The precisions to time."""
        return tuple(PRECISIONS) if self.precision == "auto" else (self.precision,)

    def allows_fp16(self, device: torch.device) -> bool:
        """Whether fp16 is timed as well if bf16 is slow."""
        return self.precision == "auto" and device.type != CPU


@dataclass(frozen=True, slots=True)
class TrainingStepBenchmark:
    """Times the steps of a net on a device; the run has batches of `batch` samples."""

    net: Net
    device: torch.device
    batch: int
    sample: BatchSource

    def time_steps(self, precision: str, threads: int, rows: int) -> TunedSettings:
        """Measure the speed of steps with `rows` samples."""
        torch.set_num_threads(threads)
        trainer = Trainer(deepcopy(self.net), SETTINGS, self.device, bf16=precision == "bf16", fp16=precision == "fp16")
        on_gpu = self.device.type != CPU
        warm_up_batch = self.sample(rows if on_gpu else 1)
        sample = self.sample(rows)

        def step(inputs: NetInputs, targets: TrainingTargets) -> None:
            trainer.step(inputs, targets)
            if on_gpu:
                cuda_devices.synchronize(self.device)

        step(*warm_up_batch)  # loads the kernels
        if on_gpu:
            step(*warm_up_batch)  # records the graph
        speed = measure_throughput(partial(step, *sample), rows, warm_up=lambda: None)
        return TunedSettings(precision, self.batch, speed, threads)


class ThreadTuner:
    """Adjusts the number of threads of a run: starts with a given one and tries others during training.

    All threads wait for the slowest one after each part of a step, so one busy core slows all of them down. Cores may
    be busy with something else when a run begins, or later. A try takes up to TRY_S; after each try without a gain the
    pause before the next one doubles.
    """

    def __init__(self, count: int, most: int) -> None:
        """Begin with `count` threads and try up to `most`; 1 means that no other number is tried."""
        self._count = count  # the best number so far
        self._current = count  # differs from `_count` during a try
        self._threads_max = most
        self._more = True  # the next try is with more threads
        self._pause_s = TRY_S
        self._speed = 0.0  # steps per second before the try
        self._since: float | None = None  # None until the first step after a change, which is slower, has finished
        self._steps = 0
        torch.set_num_threads(count)

    def after_step(self) -> None:
        """Call this after each training step."""
        if self._threads_max == 1:
            return
        now = monotonic()
        if self._since is None:
            self._since = now
            self._steps = 0
            return

        self._steps += 1
        elapsed_s = now - self._since
        is_trying = self._current != self._count
        if is_trying:
            is_clearly_slower = TRY_GAIN * self._steps < self._speed * elapsed_s
            period_s = SLOW_TRY_S if is_clearly_slower else TRY_S
        else:
            period_s = self._pause_s
        if elapsed_s < period_s or self._steps < TRY_STEPS:
            return

        speed = self._steps / elapsed_s
        if is_trying:
            self._keep_if_faster(speed)
        else:
            self._speed = speed
            self._set_threads(self._next_count_to_try())

    def _keep_if_faster(self, speed: float) -> None:
        is_faster = speed > TRY_GAIN * self._speed
        if is_faster:
            self._count = self._current
        if not is_faster:
            self._more = not self._more
        self._pause_s = TRY_S if is_faster else backoff_s(self._pause_s, 1, PAUSE_MAX_S)
        self._set_threads(self._count)

    def _next_count_to_try(self) -> int:
        if self._count == (self._threads_max if self._more else 1):
            self._more = not self._more
        return min(2 * self._count, self._threads_max) if self._more else self._count // 2

    def _set_threads(self, count: int) -> None:
        if count != self._current:
            torch.set_num_threads(count)
        self._current = count
        self._since = None


def tune_training_settings(steps: TrainingStepBenchmark, allowed: TuningOptions, path: Path) -> TunedSettings:
    """Return the fastest precision and number of threads. The file at `path` keeps them for a resumed run."""
    if allowed.precision != "auto" and allowed.threads == 1:
        return TunedSettings(allowed.precision, steps.batch, 0.0)
    precisions = (*allowed.precisions, "fp16") if allowed.allows_fp16(steps.device) else allowed.precisions
    key = (
        f"training {steps.net.key} {steps.net.arch.name} in {' or '.join(precisions)}, batch {steps.batch}, "
        f"threads up to {allowed.threads}, {describe_hardware(steps.device)}"
    )
    measure = partial(benchmark_training, steps, allowed)
    return load_or_pin_settings(path, key, lambda: load_or_measure(key, steps.device, measure))


def benchmark_training(steps: TrainingStepBenchmark, allowed: TuningOptions) -> TunedSettings:
    """Time each precision on one thread, then double the threads with the faster one as long as that is a gain."""
    probe = steps.time_steps(allowed.precisions[0], 1, min(TIMED_SAMPLES_MIN, steps.batch))
    samples = min(steps.batch, max(TIMED_SAMPLES_MIN, int(STEP_S * probe.positions_per_s)))

    timings = {precision: steps.time_steps(precision, 1, samples) for precision in allowed.precisions}
    best = max(timings.values(), key=lambda timing: timing.positions_per_s)
    if allowed.allows_fp16(steps.device):
        best = fp16_if_faster(timings["fp32"], timings["bf16"], partial(steps.time_steps, "fp16", 1, samples)) or best

    while best.threads < allowed.threads:
        trial = steps.time_steps(best.precision, min(2 * best.threads, allowed.threads), samples)
        if trial.positions_per_s <= SPEEDUP_MIN * best.positions_per_s:
            break
        best = trial
    return best
