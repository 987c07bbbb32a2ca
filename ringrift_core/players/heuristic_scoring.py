"""Scores positions and decisions for heuristic-v1 and the greedy player (docs/design/players.md).

Both look one ply ahead with the same kernel and different weights. heuristic-v1 is frozen: it defines Elo 1200 in
gauntlets, so its weights and kernels must not change. HEURISTIC_V1_DIGEST (names.py) is a hash of its behaviour, which
tests/unit/players/test_heuristic_scoring.py recomputes.
"""

from dataclasses import dataclass
from math import sqrt

import numpy as np
import numpy.typing as npt

from ringrift_core.game.batch import IntArray
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules import jit
from ringrift_core.game.state_vector import scratch_length
from ringrift_core.players.kernels import lookahead
from ringrift_core.players.kernels import position_score as features
from ringrift_core.search.evaluator import Evaluation, Positions


@dataclass(frozen=True, slots=True)
class FeatureWeights:
    """Feature weights, separate for two players and for more, because with more players most regions can be claimed."""

    by_feature: dict[int, tuple[int, int]]  # feature index -> (weight for two players, for more); missing weights are 0

    def to_array(self, players: int) -> IntArray:
        """The weights as the kernels take them, [features]."""
        column = 0 if players == 2 else 1
        return np.array([self.by_feature.get(index, (0, 0))[column] for index in range(features.WEIGHTS)], np.int64)


GREEDY = FeatureWeights(
    {
        features.ELIMINATED: (10, 10),
        features.TERRITORY: (5, 5),
        features.CAP: (1, 1),
    }
)
"""Counts material only: eliminated rings, territory and caps."""

# Set by hand, then tuned by hill climbing on square8 and hex8: a mutation of some weights was kept if it won more games
# from new openings against random and greedy players and against the previous weights. The large boards were not used.
HEURISTIC_V1 = FeatureWeights(
    {
        features.ELIMINATED: (104, 5),
        features.ELIMINATED_NEAR: (111, 12),
        features.TERRITORY: (39, 27),
        features.TERRITORY_NEAR: (31, 11),
        features.MARKER: (3, 12),
        features.PAIR: (2, 6),
        features.TRIPLE: (3, -7),
        features.STACK: (43, 50),
        features.CAP: (9, 3),
        features.HEIGHT: (6, 0),
        features.HAND: (11, 20),
        features.BURIED: (2, 0),
        features.OPEN_RAY: (8, 2),
        features.HIT_NEXT: (18, 110),
        features.HIT_LATER: (5, 1),
        features.STUCK: (-13, -9),
        features.LAST_ROUND: (4, 93),
        features.BARE: (-30, -21),
        features.FROZEN: (-140, -485),
        features.CLAIM_NEXT: (31, 20),
        features.CLAIM_LATER: (8, 8),
        features.WALLS: (4, 2),
        features.SNARE_NEXT: (650, 650),
        features.SNARE_LATER: (18, 300),
        features.NEAR_NEXT: (174, 174),
        features.NEAR_LATER: (81, 131),
        features.CUT_NEXT: (0, 60),
    }
)

# Softmax temperatures, in units of score, chosen for the strength of the search (docs/design/players.md): with a lower
# value temperature the search overrides the policy too early, with a higher one never.
VALUE_TEMPERATURE = 250
RINGS_OF_TEMPERATURE = 18  # rings per player for which VALUE_TEMPERATURE holds: scores grow with the number of rings
POLICY_TEMPERATURE = 150
LOGIT_MIN = -12.0  # keeps logits finite, as the search needs: a losing decision has a probability of some millionths
GAIN_MAX = 20_000  # limits the gain in score that counts for the value of a position; an immediate win reaches it


@dataclass(frozen=True, slots=True)
class HeuristicScores:
    """Integer scores of k positions and of their legal decisions."""

    scores: IntArray  # [legal ids] each decision's score for the deciding agent, in the order of `Positions.legal`
    values: IntArray  # [k, players] the position's score for each seat


def score_positions(weights: FeatureWeights, positions: Positions) -> HeuristicScores:
    """Score positions and each of their legal decisions."""
    ids = positions.legal.ids
    scores = np.zeros(len(ids), np.int64)
    values = np.zeros((len(positions), 4), np.int64)
    board = positions.board
    states = np.require(positions.states, np.int16, ("C", "W"))
    table = weights.to_array(positions.players)
    lookahead.score_decisions(
        jit.as_kernel_arg(board.flat),
        jit.as_kernel_arg(states),
        jit.as_kernel_arg(positions.rows),
        jit.as_kernel_arg(table),
        jit.as_kernel_arg(np.zeros(scratch_length(board), np.int16)),  # scratch
        jit.as_kernel_arg(np.zeros(states.shape[1], np.int16)),  # trial
        jit.as_kernel_arg(np.zeros(board.actions.size, np.uint16)),  # out
        jit.as_kernel_arg(ids),
        jit.as_kernel_arg(positions.legal.offsets),
        jit.as_kernel_arg(scores),
        jit.as_kernel_arg(values),
        jit.as_kernel_arg(np.zeros((3, 4), np.int64)),  # sums
    )
    return HeuristicScores(scores, values[:, : positions.players])


class HeuristicEvaluator:
    """heuristic-v1 as an evaluator for the search: turns its scores into probabilities with fixed temperatures."""

    def evaluate(self, positions: Positions) -> Evaluation:
        """Return logits from the decisions' scores, and values from the seats' scores after the best decision."""
        heuristic_scores = score_positions(HEURISTIC_V1, positions)
        scores = heuristic_scores.scores.astype(np.float64)
        best_scores = np.maximum.reduceat(scores, positions.legal.offsets[:-1]) if len(positions) else scores
        logits = (scores - np.repeat(best_scores, np.diff(positions.legal.offsets))) / POLICY_TEMPERATURE

        # The values are a softmax over the seats.
        rings = positions.board.shape.rings_per_player
        temperature = VALUE_TEMPERATURE * sqrt(rings / RINGS_OF_TEMPERATURE)
        seat_values = values_after_best_move(positions, heuristic_scores.values, best_scores) / temperature
        odds = np.exp(seat_values - seat_values.max(axis=1, keepdims=True)) if len(positions) else seat_values
        values = odds / odds.sum(axis=1, keepdims=True)
        return Evaluation(np.maximum(logits, LOGIT_MIN).astype(np.float32), values.astype(np.float32))


def values_after_best_move(
    positions: Positions, values: IntArray, highest: npt.NDArray[np.float64]
) -> npt.NDArray[np.float64]:
    """Return the seats' scores [k, players], with the gain of the best decision added to the mover's.

    The score of a decision is twice the mover's value minus the best and the mean value of its opponents
    (kernels/lookahead.py), so half of the gain in score is added to the mover's value.
    """
    seat_values = values.astype(np.float64)
    rows = np.arange(len(seat_values))
    mover = positions.states[positions.rows, at.PLAYER].astype(np.int64) - 1

    # Score the present position in the same way as a decision.
    opponents = seat_values.copy()
    opponents[rows, mover] = 0
    opponent_mean = opponents.sum(axis=1) / (positions.players - 1)
    opponents[rows, mover] = -np.inf
    current_score = 2 * seat_values[rows, mover] - opponents.max(axis=1, initial=-np.inf) - opponent_mean
    seat_values[rows, mover] += np.clip(highest - current_score, -GAIN_MAX, GAIN_MAX) / 2
    return seat_values
