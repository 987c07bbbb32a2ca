"""The trunk for training: a forward pass that keeps what its gradient needs, and the gradient.

Groups of LANES positions are independent but for the sums over them, so several threads can work on parts of a batch.
"""

from collections.abc import Sequence
from typing import NamedTuple

from numba import types

from ringrift_core.game.rules.jit import ARGUMENTS, Rows, entry, kernel
from ringrift_core.nn.kernels import layers as at
from ringrift_core.nn.kernels.forward import enter
from ringrift_core.nn.kernels.layers import FLOAT_ROWS, FLOATS, ONE, ZERO, FloatRows, Floats, Trunk, Work
from ringrift_core.nn.kernels.products import LANES, OUTPUTS, TILE, add_products
from ringrift_core.nn.kernels.trunk import add_matrix, convolve, pool, rectify, run_block
from ringrift_core.nn.kernels.vectors import add_row, copy_row, transpose

Activations = Sequence[Sequence[FloatRows]]
"""[group][step][cell][channel][lane]: for each block its input and what is between its convolutions, then the output.

All without their negative numbers.
"""
ARGUMENTS["kept"] = types.Array(types.float32, 4, "C")


class Slopes(NamedTuple):
    """Scratch memory for the gradient of a group."""

    x: FloatRows  # [cell][channel][lane], as the next two
    active: FloatRows
    hidden: FloatRows
    pooled: FloatRows  # [2][channel][lane] mean and largest value, not a gradient
    of_pooled: FloatRows
    shift: FloatRows  # [1][channel][lane]
    ties: Floats  # [channel][lane]
    nothing: Floats  # zeros, as many
    turned: Floats  # [lane][channel] of one cell
    inputs: FloatRows  # [cell][part][lane][OUTPUTS]
    outputs: FloatRows  # [cell][part][lane][LANES]


ARGUMENTS["slopes"] = types.NamedTuple((*(FLOAT_ROWS,) * 6, *(FLOATS,) * 3, *(FLOAT_ROWS,) * 2), Slopes)


@entry("trunk work bytes floats_rows kept floats_rows floats_rows")
def run_trunk(
    n: Trunk, w: Work, cells: Rows, shift: FloatRows, saved: Activations, out: FloatRows, pooled: FloatRows
) -> None:
    """Write the output [k][cell][channel] of the trunk and its pooled features [k][2][channel]."""
    for group in range(len(saved)):
        start, steps = group * LANES, saved[group]
        count = min(LANES, len(cells) - start)
        enter(n, w, cells, shift, start, count)
        for block in range(len(n.blocks)):
            rectify(w.x, steps[2 * block])
            run_block(n, block, w, w.x, steps[2 * block], steps[2 * block + 1])
        last = steps[2 * len(n.blocks)]
        rectify(w.x, last)
        pool(last, w.pooled)
        leave_lanes(last, w.turned, out, start, count)
        leave_lanes(w.pooled, w.turned, pooled, start, count)


@kernel
def leave_lanes(x: FloatRows, turned: Floats, out: FloatRows, start: int, count: int) -> None:
    """Write [row][channel] of each position to a row of `out`."""
    channels = len(turned) // LANES
    for row in range(len(x)):
        transpose(turned, x[row], channels, LANES)
        for lane in range(count):
            copy_row(out[start + lane][row * channels :], turned[lane * channels : (lane + 1) * channels])


@kernel
def enter_lanes(x: FloatRows, turned: Floats, out: FloatRows, start: int, count: int) -> None:
    """Take [row][channel] of each position from a row of x, and zeros for lanes without one."""
    channels = len(turned) // LANES
    for i in range(count * channels, len(turned)):
        turned[i] = 0.0
    for row in range(len(out)):
        for lane in range(count):
            copy_row(turned[lane * channels :], x[start + lane][row * channels : (row + 1) * channels])
        transpose(out[row], turned, LANES, channels)


@kernel
def turn(x: FloatRows, width: int, out: FloatRows) -> None:
    """Copy [row][channel][lane] to [row][part][lane][channel of the part], parts being `width` channels wide."""
    for row in range(len(x)):
        for first in range(0, len(x[row]), width * LANES):
            transpose(out[row][first:], x[row][first:], width, LANES)


@kernel
def mask(gradient: FloatRows, active: FloatRows) -> None:
    """Set the gradient to zero where negative numbers were left out."""
    for row in range(len(gradient)):
        source, target = active[row], gradient[row]
        for i in range(len(source)):
            target[i] = target[i] if source[i] > ZERO else ZERO


@kernel
def add_bias(gradient: FloatRows, bias: Floats) -> None:
    """Add to bias[channel][lane] its gradient, that of what it is added to."""
    for row in range(len(gradient)):
        add_row(bias, gradient[row])


@kernel
def unpool(active: FloatRows, pooled: FloatRows, gradient: FloatRows, ties: Floats, out: FloatRows) -> None:
    """Add to `out` the gradient of active, given that of its mean and largest value; equal largest values share it."""
    mean, largest, top = gradient[0], gradient[1], pooled[1]
    for i in range(len(ties)):
        ties[i] = 0.0
    for cell in range(len(active)):
        source = active[cell]
        for i in range(len(ties)):
            ties[i] += ONE if source[i] == top[i] else ZERO
    for i in range(len(ties)):
        ties[i] = largest[i] / ties[i]
        mean[i] /= len(active)
    for cell in range(len(active)):
        source, target = active[cell], out[cell]
        for i in range(len(ties)):
            target[i] += mean[i] + (ties[i] if source[i] == top[i] else ZERO)


