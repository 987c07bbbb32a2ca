"""`ringrift verify-vectors`: checks the engine against the single-step test vectors of the reference engine.

A vector is a state, a move, and assertions about the state after it. The states are incomplete (rings need not add up),
and the reference applies many moves without testing their legality: captures that land too near, claims of cells that
are not cut off, eliminations that are not due. Of such moves only the effect is checked, and their number is reported.
"""

import json
import re
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from ringrift_core.commands.verify.input_files import find_input_files
from ringrift_core.commands.verify.traces import TRACE_REASONS, MismatchError
from ringrift_core.config.readers.text_decoding import decode_text
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.game import state_vector
from ringrift_core.game.actions import ActionKind, GameAction, SkipSwapOrNoAction
from ringrift_core.game.board import Board
from ringrift_core.game.notation import Position, format_ply, iter_legal_plies
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules import single_game

STATUS_FILE = "ts-status.json"
SKIPPED_STATUS = ("rejected", "chain-illegal")
CHECKED_ASSERTIONS = re.compile(
    r"current(Player|Phase)|gameStatus|(stack|marker|collapsed|extraction)Count|victory(Winner|Reason)|noLineCollapse"
    r"|player[1-4](RingsInHand|EliminatedRings|TerritorySpaces)|totalCapturesInChain|finalStack(Height|Controller)"
    r"|targetStacksRemaining|markersCreated"
)
# Move types that have no effect if the named field is missing or empty.
NO_EFFECT = {"choose_territory_option": "disconnectedRegions", "choose_line_option": "formedLines"}
PASS_PLIES = {
    "skip_placement": "SP",
    "no_placement_action": "NP",
    "swap_sides": "SW",
    "no_movement_action": "NM",
    "skip_capture": "SC",
    "skip_recovery": "SR",
    "no_line_action": "NL",
    "skip_territory_processing": "ST",
    "no_territory_action": "NT",
}


class SkipVector(Exception):  # noqa: N818 - not an error: the vector is left out, the message says why
    """The vector cannot be used as a test."""


@dataclass(slots=True)
class VectorResultCounts:
    """Counts of the vectors by result."""

    vectors: int = 0
    passed: int = 0
    mismatches: int = 0
    effects: int = 0  # passed vectors with an illegal move, of which only the effect was checked
    unchecked: Counter[str] = field(default_factory=Counter)  # assertions that CHECKED_ASSERTIONS does not match
    skips: Counter[str] = field(default_factory=Counter)

    def add(self, other: "VectorResultCounts") -> None:
        """Add the counts of another file."""
        self.vectors += other.vectors
        self.passed += other.passed
        self.mismatches += other.mismatches
        self.effects += other.effects
        self.unchecked += other.unchecked
        self.skips += other.skips


def verify_vectors(paths: list[Path], write: Callable[[str], None]) -> int:
    """Check all vectors and return the exit code. Prints a line per file, and the first mismatch in full."""
    total = VectorResultCounts()
    for path in find_input_files(paths, (".vectors.json",)):
        tally, first_mismatch = verify_file(path)
        notes = "".join(f"; skipped {count}: {reason}" for reason, count in tally.skips.items())
        if tally.effects:
            notes = f"; {tally.effects} of those that passed test the effects of illegal moves{notes}"
        if tally.unchecked:
            notes += f"; not checked: {', '.join(sorted(tally.unchecked))}"
        write(f"{path.name}: vectors={tally.vectors} passed={tally.passed} mismatches={tally.mismatches}{notes}")
        if first_mismatch and not total.mismatches:
            write(f"first mismatch: {first_mismatch}")
        total.add(tally)
    write(f"vectors={total.vectors} passed={total.passed} skipped={total.skips.total()} mismatches={total.mismatches}")
    return 1 if total.mismatches else 0


def verify_file(path: Path) -> tuple[VectorResultCounts, str]:
    """Verify one file, and return its counts and first mismatch."""
    statuses = _load_json(path.parent / STATUS_FILE) if (path.parent / STATUS_FILE).exists() else {}
    tally = VectorResultCounts()
    first_mismatch = ""
    document = _load_json(path)
    if not isinstance(document.get("vectors"), list):
        raise StorageError(f"{path} has no 'vectors' list")

    for vector in document["vectors"]:
        tally.vectors += 1
        name = str(vector.get("id")) if isinstance(vector, dict) else repr(vector)
        try:
            reference_status = str(statuses.get(name, {}).get("ts", ""))
            if not verify_vector(vector, reference_status):
                tally.effects += 1
            tally.passed += 1
            assertions = vector["expectedOutput"]["assertions"]
            tally.unchecked += Counter(key for key in assertions if not CHECKED_ASSERTIONS.fullmatch(key))
        except SkipVector as skip:
            tally.skips[str(skip)] += 1
        except (MismatchError, RulesError, KeyError, TypeError, AttributeError) as error:
            tally.mismatches += 1
            first_mismatch = first_mismatch or f"{path.name}: {name}: {type(error).__name__}: {error}"
    return tally, first_mismatch


