"""Varies the decisions of a search against people, so that a game that was won once cannot be repeated.

The terminal, the dashboard and the web game all choose here. Matches, hints and reviews take the best decision.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace
from math import sqrt
from typing import NamedTuple

import numpy as np

from ringrift_core.game.board import Board
from ringrift_core.game.notation import Position
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.state_vector import StateVector
from ringrift_core.search.batched_search import BatchedSearch
from ringrift_core.search.kernels.graph_proofs import EFFORT_MAX, LARGE_BOARD_DIVISOR
from ringrift_core.search.settings import AnySettings, PuctSettings
from ringrift_core.search.win_finder import WIN_CELLS_MAX, can_win_this_turn

CHANCE_LOSS_MAX = 0.02  # the win probability that a decision may give up in an even game
VALUE_NOISE = 0.1  # the assumed error of a win probability that rests on one visit
SUPPORT_SHARE_MIN = 0.1  # a decision needs this share of the best decision's visits, and of its policy target
TRUSTED_VISITS = 16  # this many visits replace those shares, because a long search favours one of equal decisions
FIRST_REPLY_CHANCE_MIN = 0.55  # with two players, any first reply that keeps this win probability may be drawn
ROOT_WIDTH_MIN = 0.125  # with the default width, a short search often visits only one decision


class DecisionEstimate(NamedTuple):
    """What a search has found out about one decision of its root."""

    chance: float  # the mover's win probability
    visits: int
    target: float  # the decision's share of the policy target


def widen_root(settings: AnySettings) -> AnySettings:
    """Adapt a search's settings so that it has alternatives to choose from. Version 1 always visits several."""
    if isinstance(settings, PuctSettings):
        return replace(settings, root_width=max(settings.root_width, ROOT_WIDTH_MIN))
    return settings


def choose_varied_decision(
    search: BatchedSearch,
    slot: int,
    state: StateVector,
    rng: np.random.Generator,
    allowed: Collection[int] | None = None,
) -> int:
    """Draw one of the decisions that the finished search of `state` in `slot` rates nearly as high as its best one.

    If the search's root is restricted, `allowed` must hold its decisions.
    """
    roots = search.roots(np.array([slot]))
    # First placements differ little in value, but a policy offers only a few, and a game can be forced from there on.
    if is_board_empty(search.board, state):
        return int(rng.choice(sorted(allowed or roots.legal.ids.tolist())))

    best_decision = int(roots.best[0])
    branches = search.root_branches(slot)
    if best_decision not in branches:  # the search has ended before it could compare decisions
        return best_decision

    agent = state[at.AGENT + state[at.PLAYER]]
    targets = dict(zip(roots.legal.ids.tolist(), roots.target.tolist(), strict=True))
    estimates = {
        decision: DecisionEstimate(branch.values[agent - 1], branch.visits, targets[decision])
        for decision, branch in branches.items()
    }
    candidates = {decision for decision in branches if is_nearly_equal(estimates[decision], estimates[best_decision])}
    # Seat 2 often has one clearly best decision for several turns, so it spends some of its lead on variety.
    is_first_reply = (state[at.SEATS], state[at.TURN], state[at.PHASE]) == (2, 2, at.PLACEMENT)
    if is_first_reply and estimates[best_decision].chance < 1:
        candidates |= {decision for decision in branches if estimates[decision].chance >= FIRST_REPLY_CHANCE_MIN}
    drawn_decision = int(rng.choice(sorted(candidates)))

    # A search verifies only its best decision, so any other one needs the same check here.
    if drawn_decision != best_decision and allows_winning_reply(search.board, state, branches[drawn_decision].line):
        return best_decision
    return drawn_decision


def is_board_empty(board: Board, state: StateVector) -> bool:
    """Whether no ring has been placed yet."""
    return not state[at.CODE : at.CODE + board.cell_count].any()


def is_nearly_equal(estimate: DecisionEstimate, best: DecisionEstimate) -> bool:
    """Whether a decision is about as good as the best one, and has been searched enough to trust that."""
    if estimate.target == 0 and best.target > 0:  # a proven win takes the whole target
        return False
    is_minor = estimate.visits < SUPPORT_SHARE_MIN * best.visits or estimate.target < SUPPORT_SHARE_MIN * best.target
    if is_minor and estimate.visits < TRUSTED_VISITS:
        return False

    # A short search cannot tell close values apart, so the standard error widens the margin.
    margin = CHANCE_LOSS_MAX + VALUE_NOISE / sqrt(max(1, best.visits))
    # The margin shrinks with the variance of the result, so that a certain win is never traded for a likely one.
    variance = max(0.0, 4 * best.chance * (1 - best.chance))
    return estimate.chance >= best.chance - margin * variance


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
