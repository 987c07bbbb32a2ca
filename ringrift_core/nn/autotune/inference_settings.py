"""Chooses the device of a net, and the precision and batch size with which it evaluates positions fastest there.

bf16 and int8 are faster than fp32 on processors with instructions for them and slower on others, so they are timed.
fp16 is for GPUs without fast bf16.
"""

import re
from functools import partial

import numba
import numpy as np
import torch

from ringrift_core.config.environment import MOVE_PRECISION, copy_environment, read_variable, spare_core_count
from ringrift_core.errors import StorageError
from ringrift_core.game import GameBatch
from ringrift_core.game.rules import jit
from ringrift_core.nn.autotune.accuracy import find_accurate_dtype
from ringrift_core.nn.autotune.result_cache import load_or_measure
from ringrift_core.nn.autotune.speed_measurement import (
    CPU_PRECISIONS,
    GPU_PRECISIONS,
    SLOWDOWN_MAX,
    SPEEDUP_MIN,
    TunedSettings,
    describe_hardware,
    fp16_if_faster,
    measure_throughput,
)
from ringrift_core.nn.backends import cuda_devices
from ringrift_core.nn.backends.gpu_transfer import CPU
from ringrift_core.nn.kernels.int8_tile import FEATURES
from ringrift_core.nn.net import Net
from ringrift_core.nn.net_evaluator import NetEvaluator, split_positions
from ringrift_core.search.evaluator import Evaluator, Positions

SPARE_THREADS_MAX = 2  # for a net in a match; more gain little on its small batches, and each needs scratch memory
CPU_BATCHES = (64, 128, 256)
CPU_FIRST = 16  # size of the warm-up batch on a CPU, which need not match the timed one
CUDA_BATCHES = (256, 512, 1024, 2048)
BATCH_LIMIT_S = 1.0  # expected duration above which a batch size is not tried: every game in a batch waits for it
PLIES = 30  # length of the random games whose positions are used for measuring
PRECISION_ERROR_MAX = 0.02  # largest policy distance from fp32; with more, honest guests could fail audits
CHECK_POSITIONS = 64  # number of positions on which that distance is measured
SEED_STEP = 104729  # a prime that spreads the seeds of the random games
HAS_FAST_INT8 = "+avx2" in FEATURES

DETERMINISTIC = TunedSettings(precision="fp32", batch=256, positions_per_s=0.0)


def get_tuned_settings(net: Net, device: torch.device) -> TunedSettings:
    """The fastest inference settings for a net of this size on this machine, measured or read from the cache."""
    cache_key = (
        f"judging {net.key} {net.arch.name} in {' or '.join(supported_precisions(device))}, "
        f"threads {torch.get_num_threads()}, {describe_hardware(device)}"
    )
    return load_or_measure(cache_key, device, lambda: benchmark_inference(net, device))


def supported_precisions(device: torch.device) -> dict[str, torch.dtype]:
    """The precisions in which a device can evaluate positions, by name."""
    return CPU_PRECISIONS if device.type == CPU else GPU_PRECISIONS


def benchmark_inference(net: Net, device: torch.device) -> TunedSettings:
    """Time each precision with growing batches, and return the smallest batch that is almost the fastest.

    Games in small batches end sooner.
    """
    batches = CPU_BATCHES if device.type == CPU else CUDA_BATCHES
    positions = random_positions(net, batches[-1])
    precisions = _candidate_precisions(device)
    timings: list[TunedSettings] = []

    def time_batches(precision: str) -> list[TunedSettings]:
        evaluator = NetEvaluator(net, device, precisions[precision])
        results: list[TunedSettings] = []
        for batch in batches:
            if results and batch / results[-1].positions_per_s > BATCH_LIMIT_S:
                break
            evaluator.batch = batch
            timed_batch = split_positions(positions, batch)[0]
            warm_up_batch = split_positions(positions, CPU_FIRST if device.type == CPU else batch)[0]
            warm_up = partial(evaluator.evaluate, warm_up_batch)
            speed = measure_throughput(partial(evaluator.evaluate, timed_batch), len(timed_batch), warm_up)
            results.append(TunedSettings(precision, batch, speed))
            # Give up on a precision that starts far slower than the first one did.
            if timings and SLOWDOWN_MAX * results[0].positions_per_s < timings[0].positions_per_s:
                break
        timings.extend(results)
        return results

    best = {precision: _smallest_fast_batch(time_batches(precision)) for precision in precisions if precision != "fp16"}
    choice = _smallest_fast_batch(timings)
    if "fp16" not in precisions:
        return choice
    return fp16_if_faster(best["fp32"], best["bf16"], lambda: _smallest_fast_batch(time_batches("fp16"))) or choice


