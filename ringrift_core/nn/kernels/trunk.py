"""The residual blocks of a net, computed only for the cells of the board and the neighbours that exist."""

from ringrift_core.game.rules.jit import Words, kernel
from ringrift_core.nn.kernels import arrays
from ringrift_core.nn.kernels.arrays import ZERO, FloatRows, Floats, Scratch, TrunkWeightArrays
from ringrift_core.nn.kernels.float_matmul import LANES, OUTPUTS, TILE, matmul_tile
from ringrift_core.nn.kernels.simd_rows import add_row, copy_row, maximise_row


@kernel
def embed_cell(trunk: TrunkWeightArrays, observation: Words, cell: int, shift: Floats, out: Floats) -> None:
    """Compute the first layer for one cell: the sum of `shift` and the embedding of each of its fields."""
    cells = len(trunk.first) - 1
    copy_row(out, shift)
    for field in range(len(trunk.fields)):
        value = min(observation[field * cells + cell], trunk.fields[field][1])
        if value >= trunk.fields[field][2]:
            add_row(out, trunk.table[trunk.fields[field][0] + value])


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
    """Write the mean and the maximum over all cells to `pooled`. x must not be negative."""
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
def add_matmul(trunk: TrunkWeightArrays, x: FloatRows, start: int, depth: int, matrix: int, out: Floats) -> None:
    """Add to out[number][lane] the products of x[start:][depth][lane] with a matrix."""
    for part in range(len(out) // TILE):
        matmul_tile(out, part * TILE, x, start, trunk.matrices, matrix + part * depth * OUTPUTS, depth)


@kernel
def convolve(trunk: TrunkWeightArrays, x: FloatRows, matrix: int, shift: Floats, out: FloatRows, adds: bool) -> None:
    """Compute shift + convolution(x). Add it to `out` if `adds` is set, and otherwise overwrite `out`."""
    channels = len(shift) // LANES
    for cell in range(len(x)):
        target = out[cell]
        for i in range(len(shift)):
            target[i] = shift[i] + (target[i] if adds else ZERO)
        for pair in range(trunk.first[cell], trunk.first[cell + 1]):
            offset = trunk.seen[pair][0]
            tap = trunk.seen[pair][1]
            for part in range(channels // OUTPUTS):  # the inner loop, so that the neighbour stays in the L1 cache
                first = matrix + (part * arrays.TAPS + tap) * channels * OUTPUTS
                matmul_tile(target, part * TILE, x, offset, trunk.matrices, first, channels)


@kernel
def run_residual_block(
    trunk: TrunkWeightArrays, block: int, scratch: Scratch, x: FloatRows, active: FloatRows, hidden: FloatRows
) -> None:
    """Add to x the residual that a block computes from `active`, which is relu(x)."""
    matrices = trunk.blocks[block]
    bias = trunk.biases[2 * block]
    copy_row(scratch.shift, bias)
    if matrices[arrays.POOL] != arrays.NONE:
        mean_max_pool(active, scratch.pooled)
        add_matmul(trunk, scratch.pooled, 0, 2 * len(scratch.shift) // LANES, matrices[arrays.POOL], scratch.shift)
    convolve(trunk, active, matrices[arrays.FIRST], scratch.shift, hidden, False)
    relu(hidden, hidden)
    convolve(trunk, hidden, matrices[arrays.SECOND], trunk.biases[2 * block + 1], x, True)
