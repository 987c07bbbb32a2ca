"""The residual blocks of a net, computed only for the cells of the board and the neighbours that exist."""

from ringrift_core.game.rules.jit import Words, kernel
from ringrift_core.nn.kernels import arrays as at
from ringrift_core.nn.kernels.arrays import ZERO, FloatRows, Floats, Scratch, TrunkWeightArrays
from ringrift_core.nn.kernels.float_matmul import LANES, OUTPUTS, TILE, matmul_tile
from ringrift_core.nn.kernels.simd_rows import add_row, copy_row, maximise_row


@kernel
def embed_cell(n: TrunkWeightArrays, seen: Words, cell: int, shift: Floats, out: Floats) -> None:
    """The first layer for a cell of one position: the sum of the shift and the table rows of its fields."""
    cells = len(n.first) - 1
    copy_row(out, shift)
    for field in range(len(n.fields)):
        value = min(seen[field * cells + cell], n.fields[field][1])
        if value >= n.fields[field][2]:
            add_row(out, n.table[n.fields[field][0] + value])


@kernel
def relu(x: FloatRows, active: FloatRows) -> None:
    """Write max(x, 0) to `active`; NaN stays NaN."""
    for cell in range(len(x)):
        out = active[cell]
        copy_row(out, x[cell])  # a loop from one to the other would not use vectors where both are the same array
        for i in range(len(out)):
            out[i] = ZERO if out[i] < ZERO else out[i]


@kernel
def mean_max_pool(x: FloatRows, pooled: FloatRows) -> None:
    """Mean and largest value over the cells; x is not negative."""
    mean = pooled[0]
    largest = pooled[1]
    for i in range(len(mean)):
        mean[i] = 0.0
        largest[i] = 0.0
    for cell in range(len(x)):
        add_row(mean, x[cell])
        maximise_row(largest, x[cell])
    for i in range(len(mean)):
        mean[i] /= len(x)


@kernel
def add_matmul(n: TrunkWeightArrays, x: FloatRows, start: int, depth: int, matrix: int, out: Floats) -> None:
    """Add to out[number][lane] the products of x[start:][depth][lane] with a matrix."""
    for part in range(len(out) // TILE):
        matmul_tile(out, part * TILE, x, start, n.matrices, matrix + part * depth * OUTPUTS, depth)


@kernel
def convolve(n: TrunkWeightArrays, x: FloatRows, matrix: int, shift: Floats, out: FloatRows, adds: bool) -> None:
    """Set `out` to the shift and the products with all neighbours of each cell, or add them to it."""
    channels = len(shift) // LANES
    for cell in range(len(x)):
        target = out[cell]
        for i in range(len(shift)):
            target[i] = shift[i] + (target[i] if adds else ZERO)
        for pair in range(n.first[cell], n.first[cell + 1]):
            offset = n.seen[pair][0]
            tap = n.seen[pair][1]
            for part in range(channels // OUTPUTS):  # inside, so that the neighbour stays in the nearest cache
                first = matrix + (part * at.TAPS + tap) * channels * OUTPUTS
                matmul_tile(target, part * TILE, x, offset, n.matrices, first, channels)


@kernel
def run_residual_block(
    n: TrunkWeightArrays, block: int, w: Scratch, x: FloatRows, active: FloatRows, hidden: FloatRows
) -> None:
    """Add to x the residual that a block computes from `active`, which is relu(x)."""
    matrices = n.blocks[block]
    bias = n.biases[2 * block]
    copy_row(w.shift, bias)
    if matrices[at.POOL] != at.NONE:
        mean_max_pool(active, w.pooled)
        add_matmul(n, w.pooled, 0, 2 * len(w.shift) // LANES, matrices[at.POOL], w.shift)
    convolve(n, active, matrices[at.FIRST], w.shift, hidden, False)
    relu(hidden, hidden)
    convolve(n, hidden, matrices[at.SECOND], n.biases[2 * block + 1], x, True)
