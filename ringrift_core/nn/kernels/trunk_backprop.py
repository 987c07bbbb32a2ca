"""The trunk for training: a forward pass that keeps what its gradient needs, and the gradient.

Groups of LANES positions are independent but for the sums over them, so several threads can work on parts of a batch.
"""

from collections.abc import Sequence
from typing import NamedTuple

from numba import types

from ringrift_core.game.rules.jit import ARGUMENTS, Rows, entry, kernel, register_named_tuple
from ringrift_core.nn.kernels import arrays
from ringrift_core.nn.kernels.arrays import (
    FLOAT_ROWS,
    FLOATS,
    ONE,
    ZERO,
    FloatRows,
    Floats,
    Scratch,
    TrunkWeightArrays,
)
from ringrift_core.nn.kernels.float_matmul import LANES, OUTPUTS, TILE, matmul_tile
from ringrift_core.nn.kernels.forward import run_stem
from ringrift_core.nn.kernels.simd_rows import add_row, copy_row, transpose
from ringrift_core.nn.kernels.trunk import add_matmul, convolve, mean_max_pool, relu, run_residual_block

Activations = Sequence[Sequence[FloatRows]]
"""[group][step][cell][channel][lane]: for each block its input and what is between its convolutions, then the output.

All after ReLU.
"""
ARGUMENTS["kept"] = types.Array(types.float32, 4, "C")


class GradScratch(NamedTuple):
    """Scratch memory for the gradient of a group."""

    x: FloatRows  # [cell][channel][lane] gradient of the residual stream
    active: FloatRows  # [cell][channel][lane] gradient of relu(x)
    hidden: FloatRows  # [cell][channel][lane] gradient between the two convolutions of a block
    pooled: FloatRows  # [2][channel][lane] mean and largest value, not a gradient
    of_pooled: FloatRows  # gradient of `pooled`
    shift: FloatRows  # [1][channel][lane] gradient of what the first convolution adds to each cell
    ties: Floats  # [channel][lane] scratch of `pool_backward`
    nothing: Floats  # [channel][lane] zeros
    turned: Floats  # [lane][channel] one cell, transposed
    inputs: FloatRows  # [cell][part][lane][OUTPUTS] transposed inputs of a layer
    outputs: FloatRows  # [cell][part][lane][LANES] transposed gradient of its outputs


register_named_tuple(
    "slopes",
    GradScratch,
    x=FLOAT_ROWS,
    active=FLOAT_ROWS,
    hidden=FLOAT_ROWS,
    pooled=FLOAT_ROWS,
    of_pooled=FLOAT_ROWS,
    shift=FLOAT_ROWS,
    ties=FLOATS,
    nothing=FLOATS,
    turned=FLOATS,
    inputs=FLOAT_ROWS,
    outputs=FLOAT_ROWS,
)


@entry("trunk work bytes floats_rows kept floats_rows floats_rows")
def trunk_forward(
    trunk: TrunkWeightArrays,
    scratch: Scratch,
    cells: Rows,
    shift: FloatRows,
    saved: Activations,
    out: FloatRows,
    pooled: FloatRows,
) -> None:
    """Write the output [k][cell][channel] of the trunk and its pooled features [k][2][channel]."""
    for group in range(len(saved)):
        start = group * LANES
        steps = saved[group]
        count = min(LANES, len(cells) - start)
        run_stem(trunk, scratch, cells, shift, start, count)
        blocks_forward(trunk, scratch, steps)
        unpack_lanes(steps[len(steps) - 1], scratch.turned, out, start, count)
        unpack_lanes(scratch.pooled, scratch.turned, pooled, start, count)


@kernel
def blocks_forward(trunk: TrunkWeightArrays, scratch: Scratch, steps: Sequence[FloatRows]) -> None:
    """Run all blocks on `scratch.x`. Save the group's activations in `steps`, and pool the last in `scratch.pooled`."""
    for block in range(len(trunk.blocks)):
        relu(scratch.x, steps[2 * block])
        run_residual_block(trunk, block, scratch, scratch.x, steps[2 * block], steps[2 * block + 1])
    last = steps[len(steps) - 1]
    relu(scratch.x, last)
    mean_max_pool(last, scratch.pooled)


@kernel
def unpack_lanes(x: FloatRows, buffer: Floats, out: FloatRows, start: int, count: int) -> None:
    """Copy the first `count` lanes of x[row][channel][lane] to out[start + lane][row][channel]."""
    channels = len(buffer) // LANES
    for row in range(len(x)):
        transpose(buffer, x[row], channels, LANES)
        for lane in range(count):
            copy_row(out[start + lane][row * channels :], buffer[lane * channels : (lane + 1) * channels])


