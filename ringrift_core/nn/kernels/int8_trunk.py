"""The trunk with convolutions in int8; everything between them stays in fp32.

It computes one position at a time, so small batches are as efficient as large ones. Weights have a scale for each
output channel, and the input of a convolution has one for each channel and one for the position.
"""

from typing import Any

from numba import types

from ringrift_core.game.rules.jit import Words, kernel
from ringrift_core.nn.kernels import arrays
from ringrift_core.nn.kernels.arrays import (
    ZERO,
    Floats,
    Int8Trunk,
    Single,
    TrunkWeightArrays,
)
from ringrift_core.nn.kernels.float_matmul import LANES
from ringrift_core.nn.kernels.int8_tile import BYTE_MAX, CELLS, CHANNELS, convolve_tile
from ringrift_core.nn.kernels.simd_rows import add_rectified_row, copy_row, maximise_row, multiply_row
from ringrift_core.nn.kernels.trunk import embed_cell

Word: Any = types.int32
HALF = Single(0.5)
TOP = Single(BYTE_MAX)
NAN = Single("nan")
LEAST_BITS = 1 << 29  # the bits of the float 1e-19, which stands in for the largest value if none is positive


@kernel
def pool_int8_features(int8: Int8Trunk, cells: int) -> None:
    """Write the sum and the maximum of relu(x) over the cells to `int8.pooled`."""
    pooled = int8.pooled
    channels = len(int8.shift)
    total = pooled[:channels]
    largest = pooled[channels:]
    for i in range(len(pooled)):
        pooled[i] = ZERO
    for cell in range(cells):
        source = int8.x[cell * channels : (cell + 1) * channels]
        add_rectified_row(total, source)
        maximise_row(largest, source)


@kernel
def add_pooling_bias(int8: Int8Trunk, block: int, cells: int) -> None:
    """Add a block's global pooling bias, a linear map of the mean and maximum of relu(x), to `int8.shift`."""
    shift = int8.shift
    pooled = int8.pooled
    channels = len(int8.shift)
    pool_int8_features(int8, cells)
    for row in range(len(pooled)):
        weights = int8.pools[block * len(pooled) + row]
        factor = pooled[row] / Single(cells if row < channels else 1)
        for i in range(channels):
            shift[i] += weights[i] * factor


@kernel
def quantization_scale(x: Any, scratch: Any) -> float:  # noqa: ANN401 - arrays of numba
    """Return the factor that scales the largest value of x to BYTE_MAX.

    Returns NaN if x contains NaN, because rounding to bytes would otherwise hide a broken net.
    """
    # Positive floats are ordered like their bits, and integer comparisons vectorise.
    bits = x.view(Word)
    largest_bits = Word(LEAST_BITS)
    is_broken = False
    for i in range(len(x)):
        largest_bits = max(largest_bits, bits[i])
        is_broken |= x[i] != x[i]
    scratch.view(Word)[0] = largest_bits
    gain: float = NAN if is_broken else TOP / scratch[0]
    return gain


@kernel
def convolve_int8(int8: Int8Trunk, convolution: int, x: Floats, out: Floats, adds: bool) -> None:
    """Compute shift + convolution(relu(x)). Add it to `out` if `adds` is set, and otherwise overwrite `out`."""
    channels = len(int8.shift)
    scaled = int8.scaled
    rounded = int8.rounded

    # Scale the input, apply ReLU, and round it to bytes.
    copy_row(scaled, x)
    for first in range(0, len(x), channels):
        multiply_row(scaled[first:], int8.input_scales[convolution])
    gain = quantization_scale(scaled, int8.scale)
    for i in range(len(scaled)):
        value = scaled[i] * gain
        rounded[i] = Word(value + HALF if value > ZERO else ZERO)
    for i in range(channels):
        int8.scale[i] = int8.weight_scales[convolution][i] / gain

    # Output channels are the outer loop, so that their weights stay in the L1 cache.
    for first in range(0, channels, CHANNELS):
        matrix = int8.matrices[(convolution * channels + first) // CHANNELS]
        scale = int8.scale[first:]
        shift = int8.shift[first:]
        for tile in range(len(int8.around)):
            target = out[tile * CELLS * channels + first :]
            convolve_tile(target, rounded, int8.around[tile], matrix, scale, shift, channels, adds)


@kernel
def run_int8_block(trunk: TrunkWeightArrays, int8: Int8Trunk, block: int, cells: int) -> None:
    """Add to x the residual of a block."""
    for step in range(2):
        convolution = 2 * block + step
        is_second = step == 1
        for i in range(len(int8.shift)):
            int8.shift[i] = trunk.biases[convolution][i * LANES]
        if not is_second and trunk.blocks[block][arrays.POOL] != arrays.NONE:
            add_pooling_bias(int8, block, cells)
        source, target = (int8.hidden, int8.x) if is_second else (int8.x, int8.hidden)
        convolve_int8(int8, convolution, source[: cells * len(int8.shift)], target, is_second)


@kernel
def run_int8_trunk(trunk: TrunkWeightArrays, int8: Int8Trunk, observation: Words, shift: Floats, cells: int) -> None:
    """Write the output of the blocks for one position to `int8.x`."""
    channels = len(shift)
    for cell in range(cells):
        embed_cell(trunk, observation, cell, shift, int8.x[cell * channels : (cell + 1) * channels])
    for block in range(len(trunk.blocks)):
        run_int8_block(trunk, int8, block, cells)
