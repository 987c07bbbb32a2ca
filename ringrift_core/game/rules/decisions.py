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
def list_legal(geometry: Table, state: Words, scratch: Words, out: Words) -> int:
    """Write the ids of all legal decisions into `out` [actions], ascending; return how many (0: game over)."""
    if state[at.REASON] != 0:
        return 0
    phase = state[at.PHASE]
    if phase == at.PLACEMENT:
        return list_placement_actions(geometry, state, out)
    if phase == at.MOVEMENT:
        return list_movement_actions(geometry, state, out)
    if phase == at.CAPTURE:
        count = list_stack_moves(geometry, state, state[at.ACTIVE], False, out, 0)
        out[count] = geometry[at.SPECIAL_ID] + at.SKIP_CAPTURE
        return count + 1
    if phase == at.CHAIN:
        return list_stack_moves(geometry, state, state[at.ACTIVE], False, out, 0)
    if phase == at.LINES:
        if state[at.LINE_DUE] == 1:
            return list_stack_eliminations(geometry, state, out)
        return no_action_if_empty(geometry, out, list_line_actions(geometry, state, out))
    if phase == at.TERRITORY_PHASE:
        return list_territory_actions(geometry, state, scratch, out)
    return list_stack_eliminations(geometry, state, out)  # forced elimination (R205)


@kernel
def no_action_if_empty(geometry: Table, out: Words, count: int) -> int:
    """Write NO_ACTION to a list of `count` decisions if it is empty, and return the new count."""
    if count == 0:
        out[0] = geometry[at.SPECIAL_ID] + at.NO_ACTION
        count = 1
    return count


@kernel
def list_movement_actions(geometry: Table, state: Words, out: Words) -> int:
    """List the decisions of the movement phase: moves and captures, a step of a recovery, or NO_ACTION."""
    if state[at.PENDING] == at.LINE_OPTION:
        return recovery.list_line_options(geometry, state, out)
    if state[at.PENDING] == at.EXTRACTION:
        return recovery.list_extractions(geometry, state, out)
    if recovery.can_recover(state):
        return recovery.list_slides(geometry, state, out)
    return no_action_if_empty(geometry, out, list_movement(geometry, state, out, 0))


@kernel
def list_territory_actions(geometry: Table, state: Words, scratch: Words, out: Words) -> int:
    """List the decisions of the territory phase: a payment that is due, the regions and the skip, or NO_ACTION."""
    if state[at.REGION_DUE] == 1:
        if state[at.RECOVERY_TURN] == 1:
            return recovery.list_extractions(geometry, state, out)
        return list_stack_eliminations(geometry, state, out)
    count = list_regions(geometry, state, scratch, out)
    if count > 0:
        out[count] = geometry[at.SPECIAL_ID] + at.SKIP_TERRITORY
        return count + 1
    return no_action_if_empty(geometry, out, count)


@kernel
def list_stack_eliminations(geometry: Table, state: Words, out: Words) -> int:
    """List an ELIM id for every stack that the mover controls, and return their number."""
    count = 0
    own_stack_code = at.STACK + state[at.PLAYER]
    for cell in range(geometry[at.CELLS]):
        if state[at.CODE + cell] == own_stack_code:
            out[count] = geometry[at.ELIM_ID] + cell
            count += 1
    return count


