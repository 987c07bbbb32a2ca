"""Nets whose size limits their strength: a larger one learns and plays more slowly, and gets further."""

from functools import cache
from math import exp, log2

from managers.state.tasks import TrainingTask
from ringrift_core.nn.net_size import WEIGHT_BYTES, cost_of, weights_of
from tests.sim.hidden_strengths import FIRST_ELO, Strengths

CEILING_ELO = {"nano": 1900.0, "micro": 2200.0, "small": 2500.0, "base": 2800.0, "large": 3100.0, "huge": 3300.0}
SAMPLES = 20e6  # that bring a net closer to its ceiling by a factor of e
DOUBLED_ELO = 60.0  # worth of twice the simulations


class SizedStrengths(Strengths):
    """All nets of a world, with their sizes."""

    def __init__(self, seed: int, beside: float) -> None:
        """`beside`: what the search costs beside the net, in evaluations by the smallest one."""
        super().__init__(seed)
        self._beside = beside
        self._rivals: dict[tuple, float] = {}  # larger nets that have not won yet, by node, game and size

    def size_bytes(self, name: str, game: str) -> int:
        """Of its file."""
        return WEIGHT_BYTES * weights_of(game, self.size[name])

    def cost_of_size(self, size: str) -> float:
        """The relative cost of a size in the matches of a contest."""
        return relative_cost(size, self._beside)

    def train_rival(self, task: TrainingTask, node: str) -> None:
        """A run beside the loop has ended."""
        key = (node, task.game, task.size)
        self._rivals[key] = learned(task, task.size, self._rivals[key])

    def trained(self, task: TrainingTask, node: str | None = None) -> str:
        """The net that a training makes; of two sizes the one that is stronger at equal time."""
        name = self.name_of(task)
        if name in self.elo:
            return name
        parent = task.parent or ""
        sizes = filter(None, (task.size or self.size[parent], task.rival_size))
        began = {size: self.elo.get(parent, FIRST_ELO) for size in sizes}
        larger = list(began)[1:]
        if larger:  # it has been trained in earlier contests on this node
            began[larger[0]] = max(began[larger[0]], self._rivals.get((node, task.game, larger[0]), 0.0))
        found = {size: learned(task, size, elo, self.worth.get((task.seed, size), 1.0)) for size, elo in began.items()}
        self._rivals |= {(node, task.game, size): found[size] for size in larger}
        self.size[name] = max(found, key=lambda size: found[size] - DOUBLED_ELO * log2(self.cost_of_size(size)))
        self.elo[name] = found[self.size[name]]
        return name


@cache
def relative_cost(size: str, beside: float) -> float:
    """How many times as long everything takes with a net of this size as with the smallest."""
    return (beside + cost_of("hex8_2p", size) / cost_of("hex8_2p", "nano")) / (beside + 1)


def learned(task: TrainingTask, size: str, elo: float, worth: float = 1.0) -> float:
    """The strength of a net after a run."""
    return CEILING_ELO[size] - (CEILING_ELO[size] - elo) * exp(-worth * task.steps * task.batch / SAMPLES)
