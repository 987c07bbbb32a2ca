"""The arrays of a net as kernels take them.

LANES positions are computed at once. Arrays of such a group have them as their last axis, as in [cell][channel][lane],
so that one instruction works on the same number of several positions. A row of these is a whole [channel][lane].
"""

from collections.abc import MutableSequence, Sequence
from typing import Any, NamedTuple

from numba import types

from ringrift_core.game.rules.jit import ARGUMENTS, Rows, Words, register_named_tuple

Floats = MutableSequence[float]
FloatRows = Sequence[MutableSequence[float]]
Single: Any = types.float32  # Python's floats would make numba compute in 64 bits
ZERO = Single(0)
ONE = Single(1)

# ---- columns of `blocks`: where the matrices of a block begin ----
FIRST = 0
SECOND = 1
POOL = 2  # NONE for a block that does not pool
# ---- columns of `ids`: where the logit of an id comes from ----
CELL = 0  # row of `planes`; after the cells there is one for SPECIAL ids
PLANE = 1
LANDING = 2  # cell of a RAY id, NONE for others
BIAS = 3  # index of a RAY id's bias in `reach`

NONE = -1
TAPS = 9  # taps of a 3x3 convolution; hex boards use seven of them


class TrunkWeightArrays(NamedTuple):
    """The first layer and the residual blocks on a board."""

    table: FloatRows  # [value of a cell field][channel]
    fields: Rows  # int64 [cell fields, 3] first row of the table, largest value, least value that sets a plane
    matrices: Floats  # all weight matrices, including those of the heads
    blocks: Rows  # int64 [blocks, 3]
    biases: FloatRows  # [2 * blocks][channel][lane]
    seen: Rows  # int64 [pairs, 2] the neighbours of cells, themselves included: offset of the cell, tap
    first: Words  # int64 [cells + 1] the first pair of each cell


class PolicyHeadArrays(NamedTuple):
    """The policy head."""

    planes: int  # offset of the policy planes' matrix in `matrices`
    planes_bias: Floats  # [plane][lane]
    special: int  # where the matrix of SPECIAL ids begins
    special_bias: Floats  # [id][lane]
    reach: Floats  # bias of RAY ids
    ids: Rows  # int32 [ids, 4]


class Scratch(NamedTuple):
    """Scratch memory for a group of positions."""

    x: FloatRows  # [cell][channel][lane]
    active: FloatRows  # relu(x)
    hidden: FloatRows  # activations between the two convolutions of a block
    pooled: FloatRows  # [2][channel][lane] mean and largest value over the cells
    shift: Floats  # [channel][lane] what a convolution adds to each cell
    turned: Floats  # [lane][channel] one cell, transposed
    planes: FloatRows  # [cell + 1][plane][lane] what logits are read from


class Int8Trunk(NamedTuple):
    """The blocks of a trunk in int8, and scratch memory for one position, whose cells are computed in tiles."""

    matrices: Rows  # int32 [convolution][part] of [tap][quad][output of the part]; none for a net in fp32
    weight_scales: FloatRows  # [convolution][output] the real value of one integer step of a weight
    input_scales: FloatRows  # [convolution][input] what an input is multiplied by before it is rounded
    pools: FloatRows  # [block][pooled feature] of [channel]; zeros for a block that does not pool
    around: Sequence[Rows]  # int64 [tile][tap][cell of the tile] where that neighbour begins in `rounded`
    x: Floats  # [cell][channel]
    hidden: Floats  # activations between the two convolutions of a block
    scaled: Floats  # the input of a convolution times its scales
    rounded: Words  # int8 [cell + 1][channel] the input of a convolution, then zeros for what is off the board
    pooled: Floats  # [2][channel] sum and largest value over the cells
    shift: Floats  # [channel] what a convolution adds to each cell
    scale: Floats  # [channel] the real value of one integer step of a convolution's sums


FLOATS = ARGUMENTS["floats"]
FLOAT_ROWS = ARGUMENTS["floats_rows"]
LONGS = ARGUMENTS["longs"]
LONG_ROWS = ARGUMENTS["longs_rows"]

register_named_tuple(
    "trunk",
    TrunkWeightArrays,
    table=FLOAT_ROWS,
    fields=LONG_ROWS,
    matrices=FLOATS,
    blocks=LONG_ROWS,
    biases=FLOAT_ROWS,
    seen=LONG_ROWS,
    first=LONGS,
)
register_named_tuple(
    "policy",
    PolicyHeadArrays,
    planes="int",
    planes_bias=FLOATS,
    special="int",
    special_bias=FLOATS,
    reach=FLOATS,
    ids="ints_rows",
)
register_named_tuple(
    "rounded",
    Int8Trunk,
    matrices="ints_rows",
    weight_scales=FLOAT_ROWS,
    input_scales=FLOAT_ROWS,
    pools=FLOAT_ROWS,
    around=types.Array(types.int64, 3, "C"),
    x=FLOATS,
    hidden=FLOATS,
    scaled=FLOATS,
    rounded="flags",
    pooled=FLOATS,
    shift=FLOATS,
    scale=FLOATS,
)
register_named_tuple(
    "work",
    Scratch,
    x=FLOAT_ROWS,
    active=FLOAT_ROWS,
    hidden=FLOAT_ROWS,
    pooled=FLOAT_ROWS,
    shift=FLOATS,
    turned=FLOATS,
    planes=FLOAT_ROWS,
)
