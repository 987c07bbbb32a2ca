"""Copies, sums, products and transposes of short rows, in whole registers.

LLVM's own vector loops are made for long arrays: with the 32 channels of a small net, most of their time goes into the
checks before them and the remainder after them. Nothing here checks bounds.
"""

from collections.abc import Callable

from llvmlite import ir
from numba import types
from numba.core import cgutils
from numba.extending import intrinsic

from ringrift_core.game.rules.jit import kernel
from ringrift_core.nn.kernels.arrays import Floats
from ringrift_core.nn.kernels.float_matmul import FLOAT, INT, LANES, LONG, OUTPUTS, VECTOR, Value

SIDE = OUTPUTS  # side of the squares that are transposed in registers; a power of two that divides LANES
ROW = ir.VectorType(FLOAT, SIDE)
ORDER = ir.VectorType(INT, SIDE)
INTERLEAVED = [number for i in range(SIDE) for number in (i, SIDE + i)]  # the elements of two rows, in turn


def make_elementwise_op(combine: Callable[[Value, Value, Value], Value]) -> Value:
    """Build a function (out, x) for kernels that sets out[i] = combine(builder, out[i], x[i]) for all of x.

    The length of x must be a multiple of LANES.
    """

    def generate(context: Value, builder: Value, signature: Value, arguments: Value) -> Value:
        out, x = (context.make_array(signature.args[index])(context, builder, arguments[index]) for index in (0, 1))
        with cgutils.for_range_slice(builder, LONG(0), x.nitems, LONG(LANES), LONG) as (first, _):
            target, source = (builder.bitcast(builder.gep(row.data, [first]), VECTOR.as_pointer()) for row in (out, x))
            result = combine(builder, builder.load(target, align=4), builder.load(source, align=4))
            builder.store(result, target, align=4)
        return context.get_dummy_value()

    return intrinsic(lambda _typing, out, x: (types.void(out, x), generate))


copy_row = make_elementwise_op(lambda _builder, _old, x: x)
add_row = make_elementwise_op(ir.IRBuilder.fadd)
multiply_row = make_elementwise_op(ir.IRBuilder.fmul)
maximise_row = make_elementwise_op(lambda builder, old, x: builder.select(builder.fcmp_ordered(">", x, old), x, old))
add_rectified_row = make_elementwise_op(
    lambda builder, old, x: builder.select(builder.fcmp_ordered("<", x, VECTOR(None)), old, builder.fadd(old, x))
)


@intrinsic  # type: ignore[untyped-decorator]
def transpose_square(_typing: Value, out: Value, rows: Value, x: Value, columns: Value) -> Value:
    """Copy the first SIDE by SIDE numbers of x[row][column] to out[column][row]."""

    def generate(context: Value, builder: Value, signature: Value, arguments: Value) -> Value:
        def pointers(index: int) -> list[Value]:
            data = context.make_array(signature.args[index])(context, builder, arguments[index]).data
            starts = [builder.mul(arguments[index + 1], LONG(row)) for row in range(SIDE)]
            return [builder.bitcast(builder.gep(data, [start]), ROW.as_pointer()) for start in starts]

        square = [builder.load(pointer, align=4) for pointer in pointers(2)]
        for _ in range(SIDE.bit_length() - 1):  # each round turns one bit of the row number into one of the column
            square = [
                builder.shuffle_vector(square[row], square[SIDE // 2 + row], ORDER(half))
                for row in range(SIDE // 2)
                for half in (INTERLEAVED[:SIDE], INTERLEAVED[SIDE:])
            ]
        for row, pointer in zip(square, pointers(0), strict=True):
            builder.store(row, pointer, align=4)
        return context.get_dummy_value()

    return types.void(out, rows, x, columns), generate


@kernel
def transpose(out: Floats, x: Floats, rows: int, columns: int) -> None:
    """Copy x[row][column] to out[column][row]; both numbers are multiples of SIDE."""
    for row in range(0, rows, SIDE):
        for column in range(0, columns, SIDE):
            transpose_square(out[column * rows + row :], rows, x[row * columns + column :], columns)
