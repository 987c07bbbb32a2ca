"""The inner loop of a net: the product of a matrix with several positions at once, whose sums stay in registers.

numba cannot keep an array in registers, so this loop is written in LLVM's instructions. They are translated for
every processor; only the size of a tile depends on how many registers there are.
"""

from typing import Any

from llvmlite import ir
from numba import types
from numba.core import cgutils
from numba.extending import intrinsic

from ringrift_core.game.rules.jit_cache import target_cpu_signature

HAS_WIDE_REGISTERS = "+avx512f" in target_cpu_signature()[2]
LANES = 32 if HAS_WIDE_REGISTERS else 16  # positions that are computed at once
OUTPUTS = 8 if HAS_WIDE_REGISTERS else 4  # sums per position that are computed at once
TILE = LANES * OUTPUTS

FLOAT = ir.FloatType()
LONG = ir.IntType(64)
INT = ir.IntType(32)
VECTOR = ir.VectorType(FLOAT, LANES)
UNDEFINED = VECTOR(ir.Undefined)
SPLAT_MASK = ir.VectorType(INT, LANES)([0] * LANES)

type Value = Any  # a type, number or array of numba or LLVM, which have no types for Python


@intrinsic  # type: ignore[untyped-decorator]
def matmul_tile(
    _typing: Value, out: Value, tile: Value, x: Value, start: Value, matrix: Value, first: Value, depth: Value
) -> Value:
    """Add to out[tile:][output][lane] the products of x[start:][depth][lane] and matrix[first:][depth][output]."""

    def generate(context: Value, builder: Value, signature: Value, arguments: Value) -> Value:
        pointers = []
        for index in (0, 2, 4):
            array = context.make_array(signature.args[index])(context, builder, arguments[index])
            pointers.append(builder.gep(array.data, [arguments[index + 1]]))
        emit_tile(builder, pointers, arguments[6])
        return context.get_dummy_value()

    return types.void(out, tile, x, start, matrix, first, depth), generate


def emit_tile(builder: Value, pointers: list[Value], depth: Value) -> None:
    """Emit code that adds a product to a tile, given pointers to out, x and the matrix."""
    out, x, matrix = pointers

    def row_pointer(array: Value, row: Value) -> Value:
        return builder.bitcast(builder.gep(array, [builder.mul(row, LONG(LANES))]), VECTOR.as_pointer())

    multiply_add = cgutils.get_or_insert_function(
        builder.module, ir.FunctionType(VECTOR, [VECTOR] * 3), f"llvm.fmuladd.v{LANES}f32"
    )

    # Load the tile's sums.
    targets = [row_pointer(out, LONG(output)) for output in range(OUTPUTS)]
    sums = [cgutils.alloca_once(builder, VECTOR) for _ in targets]  # LLVM makes registers of them
    for target, total in zip(targets, sums, strict=True):
        builder.store(builder.load(target, align=4), total)

    # For each input, broadcast one weight per output to all lanes, and accumulate its product with the input.
    with cgutils.for_range_slice(builder, LONG(0), depth, LONG(1), LONG) as (row, _):
        values = builder.load(row_pointer(x, row), align=4)
        factors = builder.gep(matrix, [builder.mul(row, LONG(OUTPUTS))])
        for output, total in enumerate(sums):
            factor = builder.load(builder.gep(factors, [LONG(output)]))
            first_lane = builder.insert_element(UNDEFINED, factor, INT(0))
            factor = builder.shuffle_vector(first_lane, UNDEFINED, SPLAT_MASK)
            builder.store(builder.call(multiply_add, [factor, values, builder.load(total)]), total)

    for target, total in zip(targets, sums, strict=True):
        builder.store(builder.load(total), target, align=4)
