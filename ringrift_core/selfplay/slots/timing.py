"""Times selfplay, and its net alone. A job's choice of a runner, `ringrift bench` and the doctor all use it."""

import logging
from collections.abc import Callable
from dataclasses import dataclass
from itertools import count
from time import perf_counter

import numpy as np
import torch

from ringrift_core.errors import CudaError
from ringrift_core.nn.autotune.inference_settings import random_positions
from ringrift_core.nn.backends import cuda_devices
from ringrift_core.nn.backends.gpu_transfer import CPU
from ringrift_core.nn.net import NetInputs
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.selfplay.game_loop import Selfplay
from ringrift_core.selfplay.slots.cuda_runner import TorchMemory
from ringrift_core.selfplay.slots.games import SlotGames
from ringrift_core.selfplay.slots.kernels import game_arrays as ga
from ringrift_core.selfplay.slots.net_batches import NetBatch, count_batch_max
from ringrift_core.selfplay.slots.runner import SlotRunner
from ringrift_core.selfplay.slots.settings import SelfplaySettings

WARM_UP_TICKS = 12
REFILL_SHARE = 0.1  # of a measurement's time, for play that is not timed: after a pause no kernel is running
GRAPH_POSITIONS = 256  # distinct positions in a batch of the net alone
GRAPH_REPLAYS = 4  # between two waits, so that the GPU hardly idles
UNLIMITED_SLOTS = 1 << 30

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class SelfplayRates:
    """The speed of selfplay."""

    evaluations_per_s: float
    decisions_per_s: float
    samples_per_s: float


class SelfplayTimer:
    """Plays games without end, and measures their speed."""

    def __init__(self, learner: NetEvaluator, settings: SelfplaySettings, runner: SlotRunner, seed: int = 0) -> None:
        """Fill a new runner with games, and play the first batches."""
        self.selfplay = Selfplay(
            learner.net.key, [learner], settings, slots=len(runner.status), seed=seed, runner=runner
        )
        self._runner = runner
        self._ticks = self.selfplay.play_records(count())
        next(self._ticks)
        runner.wait()  # `spread_over_stages` makes openings long
        # Later games begin as in a real run, or cheap endgames would be too frequent.
        runner.games.set_setting(ga.OPENING_MAX, SelfplaySettings().opening_max)
        for _ in range(WARM_UP_TICKS):
            next(self._ticks)

    def measure(self, seconds: float) -> SelfplayRates:
        """Play for about this long. Afterwards no search runs in the background."""
        repeat_for(REFILL_SHARE * seconds, self._ticks.__next__)
        before = self._read_totals()
        started = perf_counter()
        repeat_for(seconds, self._ticks.__next__)
        elapsed_s = perf_counter() - started
        totals = zip(before, self._read_totals(), strict=True)
        self._runner.poll(share=1.0)  # unlike `wait`, this keeps the CUDA graphs
        return SelfplayRates(*((last - first) / elapsed_s for first, last in totals))

    def _read_totals(self) -> tuple[int, int, int]:
        tally = self.selfplay.tally
        return self.selfplay.search.counters.evaluated, tally.decisions, tally.samples


@dataclass(frozen=True, slots=True)
class NetPass:
    """A call that computes a net for positions that are ready."""

    run: Callable[[], object]
    positions: int  # per call
    device: torch.device
    is_graph: bool = False

    def measure(self, seconds: float) -> float:
        """Return the positions per second. The first call may load kernels, and is not timed."""
        self._run_and_wait()
        started = perf_counter()
        calls = repeat_for(seconds, self._run_and_wait)
        return calls * self.positions / (perf_counter() - started)

    def _run_and_wait(self) -> None:
        self.run()
        cuda_devices.synchronize(self.device)


def prepare_net_alone(evaluator: NetEvaluator) -> NetPass:
    """Prepare the net alone, on encoded positions that are on its device. On a GPU it is a CUDA graph."""
    if evaluator.device.type != CPU:
        try:
            return prepare_graph_pass(evaluator)
        except CudaError as error:
            logger.warning("timing the net without a CUDA graph, which makes a small net slower: %s", error)
    positions = random_positions(evaluator.net, evaluator.batch)
    inputs = NetInputs.of(evaluator.encode(positions), evaluator.device)
    net, trunk = evaluator.get_device_net()
    return NetPass(torch.inference_mode()(lambda: net(inputs, trunk=trunk)), len(positions), evaluator.device)


def prepare_graph_pass(evaluator: NetEvaluator) -> NetPass:
    """Prepare the graph of selfplay's largest batch. Raises CudaError if its kernels cannot be loaded."""
    device = evaluator.device
    states = random_positions(evaluator.net, GRAPH_POSITIONS).states
    slots = np.arange(len(states))
    games = SlotGames(TorchMemory(device), evaluator.net.key, SelfplaySettings(sims=1), len(slots), 1, steps=0)
    games.memory.write(games.searches.states, slots, states)
    games.memory.write(games.arrays.leaves, slots, slots)

    # Encode real positions once, because a GPU computes zeros faster.
    size = count_batch_max(evaluator.net, UNLIMITED_SLOTS)
    batch = NetBatch(games, evaluator, size)
    batch.evaluate(np.resize(slots, size))
    cuda_devices.synchronize(device)

    def replay() -> None:
        for _ in range(GRAPH_REPLAYS):
            batch.run_net(size)

    return NetPass(replay, GRAPH_REPLAYS * size, device, is_graph=True)


def repeat_for(seconds: float, call: Callable[[], object]) -> int:
    """Repeat a call for some time, but at least once. Return the number of calls."""
    deadline = perf_counter() + seconds
    calls = 0
    while not calls or perf_counter() < deadline:
        call()
        calls += 1
    return calls
