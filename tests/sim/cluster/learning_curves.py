"""Learning curves, and a world whose nets follow one.

A curve is an input that tests the rules for renting and scheduling. None of them predicts real learning.
"""

from collections.abc import Callable
from dataclasses import dataclass
from math import log2, sqrt

import numpy as np

from managers.state.records.ladder_ratings import RatingOutcome, RatingTask
from managers.state.records.tasks import GauntletOutcome, GauntletTask, TrainingTask
from ringrift_core.evaluation.confidence_intervals import clopper_pearson
from ringrift_core.evaluation.elo_conversion import elo_to_win_rate
from ringrift_core.evaluation.matches.significance import count_games, count_wins
from ringrift_core.evaluation.ratings.estimates import BundledNetResult, EloEstimate
from ringrift_core.evaluation.ratings.performance import rate_against_nearest
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.net_cost import WEIGHT_BYTES, count_parameters
from ringrift_core.players.ladder import EXPERT_ELOS, ladder_rungs
from ringrift_core.players.names import NET_SIMS
from tests.sim.cluster.hidden_strengths import HiddenStrengths


@dataclass(frozen=True, slots=True)
class Experience:
    """The samples that a net and its ancestors have trained on in this cluster."""

    game: str
    millions: float = 0.0
    grown_millions: float = 0.0  # the part since the net first grew


@dataclass(frozen=True, slots=True)
class LearningCurve:
    """How strong nets get."""

    gain: Callable[[Experience], float]  # Elo above the bundled net
    noise_elo: float = 0.0  # standard deviation of a single net around the curve
    circular_elo: float = 0.0  # an advantage that a candidate has only in its gauntlet


def _endless(millions: float) -> float:
    return 40 * sqrt(max(0.0, millions))


def _plateau(millions: float) -> float:
    return min(150.0, 15 * millions)


def _mixed(net: Experience) -> float:
    by_players = {2: _endless(net.millions), 3: _plateau(net.millions), 4: 0.0}
    return by_players[ConfigKey.parse(net.game).players]


CURVES = {
    "flat": LearningCurve(lambda _net: 0.0),
    "plateau": LearningCurve(lambda net: _plateau(net.millions)),
    "after-growth": LearningCurve(lambda net: _plateau(net.grown_millions)),
    "endless": LearningCurve(lambda net: _endless(net.millions)),
    "slow": LearningCurve(lambda net: 50 * log2(1 + net.millions / 4)),
    "late": LearningCurve(lambda net: _endless(net.millions - 20)),
    "noise": LearningCurve(lambda _net: 0.0, noise_elo=20),
    "circles": LearningCurve(lambda _net: 0.0, circular_elo=50),
    "mixed": LearningCurve(_mixed),
}


class CurveStrengths(HiddenStrengths):
    """Nets that have sizes and follow a curve. Their ratings have the errors of real ones."""

    def __init__(self, seed: int, curve: LearningCurve) -> None:
        super().__init__(seed)
        self.curve = curve
        self.experience: dict[str, Experience] = {}  # by net

    def size_bytes(self, name: str, game: str) -> int:
        return WEIGHT_BYTES * count_parameters(game, self.net_size(name))

    def trained(self, task: TrainingTask) -> str:
        name = self.name_of(task)
        self.record_training(name, task)
        return name

    def record_training(self, name: str, task: TrainingTask) -> None:
        """Give the net that a run has made its size and its strength."""
        parent_size = self.net_size(task.parent)
        self.size[name] = task.size or parent_size

        before = self.experience.get(task.parent, Experience(task.game))
        millions = task.steps * task.batch / 1e6
        has_grown = before.grown_millions > 0 or self.size[name] != parent_size
        grown_millions = before.grown_millions + millions if has_grown else 0.0
        self.experience[name] = Experience(task.game, before.millions + millions, grown_millions)

        noise = float(self._rng(task.seed).normal(0, self.curve.noise_elo))
        self.elo[name] = EXPERT_ELOS[task.game] + self.curve.gain(self.experience[name]) + noise

    def gauntlet(self, task: GauntletTask) -> GauntletOutcome:
        true_elo = self.elo[task.candidate]
        self.elo[task.candidate] = true_elo + self.curve.circular_elo
        outcome = super().gauntlet(task)
        self.elo[task.candidate] = true_elo
        return outcome

    def rating(self, task: RatingTask) -> RatingOutcome:
        """Draw games against the ladder and the links, and rate them with the shipped code."""
        players = ConfigKey.parse(task.game).players
        rng = self._rng(task.seed, 3)
        opponents = {rung.name: EloEstimate(elo=rung.elo, margin=rung.margin) for rung in ladder_rungs(task.game)}
        opponents |= {link.sha256: link for link in task.links}
        matches: dict[str, list[int]] = {}

        def play(opponent: str) -> list[int]:
            opponent_elo = self.elo.get(opponent, opponents[opponent].elo)
            share = elo_to_win_rate(self.elo[task.model] - opponent_elo, players)
            wins_by_block = rng.binomial(players, share, size=-(-task.games // players))
            matches[opponent] = np.bincount(wins_by_block, minlength=players + 1).tolist()
            return matches[opponent]

        bundled = f"{task.bundled}:{NET_SIMS}"
        estimate = rate_against_nearest(opponents, bundled, task.games, play, quick=task.quick)
        games = count_games(matches[bundled])
        wins = count_wins(matches[bundled])
        low, high = clopper_pearson(wins, games)
        direct = BundledNetResult(
            opponent=task.bundled, games=games, wins=wins, share=wins / games, low=low, high=high,
            even_share=1 / players,
        )  # fmt: skip
        return RatingOutcome(**estimate.model_dump(), games=games * len(matches), vs_bundled=direct)
