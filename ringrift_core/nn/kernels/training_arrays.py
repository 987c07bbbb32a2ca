"""The arrays with which kernels compute the losses of a batch and their gradients."""

from collections.abc import Sequence
from typing import NamedTuple

from numba import types

from ringrift_core.game.rules.jit import Rows, Words, register_named_tuple
from ringrift_core.nn.kernels.arrays import FLOAT_ROWS, FLOATS, LONG_ROWS, LONGS, FloatRows, Floats

# ---- indices of the losses ----
POLICY = 0
VALUE = 1
OWNERSHIP = 2
SCORE = 3
FINISH = 4
LOSS_COUNT = 5


class PackedParameters(NamedTuple):
    """The weights of a net, or their gradients. linear.py describes the layout of a layer."""

    table: FloatRows  # this and the next two are as in `TrunkWeightArrays`, or as `trunk_backward` leaves them
    matrices: Floats
    biases: FloatRows
    globals: Floats  # the layer from the global features to what the stem adds to each cell
    planes: Floats  # the layer from a cell to its policy planes, then its ownership logits
    special: Floats  # the layer from the pooled features to the logits of SPECIAL ids
    hidden: Floats  # the layer from the pooled and the global features to the hidden units
    results: Floats  # the layer from the hidden units to the outputs of the win, score and finish heads
    reach: Floats  # the biases of RAY ids


class HeadSettings(NamedTuple):
    """What the kernels need to know about the heads, apart from their weights."""

    ownership_plane: int  # the first plane of the ownership logits
    centred_units: int  # the number of hidden units without padding, or 0 if they are not centred
    slope: float  # the slope of the hidden units' activation below zero


class TrainingBatch(NamedTuple):
    """The arrays of `NetInputs` and `TrainingTargets` for k positions."""

    cells: Rows
    features: FloatRows  # [k][global feature]
    offsets: Words  # [k + 1] where the ids of each position begin
    ids: Words
    first_member: Words  # [k + 1] where the members of each position begin
    member_of: Words
    member_cell: Words
    policy: Floats
    value: FloatRows
    ownership: Rows
    score: FloatRows
    finish: FloatRows  # has no columns for a net without this head
    scales: Floats  # [LOSS_COUNT] the factor of each term of a loss in the total loss


class HeadScratch(NamedTuple):
    """One thread's scratch memory for a group of positions, beside that of the trunk."""

    steps: Sequence[FloatRows]  # one group of `Activations`
    shift: FloatRows  # [lane][channel] what the stem adds to each cell, and later its gradient
    planes_grad: FloatRows  # the gradient of `Scratch.planes`
    summary: Floats  # [feature][lane] the pooled features, then the global ones
    summary_grad: Floats
    hidden: Floats  # [unit][lane] after the activation
    hidden_grad: Floats
    results: Floats  # [output][lane]
    results_grad: Floats
    buffer: Floats  # holds the input of any layer, or the logits of any position
    one_hot: Floats  # [players + 1] the ownership target of one cell


register_named_tuple(
    "packed",
    PackedParameters,
    **dict.fromkeys(("table", "biases"), FLOAT_ROWS),
    **dict.fromkeys(("matrices", "globals", "planes", "special", "hidden", "results", "reach"), FLOATS),
)
register_named_tuple("head_settings", HeadSettings, ownership_plane="int", centred_units="int", slope="float")
register_named_tuple(
    "training_batch",
    TrainingBatch,
    cells="bytes",
    ids="ints",
    ownership=LONG_ROWS,
    **dict.fromkeys(("offsets", "first_member", "member_of", "member_cell"), LONGS),
    **dict.fromkeys(("features", "value", "score", "finish"), FLOAT_ROWS),
    **dict.fromkeys(("policy", "scales"), FLOATS),
)
register_named_tuple(
    "head_scratch",
    HeadScratch,
    steps=types.Array(types.float32, 3, "C"),
    **dict.fromkeys(("shift", "planes_grad"), FLOAT_ROWS),
    **dict.fromkeys(("summary", "summary_grad", "hidden", "hidden_grad", "results", "results_grad"), FLOATS),
    **dict.fromkeys(("buffer", "one_hot"), FLOATS),
)
