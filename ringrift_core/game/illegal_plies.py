"""Explains why a ply is not legal: names the broken rule and similar legal plies."""

import re
from collections.abc import Callable, Collection

from ringrift_core.errors import RulesError
from ringrift_core.game.notation import Position
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.state_vector import PHASE_NAMES, count_cap_rings, rings_at

SUGGESTIONS_MAX = 6  # legal plies named in an error message
CELL = r"(-?[0-9]{1,4},-?[0-9]{1,4})"
CELLS = rf"{CELL}(?: {CELL})*"
PLY_PATTERNS = {
    "P": rf"{CELL} ([0-9]{{1,4}})",
    "M": rf"{CELL}>{CELL}",
    "C": rf"{CELL}\*{CELL}>{CELL}",
    "K": rf"{CELL}\*{CELL}>{CELL}",
    "RL1": rf"{CELL}>{CELL} @{CELL}",
    "RL2": rf"{CELL}>{CELL} {CELLS}",
    "RF": rf"{CELL}>{CELL} @{CELL}",
    "RS": rf"{CELL}>{CELL} @{CELL}",
    "L": CELLS,
    "O1": CELLS,
    "O2": CELLS,
    "T": CELLS,
    **dict.fromkeys(("EL", "ET", "ER", "F"), CELL),
    **dict.fromkeys(("SP", "NP", "SW", "SC", "NM", "SR", "NL", "ST", "NT"), ""),
}
PLY_MEANINGS = {
    "P": "place rings: P cell count",
    "SP": "skip the placement",
    "NP": "no placement is possible",
    "SW": "swap sides (once, on seat 2's first turn)",
    "M": "move a stack: M from>to",
    "C": "capture: C from*over>to",
    "SC": "skip the capture",
    "K": "continue capturing: K from*over>to",
    "NM": "no movement is possible",
    "RL1": "recovery slide, whole line collapses: RL1 from>to @stack that gives up a ring",
    "RL2": "recovery slide, only these cells collapse, free: RL2 from>to cells",
    "RF": "recovery slide without a line: RF from>to @stack",
    "RS": "recovery strike on a stack: RS from>to @stack",
    "SR": "skip the recovery",
    "L": "process a line of exact length: L cells",
    "O1": "collapse a whole long line for one ring: O1 cells",
    "O2": "collapse part of a long line, free: O2 cells",
    "EL": "pay for the line with a stack's top ring: EL cell",
    "NL": "no line to process",
    "T": "claim a region: T cells",
    "ET": "pay for the region with a stack's cap: ET cell",
    "ER": "pay for the region with a buried ring: ER cell",
    "ST": "skip the territory",
    "NT": "no region to claim",
    "F": "forced elimination of the cap of a stack: F cell",
}


def explain_illegal_ply(position: Position, legal: Collection[str], text: str) -> str:
    """Build the error message for a ply that is not in the legal list."""
    return f"{text!r} is not legal: {_find_reason(position, legal, text)}.{_suggest_similar_plies(legal, text)}"


def legal_ply_prefixes(legal: Collection[str]) -> list[str]:
    """The letters that legal plies begin with, in the order of PLY_MEANINGS."""
    prefixes = {ply.split(" ", 1)[0] for ply in legal}
    return [letter for letter in PLY_MEANINGS if letter in prefixes]


def _find_reason(position: Position, legal: Collection[str], text: str) -> str:
    letter, _, arguments = text.partition(" ")
    if not legal:
        return "the game is over"
    if letter not in PLY_PATTERNS:
        return f"no move begins with {letter!r}; available now: {', '.join(legal_ply_prefixes(legal))}"
    parsed = re.fullmatch(PLY_PATTERNS[letter], arguments)
    if parsed is None:
        return f"invalid notation; to {PLY_MEANINGS[letter]}"
    try:
        cells = [position.board.parse_cell(word) for word in re.findall(CELL, arguments)]
    except RulesError as error:
        return str(error)
    if letter not in legal_ply_prefixes(legal):
        return _explain_wrong_phase(position, legal, letter)
    return _EXPLAINERS.get(letter, _generic_reason)(position, cells, arguments)


def _explain_wrong_phase(position: Position, legal: Collection[str], letter: str) -> str:
    phase = PHASE_NAMES[position.fields[at.PHASE]]
    detail = " (R070)"
    if position.fields[at.LINE_DUE]:
        detail = ": you must first pay for the line (R123)"
    elif position.fields[at.REGION_DUE]:
        detail = ": you must first pay for the region (R145)"
    elif position.fields[at.PENDING]:
        detail = ": you must first complete the recovery slide (R112)"
    prefixes = ", ".join(legal_ply_prefixes(legal))
    return f"{letter} ({PLY_MEANINGS[letter]}) is not allowed in {phase}{detail}; available now: {prefixes}"


def _explain_placement(position: Position, cells: list[int], arguments: str) -> str:
    code = position.fields[at.CODE + cells[0]]
    count = int(arguments.rsplit(maxsplit=1)[-1])
    hand = position.fields[at.HAND + position.fields[at.PLAYER]]
    if at.EMPTY < code <= at.MARKER_LAST or code > at.COLLAPSED:
        content = _describe_cell(position, cells[0])
        return f"the cell holds {content}; rings can be placed only on empty cells or stacks (R080)"
    if not 1 <= count <= at.PLACE_MAX:
        return f"you can place 1 to {at.PLACE_MAX} rings, not {count} (R080)"
    if code > at.MARKER_LAST and count > 1:
        return "you can place only one ring on a stack (R080)"
    if count > hand:
        return f"only {hand} rings are left in hand (R080)"
    return "the stack would have no legal move or capture afterwards (R081)"


