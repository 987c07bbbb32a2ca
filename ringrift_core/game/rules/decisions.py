"""The two entry points of the rules: which decisions are legal, and what a decision does (R070-R076)."""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules import phase_transitions as transitions
from ringrift_core.game.rules import recovery
from ringrift_core.game.rules.jit import Table, Words, kernel
from ringrift_core.game.rules.marker_lines import collapse_along, list_line_actions, marker_run_length
from ringrift_core.game.rules.movement import list_movement, list_stack_moves, move_or_capture
from ringrift_core.game.rules.placement import list_placement_actions, place_rings
from ringrift_core.game.rules.stack_operations import eliminate_cap, eliminate_top, extract_lowest_ring
from ringrift_core.game.rules.territory import claim_region, list_regions


@kernel
def list_legal(g: Table, s: Words, w: Words, out: Words) -> int:
    """Write the ids of all legal decisions into `out` [actions], ascending; return how many (0: game over)."""
    if s[at.REASON] != 0:
        return 0
    phase = s[at.PHASE]
    if phase == at.PLACEMENT:
        return list_placement_actions(g, s, out)
    if phase == at.MOVEMENT:
        return list_movement_actions(g, s, out)
    if phase == at.CAPTURE:
        k = list_stack_moves(g, s, s[at.ACTIVE], False, out, 0)
        out[k] = g[at.SPECIAL_ID] + at.SKIP_CAPTURE
        return k + 1
    if phase == at.CHAIN:
        return list_stack_moves(g, s, s[at.ACTIVE], False, out, 0)
    if phase == at.LINES:
        if s[at.LINE_DUE] == 1:
            return list_stack_eliminations(g, s, out)
        return no_action_if_empty(g, out, list_line_actions(g, s, out))
    if phase == at.TERRITORY_PHASE:
        return list_territory_actions(g, s, w, out)
    return list_stack_eliminations(g, s, out)  # forced elimination (R205)


@kernel
def no_action_if_empty(g: Table, out: Words, k: int) -> int:
    """An empty list becomes the bookkeeping decision of the phase."""
    if k == 0:
        out[0] = g[at.SPECIAL_ID] + at.NO_ACTION
        k = 1
    return k


@kernel
def list_movement_actions(g: Table, s: Words, out: Words) -> int:
    """Moves and captures, else recovery, else no_movement_action."""
    if s[at.PENDING] == at.LINE_OPTION:
        return recovery.list_line_options(g, s, out)
    if s[at.PENDING] == at.EXTRACTION:
        return recovery.list_extractions(g, s, out)
    if recovery.can_recover(s):
        return recovery.list_slides(g, s, out)
    return no_action_if_empty(g, out, list_movement(g, s, out, 0))


@kernel
def list_territory_actions(g: Table, s: Words, w: Words, out: Words) -> int:
    """The payment when one is due; else the regions and the skip, or no_territory_action."""
    if s[at.REGION_DUE] == 1:
        if s[at.RECOVERY_TURN] == 1:
            return recovery.list_extractions(g, s, out)
        return list_stack_eliminations(g, s, out)
    k = list_regions(g, s, w, out)
    if k > 0:
        out[k] = g[at.SPECIAL_ID] + at.SKIP_TERRITORY
        return k + 1
    return no_action_if_empty(g, out, k)


@kernel
def list_stack_eliminations(g: Table, s: Words, out: Words) -> int:
    """ELIM for every stack that the mover controls."""
    k = 0
    mine = at.STACK + s[at.PLAYER]
    for cell in range(g[at.CELLS]):
        if s[at.CODE + cell] == mine:
            out[k] = g[at.ELIM_ID] + cell
            k += 1
    return k