def _load_json(path: Path) -> dict[str, Any]:
    try:
        document = json.loads(decode_text(path.read_bytes(), str(path)))
    except (OSError, json.JSONDecodeError, RecursionError) as error:
        raise StorageError(str(error), path=path) from None
    except ValueError as error:  # its message names the file
        raise StorageError(str(error)) from None
    if not isinstance(document, dict):
        raise StorageError("must be a JSON object", path=path)
    return document


def verify_vector(vector: dict[str, Any], status: str) -> bool:
    """Check one vector. Return True if all its moves are legal, and False if only their effect could be checked.

    `status` is the reference engine's own result for the vector, or "" if that is unknown.
    """
    if status.startswith(SKIPPED_STATUS):
        raise SkipVector(status.split(":", maxsplit=1)[0])
    move = vector["input"].get("move") or vector["input"]["initialMove"]
    try:
        position = read_position(vector["input"]["state"], move)
    except RulesError as error:
        if vector.get("skip"):
            raise SkipVector(f"not a position: {error}") from None
        raise
    if move["type"] == "process_line" and not move.get("formedLines"):
        line = find_marker_line(position, vector["input"]["state"], move.get("lineIndex", 0))
        move = {**move, "formedLines": [line]}

    # Play the move and the rest of its capture chain, which may list the first capture again.
    before = position.state.copy()
    moves = [move] + [
        {**segment, "type": "continue_capture_segment", "to": segment["landing"]}
        for segment in vector["input"].get("expectedChainSequence", [])
        if segment["landing"] != move["to"] or segment["captureTarget"] != move.get("captureTarget")
    ]
    legal = [play_or_force_move(position, segment) for segment in moves]

    if status == "after-bookkeeping":
        finish_turn(position)
    failures = failed_assertions(position, before, vector, moves)
    if failures and not status and vector["expectedOutput"].get("status") == "complete":
        finish_turn(position)  # the vector does not say when the assertions hold: the end of the turn also counts
        failures = failed_assertions(position, before, vector, moves)
    if failures:
        raise MismatchError("; ".join(failures))
    return all(legal)


def parse_vector_cell(board: Board, value: Any) -> int:  # noqa: ANN401 - a cell as the vectors write it, checked here
    """Return the number of a cell given as {"x", "y"[, "z"]} or as a key "x,y[,z]"."""
    if isinstance(value, str):
        return board.parse_cell(",".join(value.split(",")[:2]))
    return board.parse_cell(f"{value['x']},{value['y']}")


def read_position(state: dict[str, Any], move: dict[str, Any]) -> Position:
    """Build the position of a vector; a lone player gets an opponent without rings."""
    source = state["board"]
    board = Board.of(source["type"])
    seats = list(state["players"])
    players = max(2, len(seats))
    counts = {
        key: [int(seat.get(name, 0)) for seat in seats] + [0] * (players - len(seats))
        for key, name in (("h", "ringsInHand"), ("e", "eliminatedRings"), ("t", "territorySpaces"))
    }

    def text(key: str) -> str:
        return board.cell_text[parse_vector_cell(board, key)]

    array = state_vector.initial_state(board, state_vector.GameVariant(players, board.line_length(players), swap=False))
    phase = state_vector.PHASE_CODES[state_vector.PHASE_NAMES.index(state["currentPhase"])]
    document = {
        **counts,
        "s": {text(key): "".join(map(str, reversed(stack["rings"]))) for key, stack in source["stacks"].items()},
        "m": {text(key): marker["player"] for key, marker in source["markers"].items()},
        "c": {text(key): owner for key, owner in source["collapsedSpaces"].items()},
        "p": state["currentPlayer"],
        "f": phase,
    }
    state_vector.load_json_state(board, array, document, complete=False)

    if phase in {"cp", "cc"}:
        array[at.ACTIVE] = parse_vector_cell(board, move["from"])
    # The vector's state does not say which payment is due, so infer it from the move.
    if move["type"] == "eliminate_rings_from_stack":
        array[at.LINE_DUE] = phase == "lp"
        array[at.REGION_DUE] = phase == "tp"
        array[at.RECOVERY_TURN] = move.get("eliminationContext") == "recovery"
    emulate_victory_thresholds(board, array, state)
    return Position(board, array)


