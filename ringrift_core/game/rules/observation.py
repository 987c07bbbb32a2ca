"""Raw observation of a state, mover-relative: what a net's input planes are made from, without one-hots.

Cell fields are int8, clipped at 127; global fields are int16. Relative seat r is the r-th seat after the mover, 0 the
mover; fields that hold a seat hold r + 1, and 0 for nobody. The names are in `CELL_FIELDS` and `GLOBAL_FIELDS`.
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules import stack_operations as stack_ops
from ringrift_core.game.rules.jit import Table, Words, kernel

CELL_FIELDS = (
    "controller",  # seat
    "height",
    "cap",
    "rings_0",  # rings of relative seat 0 anywhere in the stack
    "rings_1",
    "rings_2",
    "rings_3",
    "second",  # seat of the second, third, fourth ring from the top
    "third",
    "fourth",
    "bottom",  # seat of the lowest ring
    "marker",  # seat
    "collapsed",  # seat
    "role",  # bits: 1 must move, 2 capturing stack, 4 slide from, 8 slide to
)
PER_SEAT = ("hand", "eliminated", "territory", "markers", "stacks", "rings", "lps_action")
STATE_FIELDS = (
    "phase",
    "pending",
    "line_due",
    "region_due",
    "recovery_turn",
    "acted",
    "swap_open",
    "lps_exclusive",  # seat
    "lps_count",
    "players",
    "line_length",
    "turn",
    "mover",  # absolute seat 1..n
    "lps_first",  # seat
)
GLOBAL_FIELDS = STATE_FIELDS + tuple(f"{name}_{seat}" for name in PER_SEAT for seat in range(4))

CONTROLLER = CELL_FIELDS.index("controller")
HEIGHT = CELL_FIELDS.index("height")
CAP = CELL_FIELDS.index("cap")
RINGS = CELL_FIELDS.index("rings_0")
SECOND = CELL_FIELDS.index("second")
BOTTOM = CELL_FIELDS.index("bottom")
MARKER = CELL_FIELDS.index("marker")
COLLAPSED = CELL_FIELDS.index("collapsed")
ROLE = CELL_FIELDS.index("role")
DEPTHS = 3  # rings under the top one that are shown singly
CLIP = 127
DIGIT_BITS = 4  # width of a relative seat in the lookup tables of `observe_cells`
DIGIT_MASK = (1 << DIGIT_BITS) - 1
PER_SEAT_START = len(STATE_FIELDS)


@kernel
def relative_seat(state: Words, seat: int) -> int:
    """Relative seat + 1 of a seat; 0 for nobody."""
    if seat == 0:
        return 0
    distance = seat - state[at.PLAYER]  # no modulo: a division per ring would take half of the time
    return distance + 1 if distance >= 0 else distance + state[at.SEATS] + 1


@kernel
def observe_stack(geometry: Table, state: Words, cell: int, cells: Words) -> None:
    """Write the cell fields that describe the rings of one stack."""
    cell_count = geometry[at.CELLS]
    cells[HEIGHT * cell_count + cell] = min(stack_ops.height(geometry, state, cell), CLIP)
    cells[CAP * cell_count + cell] = min(stack_ops.cap_height(geometry, state, cell), CLIP)
    bottom_owner = stack_ops.ring_owner(geometry, state, stack_ops.bottom_ring_index(geometry, state, cell))
    cells[BOTTOM * cell_count + cell] = relative_seat(state, bottom_owner)

    depth = -1
    ring = stack_ops.top_ring_index(geometry, state, cell)
    while ring != at.NONE:
        seat = relative_seat(state, stack_ops.ring_owner(geometry, state, ring))
        field = (RINGS + seat - 1) * cell_count + cell
        cells[field] = min(cells[field] + 1, CLIP)
        if 0 <= depth < DEPTHS:
            cells[(SECOND + depth) * cell_count + cell] = seat
        depth += 1
        ring = stack_ops.ring_below(geometry, state, ring)


@kernel
def observe_cells(geometry: Table, state: Words, cells: Words) -> None:
    """Write the cell fields, [fields * cells]."""
    cell_count = geometry[at.CELLS]
    for i in range(len(CELL_FIELDS) * cell_count):
        cells[i] = 0

    # Each of these integers is a lookup table from a cell code to a relative seat, one digit per code. They replace
    # branches that the CPU cannot predict.
    seats = 0
    for seat in range(1, state[at.SEATS] + 1):
        seats |= relative_seat(state, seat) << (DIGIT_BITS * seat)
    markers = seats
    stacks = seats << (DIGIT_BITS * at.STACK)
    collapsed = seats << (DIGIT_BITS * at.COLLAPSED)
    for cell in range(cell_count):
        digit = DIGIT_BITS * state[at.CODE + cell]
        cells[MARKER * cell_count + cell] = (markers >> digit) & DIGIT_MASK
        cells[CONTROLLER * cell_count + cell] = (stacks >> digit) & DIGIT_MASK
        cells[COLLAPSED * cell_count + cell] = (collapsed >> digit) & DIGIT_MASK

    for cell in range(cell_count):
        if cells[CONTROLLER * cell_count + cell] != 0:
            observe_stack(geometry, state, cell, cells)

    # Set the four bits of the field "role".
    for bit in range(4):
        cell = state[at.MUST_MOVE]
        if bit == 1:
            cell = state[at.ACTIVE]
        elif bit == 2:
            cell = state[at.PENDING_FROM]
        elif bit == 3:
            cell = state[at.PENDING_TO]
        if cell != at.NONE:
            cells[ROLE * cell_count + cell] += 1 << bit


@kernel
def observe_globals(state: Words, values: Words) -> None:
    """Write the global fields, in the order of GLOBAL_FIELDS."""
    values[0] = state[at.PHASE]
    values[1] = state[at.PENDING]
    values[2] = state[at.LINE_DUE]
    values[3] = state[at.REGION_DUE]
    values[4] = state[at.RECOVERY_TURN]
    values[5] = state[at.ACTED]
    values[6] = state[at.SWAP_OPEN]
    values[7] = relative_seat(state, state[at.LPS_EXCLUSIVE])
    values[8] = state[at.LPS_COUNT]
    values[9] = state[at.SEATS]
    values[10] = state[at.LINE_LENGTH]
    values[11] = state[at.TURN]
    values[12] = state[at.PLAYER]
    values[13] = relative_seat(state, state[at.LPS_FIRST])

    # Each field of PER_SEAT has four entries. Those of absent seats stay zero.
    for i in range(PER_SEAT_START, len(GLOBAL_FIELDS)):
        values[i] = 0
    for relative in range(state[at.SEATS]):
        seat = (state[at.PLAYER] - 1 + relative) % state[at.SEATS] + 1
        i = PER_SEAT_START + relative
        values[i] = state[at.HAND + seat]
        values[i + 4] = state[at.ELIMINATED + seat]
        values[i + 8] = state[at.TERRITORY + seat]
        values[i + 12] = state[at.MARKERS + seat]
        values[i + 16] = state[at.STACKS + seat]
        values[i + 20] = state[at.RINGS + seat]
        values[i + 24] = state[at.LPS_ACTION + seat]
