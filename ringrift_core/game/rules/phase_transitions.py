"""The turn: which phase comes next, the end of a turn, last player standing by rounds (R070-R076, R172, R200-R209)."""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Table, Words, kernel
from ringrift_core.game.rules.marker_lines import has_line
from ringrift_core.game.rules.movement import can_capture_from
from ringrift_core.game.rules.placement import can_place_move_or_capture
from ringrift_core.game.rules.territory import list_regions
from ringrift_core.game.rules.victory import end_game, end_game_if_won, owns_ring


@kernel
def enter_line_phase(state: Words) -> None:
    """End the movement and begin to process lines."""
    state[at.PHASE] = at.LINES
    state[at.MUST_MOVE] = at.NONE
    state[at.ACTIVE] = at.NONE


@kernel
def advance_after_move(geometry: Table, state: Words, landing: int, captured: bool) -> None:
    """Enter `capture` after a move, `chain_capture` after a capture, or lines if no capture is left (R073, R103)."""
    is_own_stack = state[at.CODE + landing] == at.STACK + state[at.PLAYER]
    if not is_own_stack or not can_capture_from(geometry, state, landing):
        enter_line_phase(state)
        return
    state[at.PHASE] = at.CHAIN if captured else at.CAPTURE
    state[at.ACTIVE] = landing
    if state[at.MUST_MOVE] != at.NONE:
        state[at.MUST_MOVE] = landing


@kernel
def advance_after_line(geometry: Table, state: Words, costs_ring: bool) -> None:
    """Continue after a collapsed line with its payment, the next line, or the territory phase (R122, R123)."""
    if costs_ring and state[at.STACKS + state[at.PLAYER]] > 0:
        state[at.LINE_DUE] = 1
    elif not has_line(geometry, state):
        enter_territory_phase(state)


@kernel
def enter_territory_phase(state: Words) -> None:
    """End the line phase and begin to process regions."""
    state[at.PHASE] = at.TERRITORY_PHASE
    state[at.MUST_MOVE] = at.NONE


@kernel
def is_elimination_forced(state: Words) -> bool:
    """True when the mover did nothing this turn and controls a stack (R205)."""
    return state[at.ACTED] == 0 and state[at.STACKS + state[at.PLAYER]] > 0


@kernel
def advance_after_no_line(geometry: Table, state: Words, scratch: Words, out: Words) -> None:
    """Enter the territory phase, or forced elimination if that is due and no region can be claimed."""
    enter_territory_phase(state)
    if is_elimination_forced(state) and list_regions(geometry, state, scratch, out) == 0:
        state[at.PHASE] = at.FORCED


@kernel
def leave_territory_phase(geometry: Table, state: Words) -> None:
    """Enter forced elimination if it is due, and otherwise end the turn."""
    if is_elimination_forced(state):
        state[at.PHASE] = at.FORCED
    else:
        end_turn(geometry, state)


@kernel
def advance_after_region(geometry: Table, state: Words, scratch: Words, out: Words) -> None:
    """End the turn, unless the mover can claim another region."""
    if list_regions(geometry, state, scratch, out) == 0:
        end_turn(geometry, state)


@kernel
def end_turn(geometry: Table, state: Words) -> None:
    """Record who lost the last ring, test for victory, pass the turn to the next seat that owns a ring."""
    for seat in range(1, state[at.SEATS] + 1):
        if state[at.OUT_TURN + seat] == at.NONE and not owns_ring(state, seat):
            state[at.OUT_TURN + seat] = state[at.TURN]
    end_game_if_won(geometry, state)
    if state[at.REASON] != 0:
        return
    seat = state[at.PLAYER] % state[at.SEATS] + 1
    while not owns_ring(state, seat):
        seat = seat % state[at.SEATS] + 1
    state[at.PLAYER] = seat
    state[at.TURN] += 1
    begin_turn(geometry, state)


@kernel
def begin_turn(geometry: Table, state: Words) -> None:
    """Start the mover's turn: last player standing by rounds is tracked here (R172)."""
    seat = state[at.PLAYER]
    state[at.PHASE] = at.PLACEMENT
    state[at.ACTED] = 0
    state[at.RECOVERY_TURN] = 0

    track_last_player_standing(state, seat)
    can_act = can_place_move_or_capture(geometry, state, seat)
    state[at.LPS_ACTION + seat] = 2 if can_act else 1

    # The mover wins after LPS_ROUNDS exclusive rounds, if it is still the only one who can act.
    if state[at.LPS_COUNT] < at.LPS_ROUNDS or state[at.LPS_EXCLUSIVE] != seat or not can_act:
        return
    for other in range(1, state[at.SEATS] + 1):
        if other != seat and owns_ring(state, other) and can_place_move_or_capture(geometry, state, other):
            return
    end_game(state, at.BY_LPS_ROUNDS, seat)


@kernel
def track_last_player_standing(state: Words, seat: int) -> None:
    """Start a round, or close it when it has come back to its first player."""
    first = state[at.LPS_FIRST]
    if first == 0 or not owns_ring(state, first):
        exclusive = state[at.LPS_EXCLUSIVE]
        if exclusive == 0 or not owns_ring(state, exclusive):
            state[at.LPS_EXCLUSIVE] = 0
            state[at.LPS_COUNT] = 0
        start_last_standing_round(state, seat)
    elif first == seat and has_round_started(state):
        exclusive = only_seat_with_action(state)
        if exclusive == 0:
            state[at.LPS_COUNT] = 0
        elif exclusive == state[at.LPS_EXCLUSIVE]:
            state[at.LPS_COUNT] += 1
        else:
            state[at.LPS_COUNT] = 1
        state[at.LPS_EXCLUSIVE] = exclusive
        start_last_standing_round(state, seat)


@kernel
def start_last_standing_round(state: Words, seat: int) -> None:
    """Start a round of last player standing with `seat` as its first player."""
    state[at.LPS_FIRST] = seat
    for other in range(1, state[at.SEATS] + 1):
        state[at.LPS_ACTION + other] = 0


@kernel
def has_round_started(state: Words) -> bool:
    """True when some seat has begun a turn in this round."""
    for seat in range(1, state[at.SEATS] + 1):
        if state[at.LPS_ACTION + seat] != 0:
            return True
    return False


@kernel
def only_seat_with_action(state: Words) -> int:
    """The only seat with rings that had a real action in this round, 0 when none or several."""
    active = 0
    for seat in range(1, state[at.SEATS] + 1):
        if owns_ring(state, seat) and state[at.LPS_ACTION + seat] == 2:
            if active != 0:
                return 0
            active = seat
    return active