def find_marker_line(position: Position, state: dict[str, Any], index: int) -> dict[str, Any]:
    """Return the mover's line with this index, as an entry of `formedLines`.

    The reference engine orders lines by where their first marker appears in the state, and then by axis.
    """
    board = position.board
    marker_order = [parse_vector_cell(board, key) for key in state["board"]["markers"]]
    lines = []
    for action in map(board.decode, position.legal_decisions()):
        if action.kind is ActionKind.LINE_ALL:
            cells = position.line_cells(action.cell, action.number, whole=True)
            lines.append((min(map(marker_order.index, cells)), action.number, cells))
    if index not in range(len(lines)):
        raise MismatchError(f"lineIndex is {index}, but the player to move has {len(lines)} lines")
    return {"positions": [board.cell_text[cell] for cell in sorted(lines)[index][-1]]}


def emulate_victory_thresholds(
    board: Board, array: state_vector.StateVector, state: dict[str, Any], sign: int = 1
) -> None:
    """Shift the counters that decide victory, so that a threshold given in the state replaces the normal one.

    `sign=-1` undoes the shift. Territory is shifted only with two players: a seat is also compared with all its
    opponents together, and with more players the shifts would not cancel out.
    """
    players = int(array[at.SEATS])
    seats = slice(1, players + 1)
    rings = board.rings_to_win(players)
    territory = board.territory_to_win(players)
    array[at.ELIMINATED :][seats] += sign * (rings - int(state.get("victoryThreshold", rings)))
    if players == 2:
        array[at.TERRITORY :][seats] += sign * (territory - int(state.get("territoryVictoryThreshold", territory)))


def play_or_force_move(position: Position, move: dict[str, Any]) -> bool:
    """Carry out a move; return True if it is a legal ply, False if only its effect was applied."""
    kind = move["type"]
    if kind in NO_EFFECT and not move.get(NO_EFFECT[kind]):
        return False
    if kind == "process_line" and len(move["formedLines"][0]["positions"]) > position.fields[at.LINE_LENGTH]:
        return False  # a line that is longer than needed stays until `choose_line_option`

    prefixes = tuple(f"{prefix} " for prefix in _move_to_ply_prefixes(position, move))
    for ids in iter_legal_plies(position):
        if f"{format_ply(position, ids)} ".startswith(prefixes):
            for action_id in ids:
                position.apply(action_id)
            return True
    if kind not in _EFFECTS:
        raise MismatchError(f"no legal ply begins with {' or '.join(prefixes)}")
    _EFFECTS[kind](position, move)
    return False


def _force_region_claim(position: Position, move: dict[str, Any]) -> None:
    cells = [parse_vector_cell(position.board, cell) for cell in move["disconnectedRegions"][0]["spaces"]]
    for i, cell in enumerate(cells):
        position.w[i] = cell
    single_game.claim_cells(position.g, position.s, position.w, len(cells))


def _force_elimination(position: Position, move: dict[str, Any]) -> None:
    cell = parse_vector_cell(position.board, move["to"])
    if position.fields[at.CODE + cell] != at.STACK + position.fields[at.PLAYER]:
        raise MismatchError(f"the player to move does not control a stack on {position.board.cell_text[cell]}")
    position.apply(position.board.encode(GameAction(ActionKind.ELIM, cell, 0)))


def _force_capture(position: Position, move: dict[str, Any]) -> None:
    board = position.board
    source, target, landing = (parse_vector_cell(board, move[key]) for key in ("from", "captureTarget", "to"))
    ray = board.actions.find_ray_id(source, landing)
    controlled = position.fields[at.CODE + source] == at.STACK + position.fields[at.PLAYER]
    if ray is None or not controlled or position.capture_target(ray) != target:
        raise MismatchError(
            "the capture does not start from a stack of the player to move, or another stack is in its way"
        )
    position.apply(ray)


_EFFECTS: dict[str, Callable[[Position, dict[str, Any]], None]] = {
    "choose_territory_option": _force_region_claim,
    "eliminate_rings_from_stack": _force_elimination,
    "overtaking_capture": _force_capture,
    "continue_capture_segment": _force_capture,
}


def _move_to_ply_prefixes(position: Position, move: dict[str, Any]) -> tuple[str, ...]:
    """Return the beginnings of the plies, in our notation, that a move of the reference engine may stand for."""
    board = position.board
    kind = move["type"]
    if kind in PASS_PLIES:
        return (PASS_PLIES[kind],)

    def text(key: str) -> str:
        return board.cell_text[parse_vector_cell(board, move[key])]

    def texts(cells: list[Any]) -> str:
        return " ".join(board.cell_text[cell] for cell in sorted(parse_vector_cell(board, cell) for cell in cells))

    if kind == "place_ring":
        return (f"P {text('to')} {move.get('placementCount', 1)}",)
    if kind == "move_stack":
        return (f"M {text('from')}>{text('to')}",)
    if kind in {"overtaking_capture", "continue_capture_segment"}:
        return tuple(f"{letter} {text('from')}*{text('captureTarget')}>{text('to')}" for letter in "CK")
    if kind == "recovery_slide":
        slide = f"{text('from')}>{text('to')}"
        if move.get("option") == 2:
            return (f"RL2 {slide} {texts(move['collapsePositions'])}",)
        return (f"RL1 {slide}", f"RF {slide}", f"RS {slide}")
    if kind in {"process_line", "choose_line_option"}:
        whole = texts(move["formedLines"][0]["positions"])
        part = texts(move.get("collapsedMarkers") or move["formedLines"][0]["positions"])
        return (f"O2 {part}", f"O1 {whole}", f"L {whole}")
    if kind in {"forced_elimination", "eliminate_rings_from_stack"}:
        return tuple(f"{letter} {text('to')}" for letter in ("F", "EL", "ET", "ER"))
    if kind == "choose_territory_option":
        return (f"T {texts(move['disconnectedRegions'][0]['spaces'])}",)
    raise MismatchError(f"unknown move type {kind!r}")


