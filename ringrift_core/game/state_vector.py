"""Creates state vectors and converts them from and to JSON (docs/formats/game-record.md).

A state vector is one flat int16 array (rules/array_layout.py). `load_json_state` checks states that come from files: it
rejects impossible positions and says what is wrong with them.
"""

import re
from dataclasses import dataclass
from typing import Any

import numpy as np
import numpy.typing as npt

from ringrift_core.errors import RulesError
from ringrift_core.game.board import Board
from ringrift_core.game.rules import array_layout as at

StateVector = npt.NDArray[np.int16]

PHASE_CODES = ("rp", "mv", "cp", "cc", "lp", "tp", "fe")
PHASE_NAMES = (
    "ring_placement",
    "movement",
    "capture",
    "chain_capture",
    "line_processing",
    "territory_processing",
    "forced_elimination",
)
END_REASONS = (
    "active",
    "ring",
    "territory",
    "lps_rounds",
    "lps_early",
    "stalemate_territory",
    "stalemate_rings",
    "stalemate_markers",
    "stalemate_last_actor",
)
STATE_KEYS = frozenset(["s", "m", "c", "h", "e", "t", "p", "f", "mm", "cc", "le", "rt"])
CELL_FIELDS = 5  # code, height, cap, top, bottom
SEAT_COUNT_LIMIT = 1000  # a seat's counts of rings and cells in a JSON state must be below this


@dataclass(frozen=True, slots=True)
class GameVariant:
    """Options that are fixed before the first ply."""

    players: int
    line_length: int
    swap: bool  # seat 2 may swap sides


def state_length(board: Board, players: int) -> int:
    """Length of a state vector in int16 words."""
    return at.CODE + 1 + CELL_FIELDS * board.cell_count + 2 * players * board.shape.rings_per_player


def scratch_length(board: Board) -> int:
    """Length of the kernels' `scratch` array: a queue and five label blocks (rules/territory.py)."""
    return 6 * (board.cell_count + 1)


def initial_state(board: Board, variant: GameVariant) -> StateVector:
    """Create the state of an empty board with all rings in hand. The first turn has not begun."""
    vector = np.zeros(state_length(board, variant.players), np.int16)
    seats = slice(1, variant.players + 1)
    vector[at.SEATS] = variant.players
    vector[at.LINE_LENGTH] = variant.line_length
    vector[at.SWAP_OPEN] = variant.swap
    vector[at.PLAYER] = 1
    vector[at.TURN] = 1
    vector[[at.MUST_MOVE, at.ACTIVE, at.PENDING_FROM, at.PENDING_TO]] = at.NONE
    vector[at.HAND :][seats] = board.shape.rings_per_player
    vector[at.OUT_TURN :][seats] = at.NONE
    vector[at.AGENT :][seats] = range(1, variant.players + 1)
    vector[at.CODE + board.cell_count] = at.OUTSIDE
    return vector


def seat_values(vector: StateVector, block: int) -> list[int]:
    """Values of a per-seat block, such as at.HAND, seat 1 first."""
    values: list[int] = vector[block + 1 : block + 1 + int(vector[at.SEATS])].tolist()
    return values


def cell_codes(board: Board, vector: StateVector) -> list[int]:
    """The code of every cell: what is on it, see rules/array_layout.py."""
    values: list[int] = vector[at.CODE : at.CODE + board.cell_count].tolist()
    return values


def rings_at(board: Board, vector: StateVector, cell: int) -> str:
    """Return the rings on a cell as owner digits, bottom to top, or "" if it has no stack."""
    return _read_stacks(board, vector, [cell])[0]


def _read_stacks(board: Board, vector: StateVector, cells: list[int]) -> list[str]:
    """Return the rings on each of several cells, as `rings_at` does."""
    fields = vector.data  # its items are Python ints, which are much faster to read than numpy's
    cell_count = board.cell_count
    heights = at.CODE + 1 + cell_count
    top_rings = at.CODE + 1 + 3 * cell_count
    # The pool holds each ring's owner, then the ring below each.
    owners = at.CODE + 1 + CELL_FIELDS * cell_count
    rings_below = owners + fields[at.SEATS] * board.shape.rings_per_player

    stacks = []
    for cell in cells:
        # Follow the linked list from the top ring down.
        digits = ""
        ring = fields[top_rings + cell] if fields[heights + cell] else at.NONE
        while ring != at.NONE:
            digits = f"{fields[owners + ring]}{digits}"
            ring = fields[rings_below + ring]
        stacks.append(digits)
    return stacks


