"""ReplyCheck: finds the decisions after which a turn can end without giving the next player a win in one turn.

The search checks replies too, but with an effort that follows its simulations. A deadline skips that
check, and on the large boards it rarely gets past the first few placements.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import cache
from itertools import compress, islice

import numpy as np
import numpy.typing as npt

from ringrift_core.game.actions import ActionKind
from ringrift_core.game.board import Board
from ringrift_core.game.notation import Position
from ringrift_core.game.rules import array_layout as at
from ringrift_core.search.kernels.graph_proofs import EFFORT_MAX
from ringrift_core.search.win_finder import WIN_CELLS_MAX, can_win_this_turn
from ringrift_core.serving.web_game.request_schemas import WebCallerKind
from ringrift_core.serving.web_game.safe_moves import explore_claims, list_accepted_moves

SAFE_DECISIONS_MAX = 8  # a search chooses among this many defences
DECISION_SHARE = 1 / 8  # of the check's effort; the chains of captures after one decision could use all of it
# The solver's effort on a large board, which limits only chains of captures: after each placement, and after all.
PLACEMENT_EFFORT_MAX = 256
TURN_EFFORT = 1 << 15
THREATS_MAX = 4  # winning placements that are remembered


class ReplyCheck:
    """Checks the decisions of one position."""

    def __init__(self, position: Position, caller: WebCallerKind, solves_max: int, is_late: Callable[[], bool]) -> None:
        """Create a check that stops after `solves_max` solved positions, or when it is late."""
        self._position = Position(position.board, position.state.copy())
        self._caller = caller
        self._agent = position.fields[at.AGENT + position.fields[at.PLAYER]]
        self._solves_left = solves_max
        self._decision_solves_max = DECISION_SHARE * solves_max
        self._is_late = is_late
        self._threats: list[int] = []  # placements that have won, the latest first; most turns leave them in place
        self.is_cut_short = False  # whether it ran out of time

    def list_safe(self, decisions: Iterable[int]) -> list[int]:
        """List the first decisions that are safe."""
        return list(islice(filter(self.is_safe, decisions), SAFE_DECISIONS_MAX))

    def is_safe(self, decision: int, continuation: Sequence[int] = ()) -> bool:
        """Whether a safe end of the turn was found after a decision. The `continuation` is tried first."""
        reserved_solves = max(0, self._solves_left - self._decision_solves_max)
        return self._has_safe_ending(decision, continuation, reserved_solves)

    def _has_safe_ending(self, decision: int, continuation: Sequence[int], reserved_solves: float) -> bool:
        """Search depth first, and give up when only `reserved_solves` are left, which later decisions need."""
        self.is_cut_short = self.is_cut_short or self._is_late()
        if self.is_cut_short or self._solves_left <= reserved_solves:
            return False
        position = self._position
        saved_state = position.state.copy()
        position.apply(decision)
        while not _has_turn_ended(position) and len(legal := position.legal_decisions()) == 1:
            position.apply(legal[0])

        if _has_turn_ended(position):
            is_safe = self._is_ending_safe(position)
        elif self._caller is WebCallerKind.SERVER and position.fields[at.PHASE] >= at.LINES:
            is_safe = all(map(self._is_ending_safe, explore_claims(position).endings))  # the game chooses the claims
        else:
            moves = list_accepted_moves(position, self._caller) or legal
            moves.sort(key=lambda move: move not in continuation[:1])
            is_safe = any(self._has_safe_ending(move, continuation[1:], reserved_solves) for move in moves)
        position.state[:] = saved_state
        return is_safe

    def _is_ending_safe(self, ending: Position) -> bool:
        fields = ending.fields
        self._solves_left -= 1
        if fields[at.REASON]:
            return fields[at.AGENT + fields[at.WINNER]] == self._agent
        if ending.board.cell_count <= WIN_CELLS_MAX:
            return not can_win_this_turn(ending.board, fields[at.SEATS], ending.state[None], EFFORT_MAX)[0]

        if self._threats:
            legal = ending.legal_decisions()
            if any(threat in legal and select_winning_placements(ending, [threat]) for threat in self._threats):
                return False
        placements = list_relevant_placements(ending)
        self._solves_left -= len(placements)
        wins = select_winning_placements(ending, placements)
        self._threats = [*wins[:1], *self._threats][:THREATS_MAX]
        return not wins


def list_relevant_placements(position: Position) -> list[int]:
    """List the decisions that start a turn, without the swap and without placements in the open.

    A stack in the open can make no move that it could not make from further back on the same line: from the edge, or
    from beside something on the board. Only its marker differs, and in the open that rarely closes a wall.
    """
    board = position.board
    is_occupied = position.state[at.CODE : at.CODE + board.cell_count] != at.EMPTY
    is_edge = (board.neighbours >= board.cell_count).any(axis=1)
    is_relevant = build_nearby_cells(board, steps_max=1)[is_occupied | is_edge].any(axis=0).tolist()
    first_special = board.actions.first[ActionKind.SPECIAL]
    return [
        decision
        for decision in position.legal_decisions()
        if (
            is_relevant[decision // at.PLACE_MAX]
            if decision < first_special
            else decision - first_special != at.SWAP_SIDES
        )
    ]


def select_winning_placements(position: Position, placements: Sequence[int]) -> list[int]:
    """Return those of a turn's first decisions after which the solver finds a win within that turn."""
    start = position.state.copy()
    states = np.empty((len(placements), len(start)), np.int16)
    for state, placement in zip(states, placements, strict=True):
        position.apply(placement)
        state[:] = position.state
        position.state[:] = start
    effort = min(PLACEMENT_EFFORT_MAX, TURN_EFFORT // max(1, len(placements)))
    return list(compress(placements, can_win_this_turn(position.board, position.fields[at.SEATS], states, effort)))


def _has_turn_ended(position: Position) -> bool:
    return bool(position.fields[at.REASON]) or position.fields[at.PHASE] == at.PLACEMENT


@cache
def build_nearby_cells(board: Board, steps_max: int) -> npt.NDArray[np.bool_]:
    """Build a table [cell, other] of the cells that are at most `steps_max` steps apart on a ray."""
    is_near = np.eye(board.cell_count, dtype=np.bool_)
    steps = np.arange(len(board.ray_to)) - np.repeat(board.ray_start[:-1], np.diff(board.ray_start))
    is_short = steps < steps_max
    is_near[board.ray_from[is_short], board.ray_to[is_short]] = True
    return is_near
