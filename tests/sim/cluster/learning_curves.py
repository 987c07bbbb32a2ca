"""Learning curves, and a world whose nets follow one.

A curve is an input that tests the rules for renting and scheduling. None of them predicts real learning.
"""

import csv
from collections.abc import Callable
from dataclasses import dataclass
from math import ceil, log2, sqrt

import numpy as np

from managers.state.records.ladder_ratings import RatingOutcome, RatingTask
from managers.state.records.tasks import GauntletOutcome, GauntletTask, TrainingTask
from ringrift_core.evaluation.confidence_intervals import clopper_pearson
from ringrift_core.evaluation.elo_conversion import elo_to_win_rate, win_rate_after_drop
from ringrift_core.evaluation.matches.significance import count_games, count_wins
from ringrift_core.evaluation.ratings.champion_rating import RatingPlan, rate_champion
from ringrift_core.evaluation.ratings.estimates import BundledNetResult, EloEstimate, StrangerResult
from ringrift_core.evaluation.ratings.strangers import TABLE_FILE, list_strangers
from ringrift_core.game.board_types import LARGE_BOARDS
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.net_cost import WEIGHT_BYTES, count_parameters
from ringrift_core.players.ladder import EXPERT_ELOS, ladder_rungs, list_rated_experts
from ringrift_core.players.names import NET_SIMS
from tests.sim.cluster.hidden_strengths import HiddenStrengths

STRANGER_SHARES: dict[str, list[float]] = {}  # by game: what each stranger wins against the bundled net
for line in csv.DictReader(TABLE_FILE.read_text().splitlines()):
    if line["net"] == list_rated_experts(line["game"])[-1]:
        STRANGER_SHARES.setdefault(line["game"], []).append(int(line["wins"]) / int(line["games"]))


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
    stranger_factor: float = 0.4  # the part of a gain that strangers meet; the mean of the small boards (model card)


def _endless(millions: float) -> float:
    return 40 * sqrt(max(0.0, millions))


def _plateau(millions: float) -> float:
    return min(150.0, 15 * millions)


def _mixed(net: Experience) -> float:
    by_players = {2: _endless(net.millions), 3: _plateau(net.millions), 4: 0.0}
    return by_players[ConfigKey.parse(net.game).players]


def _is_on_large_board(net: Experience) -> bool:
    return ConfigKey.parse(net.game).board_type in LARGE_BOARDS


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
    "one-game": LearningCurve(lambda net: _endless(net.millions) if net.game == "hex8_3p" else 0.0),
    "one-large-game": LearningCurve(lambda net: _endless(net.millions) if net.game == "hexagonal_3p" else 0.0),
    "large-boards": LearningCurve(lambda net: _endless(net.millions) if _is_on_large_board(net) else 0.0),
    "early-loss": LearningCurve(lambda net: _endless(net.millions) - min(200.0, 60 * net.millions)),
    "ancestors-only": LearningCurve(lambda net: min(100.0, 15 * net.millions), stranger_factor=-0.5),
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
        """Draw the games that the shipped code asks for."""
        opponents = {rung.name: EloEstimate(elo=rung.elo, margin=rung.margin) for rung in ladder_rungs(task.game)}
        plan = RatingPlan(
            net=task.model,
            players=ConfigKey.parse(task.game).players,
            opponents=opponents | {link.sha256: link for link in task.links},
            bundled=f"{task.bundled}:{NET_SIMS}",
            baselines={baseline.sha256 or task.bundled: baseline for baseline in task.baselines},
            **task.model_dump(include={"games", "quick", "long_match_games", "stranger_games"}),
        )
        matches = DrawnMatches(task.game, plan, self.elo, self.stranger_elo, self._rng(task.seed, 3))
        strength = rate_champion(plan, matches)
        met = {net: result for net, result in matches.stranger_results.items() if net != task.model}
        return RatingOutcome(**dict(strength), baseline_strangers=met)

    def stranger_elo(self, game: str, net: str) -> float:
        """Return how far above the bundled net a net is in games against strangers."""
        return self.curve.stranger_factor * (self.elo.get(net, EXPERT_ELOS[game]) - EXPERT_ELOS[game])


class DrawnMatches:
    """The matches of one rating, drawn from true strengths."""

    def __init__(self, game, plan: RatingPlan, elos, stranger_elo, rng) -> None:
        self._game = game
        self._plan = plan
        self._elos = elos
        self._stranger_elo = stranger_elo
        self._rng = rng
        self._blocks: dict[str, np.ndarray] = {}
        self.stranger_results: dict[str, StrangerResult] = {}

    @property
    def game_count(self) -> int:
        return sum(count_games(blocks.tolist()) for blocks in self._blocks.values())

    def play_chunk(self, opponent: str, games_max: int) -> list[int]:
        players = self._plan.players
        blocks = self._blocks.setdefault(opponent, np.zeros(players + 1, int))
        opponent_elo = self._elos.get(opponent, self._plan.opponents[opponent].elo)
        share = elo_to_win_rate(self._elos[self._plan.net] - opponent_elo, players)
        wins_by_block = self._rng.binomial(players, share, size=ceil(games_max / players) - blocks.sum())
        blocks += np.bincount(wins_by_block, minlength=players + 1)
        return blocks.tolist()

    def bundled_result(self, opponent: str) -> BundledNetResult:
        blocks = self._blocks[opponent].tolist()
        games = count_games(blocks)
        wins = count_wins(blocks)
        low, high = clopper_pearson(wins, games)
        return BundledNetResult(
            opponent=opponent.partition(":")[0], games=games, wins=wins, share=wins / games, low=low, high=high,
            even_share=1 / self._plan.players,
        )  # fmt: skip

    def play_strangers(self, net: str, games: int) -> StrangerResult:
        """Each stranger is as strong as it was measured to be against the bundled net."""
        before = self.stranger_results.get(net)
        shares = win_rate_after_drop(STRANGER_SHARES[self._game], self._stranger_elo(self._game, net))
        games_each = ceil((games - (before.games if before else 0)) / len(shares))
        self.stranger_results[net] = StrangerResult(
            strangers=list_strangers(self._game),
            games=games_each * len(shares) + (before.games if before else 0),
            wins=int(self._rng.binomial(games_each, shares).sum()) + (before.wins if before else 0),
        )
        return self.stranger_results[net]