def count_cap_rings(rings: str) -> int:
    """Return the cap height of a stack, given its rings as `rings_at` returns them."""
    return len(rings) - len(rings.rstrip(rings[-1]))


def state_to_json(board: Board, vector: StateVector) -> dict[str, Any]:
    """Convert a state to the JSON of game records. Player `p`, phase `f` and flags that are off are left out."""
    stack_cells = []
    markers = {}
    collapsed = {}
    for cell, code in enumerate(cell_codes(board, vector)):
        if code == at.EMPTY:
            continue
        if code <= at.MARKER_LAST:
            markers[board.cell_text[cell]] = code
        elif code <= at.STACK_LAST:
            stack_cells.append(cell)
        else:
            collapsed[board.cell_text[cell]] = code - at.COLLAPSED

    stacks = zip(stack_cells, _read_stacks(board, vector, stack_cells), strict=True)
    state: dict[str, Any] = {
        "s": {board.cell_text[cell]: rings for cell, rings in stacks},
        "m": markers,
        "c": collapsed,
        "h": seat_values(vector, at.HAND),
        "e": seat_values(vector, at.ELIMINATED),
        "t": seat_values(vector, at.TERRITORY),
    }
    if vector[at.LINE_DUE]:
        state["le"] = 1
    if vector[at.MUST_MOVE] != at.NONE:
        state["mm"] = board.cell_text[vector[at.MUST_MOVE]]
    if vector[at.PHASE] == at.CHAIN:
        state["cc"] = board.cell_text[vector[at.ACTIVE]]
    if vector[at.RECOVERY_TURN]:
        state["rt"] = 1
    if vector[at.LPS_COUNT] > 0:
        state["lp"] = [int(vector[at.LPS_COUNT]), int(vector[at.LPS_EXCLUSIVE])]
    return state


def load_json_state(board: Board, vector: StateVector, state: dict[str, Any], *, complete: bool = True) -> None:
    """Write a JSON state into a new vector. Raises a RulesError that says what is wrong with the state.

    With `complete`, ring and territory counts must add up (R052), as they do in every position of a real game. Without
    it, the vector can be used to check single plies, but not to play on.
    """
    unknown_keys = sorted(map(str, set(state) - STATE_KEYS))
    if unknown_keys:
        raise RulesError(
            f"invalid game state: unknown key {unknown_keys[0]!r}; choose from {' '.join(sorted(STATE_KEYS))}"
        )

    players = int(vector[at.SEATS])
    for key, block in (("h", at.HAND), ("e", at.ELIMINATED), ("t", at.TERRITORY)):
        vector[block + 1 : block + 1 + players] = _parse_seat_counts(state, key, players)
    for text, rings in _parse_cell_map(state, "s"):
        _write_stack(board, vector, _parse_unoccupied_cell(board, vector, "s", text), text, rings)
    for key in ("m", "c"):
        for text, owner in _parse_cell_map(state, key):
            _write_marker_or_territory(board, vector, key, text, owner)
    _write_player_and_phase(board, vector, state)

    _check_ring_counts(board, vector, complete=complete)
    # A seat without rings is out of the game from the start.
    for seat in range(1, players + 1):
        if vector[at.HAND + seat] == 0 and vector[at.RINGS + seat] == 0:
            vector[at.OUT_TURN + seat] = 0


def _parse_seat_counts(state: dict[str, Any], key: str, players: int) -> list[int]:
    values = state.get(key)
    if (
        not isinstance(values, list)
        or len(values) != players
        or not all(type(value) is int and 0 <= value < SEAT_COUNT_LIMIT for value in values)
    ):
        raise RulesError(f"invalid game state: {key!r} must be a list of {players} counts, not {values!r}")
    return values


def _parse_cell_map(state: dict[str, Any], key: str) -> list[tuple[str, Any]]:
    cells = state.get(key, {})
    if not isinstance(cells, dict):
        raise RulesError(f"invalid game state: {key!r} must map cells to their content, not {cells!r}")
    return list(cells.items())


def _parse_unoccupied_cell(board: Board, vector: StateVector, key: str, text: str) -> int:
    try:
        cell = board.parse_cell(text)
    except RulesError as error:
        raise RulesError(f"state: {key!r}: {error}") from None
    if vector[at.CODE + cell] != at.EMPTY:
        raise RulesError(
            f"invalid game state: cell {text} appears under both {key!r} and another key; a cell can hold only "
            "one thing (R020)"
        )
    return cell