def finish_turn(position: Position) -> None:
    """Play the rest of a capture chain and the bookkeeping, as the reference's test runner does."""
    turn = position.fields[at.TURN]
    no_action_index = list(SkipSwapOrNoAction).index(SkipSwapOrNoAction.NO_ACTION)
    no_action = position.board.actions.first[ActionKind.SPECIAL] + no_action_index
    while position.fields[at.TURN] == turn and not position.fields[at.REASON]:
        if position.fields[at.PHASE] in {at.LINES, at.TERRITORY_PHASE}:
            position.apply(no_action)
            continue
        if position.fields[at.PHASE] not in {at.CAPTURE, at.CHAIN}:
            return
        position.apply(position.legal_decisions()[0])


def failed_assertions(
    position: Position, before: state_vector.StateVector, vector: dict[str, Any], moves: list[dict[str, Any]]
) -> list[str]:
    """Describe the assertions that do not hold."""
    before = before.copy()
    after = Position(position.board, position.state.copy())
    for array in (before, after.state):
        emulate_victory_thresholds(position.board, array, vector["input"]["state"], sign=-1)
    values = _actual_state_values(after, before)
    if "captureTarget" in moves[0]:
        values |= _capture_chain_values(position, moves)
    return [
        f"{key}: expected {expected!r}, computed {values[key]!r}"
        for key, expected in vector["expectedOutput"]["assertions"].items()
        if key in values and values[key] != expected
    ]


def _actual_state_values(position: Position, before: state_vector.StateVector) -> dict[str, Any]:
    array = position.state
    board = position.board
    over = bool(array[at.REASON])
    stacks, markers, collapsed = _count_cell_kinds(board, array)
    _, markers_before, collapsed_before = _count_cell_kinds(board, before)
    eliminated = sum(state_vector.seat_values(array, at.ELIMINATED))
    eliminated_before = sum(state_vector.seat_values(before, at.ELIMINATED))
    values: dict[str, Any] = {
        "currentPlayer": int(array[at.PLAYER]),
        "currentPhase": "game_over" if over else state_vector.PHASE_NAMES[array[at.PHASE]],
        "gameStatus": "completed" if over else "active",
        "stackCount": stacks,
        "markerCount": markers,
        "collapsedCount": collapsed,
        "victoryWinner": int(array[at.WINNER]) or None,
        "victoryReason": TRACE_REASONS.get(state_vector.END_REASONS[array[at.REASON]]),
        "extractionCount": eliminated - eliminated_before,
        "noLineCollapse": collapsed == collapsed_before,
        "markersCreated": markers - markers_before,
    }
    names = {at.HAND: "RingsInHand", at.ELIMINATED: "EliminatedRings", at.TERRITORY: "TerritorySpaces"}
    for block, name in names.items():
        for seat, value in enumerate(state_vector.seat_values(array, block), 1):
            values[f"player{seat}{name}"] = value
    return values


def _count_cell_kinds(board: Board, array: state_vector.StateVector) -> tuple[int, int, int]:
    """Return the numbers of stacks, markers and collapsed cells."""
    kinds = state_vector.cell_codes(board, array)
    return (
        sum(at.STACK < code <= at.STACK_LAST for code in kinds),
        sum(at.EMPTY < code <= at.MARKER_LAST for code in kinds),
        sum(code > at.COLLAPSED for code in kinds),
    )


def _capture_chain_values(position: Position, moves: list[dict[str, Any]]) -> dict[str, Any]:
    board = position.board
    array = position.state
    rings = state_vector.rings_at(board, array, parse_vector_cell(board, moves[-1]["to"]))
    targets = {parse_vector_cell(board, move["captureTarget"]) for move in moves}
    return {
        "totalCapturesInChain": len(moves),
        "finalStackHeight": len(rings),
        "finalStackController": int(rings[-1]) if rings else None,
        "targetStacksRemaining": sum(state_vector.rings_at(board, array, cell) != "" for cell in targets),
    }