@kernel
def apply_action(g: Table, s: Words, w: Words, out: Words, action: int) -> None:
    """Carry out one legal decision; `out` is scratch for lists. Bookkeeping of plies and turns included."""
    if action >= g[at.SPECIAL_ID]:
        s[at.PLY] += 1
        apply_skip_or_swap(g, s, w, out, action - g[at.SPECIAL_ID])
    elif action >= g[at.REGION_ID]:
        rest = action - g[at.REGION_ID]
        count_real_ply(s)
        claim_region(g, s, w, rest // at.REGION_COLOURS, rest % at.REGION_COLOURS)
        s[at.REGION_DUE] = 1
    elif action >= g[at.ELIM_ID]:
        count_real_ply(s)
        apply_elimination(g, s, w, out, action - g[at.ELIM_ID])
    elif action >= g[at.LINE_ALL_ID]:
        apply_line_collapse(g, s, action)
    elif action >= g[at.RAY_ID]:
        apply_move_or_slide(g, s, action - g[at.RAY_ID])
    else:
        count_real_ply(s)
        place_rings(g, s, action // at.PLACE_MAX, action % at.PLACE_MAX + 1)
        s[at.PHASE] = at.MOVEMENT


@kernel
def play_forced_decisions(g: Table, s: Words, w: Words, out: Words) -> int:
    """Play forced decisions, leave the legal list in `out`; return its length: 0 at the end, else two or more."""
    count = list_legal(g, s, w, out)
    while count == 1:
        apply_action(g, s, w, out, out[0])
        count = list_legal(g, s, w, out)
    return count


@kernel
def count_real_ply(s: Words) -> None:
    """Count a ply that does something; the swap offer is gone once seat 2 has acted."""
    s[at.PLY] += 1
    s[at.ACTED] = 1
    if s[at.PLAYER] == 2:
        s[at.SWAP_OPEN] = 0


@kernel
def apply_move_or_slide(g: Table, s: Words, ray: int) -> None:
    """A move, a capture, or the first decision of a recovery slide (a marker moves)."""
    source = g[g[at.RAY_FROM] + ray]
    if s[at.CODE + source] <= at.MARKER_LAST:
        recovery.record_pending_slide(g, s, ray)
        return
    count_real_ply(s)
    captured = move_or_capture(g, s, ray)
    transitions.advance_after_move(g, s, g[g[at.RAY_TO] + ray], captured)


@kernel
def apply_line_collapse(g: Table, s: Words, action: int) -> None:
    """LINE_ALL or LINE_SEG: a line of the line phase, or the option of a recovery slide."""
    whole = action < g[at.LINE_SEG_ID]
    rest = action - (g[at.LINE_ALL_ID] if whole else g[at.LINE_SEG_ID])
    cell = rest // g[at.AXES]
    axis = rest % g[at.AXES]
    if s[at.PENDING] == at.LINE_OPTION:
        if whole:
            s[at.PENDING] = at.EXTRACTION
            return
        count_real_ply(s)
        recovery.collapse_partial_line(g, s, cell, axis)
        transitions.enter_line_phase(s)
        return
    count_real_ply(s)
    count = marker_run_length(g, s, cell, axis) if whole else s[at.LINE_LENGTH]
    collapse_along(g, s, cell, axis, count)
    transitions.advance_after_line(g, s, whole)


@kernel
def apply_elimination(g: Table, s: Words, w: Words, out: Words, cell: int) -> None:
    """ELIM: what it takes from the stack depends on what is due."""
    if s[at.PENDING] == at.EXTRACTION:
        recovery.finish_slide_extraction(g, s, cell)
        transitions.enter_line_phase(s)
    elif s[at.LINE_DUE] == 1:
        eliminate_top(g, s, cell)  # R122: one ring
        s[at.LINE_DUE] = 0
    elif s[at.REGION_DUE] == 1:
        if s[at.RECOVERY_TURN] == 1:
            extract_lowest_ring(g, s, cell)  # R114
        else:
            eliminate_cap(g, s, cell)  # R145: the whole cap
        s[at.REGION_DUE] = 0
        transitions.advance_after_region(g, s, w, out)
    else:
        eliminate_cap(g, s, cell)  # R100: forced elimination
        transitions.end_turn(g, s)


@kernel
def apply_skip_or_swap(g: Table, s: Words, w: Words, out: Words, special: int) -> None:
    """The skips, the swap, and the bookkeeping decision of each phase."""
    phase = s[at.PHASE]
    if special == at.SWAP_SIDES:  # the agents change seats, the board stays
        agent = s[at.AGENT + 1]
        s[at.AGENT + 1] = s[at.AGENT + 2]
        s[at.AGENT + 2] = agent
        s[at.SWAP_OPEN] = 0
        s[at.ACTED] = 1
        return
    if s[at.PLAYER] == 2:
        s[at.SWAP_OPEN] = 0
    if phase == at.PLACEMENT:
        s[at.PHASE] = at.MOVEMENT
    elif phase == at.MOVEMENT:
        transitions.enter_line_phase(s)
    elif phase == at.CAPTURE:  # skip_capture keeps the must-move cell
        s[at.PHASE] = at.LINES
        s[at.ACTIVE] = at.NONE
    elif phase == at.LINES:
        transitions.advance_after_no_line(g, s, w, out)
    else:
        transitions.leave_territory_phase(g, s)