def _write_stack(board: Board, vector: StateVector, cell: int, text: str, rings: object) -> None:
    players = int(vector[at.SEATS])
    if not isinstance(rings, str) or not re.fullmatch(f"[1-{players}]+", rings):
        raise RulesError(
            f"invalid game state: stack {text} must be a string of owner digits 1..{players}, bottom to top, not "
            f"{rings!r}"
        )

    # Take rings from the pool, and link each to the one below it (rules/stack_operations.py).
    cell_count = board.cell_count
    pool_size = players * board.shape.rings_per_player
    pool = at.CODE + 1 + CELL_FIELDS * cell_count
    bottom_ring = int(vector[at.RING_COUNT])
    if bottom_ring + len(rings) > pool_size:
        raise RulesError(f"invalid game state: more than {pool_size} rings on the board (R020)")
    for i, owner in enumerate(rings):
        vector[pool + bottom_ring + i] = int(owner)
        vector[pool + pool_size + bottom_ring + i] = bottom_ring + i - 1 if i else at.NONE
        vector[at.RINGS + int(owner)] += 1
    end = bottom_ring + len(rings)
    vector[at.RING_COUNT] = end

    # Write the cell's code, height, cap, top ring and bottom ring.
    controller = int(rings[-1])
    base = at.CODE + 1 + cell
    vector[at.CODE + cell] = at.STACK + controller
    vector[base + cell_count] = len(rings)
    vector[base + 2 * cell_count] = count_cap_rings(rings)
    vector[base + 3 * cell_count] = end - 1
    vector[base + 4 * cell_count] = bottom_ring
    vector[at.STACKS + controller] += 1


def _write_marker_or_territory(board: Board, vector: StateVector, key: str, text: str, owner: object) -> None:
    cell = _parse_unoccupied_cell(board, vector, key, text)
    players = int(vector[at.SEATS])
    if type(owner) is not int or not 1 <= owner <= players:
        raise RulesError(f"invalid game state: {key!r}: {text} must belong to a seat 1..{players}, not {owner!r}")
    if key == "m":
        vector[at.CODE + cell] = owner
        vector[at.MARKERS + owner] += 1
    else:
        vector[at.CODE + cell] = at.COLLAPSED + owner


def _write_player_and_phase(board: Board, vector: StateVector, state: dict[str, Any]) -> None:
    player = state.get("p", 1)
    players = int(vector[at.SEATS])
    if type(player) is not int or not 1 <= player <= players:
        raise RulesError(f"invalid game state: 'p' must be a seat 1..{players} (the player to move), not {player!r}")
    phase = state.get("f", "rp")
    if phase not in PHASE_CODES:
        raise RulesError(f"invalid game state: 'f' must be one of the phases {' '.join(PHASE_CODES)}, not {phase!r}")
    vector[at.PLAYER] = player
    vector[at.PHASE] = PHASE_CODES.index(phase)
    vector[at.ACTED] = phase not in {"rp", "fe"}
    vector[at.LINE_DUE] = bool(state.get("le"))
    vector[at.RECOVERY_TURN] = bool(state.get("rt"))
    for key, field in (("mm", at.MUST_MOVE), ("cc", at.ACTIVE)):
        if key in state:
            vector[field] = board.parse_cell(str(state[key]))


def _check_ring_counts(board: Board, vector: StateVector, *, complete: bool) -> None:
    players = int(vector[at.SEATS])
    supply = board.shape.rings_per_player
    if not complete:
        if vector[at.RING_COUNT] + at.PLACE_MAX > players * supply:
            raise RulesError("invalid game state: the stacks hold so many rings that none is left to place (R020)")
        return

    for seat in range(1, players + 1):
        ring_count = int(vector[at.RINGS + seat] + vector[at.HAND + seat])
        if ring_count > supply:
            raise RulesError(
                f"invalid game state: seat {seat} has {ring_count} rings on the board and in hand, but each player has "
                f"only {supply} (R020)"
            )
        stated_cells = int(vector[at.TERRITORY + seat])
        listed_cells = cell_codes(board, vector).count(at.COLLAPSED + seat)
        if listed_cells != stated_cells:
            raise RulesError(
                f"invalid game state: the territory count 't' of seat {seat} is {stated_cells}, but 'c' lists "
                f"{listed_cells} collapsed cells for that seat"
            )

    on_board, in_hand, credited = (sum(seat_values(vector, block)) for block in (at.RINGS, at.HAND, at.ELIMINATED))
    if on_board + in_hand + credited != players * supply:
        raise RulesError(
            f"invalid game state: {on_board} rings on the board + {in_hand} in hands + {credited} eliminated do "
            f"not add up to {players} x {supply} (R052)"
        )
