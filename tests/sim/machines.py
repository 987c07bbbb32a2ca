"""How fast the machines of a simulated cluster are."""

from dataclasses import dataclass

import numpy as np

from managers.deciders.gpu_slots import devices_of
from managers.state.tasks import SelfplayTask, Task, TrainingTask
from ringrift_core.evaluation.equal_time import SHORT_GAMES, SHORT_SIMS
from ringrift_core.jobs.contest import GAMES
from ringrift_core.jobs.rounds import ROUNDS
from ringrift_core.jobs.spec import searches_of
from ringrift_core.players.names import NET_SIMS
from ringrift_core.selfplay.games_in_play import GAME_S, LEAST
from tests.sim.hidden_strengths import Strengths
from tests.sim.sized_strengths import SizedStrengths, relative_cost

JUDGED_PER_SIM = 756 / 16  # positions of a game of hex8, for each simulation of its searches
HELPER_BEGIN_S = 45.0  # at least, until helpers have their games and are ready
LINK_BYTES_S = 125e6  # of the machine that has a shared run
HELPED_WORTH = 0.3  # of a helper's sample; about the least that `benchmarks.shared_runs` measures
JOB_S = {"training": (60.0, 180.0), "gauntlet": (40.0, 200.0), "canary": (15.0, 45.0)}


class AnyMachines:
    """Machines whose speed does not matter: jobs take about as long whatever they do."""

    slots = 0  # games that a process plays at a time, at most; 0: games take no time
    start_s = 0.0  # of a selfplay job

    def world(self, seed: int) -> Strengths:
        """The nets of the world that they are in."""
        return Strengths(seed)

    def cost(self, _size: str) -> float:
        """How many times as long everything takes with a net of this size as with the smallest."""
        return 1.0

    def games_per_s(self, _sims: float, _size: str) -> float:
        """Of a core."""
        return 1.0

    def games_in_play(self, games_per_s: float) -> float:
        """Of a process with a net that is this fast."""
        return min(self.slots, max(LEAST, GAME_S * games_per_s))

    def rows_per_game(self, _task: SelfplayTask) -> float:
        """Rows to learn from."""
        return 30.0

    def job_s(self, task: Task, rng: np.random.Generator, _cost: float) -> float:
        """How long a job takes that ends by itself; `_cost` times as long with its net as with the smallest."""
        return float(rng.uniform(*JOB_S[task.kind]))

    def steps_s(self, _task: TrainingTask, _cost: float) -> float:
        """The part of `job_s` that helpers can shorten."""
        return 0.0

    def matches_s(self, _smaller: float, _larger: float) -> float:
        """How long the matches of a contest take between nets that cost so much."""
        return 0.0


@dataclass(frozen=True)
class Learners(AnyMachines):
    """Machines that learn hex8; all figures are measured on CPU cores, or computed for an A100.

    A game has 60 decisions with a full search each, which judge 756 positions with 16 simulations; a sample costs as
    much as three positions. A training takes ten seconds to begin and end, and checks what it learns from first.
    """

    judged_per_s: float  # positions, by a core with its share of the GPUs
    samples_per_s: float  # of a training on one device, or on the cores of a small machine
    beside: float  # what a search costs beside the net, in evaluations by the smallest net
    devices: int = 1  # that a training may use
    slots: int = 0
    start_s: float = 15.0

    def world(self, seed: int) -> Strengths:
        """Nets of different sizes."""
        return SizedStrengths(seed, self.beside)

    def cost(self, size: str) -> float:
        return relative_cost(size, self.beside)

    def games_per_s(self, sims: float, size: str) -> float:
        """A search costs what its simulations cost."""
        return self.judged_per_s / (JUDGED_PER_SIM * max(1.0, sims)) / self.cost(size)

    def rows_per_game(self, task: SelfplayTask) -> float:
        """Only full searches are learned from."""
        return 60 * searches_of(task.sims, task.cheap_sims, task.full_share)[1]

    def job_s(self, task: Task, rng: np.random.Generator, cost: float) -> float:
        """Trainings take as long as their samples need."""
        if not isinstance(task, TrainingTask):
            return super().job_s(task, rng, cost)
        checked_s = 2.5e-6 * max(250_000, task.steps * task.batch)
        return 10 + checked_s + self.steps_s(task, cost)

    def steps_s(self, task: TrainingTask, cost: float) -> float:
        return cost * task.steps * task.batch / (self.samples_per_s * min(self.devices, devices_of(task)))

    def matches_s(self, smaller: float, larger: float) -> float:
        """Both matches are played on one device; at equal time both sides cost as much as the smaller net."""
        sims = GAMES * NET_SIMS * smaller + SHORT_GAMES * SHORT_SIMS * (smaller + larger) / 2
        return JUDGED_PER_SIM * sims / (3 * self.samples_per_s)


def mean_sims(task: SelfplayTask) -> float:
    """The simulations of an average search."""
    cheap, full = searches_of(task.sims, task.cheap_sims, task.full_share)
    return full * task.sims + (1 - full) * cheap


def shared_speed(alone_s: float, machines: int, weights: int, link_bytes_s: float) -> float:
    """How many times as fast a run is with helpers; they wait while weights and changes pass through one link."""
    round_s, transfers_s = alone_s / ROUNDS / machines, 1 + 2 * (machines - 1) * 2 * weights / link_bytes_s
    return 1 + (machines - 1) * round_s / (round_s + transfers_s)


SMALL = Learners(judged_per_s=4_400, samples_per_s=2_500, beside=0.3)  # two cores


def gpus(count: int, cores: int, devices: int) -> Learners:
    """So many GPUs on machines with `devices` each; `cores` simulated ones stand for all."""
    return Learners(judged_per_s=135_000 * count / cores, samples_per_s=45_000, beside=10, devices=devices)