@kernel
def apply_action(geometry: Table, state: Words, scratch: Words, out: Words, action: int) -> None:
    """Carry out one legal decision, and advance the ply, phase and turn. `out` is overwritten."""
    if action >= geometry[at.SPECIAL_ID]:
        state[at.PLY] += 1
        apply_skip_or_swap(geometry, state, scratch, out, action - geometry[at.SPECIAL_ID])
    elif action >= geometry[at.REGION_ID]:
        index = action - geometry[at.REGION_ID]
        count_real_ply(state)
        claim_region(geometry, state, scratch, index // at.REGION_COLOURS, index % at.REGION_COLOURS)
        state[at.REGION_DUE] = 1
    elif action >= geometry[at.ELIM_ID]:
        count_real_ply(state)
        apply_elimination(geometry, state, scratch, out, action - geometry[at.ELIM_ID])
    elif action >= geometry[at.LINE_ALL_ID]:
        apply_line_collapse(geometry, state, action)
    elif action >= geometry[at.RAY_ID]:
        apply_move_or_slide(geometry, state, action - geometry[at.RAY_ID])
    else:
        count_real_ply(state)
        place_rings(geometry, state, action // at.PLACE_MAX, action % at.PLACE_MAX + 1)
        state[at.PHASE] = at.MOVEMENT


@kernel
def play_forced_decisions(geometry: Table, state: Words, scratch: Words, out: Words) -> int:
    """Play forced decisions, leave the legal list in `out`; return its length: 0 at the end, else two or more."""
    count = list_legal(geometry, state, scratch, out)
    while count == 1:
        apply_action(geometry, state, scratch, out, out[0])
        count = list_legal(geometry, state, scratch, out)
    return count


@kernel
def count_real_ply(state: Words) -> None:
    """Count a ply that does something; the swap offer is gone once seat 2 has acted."""
    state[at.PLY] += 1
    state[at.ACTED] = 1
    if state[at.PLAYER] == 2:
        state[at.SWAP_OPEN] = 0


@kernel
def apply_move_or_slide(geometry: Table, state: Words, ray: int) -> None:
    """Carry out a RAY id: a move, a capture, or the start of a recovery slide if the source is a marker."""
    source = geometry[geometry[at.RAY_FROM] + ray]
    if state[at.CODE + source] <= at.MARKER_LAST:
        recovery.record_pending_slide(geometry, state, ray)
        return
    count_real_ply(state)
    captured = move_or_capture(geometry, state, ray)
    transitions.advance_after_move(geometry, state, geometry[geometry[at.RAY_TO] + ray], captured)


@kernel
def apply_line_collapse(geometry: Table, state: Words, action: int) -> None:
    """Carry out a LINE_ALL or LINE_SEG id, in the line phase or as the option of a recovery slide."""
    is_whole_line = action < geometry[at.LINE_SEG_ID]
    index = action - (geometry[at.LINE_ALL_ID] if is_whole_line else geometry[at.LINE_SEG_ID])
    cell = index // geometry[at.AXES]
    axis = index % geometry[at.AXES]
    if state[at.PENDING] == at.LINE_OPTION:
        if is_whole_line:
            state[at.PENDING] = at.EXTRACTION
            return
        count_real_ply(state)
        recovery.collapse_partial_line(geometry, state, cell, axis)
        transitions.enter_line_phase(state)
        return
    count_real_ply(state)
    count = marker_run_length(geometry, state, cell, axis) if is_whole_line else state[at.LINE_LENGTH]
    collapse_along(geometry, state, cell, axis, count)
    transitions.advance_after_line(geometry, state, is_whole_line)


@kernel
def apply_elimination(geometry: Table, state: Words, scratch: Words, out: Words, cell: int) -> None:
    """Carry out an ELIM id. The payment that is due determines which rings the stack loses."""
    if state[at.PENDING] == at.EXTRACTION:
        recovery.finish_slide_extraction(geometry, state, cell)
        transitions.enter_line_phase(state)
    elif state[at.LINE_DUE] == 1:
        eliminate_top(geometry, state, cell)  # R122: one ring
        state[at.LINE_DUE] = 0
    elif state[at.REGION_DUE] == 1:
        if state[at.RECOVERY_TURN] == 1:
            extract_lowest_ring(geometry, state, cell)  # R114
        else:
            eliminate_cap(geometry, state, cell)  # R145: the whole cap
        state[at.REGION_DUE] = 0
        transitions.advance_after_region(geometry, state, scratch, out)
    else:
        eliminate_cap(geometry, state, cell)  # R100: forced elimination
        transitions.end_turn(geometry, state)


@kernel
def apply_skip_or_swap(geometry: Table, state: Words, scratch: Words, out: Words, special: int) -> None:
    """Carry out a SPECIAL id: a skip, the swap, or NO_ACTION."""
    phase = state[at.PHASE]
    if special == at.SWAP_SIDES:  # the agents change seats, the board stays
        agent = state[at.AGENT + 1]
        state[at.AGENT + 1] = state[at.AGENT + 2]
        state[at.AGENT + 2] = agent
        state[at.SWAP_OPEN] = 0
        state[at.ACTED] = 1
        return
    if state[at.PLAYER] == 2:
        state[at.SWAP_OPEN] = 0
    if phase == at.PLACEMENT:
        state[at.PHASE] = at.MOVEMENT
    elif phase == at.MOVEMENT:
        transitions.enter_line_phase(state)
    elif phase == at.CAPTURE:  # skip_capture keeps the must-move cell
        state[at.PHASE] = at.LINES
        state[at.ACTIVE] = at.NONE
    elif phase == at.LINES:
        transitions.advance_after_no_line(geometry, state, scratch, out)
    else:
        transitions.leave_territory_phase(geometry, state)
