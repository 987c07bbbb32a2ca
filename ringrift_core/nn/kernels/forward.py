"""From raw observations to logits and pooled features, for any number of positions."""

from ringrift_core.game.rules.jit import Rows, Words, entry, kernel
from ringrift_core.nn.kernels import arrays as at
from ringrift_core.nn.kernels.arrays import (
    FloatRows,
    Floats,
    Int8Trunk,
    PolicyHeadArrays,
    Scratch,
    TrunkWeightArrays,
)
from ringrift_core.nn.kernels.float_matmul import LANES
from ringrift_core.nn.kernels.int8_trunk import run_int8_trunk
from ringrift_core.nn.kernels.simd_rows import transpose
from ringrift_core.nn.kernels.trunk import add_matmul, embed_cell, mean_max_pool, relu, run_residual_block

VECTOR = 16  # length of the source and landing vectors of RAY ids
SCALE = 0.25  # of their product


@kernel
def run_stem(n: TrunkWeightArrays, w: Scratch, cells: Rows, shift: FloatRows, start: int, count: int) -> None:
    """The first layer for a group of positions."""
    channels = len(w.turned) // LANES
    for i in range(count * channels, len(w.turned)):
        w.turned[i] = 0.0
    for cell in range(len(w.x)):
        for lane in range(count):
            embed_cell(n, cells[start + lane], cell, shift[start + lane], w.turned[lane * channels :])
        transpose(w.x[cell], w.turned, LANES, channels)


@kernel
def compute_policy_planes(n: TrunkWeightArrays, p: PolicyHeadArrays, w: Scratch) -> None:
    """What logits are read from: the planes of each cell, and the SPECIAL ids."""
    channels = len(w.turned) // LANES
    for cell in range(len(w.x)):
        out = w.planes[cell]
        for i in range(len(out)):
            out[i] = p.planes_bias[i]
        add_matmul(n, w.active, cell * channels * LANES, channels, p.planes, out)
    out = w.planes[len(w.x)][: len(p.special_bias)]
    for i in range(len(out)):
        out[i] = p.special_bias[i]
    add_matmul(n, w.pooled, 0, 2 * channels, p.special, out)


@kernel
def action_logit(p: PolicyHeadArrays, w: Scratch, lane: int, action: int) -> float:
    """The logit of an id, as if it were about one cell."""
    read = p.ids[action]
    source = w.planes[read[at.CELL]]
    plane = read[at.PLANE]
    if read[at.LANDING] == at.NONE:
        return source[plane * LANES + lane]
    landing = w.planes[read[at.LANDING]]
    product = 0.0
    for i in range(plane, plane + VECTOR):
        product += source[i * LANES + lane] * landing[(i + VECTOR) * LANES + lane]
    return p.reach[read[at.BIAS]] + product * SCALE


@kernel
def mean_logit_over_cells(
    p: PolicyHeadArrays, w: Scratch, lane: int, action: int, member_of: Words, cells: Words, first: int
) -> tuple[float, int]:
    """The mean of the plane of an id over its cells, which begin at number `first`, and their number."""
    total = 0.0
    member = first
    while member < len(cells) and member_of[member] == member_of[first]:
        total += w.planes[cells[member]][p.ids[action][at.PLANE] * LANES + lane]
        member += 1
    return total / (member - first), member - first


@entry("trunk rounded policy work bytes floats_rows longs ints longs longs floats floats_rows")
def run_forward_pass(
    n: TrunkWeightArrays, r: Int8Trunk, p: PolicyHeadArrays, w: Scratch, cells: Rows, shift: FloatRows, offsets: Words,
    ids: Words, member_of: Words, member_cell: Words, logits: Floats, pooled: FloatRows,
) -> None:  # fmt: skip
    """Write the logits [legal] and the pooled features [k][2 * channels] of k positions.

    `shift` [k][channels] is what the globals add to each cell, offsets [k + 1] where the ids of each position begin.
    """
    member = 0
    channels = len(w.turned) // LANES
    for start in range(0, len(cells), LANES):
        count = min(LANES, len(cells) - start)
        if len(r.matrices):
            for lane in range(count):
                run_int8_trunk(n, r, cells[start + lane], shift[start + lane], w.hidden, lane)
            for cell in range(len(w.x)):
                transpose(w.x[cell], w.hidden[cell], LANES, channels)
        else:
            run_stem(n, w, cells, shift, start, count)
            for block in range(len(n.blocks)):
                relu(w.x, w.active)
                run_residual_block(n, block, w, w.x, w.active, w.hidden)
        relu(w.x, w.active)
        mean_max_pool(w.active, w.pooled)
        compute_policy_planes(n, p, w)
        for lane in range(count):
            for i in range(channels):
                pooled[start + lane][i] = w.pooled[0][i * LANES + lane]
                pooled[start + lane][channels + i] = w.pooled[1][i * LANES + lane]
            for i in range(offsets[start + lane], offsets[start + lane + 1]):
                if member < len(member_of) and member_of[member] == i:
                    logits[i], size = mean_logit_over_cells(p, w, lane, ids[i], member_of, member_cell, member)
                    member += size
                else:
                    logits[i] = action_logit(p, w, lane, ids[i])
