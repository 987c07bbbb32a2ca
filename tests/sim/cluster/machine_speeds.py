"""How fast the machines of a simulated cluster are."""

from dataclasses import dataclass, field
from functools import cache
from itertools import count

import numpy as np

from benchmarks.scaling_law import ScalingLaw
from managers.jobs.gpu.memory_ledger import FULL_PERCENT, SELFPLAY_MIN
from managers.state.records.tasks import SelfplayTask, Task, TrainingTask
from ringrift_core.evaluation.matches.size_comparison import SHORT_GAMES, SHORT_SIMS
from ringrift_core.jobs.contest import MATCH_GAMES_MAX
from ringrift_core.jobs.spec import resolve_playout_cap
from ringrift_core.nn.net_cost import inference_multiplications
from ringrift_core.players.names import NET_SIMS
from ringrift_core.selfplay.concurrency import GAME_S, GAMES_MIN
from tests.fake_gpu import cost_model
from tests.sim.cluster.hidden_strengths import HiddenStrengths
from tests.sim.cluster.sized_strengths import FITTED, SizedStrengths

JUDGED_PER_SIM = 756 / 16  # positions of a game of hex8, for each simulation of its searches
BOARD, FULL_BATCH = "hex8", 1024
CPU_POSITIONS_PER_S, CPU_SAMPLES_PER_S = 4_400, 2_500  # with the smallest net
CPU_SEARCH_COST = 0.3  # in evaluations by the smallest net
SAMPLE_CPU_S = 16e-6  # in which a rank without loaders prepares a sample
JOB_S = {"training": (60.0, 180.0), "gauntlet": (40.0, 200.0), "canary": (15.0, 45.0), "rating": (30.0, 60.0)}


class UniformMachines:
    """Machines whose speed does not matter: jobs take about as long whatever they do."""

    start_s = 0.0  # of a selfplay job
    model = ""  # of their GPUs, if the speed of these is simulated

    def world(self, seed: int) -> HiddenStrengths:
        """The nets of the world that they are in."""
        return HiddenStrengths(seed)

    def games_per_s(self, _sims: float, _size: str) -> float:
        """Of a core, with its share of the GPUs."""
        return 1.0

    def games_in_play(self, _sims: float, _size: str) -> float:
        """Per core; 0: games take no time."""
        return 0.0

    def rows_per_game(self, _task: SelfplayTask) -> float:
        """Rows to learn from."""
        return 30.0

    def job_s(self, task: Task, rng: np.random.Generator) -> float:
        """How long a job takes that ends by itself, without its training steps."""
        return float(rng.uniform(*JOB_S[task.kind]))

    def step_s(self, _size: str, _samples: float) -> float:
        """Of a training step on one device."""
        return 0.0

    def contest_s(self, _smaller: str, _larger: str) -> float:
        """How long the matches of a contest take."""
        return 0.0


@dataclass(frozen=True)
class CpuMachines(UniformMachines):
    """CPU machines that learn hex8, as measured on two cores.

    A game has 60 decisions with a full search each, which evaluate 756 positions with 16 simulations. A training run
    takes ten seconds to begin and end, and checks what it learns from first.
    """

    law: ScalingLaw = field(default=FITTED, kw_only=True)
    start_s = 15.0

    def world(self, seed: int) -> HiddenStrengths:
        return SizedStrengths(seed, self.position_s, self.law)

    def position_s(self, size: str) -> float:
        """The time that a device needs for a position, by which a contest compares two sizes."""
        return _cpu_cost(size) / CPU_POSITIONS_PER_S

    def games_per_s(self, sims: float, size: str) -> float:
        return 1 / (JUDGED_PER_SIM * max(1.0, sims) * self.position_s(size))

    def rows_per_game(self, task: SelfplayTask) -> float:
        """Only full searches are learned from."""
        return 60 * resolve_playout_cap(task.sims, task.cheap_sims, task.full_share)[1]

    def job_s(self, task: Task, rng: np.random.Generator) -> float:
        if not isinstance(task, TrainingTask):
            return super().job_s(task, rng)
        return 10 + 2.5e-6 * max(250_000, task.steps * task.batch)

    def step_s(self, size: str, samples: float) -> float:
        return samples * _cpu_cost(size) / CPU_SAMPLES_PER_S

    def contest_s(self, smaller: str, larger: str) -> float:
        """At equal time both sides cost as much as the larger net; a match ends after half its games on average."""
        smaller_s, larger_s = self._lone_position_s(smaller), self._lone_position_s(larger)
        return JUDGED_PER_SIM * (
            MATCH_GAMES_MAX / 2 * NET_SIMS * larger_s + SHORT_GAMES * SHORT_SIMS * (smaller_s + larger_s) / 2
        )

    def _lone_position_s(self, size: str) -> float:
        """For a process that has its device to itself; a sample costs as much as three positions."""
        return self.step_s(size, 1) / 3


@dataclass(frozen=True)
class GpuMachines(CpuMachines):
    """Machines with the GPU of tests/fake_gpu/cost_model.py."""

    gpus_per_core: float  # a few simulated cores may stand for many real ones
    slots: int = 0  # games that a process plays at a time, at most; 0: games take no time
    model: str = "NVIDIA GeForce RTX 4090"

    def position_s(self, size: str) -> float:
        return cost_model.batch_s(self.model, BOARD, size, FULL_BATCH) / FULL_BATCH

    def games_per_s(self, sims: float, size: str) -> float:
        load = _gpu_load(self.model, size, _processes(self.model, size))
        return self.gpus_per_core * load * super().games_per_s(sims, size)

    def games_in_play(self, sims: float, size: str) -> float:
        processes = self.gpus_per_core * _processes(self.model, size)
        return processes * min(self.slots, max(GAMES_MIN, GAME_S * self.games_per_s(sims, size) / processes))

    def step_s(self, size: str, samples: float) -> float:
        return max(cost_model.step_s(self.model, BOARD, size, samples), samples * SAMPLE_CPU_S)

    def match_s(self, games: int, size: str) -> float:
        """The GPU time of a match between two nets."""
        return games * JUDGED_PER_SIM * NET_SIMS * self.position_s(size)

    def match_share(self, size: str) -> float:
        """The share of a GPU that a match gets beside selfplay."""
        processes = _processes(self.model, size) + 1
        return _gpu_load(self.model, size, processes) / processes

    def _lone_position_s(self, size: str) -> float:
        return self.position_s(size) + cost_model.SEARCH_S[BOARD]


@cache
def _cpu_cost(size: str) -> float:
    return (
        CPU_SEARCH_COST + inference_multiplications("hex8_2p", size) / inference_multiplications("hex8_2p", "nano")
    ) / (CPU_SEARCH_COST + 1)


@cache
def _gpu_load(model: str, size: str, processes: int) -> float:
    return cost_model.time_shares(model, BOARD, size, processes, training=False)[1]


@cache
def _processes(model: str, size: str) -> int:
    """The selfplay processes that a node starts to fill a GPU."""
    return next(number for number in count(SELFPLAY_MIN) if 100 * _gpu_load(model, size, number) >= FULL_PERCENT)


def mean_sims(task: SelfplayTask) -> float:
    """The simulations of an average search."""
    cheap, full = resolve_playout_cap(task.sims, task.cheap_sims, task.full_share)
    return full * task.sims + (1 - full) * cheap


SMALL = CpuMachines()
