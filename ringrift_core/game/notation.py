"""Lists the legal plies of a position and writes them in text notation (docs/formats/notation.md).

A ply consists of one to three decisions (action ids). The board changes only with the last one, so the text of a ply
follows from its ids and the state before it.
"""

import re
from bisect import bisect_left
from collections.abc import Callable, Iterator
from functools import cache, lru_cache

import numpy as np
import numpy.typing as npt

from ringrift_core.game.actions import ActionKind, GameAction, SkipSwapOrNoAction
from ringrift_core.game.board import Board
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules import jit, single_game
from ringrift_core.game.state_vector import StateVector, scratch_length

Ids = tuple[int, ...]
Uint16Array = npt.NDArray[np.uint16]

SPECIALS = tuple(SkipSwapOrNoAction)  # in the order of their ids
SPECIAL_TEXT = {
    SkipSwapOrNoAction.SKIP_PLACEMENT: "SP",
    SkipSwapOrNoAction.SKIP_CAPTURE: "SC",
    SkipSwapOrNoAction.SKIP_TERRITORY: "ST",
    SkipSwapOrNoAction.SKIP_RECOVERY: "SR",
    SkipSwapOrNoAction.SWAP_SIDES: "SW",
}
NO_ACTION_TEXT = {at.PLACEMENT: "NP", at.MOVEMENT: "NM", at.LINES: "NL", at.TERRITORY_PHASE: "NT"}
SPECIAL_NUMBERS = {
    **{text: SPECIALS.index(special) for special, text in SPECIAL_TEXT.items()},
    **dict.fromkeys(NO_ACTION_TEXT.values(), at.NO_ACTION),
}
ID_CACHE_SIZE = 1 << 15  # ply texts whose ids are cached


class Position:
    """One state vector together with the scratch arrays that the kernels need."""

    def __init__(self, board: Board, state: StateVector) -> None:
        self.board = board
        self.state = state
        self.fields = memoryview(state.data)  # the same memory; its items are Python ints, not numpy's int16
        # The kernels' arguments `geometry`, `state`, `scratch` and `out`.
        self.g = jit.as_kernel_arg(board.flat)
        self.s = jit.as_kernel_arg(state)
        self.w = jit.as_kernel_arg(np.zeros(scratch_length(board), np.int16))
        self._list: Uint16Array = np.zeros(board.actions.size, np.uint16)
        self.out = jit.as_kernel_arg(self._list)

    def __reduce__(self) -> tuple[type["Position"], tuple[Board, StateVector]]:
        """Give a copy its own state vector, with views and scratch arrays of its own."""
        return Position, (self.board, self.state.copy())

    def legal_decisions(self) -> list[int]:
        """Ids of the legal decisions, ascending; empty when the game is over."""
        count = single_game.legal_decisions(self.g, self.s, self.w, self.out)
        ids: list[int] = self._list[:count].tolist()
        return ids

    def apply(self, action_id: int) -> None:
        """Play a decision without checking it; it must be legal."""
        single_game.apply_decision(self.g, self.s, self.w, self.out, action_id)

    def region_cells(self, action_id: int) -> list[int]:
        """Cells of a REGION id, ascending."""
        size = single_game.region_cells(self.g, self.s, self.w, action_id)
        return sorted(self.w[:size].tolist())

    def line_cells(self, cell: int, axis: int, *, whole: bool) -> list[int]:
        """Cells of a LINE_ALL (`whole`) or LINE_SEG decision, in the line phase or during a recovery slide."""
        length = self.fields[at.LINE_LENGTH]
        if whole:
            length = single_game.run_length(self.g, self.s, cell, axis)
        cells = [cell]
        while len(cells) < length:
            cells.append(int(self.board.axis_next[cells[-1], axis]))
        return cells

    def capture_target(self, action_id: int) -> int | None:
        """The stack that a capture of this RAY id passes over, None for a move."""
        for cell in self.board.actions.cells_between(action_id):
            if self.fields[at.CODE + cell] > at.MARKER_LAST:
                return cell
        return None

    def leaves_ply_unfinished(self, action_id: int) -> bool:
        """True when this legal decision does not complete its ply: it begins or continues a recovery slide."""
        actions = self.board.actions
        if self.fields[at.PENDING]:
            return self.fields[at.PENDING] == at.LINE_OPTION and actions.kind(action_id) is ActionKind.LINE_ALL
        if actions.kind(action_id) is not ActionKind.RAY:
            return False
        source, _ = actions.ray_endpoints(action_id)
        return self.fields[at.CODE + source] <= at.MARKER_LAST  # a marker moves: this is a recovery slide

    def before_unfinished_ply(self) -> "Position":
        """The position before the unfinished ply: the same board without the ply's decisions."""
        state = self.state.copy()
        state[at.PENDING] = 0
        state[[at.PENDING_FROM, at.PENDING_TO]] = at.NONE
        return Position(self.board, state)


def iter_legal_plies(position: Position) -> Iterator[Ids]:
    """Yield the decisions of every legal ply. For an unfinished ply, yield each way to complete it."""
    return _iter_plies_from(position, position.legal_decisions())


