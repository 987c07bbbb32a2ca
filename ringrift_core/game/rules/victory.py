"""How a game ends, and the ranking (R060, R170-R178)."""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Table, Words, kernel
from ringrift_core.game.rules.movement import can_move_or_capture


@kernel
def rings_to_win(geometry: Table, state: Words) -> int:
    """Elimination threshold round(R * (2/3 + (n-1)/3)) (R061); R is a multiple of three on every board."""
    return geometry[at.RINGS_PER_PLAYER] * (state[at.SEATS] + 1) // 3


@kernel
def territory_to_win(geometry: Table, state: Words) -> int:
    """Territory minimum floor(cells / n) + 1 (R062)."""
    return geometry[at.CELLS] // state[at.SEATS] + 1


@kernel
def owns_ring(state: Words, seat: int) -> bool:
    """True when the seat has a ring anywhere: hand, top or buried."""
    return state[at.HAND + seat] > 0 or state[at.RINGS + seat] > 0


@kernel
def end_game(state: Words, reason: int, winner: int) -> None:
    """End the game."""
    state[at.REASON] = reason
    state[at.WINNER] = winner


@kernel
def sole_top_seat(state: Words, block: int, with_hand: bool) -> int:
    """The only seat with the largest value of a per-seat block (plus hands if `with_hand`), 0 when several share it."""
    best = -1
    seat_of_best = 0
    for seat in range(1, state[at.SEATS] + 1):
        value = state[block + seat]
        if with_hand:
            value += state[at.HAND + seat]
        if value > best:
            best = value
            seat_of_best = seat
        elif value == best:
            seat_of_best = 0
    if best <= 0:
        return 0
    return seat_of_best


@kernel
def settle_stalemate(state: Words) -> None:
    """End a stalemate. The first tiebreak with a unique leader decides the winner (R173)."""
    by_territory = sole_top_seat(state, at.TERRITORY, False)
    by_rings = sole_top_seat(state, at.ELIMINATED, True)
    by_markers = sole_top_seat(state, at.MARKERS, False)
    if by_territory > 0:
        end_game(state, at.STALEMATE_TERRITORY, by_territory)
    elif by_rings > 0:
        end_game(state, at.STALEMATE_RINGS, by_rings)
    elif by_markers > 0:
        end_game(state, at.STALEMATE_MARKERS, by_markers)
    else:
        end_game(state, at.STALEMATE_LAST_ACTOR, state[at.PLAYER])


@kernel
def someone_can_place(geometry: Table, state: Words) -> bool:
    """True when some player can place a ring. The board must have no stack."""
    rings_in_hand = 0
    for seat in range(1, state[at.SEATS] + 1):
        rings_in_hand += state[at.HAND + seat]
    if rings_in_hand == 0:
        return False
    for cell in range(geometry[at.CELLS]):
        if state[at.CODE + cell] == at.EMPTY and can_move_or_capture(geometry, state, cell, 1, 1):
            return True
    return False


@kernel
def end_game_if_won(geometry: Table, state: Words) -> None:
    """End the game if a victory condition holds at the end of a turn. The order is that of R170-R173."""
    total_territory = 0
    controller_count = 0
    ring_owners = 0
    controller = 0
    for seat in range(1, state[at.SEATS] + 1):
        total_territory += state[at.TERRITORY + seat]
        if state[at.STACKS + seat] > 0:
            controller_count += 1
            controller = seat
        if owns_ring(state, seat):
            ring_owners += 1

    for seat in range(1, state[at.SEATS] + 1):
        if state[at.ELIMINATED + seat] >= rings_to_win(geometry, state):
            end_game(state, at.BY_RINGS, seat)
            return
    for seat in range(1, state[at.SEATS] + 1):
        territory = state[at.TERRITORY + seat]
        if territory >= territory_to_win(geometry, state) and territory > total_territory - territory:
            end_game(state, at.BY_TERRITORY, seat)
            return
    if controller_count == 1 and ring_owners == 1:
        end_game(state, at.BY_LPS_EARLY, controller)
    elif controller_count == 0 and not someone_can_place(geometry, state):
        settle_stalemate(state)


@kernel
def eliminated_rings_score(state: Words, seat: int) -> int:
    """Rings credited to a seat, its hand added after a stalemate (R176)."""
    value = state[at.ELIMINATED + seat]
    if state[at.REASON] >= at.STALEMATE_TERRITORY:
        value += state[at.HAND + seat]
    return value


@kernel
def ranks_above(state: Words, seat: int, other: int) -> bool:
    """True when `seat` ranks strictly above `other` (R175-R178)."""
    if state[at.WINNER] == seat or state[at.WINNER] == other:
        return state[at.WINNER] == seat
    if state[at.TERRITORY + seat] != state[at.TERRITORY + other]:
        return state[at.TERRITORY + seat] > state[at.TERRITORY + other]
    if eliminated_rings_score(state, seat) != eliminated_rings_score(state, other):
        return eliminated_rings_score(state, seat) > eliminated_rings_score(state, other)
    if state[at.MARKERS + seat] != state[at.MARKERS + other]:
        return state[at.MARKERS + seat] > state[at.MARKERS + other]

    # Whoever kept a ring for longer ranks higher.
    out_turn = state[at.OUT_TURN + seat]
    other_out_turn = state[at.OUT_TURN + other]
    if out_turn == other_out_turn:
        return False
    return out_turn == at.NONE or (other_out_turn != at.NONE and out_turn > other_out_turn)


@kernel
def seat_rank(state: Words, seat: int) -> int:
    """Competition rank 1..n of a seat: one more than the seats above it."""
    rank = 1
    for other in range(1, state[at.SEATS] + 1):
        if other != seat and ranks_above(state, other, seat):
            rank += 1
    return rank
