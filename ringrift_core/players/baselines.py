"""The `Player` protocol, and the players that look at most one ply ahead.

A player chooses for many games at once. All its randomness comes from the generator that its constructor gets, so a
match can be replayed.
"""

from typing import Protocol

import numpy as np
import numpy.typing as npt

from ringrift_core.game.batch import GameBatch, IntArray, RaggedIds
from ringrift_core.game.rules import array_layout as at
from ringrift_core.players.heuristic_scoring import GREEDY, HEURISTIC_V1, FeatureWeights, score_positions
from ringrift_core.search.evaluator import Evaluator, Positions


class Player(Protocol):
    """Chooses decisions, for any seat."""

    name: str

    def choose(self, batch: GameBatch, rows: IntArray) -> IntArray:
        """Return one legal action id for each game in `rows` [k]; each must have at least two legal decisions."""


class RandomPlayer:
    """Chooses uniformly among the legal decisions."""

    name = "random"

    def __init__(self, rng: np.random.Generator) -> None:
        self._rng = rng

    def choose(self, batch: GameBatch, rows: IntArray) -> IntArray:
        """Choose a random legal decision for each game."""
        return pick_random_legal_ids(batch.legal(rows), self._rng)


class OnePlyPlayer:
    """Chooses the decision with the highest score after one ply, given feature weights; breaks ties at random."""

    def __init__(self, name: str, weights: FeatureWeights, rng: np.random.Generator, epsilon: float = 0.0) -> None:
        """Create a player that chooses uniformly at random in the share `epsilon` of its decisions."""
        self.name = name
        self._weights = weights
        self._rng = rng
        self._epsilon = epsilon

    def choose(self, batch: GameBatch, rows: IntArray) -> IntArray:
        """Choose the decision with the highest score in each game."""
        positions = to_evaluator_input(batch, rows)
        decisions = argmax_legal_ids(positions.legal, score_positions(self._weights, positions).scores, self._rng)
        if self._epsilon > 0.0:
            is_random = self._rng.random(len(rows)) < self._epsilon
            decisions = np.where(is_random, pick_random_legal_ids(positions.legal, self._rng), decisions)
        return decisions


class HeuristicPlayer(OnePlyPlayer):
    """The heuristic-v1 player, whose Elo is 1200 by definition."""

    def __init__(self, rng: np.random.Generator, epsilon: float = 0.0) -> None:
        super().__init__("heuristic-v1", HEURISTIC_V1, rng, epsilon)


class EpsilonGreedyPlayer(OnePlyPlayer):
    """heuristic-v1 with a share of random decisions, for people who are learning the game."""

    def __init__(self, name: str, mistakes: float, rng: np.random.Generator) -> None:
        super().__init__(name, HEURISTIC_V1, rng, mistakes)


class GreedyPlayer(OnePlyPlayer):
    """Maximises eliminations, territory and caps after one ply; a baseline between random and heuristic-v1."""

    def __init__(self, rng: np.random.Generator) -> None:
        super().__init__("greedy", GREEDY, rng)


class ArgmaxPolicyPlayer:
    """Chooses the decision with the highest policy logit of an evaluator, without search."""

    def __init__(self, name: str, evaluator: Evaluator, rng: np.random.Generator, drawn_turns: int = 0) -> None:
        """Create a player that samples from the policy in the first `drawn_turns` turns of a game."""
        self.name = name
        self._evaluator = evaluator
        self._rng = rng
        self._drawn_turns = drawn_turns

    def choose(self, batch: GameBatch, rows: IntArray) -> IntArray:
        """Choose the decision with the highest logit in each game."""
        positions = to_evaluator_input(batch, rows)
        logits = self._evaluator.evaluate(positions).logits
        if self._drawn_turns:
            is_early = np.repeat(is_in_first_turns(batch, rows, self._drawn_turns), np.diff(positions.legal.offsets))
            noise = self._rng.gumbel(size=len(logits)).astype(np.float32)
            # The Gumbel-max trick: the argmax of logits + noise is a sample of the softmax.
            logits = logits + np.where(is_early, noise, np.float32(0))
        return argmax_legal_ids(positions.legal, logits, self._rng)


def is_in_first_turns(batch: GameBatch, rows: IntArray, turns: int) -> npt.NDArray[np.bool_]:
    """Which games are in one of their first `turns` turns, [k]."""
    is_early: npt.NDArray[np.bool_] = batch.states[rows, at.TURN] <= turns
    return is_early


def to_evaluator_input(batch: GameBatch, rows: IntArray) -> Positions:
    """Convert the games in `rows` to the input of an evaluator."""
    states = batch.states[rows]
    return Positions(batch.board, batch.variant.players, states, np.arange(len(rows)), batch.legal(rows))


def pick_random_legal_ids(legal: RaggedIds, rng: np.random.Generator) -> IntArray:
    """Pick one id from each list, uniformly at random."""
    decisions: IntArray = legal.ids[legal.offsets[:-1] + rng.integers(np.diff(legal.offsets))].astype(np.int64)
    return decisions


def argmax_legal_ids(
    legal: RaggedIds, scores: npt.NDArray[np.int64] | npt.NDArray[np.float32], rng: np.random.Generator
) -> IntArray:
    """Pick the id with the highest score from each list, breaking ties at random. No list may be empty."""
    starts = legal.offsets[:-1]
    sizes = np.diff(legal.offsets)
    is_highest = scores == np.repeat(np.maximum.reduceat(scores, starts), sizes)

    # Give each of the best ids a random number, and take the largest number in each list.
    draws = np.where(is_highest, rng.random(len(scores)), -1.0)
    best_indices = np.flatnonzero(draws == np.repeat(np.maximum.reduceat(draws, starts), sizes))
    # several ids of one list can have the same random number: the first one is taken
    return legal.ids[best_indices[np.searchsorted(best_indices, starts)]].astype(np.int64)