def _explain_unusable_stack(position: Position, cell: int) -> str:
    """Explain why the stack on `cell` may not move or capture now. Return "" if it may."""
    code = position.fields[at.CODE + cell]
    player = position.fields[at.PLAYER]
    if code != at.STACK + player:
        name = position.board.cell_text[cell]
        return f"{name} holds {_describe_cell(position, cell)}, not a stack that seat {player} controls (R090)"
    for field, reason in ((at.MUST_MOVE, "after its placement"), (at.ACTIVE, "now")):
        forced_cell = position.fields[field]
        if forced_cell not in {at.NONE, cell}:
            return f"only the stack on {position.board.cell_text[forced_cell]} may act {reason} (R080, R103)"
    return ""


def _cells_between(position: Position, source: int, landing: int) -> list[int] | None:
    """Cells between two cells of one ray, None when no ray joins them."""
    actions = position.board.actions
    ray_id = actions.find_ray_id(source, landing)
    return None if ray_id is None else actions.cells_between(ray_id)


def _explain_movement(position: Position, cells: list[int], _arguments: str) -> str:
    source, landing = cells
    if reason := _explain_unusable_stack(position, source):
        return reason
    between = _cells_between(position, source, landing)
    if between is None:
        return "the two cells are not in a straight line (R091)"
    height = len(rings_at(position.board, position.state, source))
    length = len(between) + 1
    if length < height:
        return (
            f"a stack of height {height} must move at least {height} cells, but this move covers only {length} (R091)"
        )
    return _explain_blocked_path(position, [*between, landing])


def _explain_blocked_path(position: Position, path: list[int]) -> str:
    for cell in path:
        if position.fields[at.CODE + cell] > at.MARKER_LAST:
            return f"{position.board.cell_text[cell]} is in the way: it holds {_describe_cell(position, cell)} (R091)"
    return "the stack cannot land on that cell (R091)"


def _explain_capture(position: Position, cells: list[int], _arguments: str) -> str:
    source, target, landing = cells
    if reason := _explain_unusable_stack(position, source):
        return reason
    between = _cells_between(position, source, landing)
    if between is None or target not in between:
        return "the three cells must be in a straight line, in the order from, over, to (R101)"

    rings = rings_at(position.board, position.state, source)
    target_rings = rings_at(position.board, position.state, target)
    if not target_rings:
        name = position.board.cell_text[target]
        return f"{name} holds {_describe_cell(position, target)}, so nothing can be captured there (R101)"
    cap = count_cap_rings(rings)
    target_cap = count_cap_rings(target_rings)
    if cap < target_cap:
        return f"a stack with cap height {cap} cannot capture one with cap height {target_cap} (R101)"
    if len(between) + 1 < len(rings):
        return (
            f"a stack of height {len(rings)} must land at least {len(rings)} cells away, but this capture covers "
            f"only {len(between) + 1} (R101)"
        )
    return _explain_blocked_path(position, [cell for cell in (*between, landing) if cell != target])


def _explain_line(_position: Position, _cells: list[int], _arguments: str) -> str:
    return "these cells are not a line that you can take with this option (R121, R122)"


def _explain_region(_position: Position, _cells: list[int], _arguments: str) -> str:
    return (
        "you cannot claim these cells: a region must be cut off, must not contain stacks of every player, and "
        "must be paid for (R142-R144)"
    )


def _explain_recovery_slide(_position: Position, _cells: list[int], _arguments: str) -> str:
    return (
        "this recovery is not legal: slide your own marker by one cell, complete a line if you can, and pay with "
        "a buried ring (R111-R113)"
    )


def _explain_elimination(position: Position, cells: list[int], _arguments: str) -> str:
    name = position.board.cell_text[cells[0]]
    content = _describe_cell(position, cells[0])
    return f"{name} holds {content}, so it cannot pay the required rings (R122, R145, R100)"


def _generic_reason(_position: Position, _cells: list[int], _arguments: str) -> str:
    return "the rules do not allow this move now"


def _describe_cell(position: Position, cell: int) -> str:
    code = position.fields[at.CODE + cell]
    if code == at.EMPTY:
        return "nothing"
    if code <= at.MARKER_LAST:
        return f"a marker of seat {code}"
    if code <= at.STACK_LAST:
        return f"the stack {rings_at(position.board, position.state, cell)} of seat {code - at.STACK}"
    return f"territory of seat {code - at.COLLAPSED}"


def _suggest_similar_plies(legal: Collection[str], text: str) -> str:
    """Return a sentence that lists the legal plies with the longest prefix in common with the text."""
    if not legal:
        return ""

    def distance(ply: str) -> tuple[int, str]:
        differences = (i for i, (a, b) in enumerate(zip(ply, text, strict=False)) if a != b)
        return -next(differences, min(len(ply), len(text))), ply

    suggestions = sorted(legal, key=distance)[:SUGGESTIONS_MAX]
    total_note = f" (of {len(legal)})" if len(legal) > len(suggestions) else ""
    return f" Legal nearby{total_note}: {'; '.join(suggestions)}"


_EXPLAINERS: dict[str, Callable[[Position, list[int], str], str]] = {
    "P": _explain_placement,
    "M": _explain_movement,
    "C": _explain_capture,
    "K": _explain_capture,
    **dict.fromkeys(("L", "O1", "O2"), _explain_line),
    "T": _explain_region,
    **dict.fromkeys(("RL1", "RL2", "RF", "RS"), _explain_recovery_slide),
    **dict.fromkeys(("EL", "ET", "ER", "F"), _explain_elimination),
}
