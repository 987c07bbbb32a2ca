"""Nets whose size limits their strength: a larger one learns and plays more slowly, and gets further.

The law is fitted to real runs up to the size `nano` (`benchmarks.scaling`), so all larger sizes are extrapolated.
"""

import json
from collections.abc import Callable
from dataclasses import replace
from math import inf, log2
from pathlib import Path

from benchmarks.scaling_law import ScalingLaw
from managers.state.records.tasks import TrainingTask
from ringrift_core.evaluation.elo_conversion import elo_to_win_rate
from ringrift_core.evaluation.matches.size_comparison import significant_win_rate
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.contest import MATCH_GAMES_MAX
from ringrift_core.nn.net_cost import WEIGHT_BYTES, count_parameters
from tests.sim.cluster.hidden_strengths import HiddenStrengths

REPORT = json.loads((Path(__file__).parents[3] / "docs/learning/hex8_2p-scaling.json").read_text())
EXPERT_ELO = 2290  # in this simulated world, whose figures are reported as distances from it
ZERO_ELO = EXPERT_ELO - next(net["elo"] for net in REPORT["nets"] if net["core_minutes"] is None)
FITTED = ScalingLaw(**REPORT["law"])
# With the fitted slope nets hardly grow. A steeper one shows whether a cluster grows them where that pays.
STEEP = replace(FITTED, size_slope=2 * FITTED.size_slope)
LAWS = {"fitted": FITTED, "steep": STEEP}
DOUBLED_ELO = 105.0  # worth of twice the simulations: four times as many win 77 % (docs/measurements.md#search)


class SizedStrengths(HiddenStrengths):
    """All nets of a world, with their sizes."""

    def __init__(self, seed: int, position_s: Callable[[str], float], law: ScalingLaw) -> None:
        """`position_s` gives the cost of each size in a contest."""
        super().__init__(seed)
        self._position_s, self._law = position_s, law
        self._rivals: dict[tuple, float] = {}  # larger nets that have not won yet, by node, game and size

    def size_bytes(self, name: str, game: str) -> int:
        """Of its file."""
        return WEIGHT_BYTES * count_parameters(game, self.size[name])

    def _wins_contest(self, task: TrainingTask, elo: dict[str, float]) -> bool:
        """Whether the larger of two sizes wins enough games at equal time."""
        (smaller, larger), players = elo, ConfigKey.parse(task.game).players
        handicap = DOUBLED_ELO * log2(self._position_s(larger) / self._position_s(smaller))
        wins = self._rng(task.seed, 3).binomial(
            MATCH_GAMES_MAX, elo_to_win_rate(elo[larger] - elo[smaller] - handicap, players)
        )
        return wins / MATCH_GAMES_MAX >= significant_win_rate(players, MATCH_GAMES_MAX)

    def train_rival(self, task: TrainingTask, node: str) -> None:
        """A run beside the loop has ended."""
        key = (node, task.game, task.size)
        self._rivals[key] = self._learn(task, task.size, self._rivals[key])

    def trained(self, task: TrainingTask, node: str | None = None) -> str:
        """The net that a training makes; of two sizes the one that is stronger at equal time."""
        name = self.name_of(task)
        if name in self.elo:
            return name
        parent = task.parent or ""
        sizes = filter(None, (task.size or self.size[parent], task.rival_size))
        began = {size: self.elo.get(parent, -inf) for size in sizes}
        larger = list(began)[1:]
        if larger:  # it has been trained in earlier contests on this node
            began[larger[0]] = max(began[larger[0]], self._rivals.get((node, task.game, larger[0]), 0.0))
        found = {size: self._learn(task, size, elo) for size, elo in began.items()}
        self._rivals |= {(node, task.game, size): found[size] for size in larger}
        self.size[name] = larger[0] if larger and self._wins_contest(task, found) else next(iter(found))
        self.elo[name] = found[self.size[name]]
        return name

    def _learn(self, task: TrainingTask, size: str, elo: float) -> float:
        """The Elo after a run; a net that has grown continues like one of its new size with the same Elo."""
        before = self._law.samples_to_reach(size, elo - ZERO_ELO)
        samples = self.worth.get((task.seed, size), 1.0) * task.steps * task.batch
        return max(elo, ZERO_ELO + self._law.elo(size, before + samples))
