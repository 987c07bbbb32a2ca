"""How fast the machines of a simulated cluster are."""

from dataclasses import dataclass, field
from functools import cache
from math import inf
from typing import NamedTuple

import numpy as np

from managers.machine import gpu_rates
from managers.state.records.tasks import SelfplayTask, Task, TrainingTask
from ringrift_core.jobs.spec import resolve_playout_cap
from ringrift_core.nn.net_cost import inference_multiplications
from ringrift_core.selfplay.concurrency import GAME_S, GAMES_MIN
from ringrift_core.training.stages import TRAINED
from tests.sim.cluster.hidden_strengths import HiddenStrengths
from tests.sim.cluster.learning_curves import CURVES, CurveStrengths, LearningCurve

POSITIONS_PER_SIM = 756 / 16 / 60  # the share of simulations that evaluate a position, measured on hex8_2p
DECISIONS = {"hex8": 60, "square8": 36, "square19": 234, "hexagonal": 381}  # measured with `expert` and two players
LENGTH_BY_PLAYERS = {2: 1.0, 3: 1.25, 4: 1.5}  # measured for four players on the small boards
MATCH_SEARCH = 2
CPU_POSITIONS_PER_S, CPU_SAMPLES_PER_S = 4_400, 2_500  # with the smallest net
CPU_SEARCH_COST = 0.3  # in evaluations by the smallest net
JOB_S = {"training": (60.0, 180.0), "gauntlet": (40.0, 200.0), "canary": (15.0, 45.0), "rating": (30.0, 60.0)}


class Workload(NamedTuple):
    """What decides the cost of a position."""

    game: str
    size: str
    search: int = 1

    def positions_per_game(self, sims: float) -> float:
        per_sim = gpu_rates.evaluations_per_sample(self.game) / TRAINED.sims if self.search == 2 else POSITIONS_PER_SIM
        return decisions_per_game(self.game) * per_sim * max(1.0, sims)


class UniformMachines:
    """Machines whose speed does not matter: jobs take about as long whatever they do."""

    start_s = 0.0  # of a selfplay job
    model = ""  # of their GPUs, if the speed of these is simulated

    def world(self, seed: int) -> HiddenStrengths:
        """The nets of the world that they are in."""
        return HiddenStrengths(seed)

    def games_per_s(self, _sims: float, _work: Workload) -> float:
        """Of a core, with its share of the GPUs."""
        return 1.0

    def games_in_play(self, _sims: float, _work: Workload) -> float:
        """Per core; 0: games take no time."""
        return 0.0

    def gpu_s_per_game(self, _sims: float, _work: Workload) -> float:
        """The time for which a game keeps a GPU busy."""
        return 0.0

    def rows_per_game(self, _task: SelfplayTask) -> float:
        """Rows to learn from."""
        return 30.0

    def job_s(self, task: Task, rng: np.random.Generator) -> float:
        """How long a job takes that ends by itself, without its training steps."""
        return float(rng.uniform(*JOB_S[task.kind]))

    def step_s(self, _work: Workload, _samples: float) -> float:
        """Of a training step on one device."""
        return 0.0


@dataclass(frozen=True)
class CpuMachines(UniformMachines):
    """CPU machines, as measured on two cores with hex8_2p.

    A training run takes ten seconds to begin and end, and first checks what it learns from.
    """

    curve: LearningCurve = field(default=CURVES["endless"], kw_only=True)
    start_s = 15.0

    def world(self, seed: int) -> HiddenStrengths:
        return CurveStrengths(seed, self.curve)

    def position_s(self, work: Workload) -> float:
        """The time that a device needs for a position."""
        return _cpu_cost(work) / CPU_POSITIONS_PER_S

    def games_per_s(self, sims: float, work: Workload) -> float:
        return 1 / (work.positions_per_game(sims) * self.position_s(work))

    def rows_per_game(self, task: SelfplayTask) -> float:
        """Only full searches are learned from."""
        return decisions_per_game(task.game) * resolve_playout_cap(task.sims, task.cheap_sims, task.full_share)[1]

    def job_s(self, task: Task, rng: np.random.Generator) -> float:
        if not isinstance(task, TrainingTask):
            return super().job_s(task, rng)
        return 10 + 2.5e-6 * max(250_000, task.steps * task.batch)

    def step_s(self, work: Workload, samples: float) -> float:
        return samples * _cpu_cost(work) / CPU_SAMPLES_PER_S


@dataclass(frozen=True)
class GpuMachines(CpuMachines):
    """Machines with the rates of managers/machine/gpu_rates.py, most of which are assumed."""

    gpus_per_core: float  # a few simulated cores may stand for many real ones
    slots: int = 0  # games that a GPU plays at a time, at most; 0: games take no time
    model: str = "NVIDIA GeForce RTX 4090"
    cores_per_gpu: float = inf  # too few leave the GPU idle

    def position_s(self, work: Workload) -> float:
        samples_per_s = gpu_rates.selfplay_samples_per_s(work.game, work.size) * gpu_rates.gpu_speed(self.model)
        return 1 / (samples_per_s * gpu_rates.evaluations_per_sample(work.game))

    def games_per_s(self, sims: float, work: Workload) -> float:
        load = min(1.0, self.cores_per_gpu / gpu_rates.GPU_CORES.value)
        return self.gpus_per_core * load * super().games_per_s(sims, work)

    def games_in_play(self, sims: float, work: Workload) -> float:
        games_in_time = GAME_S * self.games_per_s(sims, work) / self.gpus_per_core
        return self.gpus_per_core * min(self.slots, max(GAMES_MIN, games_in_time))

    def gpu_s_per_game(self, sims: float, work: Workload) -> float:
        return work.positions_per_game(sims) * self.position_s(work)

    def step_s(self, work: Workload, samples: float) -> float:
        draws_per_s = gpu_rates.training_draws_per_s(work.game, work.size) * gpu_rates.gpu_speed(self.model)
        return max(gpu_rates.SHORTEST_STEP.value, samples / draws_per_s)


@cache
def decisions_per_game(game: str) -> int:
    """The mean length of a game."""
    board, _, players = game.removesuffix("p").partition("_")
    return round(DECISIONS[board] * LENGTH_BY_PLAYERS[int(players)])


@cache
def relative_game_cost(game: str) -> float:
    """The CPU time of a game, relative to hex8_2p."""
    return _cpu_cost(Workload(game, "nano")) * decisions_per_game(game) / decisions_per_game("hex8_2p")


@cache
def _cpu_cost(work: Workload) -> float:
    """The CPU time of a position, relative to the smallest net on hex8_2p."""
    net_cost = inference_multiplications(work.game, work.size) / inference_multiplications("hex8_2p", "nano")
    return (CPU_SEARCH_COST + net_cost) / (CPU_SEARCH_COST + 1)


def mean_sims(task: SelfplayTask) -> float:
    """The simulations of an average search."""
    cheap, full = resolve_playout_cap(task.sims, task.cheap_sims, task.full_share)
    return full * task.sims + (1 - full) * cheap


SMALL = CpuMachines()
