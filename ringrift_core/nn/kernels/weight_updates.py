"""The updates that training/muon_optimiser.py defines, each for one weight tensor."""

from math import sqrt

from ringrift_core.game.rules.jit import entry, kernel
from ringrift_core.nn.kernels.arrays import FloatRows, Floats, Single
from ringrift_core.nn.kernels.float_matmul import LANES
from ringrift_core.nn.kernels.linear import add_product, clear
from ringrift_core.nn.kernels.simd_rows import copy_row, transpose

MUON_SCRATCH_ROWS = 4


@entry("floats floats floats floats float float float float float float")
def update_with_adamw(
    weight: Floats,
    gradient: Floats,
    mean: Floats,
    square: Floats,
    step: float,
    rate: float,
    decay: float,
    beta1: float,
    beta2: float,
    epsilon: float,
) -> None:
    """Update a weight and its two moments. `step` counts from 1."""
    step_size = rate / (1 - beta1**step)
    square_correction = 1 / (1 - beta2**step)
    for i in range(len(weight)):
        mean[i] += (1 - beta1) * (gradient[i] - mean[i])
        square[i] += (1 - beta2) * (gradient[i] * gradient[i] - square[i])
        direction = mean[i] / (sqrt(square[i] * square_correction) + epsilon)
        weight[i] = weight[i] * (1 - rate * decay) - step_size * direction


@entry("floats_rows floats_rows floats_rows floats_rows floats_rows float float float float")
def update_with_muon(
    weight: FloatRows,
    gradient: FloatRows,
    momentum: FloatRows,
    scratch: FloatRows,
    polynomials: FloatRows,
    beta: float,
    norm_min: float,
    kept_share: float,
    step_size: float,
) -> None:
    """Update a matrix and its momentum. `kept_share` is what the weight decay leaves of a weight.

    `scratch` has MUON_SCRATCH_ROWS rows, each as large as the matrix with both sides padded to multiples of LANES.
    `polynomials` has the factors of x, x^3 and x^5 for each Newton-Schulz iteration.
    """
    width = len(weight[0])
    columns = width + -width % LANES
    x = scratch[0]
    clear(x)

    # Update the momentum, then look one step ahead with it (Nesterov).
    for row in range(len(weight)):
        for i in range(width):
            momentum[row][i] += Single(1 - beta) * (gradient[row][i] - momentum[row][i])
            x[row * columns + i] = gradient[row][i] + Single(beta) * (momentum[row][i] - gradient[row][i])

    square_sum = 0.0
    for i in range(len(x)):
        square_sum += x[i] * x[i]
    write_scaled(scratch[1], x, 1 / max(sqrt(square_sum), norm_min))

    # The shorter side becomes the rows, which gives the smaller Gram matrix.
    rows = len(x) // columns
    copy_matrix(x, scratch[1], columns, rows > columns)
    for iteration in range(len(polynomials)):
        iterate_newton_schulz(scratch, max(rows, columns), polynomials[iteration])
    update = scratch[1]
    copy_matrix(update, x, max(rows, columns), rows > columns)

    for row in range(len(weight)):
        for i in range(width):
            weight[row][i] = Single(kept_share) * weight[row][i] - Single(step_size) * update[row * columns + i]


@kernel
def iterate_newton_schulz(scratch: FloatRows, columns: int, factors: Floats) -> None:
    """Replace x, the matrix in scratch[0], with (a + b * gram + c * gram^2) @ x, where a, b and c are the factors."""
    x = scratch[0]
    rows = len(x) // columns
    buffer = scratch[1]
    gram = scratch[2][: rows * rows]
    polynomial = scratch[3][: rows * rows]

    transpose(buffer, x, rows, columns)
    clear(gram)
    add_product(gram, x, buffer, rows, False)

    write_scaled(polynomial, gram, factors[1])
    write_scaled(buffer, gram, factors[2])
    add_product(polynomial, buffer, gram, rows, False)

    write_scaled(buffer, x, factors[0])
    add_product(buffer, polynomial, x, columns, False)
    copy_row(x, buffer)


@kernel
def write_scaled(out: Floats, x: Floats, factor: float) -> None:
    """Write factor * x to the start of `out`."""
    for i in range(len(x)):
        out[i] = Single(factor) * x[i]


@kernel
def copy_matrix(out: Floats, x: Floats, columns: int, transposes: bool) -> None:
    """Copy x[row][column] to `out`, as [column][row] if `transposes` is set."""
    if transposes:
        transpose(out, x, len(x) // columns, columns)
    else:
        copy_row(out, x)
