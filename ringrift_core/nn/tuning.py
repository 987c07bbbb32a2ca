"""Chooses the device of a net, and the precision and batch size with which it evaluates positions fastest there.

bf16 and int8 are faster than fp32 on processors with instructions for them and slower on others, so all are measured.
"""

import itertools
import re
from dataclasses import replace
from functools import partial

import numba
import numpy as np
import torch

from ringrift_core.errors import StorageError
from ringrift_core.game import GameBatch
from ringrift_core.nn import cards
from ringrift_core.nn.device_link import CPU
from ringrift_core.nn.fastest import CPU_PRECISIONS, GAIN, PRECISIONS, SLOW, RunSettings, measure_speed, speed_factors
from ringrift_core.nn.net import Net
from ringrift_core.nn.net_evaluator import NetEvaluator, Traffic, split
from ringrift_core.nn.policies import policy_distance
from ringrift_core.nn.stored_choice import cached_choice
from ringrift_core.search.evaluator import Positions

CPU_BATCHES = (64, 128, 256)
CPU_FIRST = 16  # positions of the first call on a CPU, where it does not matter how many they are
CUDA_BATCHES = (256, 512, 1024, 2048)
BATCH_LIMIT_S = 1.0  # expected duration above which a batch size is not tried: every game in a batch waits for it
PLIES = 30  # length of the random games whose positions are used for measuring
ROUNDED_MAX = 0.02  # of the policy distance between int8 and fp32; with more, honest guests could seem to lie
COMPARED = 64  # positions on which that is measured

DETERMINISTIC = RunSettings("fp32", 256, 0.0)


def tuned(net: Net, device: torch.device) -> RunSettings:
    """The fastest way to evaluate positions with a net of this size on this machine, measured or read from a file."""
    question = (
        f"judging {net.key} {net.arch.name} in {' or '.join(precisions_on(device))}, "
        f"threads {torch.get_num_threads()}, {speed_factors(device)}"
    )
    return cached_choice(question, device, lambda: measure(net, device))


def precisions_on(device: torch.device) -> dict[str, torch.dtype]:
    """The precisions in which a device can evaluate positions, by name."""
    return CPU_PRECISIONS if device.type == CPU else PRECISIONS


def measure(net: Net, device: torch.device) -> RunSettings:
    """Time each precision with growing batches; of the ways that are almost as fast as the best, the smallest batch.

    Processes that share a GPU keep it busy with small batches, too, and games in small batches end sooner.
    """
    batches = CPU_BATCHES if device.type == CPU else CUDA_BATCHES
    positions, precisions = random_positions(net, batches[-1]), precisions_on(device)
    found: list[RunSettings] = []
    for precision, batch in itertools.product(precisions, batches):
        before = [it.positions_per_s for it in found if it.precision == precision]
        if before and (batch / before[-1] > BATCH_LIMIT_S or SLOW * before[0] < found[0].positions_per_s):
            continue
        evaluator = NetEvaluator(net, device, precisions[precision], batch)
        part, first = split(positions, batch)[0], split(positions, CPU_FIRST if device.type == CPU else batch)[0]
        speed = measure_speed(partial(evaluator.evaluate, part), len(part), partial(evaluator.evaluate, first))
        found.append(RunSettings(precision, batch, speed))
    enough = max(it.positions_per_s for it in found) / GAIN
    return min((it for it in found if it.positions_per_s >= enough), key=lambda it: (it.batch, -it.positions_per_s))


def random_positions(net: Net, count: int) -> Positions:
    """Up to `count` positions from the middle of random games."""
    batch = GameBatch.start(net.key, 2 * count)
    batch.play_random(np.arange(1, 2 * count + 1) * 104729, PLIES)
    batch.advance()
    batch = batch.copy(np.flatnonzero(~batch.over)[:count])
    states = batch.states.copy()
    return Positions(batch.board, batch.variant.players, states, np.arange(len(states)), batch.legal())


def choose_device(name: str) -> torch.device:
    """The device with a name; `auto` is CUDA if available, else the CPU. StorageError if it does not exist."""
    if name == "auto":
        name = "cuda" if cards.count() else "cpu"
    if re.fullmatch(r"cpu|cuda(:[0-9]+)?", name) is None:
        raise StorageError(f"unknown device {name!r}; use auto, cpu, cuda or cuda:0")
    number = int(name.partition(":")[2] or 0)
    if name != "cpu" and number >= cards.count():
        raise StorageError(f"this machine has no device {name} that PyTorch can use; use --device cpu")
    return torch.device(name)


def make_evaluator(net: Net, device: torch.device, *, deterministic: bool = False) -> NetEvaluator:
    """Create the evaluator of a net, with measured settings or, if `deterministic`, fixed ones.

    A net whose policy int8 would change too much runs in fp32.
    Limits torch and numba to one thread, because several processes share the cores. numba comes first: both use one
    OpenMP runtime, and if numba started its threads later, torch would use as many from then on.
    """
    numba.set_num_threads(1)
    torch.set_num_threads(1)
    choice = DETERMINISTIC if deterministic else tuned(net, device)
    may_compile = device.type != CPU and not deterministic
    fastest = NetEvaluator(net, device, precisions_on(device)[choice.precision], choice.batch, may_compile=may_compile)
    if fastest.dtype != torch.int8:
        return fastest
    exact = NetEvaluator(net, device, batch=choice.batch)
    is_near = policy_distance(fastest, exact, random_positions(net, COMPARED)) <= ROUNDED_MAX
    return replace(fastest if is_near else exact, traffic=Traffic())
