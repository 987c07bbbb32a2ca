"""Where stacks can land and what they can capture, now or after a placement (R080-R103).

`attackers[side][cell]` is the set of stacks that could capture a stack of the other side from that cell: one bit for
each pair of cap and height.
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Rows, Table, Words, kernel
from ringrift_core.game.rules.stack_operations import cap_height, height
from ringrift_core.nn.tactics.kernels import cell_flags as flag
from ringrift_core.nn.tactics.kernels.line_of_sight import BYTE, step_table_offset

# In a set of attackers, larger caps and heights are clipped to these.
CAP_MAX = 6
HEIGHT_MAX = 10
EVERY_CAP = sum(1 << HEIGHT_MAX * row for row in range(CAP_MAX))  # the attackers of height 1, with any cap
CRAMPED_MOVES = 2


@kernel
def cap_height_bit(cap: int, stack_height: int) -> int:
    """Return the bit that stands for this cap and height in a set of attackers."""
    return 1 << HEIGHT_MAX * (min(cap, CAP_MAX) - 1) + min(stack_height, HEIGHT_MAX) - 1


@kernel
def placeable_rings_max(state: Words, side: int) -> int:
    """The most rings that a seat of a side can place at once."""
    rings = 0
    for seat in range(1, state[at.SEATS] + 1):
        rings = max(rings, state[at.HAND + seat] * ((seat != state[at.PLAYER]) == side))
    return min(rings, at.PLACE_MAX)


@kernel
def flag_threats_to_stack(geometry: Table, state: Words, target: int, views: Rows, attackers: Rows, out: Words) -> None:
    """Add the cells from which the other side could capture a stack to `attackers`, and flag such placements."""
    axes = geometry[at.AXES]
    mover_code = at.STACK + state[at.PLAYER]
    threat = out[flag.THREAT * geometry[at.CELLS] :]
    side = int(state[at.CODE + target] == mover_code)
    target_cap = cap_height(geometry, state, target)
    hand = placeable_rings_max(state, side)
    attacker_sets = attackers[side]
    launches = 0
    caps = EVERY_CAP & -cap_height_bit(target_cap, 1)  # the caps that are at least the target's
    for direction in range(2 * axes):
        span = views[direction ^ 1][target] & BYTE  # distance from an attacker to its farthest landing
        if span == 0:
            continue

        # Walk away from the target. An attacker can capture it if its height is at most the span.
        steps = step_table_offset(geometry, direction)
        cell = geometry[steps + target * axes]
        for _ in range(views[direction][target] & BYTE):
            span += 1
            attacker_sets[cell] |= (caps << min(span, HEIGHT_MAX)) - caps
            can_launch = (state[at.CODE + cell] == at.EMPTY) & (target_cap <= min(hand, span))
            threat[cell] |= can_launch * flag.LAUNCH << side
            launches += can_launch
            cell = geometry[steps + cell * axes]

        # If the ray ends at a stack, a ring placed on top might make that an attacker.
        code = state[at.CODE + cell]
        if code <= at.STACK_LAST:
            cap = 1 + cap_height(geometry, state, cell) * ((code != mover_code) == side)
            can_launch = (hand > 0) & (target_cap <= cap) & (height(geometry, state, cell) <= span)
            threat[cell] |= can_launch * flag.LAUNCH << side
            launches += can_launch
    threat[target] |= (launches > 0) * flag.ATTACKED_BY_PLACING << side


@kernel
def flag_stack_moves(geometry: Table, state: Words, source: int, views: Rows, attackers: Rows, out: Words) -> None:
    """Flag the landings, the targets and the mobility of a stack."""
    cells = geometry[at.CELLS]
    axes = geometry[at.AXES]
    seat = state[at.CODE + source] - at.STACK
    side = int(seat != state[at.PLAYER])
    stack_height = height(geometry, state, source)
    cap = cap_height(geometry, state, source)
    landing = out[(flag.LANDING + side) * cells :]
    attacker_sets = attackers[side]
    forced_cell = state[at.MUST_MOVE] if state[at.PHASE] == at.MOVEMENT else state[at.ACTIVE]
    is_shown = (side == 1) | (forced_cell == at.NONE) | (forced_cell == source)

    moves = mobility = 0
    for direction in range(2 * axes):
        steps = step_table_offset(geometry, direction)
        view = views[direction]
        cell = source
        flags = flag.REACHED
        distance = 0
        markers = 0
        target_cap = 0
        # The first pass covers the moves up to the first obstacle, and the second the landings behind it.
        for captured in range(2):
            start = cell
            attacker = cap_height_bit(cap, stack_height + captured)
            for _ in range(view[start] & BYTE):
                cell = geometry[steps + cell * axes]
                distance += 1
                code = state[at.CODE + cell]
                can_land = distance >= stack_height
                is_marker = code != at.EMPTY
                landing_flags = flags | flag.CAPTURES_NEXT * (attacker_sets[cell] & attacker != 0)
                landing[cell] |= (can_land & is_shown) * landing_flags
                mobility |= flag.CAN_SCORE * (can_land & is_marker)
                moves += can_land
                markers += is_marker
                flags |= is_marker * (flag.FLIPS << (code == seat)) | flag.PASSES_TWO * (markers > 1)
            mobility |= flag.CAN_BE_COVERED * ((distance > stack_height) & (target_cap <= 1))
            if captured:
                out[flag.THREAT * cells + start] |= (distance >= stack_height) * flag.ATTACKED << side
                mobility |= (distance >= stack_height) * flag.CAN_CAPTURE
                break

            # Step onto the obstacle, and continue only if it can be captured.
            cell = geometry[steps + cell * axes]
            distance += 1
            if state[at.CODE + cell] > at.STACK_LAST or cap_height(geometry, state, cell) > cap or view[cell] == 0:
                break
            target_cap = cap_height(geometry, state, cell)
            flags |= flag.TAKES_OWN if state[at.CODE + cell] == at.STACK + seat else flag.TAKES_FOREIGN
    mobility |= flag.STUCK * (moves == 0) | flag.CRAMPED * (moves <= CRAMPED_MOVES)
    out[flag.MOBILITY * cells + source] = mobility