@kernel
def pack_lanes(x: FloatRows, buffer: Floats, out: FloatRows, start: int, count: int) -> None:
    """Copy x[start + lane][row][channel] to out[row][channel][lane]. Lanes from `count` on get zeros."""
    channels = len(buffer) // LANES
    for i in range(count * channels, len(buffer)):
        buffer[i] = 0.0
    for row in range(len(out)):
        for lane in range(count):
            copy_row(buffer[lane * channels :], x[start + lane][row * channels : (row + 1) * channels])
        transpose(out[row], buffer, LANES, channels)


@kernel
def transpose_panels(x: FloatRows, width: int, out: FloatRows) -> None:
    """Copy [row][channel][lane] to [row][part][lane][channel of the part], parts being `width` channels wide."""
    for row in range(len(x)):
        for first in range(0, len(x[row]), width * LANES):
            transpose(out[row][first:], x[row][first:], width, LANES)


@kernel
def relu_backward(gradient: FloatRows, active: FloatRows) -> None:
    """Set the gradient to zero where ReLU has cut off the activation."""
    for row in range(len(gradient)):
        source = active[row]
        target = gradient[row]
        for i in range(len(source)):
            target[i] = target[i] if source[i] > ZERO else ZERO


@kernel
def add_bias_gradient(gradient: FloatRows, bias: Floats) -> None:
    """Add the gradient of a bias, which is the sum of the rows of `gradient`, to bias[channel][lane]."""
    for row in range(len(gradient)):
        add_row(bias, gradient[row])


@kernel
def pool_backward(active: FloatRows, pooled: FloatRows, gradient: FloatRows, ties: Floats, out: FloatRows) -> None:
    """Backpropagate `gradient` through mean and max pooling of `active`, and add the result to `out`."""
    mean_grad = gradient[0]
    max_grad = gradient[1]
    maximum = pooled[1]

    # Count the cells that tie for the maximum, since they share its gradient.
    for i in range(len(ties)):
        ties[i] = 0.0
    for cell in range(len(active)):
        source = active[cell]
        for i in range(len(ties)):
            ties[i] += ONE if source[i] == maximum[i] else ZERO

    # Turn both gradients into shares per cell, in place.
    for i in range(len(ties)):
        ties[i] = max_grad[i] / ties[i]
        mean_grad[i] /= len(active)
    for cell in range(len(active)):
        source = active[cell]
        target = out[cell]
        for i in range(len(ties)):
            target[i] += mean_grad[i] + (ties[i] if source[i] == maximum[i] else ZERO)