@kernel
def add_outer(s: Slopes, x: int, slope: int, inputs: int, out: Floats, start: int) -> None:
    """Add to out[start:][part of inputs][part of outputs] the gradient of a matrix, given turned panels."""
    parts = len(s.turned) // LANES**2
    for part in range(inputs // OUTPUTS):
        for other in range(parts):
            tile = start + (part * parts + other) * TILE
            ours, theirs = slope + other * LANES * LANES, x + part * LANES * OUTPUTS
            add_products(out, tile, s.outputs, ours, s.inputs, theirs, LANES)


@kernel
def add_convolution(t: Trunk, s: Slopes, x: FloatRows, slope: FloatRows, out: Floats, start: int) -> None:
    """Add the gradient of the weights of a convolution of x, given that of its result."""
    turn(x, OUTPUTS, s.inputs)
    turn(slope, LANES, s.outputs)
    channels = len(s.turned) // LANES
    for cell in range(len(x)):
        for pair in range(t.first[cell], t.first[cell + 1]):
            place, tap = t.seen[pair][0], t.seen[pair][1]
            add_outer(s, cell * channels * LANES, place, channels, out, start + tap * channels**2)


@kernel
def back_through_block(
    t: Trunk, s: Slopes, block: int, active: FloatRows, hidden: FloatRows, out: Floats, biases: FloatRows
) -> None:
    """Turn the gradient of x behind a block into that before it; add those of its weights to `out` and `biases`."""
    matrices, channels, shift = t.blocks[block], len(s.turned) // LANES, s.shift[0]
    add_bias(s.x, biases[2 * block + 1])
    add_convolution(t, s, hidden, s.x, out, matrices[at.SECOND])
    convolve(t, s.x, matrices[at.SECOND], s.nothing, s.hidden, False)
    mask(s.hidden, hidden)
    for i in range(len(shift)):
        shift[i] = 0.0
    add_bias(s.hidden, shift)
    add_bias(s.shift, biases[2 * block])
    add_convolution(t, s, active, s.hidden, out, matrices[at.FIRST])
    convolve(t, s.hidden, matrices[at.FIRST], s.nothing, s.active, False)
    if matrices[at.POOL] != at.NONE:
        pool(active, s.pooled)
        turn(s.pooled, OUTPUTS, s.inputs)
        turn(s.shift, LANES, s.outputs)
        add_outer(s, 0, 0, 2 * channels, out, matrices[at.POOL])
        for row in range(2):
            slope = s.of_pooled[row]
            for i in range(len(slope)):
                slope[i] = 0.0
            add_matrix(t, s.shift, 0, channels, matrices[at.POOL] + row * channels**2, slope)
        unpool(active, s.pooled, s.of_pooled, s.ties, s.active)
    mask(s.active, active)
    for cell in range(len(s.x)):
        add_row(s.x[cell], s.active[cell])


@kernel
def leave(t: Trunk, s: Slopes, cells: Rows, start: int, count: int, table: FloatRows, shift: FloatRows) -> None:
    """The gradient of the first layer, from that of x."""
    channels = len(s.turned) // LANES
    for cell in range(len(s.x)):
        transpose(s.turned, s.x[cell], channels, LANES)
        for lane in range(count):
            seen, row = cells[start + lane], s.turned[lane * channels : (lane + 1) * channels]
            add_row(shift[start + lane], row)
            for field in range(len(t.fields)):
                value = min(seen[field * len(s.x) + cell], t.fields[field][1])
                if value >= t.fields[field][2]:
                    add_row(table[t.fields[field][0] + value], row)


@entry("trunk slopes bytes kept floats_rows floats_rows floats_rows floats_rows floats floats_rows")
def run_back(
    t: Trunk, s: Slopes, cells: Rows, saved: Activations, out: FloatRows, pooled: FloatRows, shift: FloatRows,
    table: FloatRows, matrices: Floats, biases: FloatRows,
) -> None:  # fmt: skip
    """Add to the last four the gradients of the weights, given those of `out` and `pooled`, as run_trunk wrote them.

    `t` has the matrices with inputs and outputs exchanged, and for each cell the cells that see it. Gradients of
    matrices are [tap][part of inputs][part of outputs][OUTPUTS][LANES], those of biases [channel][lane].
    """
    steps = 2 * len(t.blocks)
    for group in range(len(saved)):
        start = group * LANES
        count = min(LANES, len(cells) - start)
        enter_lanes(out, s.turned, s.x, start, count)
        enter_lanes(pooled, s.turned, s.of_pooled, start, count)
        pool(saved[group][steps], s.pooled)
        unpool(saved[group][steps], s.pooled, s.of_pooled, s.ties, s.x)
        mask(s.x, saved[group][steps])
        for behind in range(1, len(t.blocks) + 1):
            block = len(t.blocks) - behind
            active, hidden = saved[group][2 * block], saved[group][2 * block + 1]
            back_through_block(t, s, block, active, hidden, matrices, biases)
        leave(t, s, cells, start, count, table, shift)
