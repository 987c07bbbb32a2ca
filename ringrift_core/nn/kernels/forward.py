"""The forward pass on a CPU: computes logits and pooled features from raw observations.

In fp32, each lane holds a position. In int8, the lanes hold the cells of one position, so a batch needs no padding.
"""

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
from ringrift_core.nn.kernels.int8_trunk import pool_int8_features, run_int8_trunk
from ringrift_core.nn.kernels.policy_logits import read_logit
from ringrift_core.nn.kernels.simd_rows import copy_row, transpose
from ringrift_core.nn.kernels.trunk import add_matmul, embed_cell, mean_max_pool, relu, run_residual_block

ALL_LANES = -1  # in place of a position's lane: its cells are spread over the lanes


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
def compute_policy_planes(trunk: TrunkWeightArrays, policy: PolicyHeadArrays, scratch: Scratch, rows: int) -> None:
    """Compute the policy planes of the first `rows` rows of `scratch.active`, and the last row for the SPECIAL ids."""
    channels = len(scratch.turned) // LANES
    for row in range(rows):
        copy_row(scratch.planes[row], policy.planes_bias)
        add_matmul(trunk, scratch.active, row * channels * LANES, channels, policy.planes, scratch.planes[row])

    out = scratch.planes[len(scratch.x)][: len(policy.special_bias)]
    for i in range(len(out)):
        out[i] = policy.special_bias[i]
    add_matmul(trunk, scratch.pooled, 0, 2 * channels, policy.special, out)


@kernel
def locate_planes(scratch: Scratch, lane: int, cell: int) -> tuple[int, int]:
    """Return the row and the lane of `scratch.planes` that hold a cell of the position in `lane`."""
    if lane != ALL_LANES:
        return cell, lane
    if cell == len(scratch.x):  # the SPECIAL ids
        return cell, 0
    return cell // LANES, cell % LANES


@kernel
def action_logit(policy: PolicyHeadArrays, scratch: Scratch, lane: int, action: int) -> float:
    """Return the logit of an id that is not a line or a region."""
    lookup = policy.ids[action]
    source_row, source_lane = locate_planes(scratch, lane, lookup[arrays.CELL])
    landing_row, landing_lane = locate_planes(scratch, lane, max(0, lookup[arrays.LANDING]))
    source = scratch.planes[source_row][source_lane:]
    return read_logit(lookup, policy.reach, source, scratch.planes[landing_row][landing_lane:], LANES)


@kernel
def mean_logit_over_cells(
    policy: PolicyHeadArrays, scratch: Scratch, lane: int, action: int, member_of: Words, cells: Words, first: int
) -> tuple[float, int]:
    """Return the mean logit over the members of a line or region, which begin at cells[first], and their number."""
    total = 0.0
    member = first
    while member < len(cells) and member_of[member] == member_of[first]:
        row, cell_lane = locate_planes(scratch, lane, cells[member])
        total += scratch.planes[row][policy.ids[action][arrays.PLANE] * LANES + cell_lane]
        member += 1
    return total / (member - first), member - first


@kernel
def run_fp32_group(
    trunk: TrunkWeightArrays, policy: PolicyHeadArrays, scratch: Scratch, cells: Rows, shift: FloatRows, start: int
) -> None:
    """Compute the pooled features and policy planes of up to LANES positions from `start` on."""
    run_stem(trunk, scratch, cells, shift, start, min(LANES, len(cells) - start))
    for block in range(len(trunk.blocks)):
        relu(scratch.x, scratch.active)
        run_residual_block(trunk, block, scratch, scratch.x, scratch.active, scratch.hidden)
    relu(scratch.x, scratch.active)
    mean_max_pool(scratch.active, scratch.pooled)
    compute_policy_planes(trunk, policy, scratch, len(scratch.x))


@kernel
def run_int8_position(
    trunk: TrunkWeightArrays, int8: Int8Trunk, policy: PolicyHeadArrays, scratch: Scratch, cells: Words, shift: Floats
) -> None:
    """Compute one position's pooled features in lane 0, and its policy planes in ALL_LANES."""
    cell_count = len(scratch.x)
    channels = len(shift)
    run_int8_trunk(trunk, int8, cells, shift, cell_count)
    pool_int8_features(int8, cell_count)
    for i in range(channels):
        scratch.pooled[0][i * LANES] = int8.pooled[i] / cell_count
        scratch.pooled[1][i * LANES] = int8.pooled[channels + i]

    rows = (cell_count + LANES - 1) // LANES
    for row in range(rows):
        transpose(scratch.active[row], int8.x[row * LANES * channels :], LANES, channels)
    relu(scratch.active[:rows], scratch.active)
    compute_policy_planes(trunk, policy, scratch, rows)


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
    is_int8 = len(int8.matrices) > 0  # only a quantised net has these
    for position in range(len(cells)):
        lane = 0 if is_int8 else position % LANES
        if is_int8:
            run_int8_position(trunk, int8, policy, scratch, cells[position], shift[position])
        elif lane == 0:
            run_fp32_group(trunk, policy, scratch, cells, shift, position)

        # Copy the position's results out of the scratch memory.
        for i in range(channels):
            pooled[position][i] = scratch.pooled[0][i * LANES + lane]
            pooled[position][channels + i] = scratch.pooled[1][i * LANES + lane]
        planes_lane = ALL_LANES if is_int8 else lane
        for i in range(offsets[position], offsets[position + 1]):
            if member < len(member_of) and member_of[member] == i:
                logits[i], size = mean_logit_over_cells(
                    policy, scratch, planes_lane, ids[i], member_of, member_cell, member
                )
                member += size
            else:
                logits[i] = action_logit(policy, scratch, planes_lane, ids[i])