@kernel
def add_outer_product(grads: GradScratch, x: int, grad: int, inputs: int, out: Floats, start: int) -> None:
    """Add to out[start:][part of inputs][part of outputs] the gradient of a matrix, given transposed panels."""
    parts = len(grads.turned) // LANES**2
    for part in range(inputs // OUTPUTS):
        for output_part in range(parts):
            tile = start + (part * parts + output_part) * TILE
            grad_offset = grad + output_part * LANES * LANES
            input_offset = x + part * LANES * OUTPUTS
            matmul_tile(out, tile, grads.outputs, grad_offset, grads.inputs, input_offset, LANES)


@kernel
def add_conv_gradient(
    transposed: TrunkWeightArrays, grads: GradScratch, x: FloatRows, grad: FloatRows, out: Floats, start: int
) -> None:
    """Add the gradient of the weights of a convolution of x, given that of its result."""
    transpose_panels(x, OUTPUTS, grads.inputs)
    transpose_panels(grad, LANES, grads.outputs)
    channels = len(grads.turned) // LANES
    for cell in range(len(x)):
        for pair in range(transposed.first[cell], transposed.first[cell + 1]):
            offset = transposed.seen[pair][0]
            tap = transposed.seen[pair][1]
            add_outer_product(grads, cell * channels * LANES, offset, channels, out, start + tap * channels**2)


@kernel
def block_backward(
    transposed: TrunkWeightArrays,
    grads: GradScratch,
    block: int,
    active: FloatRows,
    hidden: FloatRows,
    out: Floats,
    biases: FloatRows,
) -> None:
    """Backpropagate `grads.x` through a block, and add the gradients of its weights to `out` and `biases`."""
    matrices = transposed.blocks[block]
    channels = len(grads.turned) // LANES
    shift = grads.shift[0]

    # The second convolution, and the ReLU before it.
    add_bias_gradient(grads.x, biases[2 * block + 1])
    add_conv_gradient(transposed, grads, hidden, grads.x, out, matrices[arrays.SECOND])
    convolve(transposed, grads.x, matrices[arrays.SECOND], grads.nothing, grads.hidden, False)
    relu_backward(grads.hidden, hidden)

    # The first convolution.
    for i in range(len(shift)):
        shift[i] = 0.0
    add_bias_gradient(grads.hidden, shift)
    add_bias_gradient(grads.shift, biases[2 * block])
    add_conv_gradient(transposed, grads, active, grads.hidden, out, matrices[arrays.FIRST])
    convolve(transposed, grads.hidden, matrices[arrays.FIRST], grads.nothing, grads.active, False)

    # The global pooling bias.
    if matrices[arrays.POOL] != arrays.NONE:
        mean_max_pool(active, grads.pooled)
        transpose_panels(grads.pooled, OUTPUTS, grads.inputs)
        transpose_panels(grads.shift, LANES, grads.outputs)
        add_outer_product(grads, 0, 0, 2 * channels, out, matrices[arrays.POOL])
        for row in range(2):
            grad = grads.of_pooled[row]
            for i in range(len(grad)):
                grad[i] = 0.0
            add_matmul(transposed, grads.shift, 0, channels, matrices[arrays.POOL] + row * channels**2, grad)
        pool_backward(active, grads.pooled, grads.of_pooled, grads.ties, grads.active)

    # The first ReLU, and the skip connection.
    relu_backward(grads.active, active)
    for cell in range(len(grads.x)):
        add_row(grads.x[cell], grads.active[cell])


@kernel
def blocks_backward(
    transposed: TrunkWeightArrays, grads: GradScratch, steps: Sequence[FloatRows], matrices: Floats, biases: FloatRows
) -> None:
    """Backpropagate `grads.x` and `grads.of_pooled` through `blocks_forward`, adding to the weights' gradients."""
    last = steps[len(steps) - 1]
    mean_max_pool(last, grads.pooled)
    pool_backward(last, grads.pooled, grads.of_pooled, grads.ties, grads.x)
    relu_backward(grads.x, last)
    for from_end in range(1, len(transposed.blocks) + 1):
        block = len(transposed.blocks) - from_end
        block_backward(transposed, grads, block, steps[2 * block], steps[2 * block + 1], matrices, biases)


@kernel
def stem_backward(
    transposed: TrunkWeightArrays,
    grads: GradScratch,
    cells: Rows,
    start: int,
    count: int,
    table: FloatRows,
    shift: FloatRows,
) -> None:
    """Backpropagate `grads.x` through the first layer, adding to the gradients `table` and `shift`."""
    channels = len(grads.turned) // LANES
    for cell in range(len(grads.x)):
        transpose(grads.turned, grads.x[cell], channels, LANES)
        for lane in range(count):
            observation = cells[start + lane]
            row = grads.turned[lane * channels : (lane + 1) * channels]
            add_row(shift[start + lane], row)
            for field in range(len(transposed.fields)):
                value = min(observation[field * len(grads.x) + cell], transposed.fields[field][1])
                if value >= transposed.fields[field][2]:
                    add_row(table[transposed.fields[field][0] + value], row)


@entry("trunk slopes bytes kept floats_rows floats_rows floats_rows floats_rows floats floats_rows")
def trunk_backward(
    transposed: TrunkWeightArrays,
    grads: GradScratch,
    cells: Rows,
    saved: Activations,
    out: FloatRows,
    pooled: FloatRows,
    shift: FloatRows,
    table: FloatRows,
    matrices: Floats,
    biases: FloatRows,
) -> None:
    """Backpropagate the gradients `out` and `pooled` of `trunk_forward`'s results through the trunk.

    The gradients of the weights are added to `shift`, `table`, `matrices` and `biases`. Those of matrices are
    [tap][part of inputs][part of outputs][OUTPUTS][LANES], and those of biases [channel][lane]. `transposed` has the
    matrices with inputs and outputs exchanged, and lists for each cell the cells that read it.
    """
    for group in range(len(saved)):
        start = group * LANES
        count = min(LANES, len(cells) - start)
        pack_lanes(out, grads.turned, grads.x, start, count)
        pack_lanes(pooled, grads.turned, grads.of_pooled, start, count)
        blocks_backward(transposed, grads, saved[group], matrices, biases)
        stem_backward(transposed, grads, cells, start, count, table, shift)
