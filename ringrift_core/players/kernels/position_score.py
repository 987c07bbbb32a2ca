"""What a position is worth to each seat, in integers: counters, runs of markers, stacks and what they can reach.

The score of a seat is the sum of features times `weights`, so every machine computes the same one. It is cheap: one
scan of the cells, and for each stack its rays up to the first obstacle.
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Table, Words, kernel
from ringrift_core.game.rules.marker_lines import next_cell_on_axis
from ringrift_core.game.rules.movement import first_obstacle
from ringrift_core.game.rules.stack_operations import cap_height, height
from ringrift_core.game.rules.victory import rings_to_win, territory_to_win
from ringrift_core.players.kernels import pockets
from ringrift_core.players.kernels.claims import claim_value_after_move, open_direction_mask

# ---- indices into `weights` ----
ELIMINATED = 0  # rings credited to the seat
ELIMINATED_NEAR = 1  # eliminated rings squared, divided by the number that wins
TERRITORY = 2
TERRITORY_NEAR = 3  # territory squared, divided by the territory that wins
MARKER = 4
PAIR = 5  # two own markers side by side on a line axis
TRIPLE = 6  # three in a row
STACK = 7  # stacks controlled
CAP = 8  # own rings in the caps of own stacks
HEIGHT = 9  # rings in own stacks
HAND = 10
BURIED = 11  # own rings on the board outside the caps of own stacks
OPEN_RAY = 12  # directions in which an own stack can move
HIT_NEXT = 13  # captures of foreign stacks open to the stacks that may act next; the victim loses as much
HIT_LATER = 14  # captures open to other stacks
STUCK = 15  # own stacks that can neither move nor capture
LAST_ROUND = 16  # rounds in which nobody else could act (R172)
BARE = 17  # no stack controlled
FROZEN = 18  # nothing in hand and no own stack that can act
CLAIM_NEXT = 19  # cells and rings of the best region that the seat to act could claim
CLAIM_LATER = 20  # the same for the other seats
WALLS = 21  # square of the sides that are closed around each own stack
SNARE_NEXT = 22  # stacks of the seat to act that can shut themselves in and claim the rest (pockets.py)
SNARE_LATER = 23  # the same for other stacks
NEAR_NEXT = 24  # stacks of the seat to act that are one move away from that
NEAR_LATER = 25  # the same for other stacks
CUT_NEXT = 26  # cells and rings of the best region that the stack just placed cuts off by leaving its cell
WEIGHTS = 27

WON = 1_000_000  # score of the winner; no sum of features comes near it


@kernel
def score_seats(
    geometry: Table, state: Words, scratch: Words, weights: Words, claims: Words, seat_scores: Words
) -> None:
    """Write the score of every seat to `seat_scores` [4]. `claims` [4] is the value of each seat's best region."""
    seat_count = state[at.SEATS]
    for seat in range(1, 5):
        seat_scores[seat - 1] = 0
    if state[at.REASON] != 0:
        seat_scores[state[at.WINNER] - 1] = WON
        return

    # Score the counters and the regions.
    acting_seat = next_seat_to_act(state)
    for seat in range(1, seat_count + 1):
        claim_weight = weights[CLAIM_NEXT] if seat == acting_seat else weights[CLAIM_LATER]
        seat_scores[seat - 1] = score_seat_counters(geometry, state, weights, seat) + claim_weight * claims[seat - 1]

    forced_cell = state[at.ACTIVE] if state[at.ACTIVE] != at.NONE else state[at.MUST_MOVE]
    has_stackless_seat = False  # if a seat has rings but no stack, every region passes the colour test (R142)
    for seat in range(1, seat_count + 1):
        if state[at.STACKS + seat] == 0 and state[at.RINGS + seat] > 0:
            has_stackless_seat = True

    # Score each marker and stack.
    mobile_seats_mask = 0  # bit of each seat with a stack that can act
    for cell in range(geometry[at.CELLS]):
        code = state[at.CODE + cell]
        if code == at.EMPTY or code > at.STACK_LAST:
            continue
        if code <= at.MARKER_LAST:
            seat_scores[code - 1] += score_marker_runs(geometry, state, weights, cell)
            continue
        seat = code - at.STACK
        acts_next = seat == acting_seat and (forced_cell == at.NONE or forced_cell == cell)
        capture_weight = weights[HIT_NEXT if acts_next else HIT_LATER]
        value, action_count = score_stack(geometry, state, weights, seat_scores, cell, capture_weight)
        looks_ahead = state[at.STACKS + seat] == 1 or (has_stackless_seat and height(geometry, state, cell) == 1)
        value += score_enclosure(geometry, state, scratch, weights, cell, acts_next, looks_ahead)
        seat_scores[seat - 1] += value
        if action_count > 0:
            mobile_seats_mask |= 1 << seat
        else:
            seat_scores[seat - 1] += weights[STUCK]

    # Score the region that a stack just placed will cut off, and the seats that cannot act.
    if weights[CUT_NEXT] != 0 and state[at.PHASE] == at.MOVEMENT and state[at.MUST_MOVE] != at.NONE:
        claim_value = claim_value_after_move(geometry, state, scratch, state[at.MUST_MOVE])
        seat_scores[acting_seat - 1] += weights[CUT_NEXT] * claim_value
    for seat in range(1, seat_count + 1):
        if state[at.HAND + seat] == 0 and (mobile_seats_mask >> seat) & 1 == 0:
            seat_scores[seat - 1] += weights[FROZEN]


