"""Varies the opening of a search against people, so that a game that was won once cannot be repeated.

Small losses add up: a third of a point of win probability per decision is most of a player's chances in a long game.
So only the first rounds have an allowance for variety. After them, the player is the one that gauntlets measure.

The terminal, the dashboard and the web game all choose here. Gauntlets, hints and reviews take the best decision.
"""

from collections.abc import Collection, Mapping, Sequence
from statistics import fmean
from typing import NamedTuple

import numpy as np

from ringrift_core.game.board import Board
from ringrift_core.game.notation import Position
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.state_vector import StateVector
from ringrift_core.search.batched_search import BatchedSearch
from ringrift_core.search.kernels.graph_proofs import EFFORT_MAX, LARGE_BOARD_DIVISOR
from ringrift_core.search.win_finder import WIN_CELLS_MAX, can_win_this_turn

CANDIDATES_MAX = 4  # further ones add little variety, and have the largest losses
TARGET_SHARE_MIN = 0.1  # of the best decision's policy target; the value of a decision below that is not trusted
TRUSTED_VISITS = 16  # this many visits replace that share, because a long search favours one of equal decisions


class Allowance(NamedTuple):
    """The win probability that a decision may give up on average, in an even game. It falls linearly to zero."""

    first_round: float
    rounds: int


# By the number of seats. With more opponents, each needs to supply less of the variety.
MULTIPLAYER_ALLOWANCES = {3: Allowance(first_round=0.007, rounds=4), 4: Allowance(first_round=0.005, rounds=2)}
# By seat. A lone opponent must supply all the variety, and often has one clearly best decision for several turns.
# Seat 1 has a random first placement, and seat 2 a lead to spend.
TWO_PLAYER_ALLOWANCES = {1: Allowance(first_round=0.01, rounds=12), 2: Allowance(first_round=0.02, rounds=10)}


class DecisionEstimate(NamedTuple):
    """What a search has found out about one decision of its root."""

    chance: float  # the mover's win probability
    visits: int
    target: float  # the decision's share of the policy target


def choose_varied_decision(
    search: BatchedSearch,
    slot: int,
    state: StateVector,
    rng: np.random.Generator,
    allowed: Collection[int] | None = None,
) -> int:
    """Choose a decision after the search of `state` in `slot`: in the opening a nearly equal one, and later the best.

    If the search's root is restricted, `allowed` must hold its decisions.
    """
    roots = search.roots(np.array([slot]))
    if state[at.TURN] == 1 and is_board_empty(search.board, state):
        return int(rng.choice(list_first_placements(search.board, allowed or roots.legal.ids.tolist())))

    best_decision = int(roots.best[0])
    loss_max = compute_allowed_loss(state)
    if loss_max == 0:
        return best_decision
    branches = search.root_branches(slot)
    if best_decision not in branches:  # the search has ended before it could compare decisions
        return best_decision

    agent = state[at.AGENT + state[at.PLAYER]]
    targets = dict(zip(roots.legal.ids.tolist(), roots.target.tolist(), strict=True))
    estimates = {
        decision: DecisionEstimate(branch.values[agent - 1], branch.visits, targets[decision])
        for decision, branch in branches.items()
    }
    drawn_decision = int(rng.choice(select_candidates(estimates, best_decision, loss_max)))

    # A search verifies only its best decision, so any other one needs the same check here.
    if drawn_decision != best_decision and allows_winning_reply(search.board, state, branches[drawn_decision].line):
        return best_decision
    return drawn_decision


def list_first_placements(board: Board, placements: Collection[int]) -> list[int]:
    """List the placements with the fewest rings, on any cell.

    A policy offers only a few cells, and a game can be forced from there on. The cell matters little, whereas further
    rings cost several points of win probability with two players.
    """
    rings = {placement: board.decode(placement).number for placement in placements}
    fewest = min(rings.values())
    return sorted(placement for placement, count in rings.items() if count == fewest)


def compute_allowed_loss(state: StateVector) -> float:
    """Return the mover's allowance for one decision. It follows from the turn alone, because servers keep no games."""
    seats = int(state[at.SEATS])
    allowance = TWO_PLAYER_ALLOWANCES[int(state[at.PLAYER])] if seats == 2 else MULTIPLAYER_ALLOWANCES[seats]
    finished_rounds = (int(state[at.TURN]) - 1) // seats
    return allowance.first_round * max(0.0, 1 - finished_rounds / allowance.rounds)


def select_candidates(estimates: Mapping[int, DecisionEstimate], best_decision: int, loss_max: float) -> list[int]:
    """List the best decision and its most promising alternatives, so that their mean loss is at most `loss_max`."""
    best = estimates[best_decision]
    # The limit shrinks with the variance of the result, so that a certain win is never traded for a likely one.
    mean_loss_max = loss_max * max(0.0, 4 * best.chance * (1 - best.chance))
    losses = {best_decision: 0.0}
    for decision, estimate in sorted(estimates.items(), key=lambda item: -item[1].target):
        is_trusted = estimate.target >= TARGET_SHARE_MIN * best.target or estimate.visits >= TRUSTED_VISITS
        # A proven loss has no share of the target, and a proven win takes all of it.
        if decision == best_decision or estimate.target == 0 or not is_trusted:
            continue
        loss = max(0.0, best.chance - estimate.chance)
        if len(losses) < CANDIDATES_MAX and fmean([*losses.values(), loss]) <= mean_loss_max:
            losses[decision] = loss
    return list(losses)


def is_board_empty(board: Board, state: StateVector) -> bool:
    """Whether no ring has been placed yet."""
    return not state[at.CODE : at.CODE + board.cell_count].any()


def allows_winning_reply(board: Board, state: StateVector, line: Sequence[int]) -> bool:
    """Whether the opponent who moves after a principal variation's first turn can win at once.

    A line that ends within the turn allows no reply yet. The later decisions of that turn get their own check.
    """
    position = Position(board, state.copy())
    for decision in line:
        position.apply(decision)
        while len(legal := position.legal_decisions()) == 1:
            position.apply(legal[0])
        if not legal:
            return False
        if position.fields[at.PLAYER] != state[at.PLAYER]:
            effort = EFFORT_MAX if board.cell_count <= WIN_CELLS_MAX else EFFORT_MAX // LARGE_BOARD_DIVISOR
            return bool(can_win_this_turn(board, position.fields[at.SEATS], position.state[None], effort)[0])
    return False
