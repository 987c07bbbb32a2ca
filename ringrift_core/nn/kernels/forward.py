"""The forward pass on a CPU: computes logits and pooled features from raw observations."""

from ringrift_core.game.rules.jit import Rows, Words, entry, kernel
from ringrift_core.nn.kernels import arrays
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
SCALE = 0.25  # 1 / sqrt(VECTOR), which scales the dot product of the two vectors


@kernel
def run_stem(trunk: TrunkWeightArrays, scratch: Scratch, cells: Rows, shift: FloatRows, start: int, count: int) -> None:
    """Write the first layer's output for `count` positions from `start` on to `scratch.x`."""
    channels = len(scratch.turned) // LANES
    for i in range(count * channels, len(scratch.turned)):
        scratch.turned[i] = 0.0
    for cell in range(len(scratch.x)):
        for lane in range(count):
            embed_cell(trunk, cells[start + lane], cell, shift[start + lane], scratch.turned[lane * channels :])
        transpose(scratch.x[cell], scratch.turned, LANES, channels)


@kernel
def compute_policy_planes(trunk: TrunkWeightArrays, policy: PolicyHeadArrays, scratch: Scratch) -> None:
    """Compute `scratch.planes`: the policy planes of each cell, then one row for the SPECIAL ids."""
    channels = len(scratch.turned) // LANES
    for cell in range(len(scratch.x)):
        out = scratch.planes[cell]
        for i in range(len(out)):
            out[i] = policy.planes_bias[i]
        add_matmul(trunk, scratch.active, cell * channels * LANES, channels, policy.planes, out)

    out = scratch.planes[len(scratch.x)][: len(policy.special_bias)]
    for i in range(len(out)):
        out[i] = policy.special_bias[i]
    add_matmul(trunk, scratch.pooled, 0, 2 * channels, policy.special, out)


@kernel
def action_logit(policy: PolicyHeadArrays, scratch: Scratch, lane: int, action: int) -> float:
    """Return the logit of an id that is not a line or a region."""
    lookup = policy.ids[action]
    source = scratch.planes[lookup[arrays.CELL]]
    plane = lookup[arrays.PLANE]
    if lookup[arrays.LANDING] == arrays.NONE:
        return source[plane * LANES + lane]

    # A RAY id scores the dot product of a vector of its source with a vector of its landing cell.
    landing = scratch.planes[lookup[arrays.LANDING]]
    product = 0.0
    for i in range(plane, plane + VECTOR):
        product += source[i * LANES + lane] * landing[(i + VECTOR) * LANES + lane]
    return policy.reach[lookup[arrays.BIAS]] + product * SCALE


@kernel
def mean_logit_over_cells(
    policy: PolicyHeadArrays, scratch: Scratch, lane: int, action: int, member_of: Words, cells: Words, first: int
) -> tuple[float, int]:
    """Return the mean logit over the members of a line or region, which begin at cells[first], and their number."""
    total = 0.0
    member = first
    while member < len(cells) and member_of[member] == member_of[first]:
        total += scratch.planes[cells[member]][policy.ids[action][arrays.PLANE] * LANES + lane]
        member += 1
    return total / (member - first), member - first


@entry("trunk rounded policy work bytes floats_rows longs ints longs longs floats floats_rows")
def run_forward_pass(
    trunk: TrunkWeightArrays,
    int8: Int8Trunk,
    policy: PolicyHeadArrays,
    scratch: Scratch,
    cells: Rows,
    shift: FloatRows,
    offsets: Words,
    ids: Words,
    member_of: Words,
    member_cell: Words,
    logits: Floats,
    pooled: FloatRows,
) -> None:
    """Write the logits [legal] and the pooled features [k][2 * channels] of k positions.

    `shift` [k][channels] is what the globals add to each cell, offsets [k + 1] where the ids of each position begin.
    """
    member = 0
    channels = len(scratch.turned) // LANES
    for start in range(0, len(cells), LANES):
        count = min(LANES, len(cells) - start)
        # Run the trunk. Only a quantised net has int8 matrices.
        if len(int8.matrices):
            for lane in range(count):
                run_int8_trunk(trunk, int8, cells[start + lane], shift[start + lane], scratch.hidden, lane)
            for cell in range(len(scratch.x)):
                transpose(scratch.x[cell], scratch.hidden[cell], LANES, channels)
        else:
            run_stem(trunk, scratch, cells, shift, start, count)
            for block in range(len(trunk.blocks)):
                relu(scratch.x, scratch.active)
                run_residual_block(trunk, block, scratch, scratch.x, scratch.active, scratch.hidden)

        relu(scratch.x, scratch.active)
        mean_max_pool(scratch.active, scratch.pooled)
        compute_policy_planes(trunk, policy, scratch)

        # Copy each position's results out of its lane.
        for lane in range(count):
            for i in range(channels):
                pooled[start + lane][i] = scratch.pooled[0][i * LANES + lane]
                pooled[start + lane][channels + i] = scratch.pooled[1][i * LANES + lane]
            for i in range(offsets[start + lane], offsets[start + lane + 1]):
                if member < len(member_of) and member_of[member] == i:
                    logits[i], size = mean_logit_over_cells(
                        policy, scratch, lane, ids[i], member_of, member_cell, member
                    )
                    member += size
                else:
                    logits[i] = action_logit(policy, scratch, lane, ids[i])
