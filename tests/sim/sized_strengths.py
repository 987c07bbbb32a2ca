"""Nets whose size limits their strength: a larger one learns and plays more slowly, and gets further."""

from collections.abc import Callable
from math import exp, log2

from managers.state.tasks import TrainingTask
from ringrift_core.evaluation.equal_time import required_share
from ringrift_core.evaluation.odds import share_of_elo
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.contest import GAMES
from ringrift_core.nn.net_size import WEIGHT_BYTES, weights_of
from tests.sim.hidden_strengths import FIRST_ELO, Strengths

CEILING_ELO = {"nano": 1900.0, "micro": 2200.0, "small": 2500.0, "base": 2800.0, "large": 3100.0, "huge": 3300.0}
SAMPLES = 20e6  # that bring a net closer to its ceiling by a factor of e
DOUBLED_ELO = 60.0  # worth of twice the simulations


class SizedStrengths(Strengths):
    """All nets of a world, with their sizes."""

    def __init__(self, seed: int, position_s: Callable[[str], float]) -> None:
        """`position_s` gives the cost of each size in a contest."""
        super().__init__(seed)
        self._position_s = position_s
        self._rivals: dict[tuple, float] = {}  # larger nets that have not won yet, by node, game and size

    def size_bytes(self, name: str, game: str) -> int:
        """Of its file."""
        return WEIGHT_BYTES * weights_of(game, self.size[name])

    def _wins_contest(self, task: TrainingTask, elo: dict[str, float]) -> bool:
        """Whether the larger of two sizes wins enough games at equal time."""
        (smaller, larger), players = elo, ConfigKey.parse(task.game).players
        handicap = DOUBLED_ELO * log2(self._position_s(larger) / self._position_s(smaller))
        wins = self._rng(task.seed, 3).binomial(GAMES, share_of_elo(elo[larger] - elo[smaller] - handicap, players))
        return wins / GAMES >= required_share(players, GAMES)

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
        self.size[name] = larger[0] if larger and self._wins_contest(task, found) else next(iter(found))
        self.elo[name] = found[self.size[name]]
        return name


def learned(task: TrainingTask, size: str, elo: float, worth: float = 1.0) -> float:
    """The strength of a net after a run."""
    return CEILING_ELO[size] - (CEILING_ELO[size] - elo) * exp(-worth * task.steps * task.batch / SAMPLES)