def _candidate_precisions(device: torch.device) -> dict[str, torch.dtype]:
    """Leave out fp32 on a CPU with fast int8.

    In full batches it can come close enough to win a disturbed measurement. In the small batches of a match it is
    several times slower.
    """
    precisions = dict(supported_precisions(device))
    if device.type == CPU and HAS_FAST_INT8:
        del precisions["fp32"]
    return precisions


def _smallest_fast_batch(timings: list[TunedSettings]) -> TunedSettings:
    """The smallest batch among the settings that are almost as fast as the fastest."""
    speed_min = max(timing.positions_per_s for timing in timings) / SPEEDUP_MIN
    fast_timings = (timing for timing in timings if timing.positions_per_s >= speed_min)
    return min(fast_timings, key=lambda timing: (timing.batch, -timing.positions_per_s))


def random_positions(net: Net, count: int) -> Positions:
    """Generate up to `count` positions from the middle of random games."""
    batch = GameBatch.start(net.key, 2 * count)
    batch.play_random(np.arange(1, 2 * count + 1) * SEED_STEP, PLIES)
    batch.advance()
    batch = batch.copy(np.flatnonzero(~batch.over)[:count])
    states = batch.states.copy()
    return Positions(batch.board, batch.variant.players, states, np.arange(len(states)), batch.legal())


def choose_device(name: str) -> torch.device:
    """Return a device by its name, where `auto` prefers CUDA. Raises StorageError if it does not exist."""
    if name == "auto":
        name = "cuda" if cuda_devices.gpu_count() else "cpu"
    if re.fullmatch(r"cpu|cuda(:[0-9]+)?", name) is None:
        raise StorageError(f"unknown device {name!r}; use auto, cpu, cuda or cuda:0")
    number = int(name.partition(":")[2] or 0)
    if name != "cpu" and number >= cuda_devices.gpu_count():
        raise StorageError(f"this machine has no device {name} that PyTorch can use; use --device cpu")
    return torch.device(name)


def make_evaluator(net: Net, device: torch.device, *, deterministic: bool = False) -> NetEvaluator:
    """Create the evaluator of a net, with measured settings or, if `deterministic`, fixed ones.

    A net whose policy the fastest precision would change too much runs in a higher one.
    Limits torch and numba to one thread, because several processes share the cores. numba comes first: both use one
    OpenMP runtime, and if numba started its threads later, torch would use as many from then on.
    """
    numba.set_num_threads(1)
    torch.set_num_threads(1)
    settings = DETERMINISTIC if deterministic else get_tuned_settings(net, device)
    may_compile = device.type != CPU and not deterministic
    fastest = supported_precisions(device)[settings.precision]
    dtype = choose_safe_dtype(net, device, fastest)
    threads = min(spare_core_count(), SPARE_THREADS_MAX)
    return NetEvaluator(
        net, device, dtype, settings.batch, may_compile=may_compile, tuned_dtype=fastest, threads=threads
    )


def use_move_precision(evaluator: Evaluator) -> None:
    """Switch a deterministic evaluator to the fastest accurate precision for the small batches of a single game.

    Nothing is timed, because that would delay a person. On a GPU, such batches take as long in any precision.
    """
    may_use_int8 = HAS_FAST_INT8 and jit.COMPILED and read_variable(MOVE_PRECISION, copy_environment()) != "fp32"
    if may_use_int8 and isinstance(evaluator, NetEvaluator) and evaluator.device.type == CPU:
        evaluator.tuned_dtype = torch.int8
        load_net_into_evaluator(evaluator, evaluator.net)


def load_net_into_evaluator(evaluator: NetEvaluator, net: Net) -> None:
    """Load a net of the same game and size into an evaluator, in the precision that `make_evaluator` would choose."""
    evaluator.tuned_dtype = evaluator.tuned_dtype or evaluator.dtype
    evaluator.load_weights(net, choose_safe_dtype(net, evaluator.device, evaluator.tuned_dtype))


def choose_safe_dtype(net: Net, device: torch.device, fastest: torch.dtype) -> torch.dtype:
    """Return `fastest` if this net is accurate enough in that type, or else a more precise type."""
    if fastest == torch.float32:
        return fastest
    return find_accurate_dtype(net, device, fastest, random_positions(net, CHECK_POSITIONS), PRECISION_ERROR_MAX)