def index_legal_plies(position: Position) -> dict[str, Ids]:
    """Return the decisions of every legal ply by its text, in a position without an unfinished ply."""
    decisions = position.legal_decisions()
    # Most plies are placements. They have the lowest ids, and their texts do not depend on the position.
    placements = _list_placements(position.board)
    placement_count = bisect_left(decisions, len(placements))
    plies = dict([placements[action_id] for action_id in decisions[:placement_count]])
    for ids in _iter_plies_from(position, decisions[placement_count:]):
        plies[format_ply(position, ids)] = ids
    return plies


def _iter_plies_from(position: Position, first_decisions: list[int]) -> Iterator[Ids]:
    for action_id in first_decisions:
        if not position.leaves_ply_unfinished(action_id):
            yield (action_id,)
            continue
        next_position = Position(position.board, position.state.copy())
        next_position.apply(action_id)
        for later_ids in iter_legal_plies(next_position):
            yield (action_id, *later_ids)


def format_ply(position: Position, ids: Ids) -> str:
    """Text of a ply, given the position before it and all its decisions."""
    if len(ids) > 1:
        return _format_recovery_slide(position, ids)
    return _FORMATTERS[position.board.actions.kind(ids[0])](position, ids[0])


@lru_cache(ID_CACHE_SIZE)
def parse_simple_action_id(board: Board, text: str) -> int | None:
    """Return the id of a placement, move, capture or skip in exact notation, and None for all other texts.

    It says nothing about a position: check that the id is legal there, and that `format_ply` gives this text.
    """
    letter, *words = re.split("[ >*]", text)
    cells = [board.cell_text.index(word) for word in words if word in board.cell_text]
    if text in SPECIAL_NUMBERS:
        return board.encode(GameAction(ActionKind.SPECIAL, -1, SPECIAL_NUMBERS[text]))
    if letter == "P" and len(cells) == 1 and words[-1] in {"1", "2", "3"}:
        return board.encode(GameAction(ActionKind.PLACE, cells[0], int(words[-1])))
    return board.actions.find_ray_id(cells[0], cells[-1]) if letter in {"M", "C", "K"} and cells else None


def _format_cells(position: Position, cells: list[int]) -> str:
    return " ".join(position.board.cell_text[cell] for cell in cells)


@cache
def _list_placements(board: Board) -> list[tuple[str, Ids]]:
    """The text and the decisions of every placement, in the order of their ids."""
    texts = [f"P {cell} {rings}" for cell in board.cell_text for rings in range(1, at.PLACE_MAX + 1)]
    return [(text, (action_id,)) for action_id, text in enumerate(texts)]


def _format_placement(position: Position, action_id: int) -> str:
    text, _ = _list_placements(position.board)[action_id]
    return text


def _format_move_or_capture(position: Position, action_id: int) -> str:
    text = position.board.cell_text
    source, landing = position.board.actions.ray_endpoints(action_id)
    target = position.capture_target(action_id)
    if target is None:
        return f"M {text[source]}>{text[landing]}"
    letter = "K" if position.fields[at.PHASE] == at.CHAIN else "C"
    return f"{letter} {text[source]}*{text[target]}>{text[landing]}"


def _format_line(position: Position, action_id: int) -> str:
    action = position.board.decode(action_id)
    whole = action.kind is ActionKind.LINE_ALL
    cells = position.line_cells(action.cell, action.number, whole=whole)
    letter = "O2"
    if whole:
        letter = "L" if len(cells) == position.fields[at.LINE_LENGTH] else "O1"
    return f"{letter} {_format_cells(position, cells)}"


def _format_elimination(position: Position, action_id: int) -> str:
    state = position.fields
    if state[at.LINE_DUE]:
        letter = "EL"
    elif state[at.REGION_DUE]:
        letter = "ER" if state[at.RECOVERY_TURN] else "ET"
    else:
        letter = "F"
    return f"{letter} {position.board.cell_text[position.board.decode(action_id).cell]}"


def _format_region(position: Position, action_id: int) -> str:
    return f"T {_format_cells(position, position.region_cells(action_id))}"


def _format_skip_or_swap(position: Position, action_id: int) -> str:
    special = SPECIALS[action_id - position.board.actions.first[ActionKind.SPECIAL]]
    if special is SkipSwapOrNoAction.NO_ACTION:
        return NO_ACTION_TEXT[position.fields[at.PHASE]]
    return SPECIAL_TEXT[special]


def _format_recovery_slide(position: Position, ids: Ids) -> str:
    board = position.board
    source, landing = board.actions.ray_endpoints(ids[0])
    slide = f"{board.cell_text[source]}>{board.cell_text[landing]}"
    last = board.decode(ids[-1])
    if last.kind is ActionKind.LINE_SEG:
        return f"RL2 {slide} {_format_cells(position, position.line_cells(last.cell, last.number, whole=False))}"
    letter = "RL1"
    if position.fields[at.CODE + landing] != at.EMPTY:
        letter = "RS"
    elif len(ids) == 2 and not single_game.slide_forms_line(position.g, position.s, source, landing):
        letter = "RF"
    return f"{letter} {slide} @{board.cell_text[last.cell]}"


_FORMATTERS: dict[ActionKind, Callable[[Position, int], str]] = {
    ActionKind.PLACE: _format_placement,
    ActionKind.RAY: _format_move_or_capture,
    ActionKind.LINE_ALL: _format_line,
    ActionKind.LINE_SEG: _format_line,
    ActionKind.ELIM: _format_elimination,
    ActionKind.REGION: _format_region,
    ActionKind.SPECIAL: _format_skip_or_swap,
}
