"""Products of plain matrices, and linear layers for a group of positions with their gradients.

A layer is one array: its matrix [output][input], then its bias [output][lane]. Its gradient has the same layout. The
outputs are padded to a multiple of OUTPUTS, and the inputs to a multiple of LANES.
"""

from ringrift_core.game.rules.jit import kernel
from ringrift_core.nn.kernels.arrays import ZERO, Floats
from ringrift_core.nn.kernels.float_matmul import LANES, OUTPUTS, strided_matmul_tile
from ringrift_core.nn.kernels.simd_rows import add_row, copy_row, transpose


@kernel
def clear(x: Floats) -> None:
    """Set all of x to zero."""
    for i in range(len(x)):
        x[i] = ZERO


@kernel
def add_product(out: Floats, left: Floats, right: Floats, columns: int, is_transposed: bool) -> None:
    """Add left[row][depth] @ right[depth][column] to out[row][column]. If `is_transposed`, left is [depth][row].

    The number of rows must be a multiple of OUTPUTS, and that of columns a multiple of LANES.
    """
    rows = len(out) // columns
    depth = len(right) // columns
    row_stride = 1 if is_transposed else depth
    depth_stride = rows if is_transposed else 1
    strides = (columns, row_stride, depth_stride)
    for column in range(0, columns, LANES):
        for row in range(0, rows, OUTPUTS):
            strided_matmul_tile(out[row * columns + column :], right[column:], left[row * row_stride :], depth, strides)


@kernel
def count_outputs(layer: Floats, x: Floats) -> int:
    """Return the padded number of outputs of a layer that takes x[input][lane]."""
    return len(layer) // (len(x) // LANES + LANES)


@kernel
def linear_forward(layer: Floats, x: Floats, out: Floats) -> None:
    """Apply a layer to x[input][lane], and write the result to the start of out[output][lane]."""
    size = count_outputs(layer, x) * LANES
    copy_row(out, layer[len(layer) - size :])
    add_product(out[:size], layer, x, LANES, False)


@kernel
def linear_backward(
    layer: Floats, layer_grad: Floats, x: Floats, x_grad: Floats, out_grad: Floats, buffer: Floats
) -> None:
    """Backpropagate `out_grad` through `linear_forward`, adding to `layer_grad` and `x_grad`.

    `buffer` is scratch memory that is at least as long as x.
    """
    inputs = len(x) // LANES
    size = count_outputs(layer, x) * LANES
    bias_start = len(layer) - size
    transpose(buffer, x, inputs, LANES)
    add_product(layer_grad[:bias_start], out_grad, buffer[: len(x)], inputs, False)
    add_row(layer_grad[bias_start:], out_grad[:size])
    add_product(x_grad, layer, out_grad[:size], LANES, True)
