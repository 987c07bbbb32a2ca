"""PolicySamplingPlayer: samples from a net's policy without a search, so it may play a move that only looks good.

It does not look ahead, so it misses threats, and it never plays a decision that the net rules out.
"""

from math import log

import numpy as np

from ringrift_core.game.batch import GameBatch, IntArray, RaggedIds
from ringrift_core.players.baselines import Player, argmax_legal_ids, to_evaluator_input
from ringrift_core.players.difficulty_levels import LEVEL_SEARCH, DifficultyLevel
from ringrift_core.players.names import LEVEL_PREFIX
from ringrift_core.players.search_player import SearchPlayer
from ringrift_core.search.evaluator import Evaluator, Float32Array
from ringrift_core.search.settings import default_settings

PLAUSIBLE_PRIOR_MIN = 0.002  # a decision is ruled out if its prior is below this share of the highest one


class PolicySamplingPlayer:
    """Samples decisions from the plausible part of an evaluator's policy."""

    def __init__(self, name: str, evaluator: Evaluator, temperature: float, rng: np.random.Generator) -> None:
        self.name = name
        self._evaluator = evaluator
        self._temperature = temperature
        self._rng = rng

    def choose(self, batch: GameBatch, rows: IntArray) -> IntArray:
        """Sample a plausible decision for each game."""
        positions = to_evaluator_input(batch, rows)
        logits = self._evaluator.evaluate(positions).logits
        return sample_plausible(positions.legal, logits, self._temperature, self._rng)


def create_level_player(level: DifficultyLevel, expert: Evaluator, rng: np.random.Generator) -> Player:
    """Create the player of a level, given the expert's net for its game."""
    name = f"{LEVEL_PREFIX}{level.name}"
    if level.sims:
        return SearchPlayer(name, expert, level.sims, rng, default_settings(LEVEL_SEARCH))
    return PolicySamplingPlayer(name, expert, level.temperature, rng)


def sample_plausible(legal: RaggedIds, logits: Float32Array, temperature: float, rng: np.random.Generator) -> IntArray:
    """Sample a plausible id from each list by softmax(logits / temperature). Temperature 0 takes the best."""
    best_logits = np.repeat(np.maximum.reduceat(logits, legal.offsets[:-1]), np.diff(legal.offsets))
    noisy_logits = logits + temperature * rng.gumbel(size=len(logits))  # the Gumbel-max trick
    is_plausible = logits >= best_logits + log(PLAUSIBLE_PRIOR_MIN)
    return argmax_legal_ids(legal, np.where(is_plausible, noisy_logits, -np.inf).astype(np.float32), rng)
