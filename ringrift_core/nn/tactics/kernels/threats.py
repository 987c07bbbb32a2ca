"""Where stacks can land and what they can capture, now or after a placement (R080-R103).

`attackers[side][cell]` is the set of stacks that could capture a stack of the other side from that cell: one bit for
each pair of cap and height.
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Rows, Table, Words, kernel
from ringrift_core.game.rules.stack_operations import cap_height, height
from ringrift_core.nn.tactics.kernels import cell_flags as f
from ringrift_core.nn.tactics.kernels.line_of_sight import BYTE, step_table_offset

CAP_MAX, HEIGHT_MAX = 6, 10  # in a set of attackers, larger ones count as these
EVERY_CAP = sum(1 << HEIGHT_MAX * row for row in range(CAP_MAX))
CRAMPED_MOVES = 2


@kernel
def cap_height_bit(capped: int, tall: int) -> int:
    """The set that holds one kind of stack."""
    return 1 << HEIGHT_MAX * (min(capped, CAP_MAX) - 1) + min(tall, HEIGHT_MAX) - 1


@kernel
def placeable_rings_max(s: Words, side: int) -> int:
    """The most rings that a seat of a side can place at once."""
    rings = 0
    for seat in range(1, s[at.SEATS] + 1):
        rings = max(rings, s[at.HAND + seat] * ((seat != s[at.PLAYER]) == side))
    return min(rings, at.PLACE_MAX)


@kernel
def flag_threats_to_stack(g: Table, s: Words, target: int, views: Rows, attackers: Rows, out: Words) -> None:
    """Add the cells from which the other side could capture a stack to `attackers`, and flag such placements."""
    axes = g[at.AXES]
    mine = at.STACK + s[at.PLAYER]
    threat = out[f.THREAT * g[at.CELLS] :]
    side = int(s[at.CODE + target] == mine)
    needed = cap_height(g, s, target)
    hand = placeable_rings_max(s, side)
    sets = attackers[side]
    launches = 0
    caps = EVERY_CAP & -cap_height_bit(needed, 1)
    for direction in range(2 * axes):
        span = views[direction ^ 1][target] & BYTE  # from an attacker to its farthest landing
        if span == 0:
            continue
        steps = step_table_offset(g, direction)
        cell = g[steps + target * axes]
        for _ in range(views[direction][target] & BYTE):
            span += 1
            sets[cell] |= (caps << min(span, HEIGHT_MAX)) - caps
            can_launch = (s[at.CODE + cell] == at.EMPTY) & (needed <= min(hand, span))
            threat[cell] |= can_launch * f.LAUNCH << side
            launches += can_launch
            cell = g[steps + cell * axes]
        code = s[at.CODE + cell]
        if code <= at.STACK_LAST:
            capped = 1 + cap_height(g, s, cell) * ((code != mine) == side)
            can_launch = (hand > 0) & (needed <= capped) & (height(g, s, cell) <= span)
            threat[cell] |= can_launch * f.LAUNCH << side
            launches += can_launch
    threat[target] |= (launches > 0) * f.ATTACKED_BY_PLACING << side


@kernel
def flag_stack_moves(g: Table, s: Words, source: int, views: Rows, attackers: Rows, out: Words) -> None:
    """Flag the landings, the targets and the mobility of a stack."""
    cells = g[at.CELLS]
    axes = g[at.AXES]
    seat = s[at.CODE + source] - at.STACK
    side = int(seat != s[at.PLAYER])
    tall = height(g, s, source)
    capped = cap_height(g, s, source)
    landing = out[(f.LANDING + side) * cells :]
    sets = attackers[side]
    obliged = s[at.MUST_MOVE] if s[at.PHASE] == at.MOVEMENT else s[at.ACTIVE]
    is_shown = (side == 1) | (obliged == at.NONE) | (obliged == source)
    moves = mobility = 0
    for direction in range(2 * axes):
        steps = step_table_offset(g, direction)
        view = views[direction]
        cell = source
        flags = f.REACHED
        distance = 0
        markers = 0
        needed = 0
        for captured in range(2):
            start = cell
            attacker = cap_height_bit(capped, tall + captured)
            for _ in range(view[start] & BYTE):
                cell = g[steps + cell * axes]
                distance = distance + 1
                code = s[at.CODE + cell]
                can_land = distance >= tall
                is_marker = code != at.EMPTY
                landing[cell] |= (can_land & is_shown) * (flags | f.CAPTURES_NEXT * (sets[cell] & attacker != 0))
                mobility |= f.CAN_SCORE * (can_land & is_marker)
                moves = moves + can_land
                markers = markers + is_marker
                flags |= is_marker * (f.FLIPS << (code == seat)) | f.PASSES_TWO * (markers > 1)
            mobility |= f.CAN_BE_COVERED * ((distance > tall) & (needed <= 1))
            if captured:
                out[f.THREAT * cells + start] |= (distance >= tall) * f.ATTACKED << side
                mobility |= (distance >= tall) * f.CAN_CAPTURE
                break
            cell = g[steps + cell * axes]
            distance = distance + 1
            if s[at.CODE + cell] > at.STACK_LAST or cap_height(g, s, cell) > capped or view[cell] == 0:
                break
            needed = cap_height(g, s, cell)
            flags |= f.TAKES_OWN if s[at.CODE + cell] == at.STACK + seat else f.TAKES_FOREIGN
    out[f.MOBILITY * cells + source] = mobility | f.STUCK * (moves == 0) | f.CRAMPED * (moves <= CRAMPED_MOVES)
