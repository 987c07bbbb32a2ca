"""Decides where the searches for nets on a GPU run: in CUDA kernels, or on the cores. It takes the faster way."""

import logging
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from math import prod

import numpy as np
import numpy.typing as npt
import torch

from ringrift_core.errors import CudaError
from ringrift_core.fallback_reports import ComputeFallback
from ringrift_core.game.board import Board
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.autotune.result_cache import load_or_measure
from ringrift_core.nn.autotune.speed_measurement import TunedSettings, describe_hardware
from ringrift_core.nn.backends import cuda_devices
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.search.evaluator import Evaluator
from ringrift_core.selfplay.concurrency import GAME_S, positions_per_game
from ringrift_core.selfplay.slots.cuda_check import check_cuda_kernels
from ringrift_core.selfplay.slots.cuda_runner import CudaRunner
from ringrift_core.selfplay.slots.games import SlotGames
from ringrift_core.selfplay.slots.memory import Array, MainMemory
from ringrift_core.selfplay.slots.runner import SlotRunner, ThreadRunner
from ringrift_core.selfplay.slots.settings import SelfplaySettings
from ringrift_core.selfplay.slots.timing import SelfplayTimer

CELLS_PER_MULTIPROCESSOR = 1 << 14  # cells of the games that keep one multiprocessor of a GPU busy
SLOTS_PER_THREAD = 512
SLOT_MEMORY_SHARE = 0.45  # of a GPU's free memory; the rest is for batches, and for records that grow
SLOW_SLOT_SHARE = 1 / 8  # with fewer of its slots, a GPU would finish no game sooner
MEASURE_S = 1.5
FAILED = TunedSettings("fp32", 1, 0.0)  # stays in the cache if the kernels fail, even if that ends the process

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class SearchResources:
    """What selfplay may use."""

    threads: int
    slots_max: int | None = None
    are_slots_fixed: bool = False  # use exactly `slots_max`, if the memory allows it

    def limit_slots(self, best: int) -> int:
        """The number of slots, if `best` would be the fastest."""
        if self.slots_max is None:
            return best
        return self.slots_max if self.are_slots_fixed else min(best, self.slots_max)


def choose_runner(
    key: ConfigKey, evaluators: Sequence[Evaluator], settings: SelfplaySettings, resources: SearchResources
) -> SlotRunner:
    """Return a runner for a learner on a GPU.

    It is one for the cores if an opponent is not a net, and if the CUDA kernels fail their check.
    """
    nets = [evaluator for evaluator in evaluators if isinstance(evaluator, NetEvaluator)]
    learner = nets[0]
    if len(nets) < len(evaluators):
        return create_thread_runner(key, learner, settings, resources)
    try:
        if (runner := _create_cuda_runner_if_faster(key, learner, settings, resources)) is not None:
            return runner
    except (CudaError, RuntimeError) as error:  # PyTorch raises the latter, also for a lack of memory
        message = "cannot use the CUDA kernels, so selfplay searches on %d cores: %s"
        logger.warning(message, resources.threads, error, extra=ComputeFallback.KERNELS.log_extra)
    cuda_devices.release_memory()
    return create_thread_runner(key, learner, settings, resources)


def _create_cuda_runner_if_faster(
    key: ConfigKey, learner: NetEvaluator, settings: SelfplaySettings, resources: SearchResources
) -> CudaRunner | None:
    device = learner.device
    slots = count_cuda_slots(key, settings, device, resources)
    question = (
        f"selfplay {key} {learner.net.arch.name} with {settings.sims} simulations of {settings.search}, "
        f"{resources.threads} threads, {describe_hardware(device)} {cuda_devices.gpu_uuid(device)}, "
        f"about {1 << slots.bit_length()} slots"
    )
    # The driver's first translation takes long enough for a job to be killed, which must not count as FAILED.
    CudaRunner(key, settings, 1, device)
    measure = partial(_time_both_ways, key, learner, settings, resources)
    choice = load_or_measure(question, device, measure, meanwhile=FAILED, waits=True)
    if choice == FAILED:
        raise CudaError("they have failed in an earlier job on this GPU")
    if not choice.compiled:
        return None

    check_cuda_kernels(key, learner, settings)
    if not resources.are_slots_fixed:
        # The games share the throughput, so this many finish within GAME_S.
        games_in_time = int(GAME_S * choice.positions_per_s / positions_per_game(key, settings))
        slots = min(slots, max(games_in_time, 1 + int(SLOW_SLOT_SHARE * slots)))
    return CudaRunner(key, settings, slots, device)


def create_thread_runner(
    key: ConfigKey, learner: NetEvaluator, settings: SelfplaySettings, resources: SearchResources
) -> ThreadRunner:
    """Return a runner for the cores, with enough slots for full batches."""
    slots = learner.batch if resources.threads == 1 else max(2 * learner.batch, SLOTS_PER_THREAD * resources.threads)
    return ThreadRunner(key, settings, resources.limit_slots(slots), resources.threads)


def count_cuda_slots(
    key: ConfigKey, settings: SelfplaySettings, device: torch.device, resources: SearchResources
) -> int:
    """The number of games that keep a GPU busy and fit its memory. Raises CudaError if not one fits."""
    memory_bytes = torch.cuda.mem_get_info(device)[0]
    fitting = int(SLOT_MEMORY_SHARE * memory_bytes / count_slot_bytes(key, settings))
    if not fitting:
        raise CudaError(f"the {memory_bytes >> 20} MiB of free GPU memory are too little for one game")
    multiprocessors = torch.cuda.get_device_properties(device).multi_processor_count
    busy = multiprocessors * CELLS_PER_MULTIPROCESSOR // Board.of(key.board_type).cell_count
    return min(resources.limit_slots(busy), fitting)


class _CountingMemory(MainMemory):
    size_bytes = 0

    def zeros(self, shape: tuple[int, ...], dtype: npt.DTypeLike) -> Array:
        self.size_bytes += prod(shape) * np.dtype(dtype).itemsize
        return super().zeros(shape, dtype)


def count_slot_bytes(key: ConfigKey, settings: SelfplaySettings) -> int:
    """The GPU memory that one game takes."""
    memory = _CountingMemory()
    SlotGames(memory, key, settings, slots=1, threads=None, steps=0)
    return memory.size_bytes


def _time_both_ways(
    key: ConfigKey, learner: NetEvaluator, settings: SelfplaySettings, resources: SearchResources
) -> TunedSettings:
    """Return the evaluations per second of the faster way. `compiled` means the CUDA kernels."""
    check_cuda_kernels(key, learner, settings)
    settings = replace(settings, opponent_shares=())
    slots = count_cuda_slots(key, settings, learner.device, resources)
    on_gpu = _time_runner(learner, settings, CudaRunner(key, settings, slots, learner.device))
    on_cores = _time_runner(learner, settings, create_thread_runner(key, learner, settings, resources))
    logger.info("selfplay evaluates %.0f positions/s with the CUDA kernels, and %.0f with the cores", on_gpu, on_cores)
    return TunedSettings(learner.precision, slots, max(on_gpu, on_cores), resources.threads, compiled=on_gpu > on_cores)


def _time_runner(learner: NetEvaluator, settings: SelfplaySettings, runner: SlotRunner) -> float:
    rates = SelfplayTimer(learner, settings, runner).measure(MEASURE_S)
    runner.wait()
    return rates.evaluations_per_s
