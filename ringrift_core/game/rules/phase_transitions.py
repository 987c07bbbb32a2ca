"""The turn: which phase comes next, the end of a turn, last player standing by rounds (R070-R076, R172, R200-R209)."""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Table, Words, kernel
from ringrift_core.game.rules.marker_lines import has_line
from ringrift_core.game.rules.movement import can_capture_from
from ringrift_core.game.rules.placement import can_place_move_or_capture
from ringrift_core.game.rules.territory import list_regions
from ringrift_core.game.rules.victory import end_game, end_game_if_won, owns_ring


@kernel
def enter_line_phase(s: Words) -> None:
    """Movement is over."""
    s[at.PHASE] = at.LINES
    s[at.MUST_MOVE] = at.NONE
    s[at.ACTIVE] = at.NONE


@kernel
def advance_after_move(g: Table, s: Words, landing: int, captured: bool) -> None:
    """A move opens `capture`, a capture `chain_capture`, if the stack can capture next (R073, R103)."""
    mine = s[at.CODE + landing] == at.STACK + s[at.PLAYER]
    if not mine or not can_capture_from(g, s, landing):
        enter_line_phase(s)
        return
    s[at.PHASE] = at.CHAIN if captured else at.CAPTURE
    s[at.ACTIVE] = landing
    if s[at.MUST_MOVE] != at.NONE:
        s[at.MUST_MOVE] = landing


@kernel
def advance_after_line(g: Table, s: Words, costs_ring: bool) -> None:
    """A line was collapsed: payment, the next line, or territory (R122, R123)."""
    if costs_ring and s[at.STACKS + s[at.PLAYER]] > 0:
        s[at.LINE_DUE] = 1
    elif not has_line(g, s):
        enter_territory_phase(s)


@kernel
def enter_territory_phase(s: Words) -> None:
    """Line processing is over."""
    s[at.PHASE] = at.TERRITORY_PHASE
    s[at.MUST_MOVE] = at.NONE


@kernel
def is_elimination_forced(s: Words) -> bool:
    """R205: the mover did nothing this turn and controls a stack."""
    return s[at.ACTED] == 0 and s[at.STACKS + s[at.PLAYER]] > 0


@kernel
def advance_after_no_line(g: Table, s: Words, w: Words, out: Words) -> None:
    """no_line_action: territory, or straight to forced elimination when no region is processable either."""
    enter_territory_phase(s)
    if is_elimination_forced(s) and list_regions(g, s, w, out) == 0:
        s[at.PHASE] = at.FORCED


@kernel
def leave_territory_phase(g: Table, s: Words) -> None:
    """Territory was skipped or empty."""
    if is_elimination_forced(s):
        s[at.PHASE] = at.FORCED
    else:
        end_turn(g, s)


@kernel
def advance_after_region(g: Table, s: Words, w: Words, out: Words) -> None:
    """Another region, or the turn ends."""
    if list_regions(g, s, w, out) == 0:
        end_turn(g, s)


@kernel
def end_turn(g: Table, s: Words) -> None:
    """Record who lost the last ring, test for victory, pass the turn to the next seat that owns a ring."""
    for seat in range(1, s[at.SEATS] + 1):
        if s[at.OUT_TURN + seat] == at.NONE and not owns_ring(s, seat):
            s[at.OUT_TURN + seat] = s[at.TURN]
    end_game_if_won(g, s)
    if s[at.REASON] != 0:
        return
    seat = s[at.PLAYER] % s[at.SEATS] + 1
    while not owns_ring(s, seat):
        seat = seat % s[at.SEATS] + 1
    s[at.PLAYER] = seat
    s[at.TURN] += 1
    begin_turn(g, s)


@kernel
def begin_turn(g: Table, s: Words) -> None:
    """Start the mover's turn: last player standing by rounds is tracked here (R172)."""
    seat = s[at.PLAYER]
    s[at.PHASE] = at.PLACEMENT
    s[at.ACTED] = 0
    s[at.RECOVERY_TURN] = 0
    track_last_player_standing(s, seat)
    acts = can_place_move_or_capture(g, s, seat)
    s[at.LPS_ACTION + seat] = 2 if acts else 1
    if s[at.LPS_COUNT] < at.LPS_ROUNDS or s[at.LPS_EXCLUSIVE] != seat or not acts:
        return
    for other in range(1, s[at.SEATS] + 1):
        if other != seat and owns_ring(s, other) and can_place_move_or_capture(g, s, other):
            return
    end_game(s, at.BY_LPS_ROUNDS, seat)


@kernel
def track_last_player_standing(s: Words, seat: int) -> None:
    """Start a round, or close it when it has come back to its first player."""
    first = s[at.LPS_FIRST]
    if first == 0 or not owns_ring(s, first):
        exclusive = s[at.LPS_EXCLUSIVE]
        if exclusive == 0 or not owns_ring(s, exclusive):
            s[at.LPS_EXCLUSIVE] = 0
            s[at.LPS_COUNT] = 0
        start_last_standing_round(s, seat)
    elif first == seat and has_round_started(s):
        exclusive = only_seat_with_action(s)
        if exclusive == 0:
            s[at.LPS_COUNT] = 0
        elif exclusive == s[at.LPS_EXCLUSIVE]:
            s[at.LPS_COUNT] += 1
        else:
            s[at.LPS_COUNT] = 1
        s[at.LPS_EXCLUSIVE] = exclusive
        start_last_standing_round(s, seat)


@kernel
def start_last_standing_round(s: Words, seat: int) -> None:
    """A new round with `seat` as its first player."""
    s[at.LPS_FIRST] = seat
    for other in range(1, s[at.SEATS] + 1):
        s[at.LPS_ACTION + other] = 0


@kernel
def has_round_started(s: Words) -> bool:
    """True when some seat has begun a turn in this round."""
    for seat in range(1, s[at.SEATS] + 1):
        if s[at.LPS_ACTION + seat] != 0:
            return True
    return False


@kernel
def only_seat_with_action(s: Words) -> int:
    """The only seat with rings that had a real action in this round, 0 when none or several."""
    active = 0
    for seat in range(1, s[at.SEATS] + 1):
        if owns_ring(s, seat) and s[at.LPS_ACTION + seat] == 2:
            if active != 0:
                return 0
            active = seat
    return active
