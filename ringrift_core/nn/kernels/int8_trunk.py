"""The trunk with convolutions in int8; everything between them stays in fp32.

It computes one position after the other, so that a few cost no more each than many. Weights have a scale for each
output channel, and the input of a convolution has one for each channel and one for the position.
"""

from typing import Any

from numba import types

from ringrift_core.game.rules.jit import Words, kernel
from ringrift_core.nn.kernels import arrays as at
from ringrift_core.nn.kernels.arrays import (
    ZERO,
    FloatRows,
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
LEAST_BITS = 1 << 29  # of about 1e-19, which counts as the largest value where none is positive


@kernel
def add_pooling_bias(r: Int8Trunk, block: int, cells: int) -> None:
    """Add to the shift what a block reads from the mean and the largest value of relu(x)."""
    shift = r.shift
    pooled = r.pooled
    channels = len(r.shift)
    mean = pooled[:channels]
    largest = pooled[channels:]
    for i in range(len(pooled)):
        pooled[i] = ZERO
    for cell in range(cells):
        source = r.x[cell * channels : (cell + 1) * channels]
        add_rectified_row(mean, source)
        maximise_row(largest, source)
    for row in range(len(pooled)):
        weights = r.pools[block * len(pooled) + row]
        factor = pooled[row] / Single(cells if row < channels else 1)
        for i in range(channels):
            shift[i] += weights[i] * factor


@kernel
def quantization_scale(x: Any, scratch: Any) -> float:  # noqa: ANN401 - arrays of numba
    """The factor that brings the largest value of x to BYTE_MAX; not a number if a value is not.

    Bytes would hide a broken net. Positive floats are ordered like their bits, which a processor compares many at once.
    """
    bits = x.view(Word)
    top = Word(LEAST_BITS)
    is_broken = False
    for i in range(len(x)):
        top = max(top, bits[i])
        is_broken |= x[i] != x[i]
    scratch.view(Word)[0] = top
    gain: float = NAN if is_broken else TOP / scratch[0]
    return gain


@kernel
def convolve_int8(r: Int8Trunk, number: int, x: Floats, out: Floats, adds: bool) -> None:
    """Set `out` to the shift and a convolution of relu(x), or add them to it."""
    channels = len(r.shift)
    scaled = r.scaled
    rounded = r.rounded
    copy_row(scaled, x)
    for first in range(0, len(x), channels):
        multiply_row(scaled[first:], r.input_scales[number])
    gain = quantization_scale(scaled, r.scale)
    for i in range(len(scaled)):
        value = scaled[i] * gain
        rounded[i] = Word(value + HALF if value > ZERO else ZERO)
    for i in range(channels):
        r.scale[i] = r.weight_scales[number][i] / gain
    for first in range(0, channels, CHANNELS):  # outside, so that these weights stay in the nearest cache
        matrix = r.matrices[(number * channels + first) // CHANNELS]
        scale = r.scale[first:]
        shift = r.shift[first:]
        for tile in range(len(r.around)):
            target = out[tile * CELLS * channels + first :]
            convolve_tile(target, rounded, r.around[tile], matrix, scale, shift, channels, adds)


@kernel
def run_int8_block(n: TrunkWeightArrays, r: Int8Trunk, block: int, cells: int) -> None:
    """Add to x the residual of a block."""
    for step in range(2):
        number = 2 * block + step
        is_second = step == 1
        for i in range(len(r.shift)):
            r.shift[i] = n.biases[number][i * LANES]
        if not is_second and n.blocks[block][at.POOL] != at.NONE:
            add_pooling_bias(r, block, cells)
        source, target = (r.hidden, r.x) if is_second else (r.x, r.hidden)
        convolve_int8(r, number, source[: cells * len(r.shift)], target, is_second)


@kernel
def run_int8_trunk(n: TrunkWeightArrays, r: Int8Trunk, seen: Words, shift: Floats, out: FloatRows, lane: int) -> None:
    """Write the output of the blocks for one position to a lane of out[cell][lane][channel]."""
    cells = len(out)
    channels = len(shift)
    for cell in range(cells):
        embed_cell(n, seen, cell, shift, r.x[cell * channels : (cell + 1) * channels])
    for block in range(len(n.blocks)):
        run_int8_block(n, r, block, cells)
    for cell in range(cells):
        copy_row(out[cell][lane * channels :], r.x[cell * channels : (cell + 1) * channels])