@kernel
def next_seat_to_act(state: Words) -> int:
    """The seat whose stacks may move next: the mover's until its movement is over."""
    if state[at.PHASE] <= at.CHAIN:
        return state[at.PLAYER]
    return state[at.PLAYER] % state[at.SEATS] + 1


@kernel
def score_seat_counters(geometry: Table, state: Words, weights: Words, seat: int) -> int:
    """The part of a seat's score that depends only on its counters."""
    eliminated = state[at.ELIMINATED + seat]
    territory = state[at.TERRITORY + seat]
    value = weights[ELIMINATED] * eliminated
    value += weights[ELIMINATED_NEAR] * eliminated * eliminated // rings_to_win(geometry, state)
    value += weights[TERRITORY] * territory
    value += weights[TERRITORY_NEAR] * territory * territory // territory_to_win(geometry, state)
    value += weights[MARKER] * state[at.MARKERS + seat]
    value += weights[STACK] * state[at.STACKS + seat]
    value += weights[HAND] * state[at.HAND + seat]
    value += weights[BURIED] * state[at.RINGS + seat]
    if state[at.LPS_EXCLUSIVE] == seat:
        value += weights[LAST_ROUND] * state[at.LPS_COUNT]
    if state[at.STACKS + seat] == 0:
        value += weights[BARE]
    return value


@kernel
def score_marker_runs(geometry: Table, state: Words, weights: Words, cell: int) -> int:
    """The score for the runs of two and three markers that begin on `cell`."""
    code = state[at.CODE + cell]
    value = 0
    for axis in range(geometry[at.AXES]):
        second = next_cell_on_axis(geometry, cell, axis)
        if state[at.CODE + second] == code:
            value += weights[PAIR]
            if state[at.CODE + next_cell_on_axis(geometry, second, axis)] == code:
                value += weights[TRIPLE]
    return value


@kernel
def score_stack(
    geometry: Table, state: Words, weights: Words, seat_scores: Words, cell: int, capture_weight: int
) -> tuple[int, int]:
    """Return a stack's value to its controller, and its number of open rays and captures.

    Each capture of an opponent's stack also lowers that opponent's entry in `seat_scores`.
    """
    stack_height = height(geometry, state, cell)
    cap = cap_height(geometry, state, cell)
    # `score_seat_counters` has counted all rings as buried, including those in caps.
    value = (weights[CAP] - weights[BURIED]) * cap + weights[HEIGHT] * stack_height
    code = state[at.CODE + cell]
    slot = geometry[at.RAY_START] + cell * geometry[at.DIRS]
    action_count = 0
    for direction in range(geometry[at.DIRS]):
        start = geometry[slot + direction]
        end = geometry[slot + direction + 1]
        obstacle = first_obstacle(geometry, state, start, end)
        if obstacle - start >= stack_height:  # R091
            value += weights[OPEN_RAY]
            action_count += 1

        # Check whether the stack can capture the obstacle.
        if obstacle + 1 >= end or end - start < stack_height:
            continue
        target = geometry[geometry[at.RAY_TO] + obstacle]
        target_code = state[at.CODE + target]
        if target_code > at.STACK_LAST or cap_height(geometry, state, target) > cap:
            continue
        first_landing = max(obstacle + 1, start + stack_height - 1)  # first landing of a capture (R101)
        if first_obstacle(geometry, state, obstacle + 1, first_landing + 1) <= first_landing:
            continue
        action_count += 1
        if target_code != code:
            value += capture_weight
            seat_scores[target_code - at.STACK - 1] -= capture_weight
    return value, action_count


@kernel
def score_enclosure(
    geometry: Table, state: Words, scratch: Words, weights: Words, cell: int, acts_next: bool, looks_ahead: bool
) -> int:
    """Score how enclosed a stack is, and its pocket threat. With `looks_ahead`, a threat after one move counts too."""
    seat = state[at.CODE + cell] - at.STACK
    stack_height = height(geometry, state, cell)
    mask = open_direction_mask(geometry, state, cell, seat)
    closed_sides = pockets.count_closed_sides(geometry, mask)
    value = weights[WALLS] * closed_sides * closed_sides
    if pockets.has_pocket_threat(geometry, state, scratch, cell, seat, stack_height, at.NONE, mask):
        value += weights[SNARE_NEXT if acts_next else SNARE_LATER]
    elif looks_ahead and pockets.can_create_pocket_threat(geometry, state, scratch, cell, seat, stack_height):
        value += weights[NEAR_NEXT if acts_next else NEAR_LATER]
    return value
