"""The interface through which the search has positions evaluated, with a uniform and a noisy evaluator."""

from dataclasses import dataclass
from typing import Protocol

import numpy as np
import numpy.typing as npt

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game.batch import Int16Array, IntArray, RaggedIds
from ringrift_core.game.board import Board

Float32Array = npt.NDArray[np.float32]
NOT_FINITE = "an evaluation is NaN or infinite; the net that produced it is broken"


@dataclass(frozen=True, slots=True)
class Positions:
    """k positions with at least two legal decisions each: rows of an array of states, and the legal ids.

    The caller may overwrite `states` after the call, so an evaluator must not keep a reference to it.
    """

    board: Board
    players: int
    states: Int16Array  # [many, words], see game/rules/array_layout.py
    rows: IntArray  # [k] indices into `states`; may repeat
    legal: RaggedIds  # k ascending lists of action ids
    threads: int = 1  # that an evaluator may use

    def __len__(self) -> int:
        return len(self.rows)


@dataclass(frozen=True, slots=True)
class Evaluation:
    """Policy and values of k positions."""

    logits: Float32Array  # [legal ids] policy logits, in the order of `Positions.legal`
    values: Float32Array  # [k, players] probability that the seat wins, seat 1 first; rows sum to 1


class Evaluator(Protocol):
    """Evaluates positions. The result for a position must not depend on the others in the call, except by rounding."""

    def evaluate(self, positions: Positions) -> Evaluation:
        """Return policy logits and win probabilities of the positions."""


def check_evaluation(evaluation: Evaluation, legal: RaggedIds, players: int) -> None:
    """Raise InvalidArgumentError unless an evaluation is finite, and fits positions with these legal ids."""
    expected_shapes = (len(legal.ids),), (len(legal.offsets) - 1, players)
    shapes = evaluation.logits.shape, evaluation.values.shape
    if shapes != expected_shapes:
        raise InvalidArgumentError(
            f"the evaluator returned policy and value arrays with shapes {shapes}; expected {expected_shapes}"
        )
    if not (np.isfinite(evaluation.logits).all() and np.isfinite(evaluation.values).all()):
        raise InvalidArgumentError(NOT_FINITE)


def runs_on_gpu(evaluator: Evaluator) -> bool:
    """Whether an evaluator has a `device` other than the CPU."""
    device = getattr(evaluator, "device", None)
    return device is not None and str(device) != "cpu"


class UniformEvaluator:
    """Rates all decisions of a position equally, and all seats as equally likely to win."""

    def evaluate(self, positions: Positions) -> Evaluation:
        """Return equal logits and equal values."""
        return Evaluation(
            np.zeros(len(positions.legal.ids), np.float32),
            np.full((len(positions), positions.players), 1 / positions.players, np.float32),
        )


@dataclass(frozen=True, slots=True)
class NoisyEvaluator:
    """Adds Gaussian noise with standard deviation `sigma` to the policy and value logits of an evaluator."""

    evaluator: Evaluator
    sigma: float
    rng: np.random.Generator

    @property
    def device(self) -> object:
        """The device of the evaluator, if it has one."""
        return getattr(self.evaluator, "device", None)

    def evaluate(self, positions: Positions) -> Evaluation:
        """Evaluate the positions, with new noise each time."""
        evaluation = self.evaluator.evaluate(positions)
        logits = evaluation.logits + self.sigma * self.rng.standard_normal(evaluation.logits.shape, np.float32)
        odds = evaluation.values * np.exp(self.sigma * self.rng.standard_normal(evaluation.values.shape, np.float32))
        return Evaluation(logits, odds / odds.sum(1, keepdims=True))
