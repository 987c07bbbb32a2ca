"""The inner loop of a convolution in int8: a processor multiplies two to four times as many bytes at once as floats.

LLVM does not find the instructions for this by itself, so they are named here. Factors are at most BYTE_MAX, with which
none of them overflows: the sums are the same on every processor.
"""

from llvmlite import ir
from numba import types
from numba.core import cgutils
from numba.extending import intrinsic

from ringrift_core.game.rules.jit_cache import target_cpu_signature
from ringrift_core.nn.kernels.float_matmul import FLOAT, HAS_WIDE_REGISTERS, INT, LANES, LONG, OUTPUTS, Value

BYTE_MAX = 127
QUAD = 4  # bytes in a word; they belong to adjacent input channels
# The shape of a tile. Its sums fill as many registers as those of `matmul_tile`.
CELLS = OUTPUTS
CHANNELS = LANES
WORDS = 16 if HAS_WIDE_REGISTERS else 8  # 32-bit words in a vector register

SUMS = ir.VectorType(INT, WORDS)
FLOATS = ir.VectorType(FLOAT, WORDS)
SHORTS = ir.VectorType(ir.IntType(16), 2 * WORDS)
BYTES = ir.VectorType(ir.IntType(8), QUAD * WORDS)
FEATURES = {*target_cpu_signature()[2].split(","), *(["+avx2"] if target_cpu_signature()[1] == "x86-64-v3" else [])}


@intrinsic  # type: ignore[untyped-decorator]
def convolve_tile(
    _typing: Value,
    out: Value,
    x: Value,
    around: Value,
    matrix: Value,
    scale: Value,
    shift: Value,
    channels: Value,
    adds: Value,
) -> Value:
    """Set a tile at the start of out[cell][channel] to shift + scale * (convolution of x), or add that to it.

    around[tap][cell] is the offset in x of the neighbour that a cell reads. `matrix` is [tap][quad][output].
    """

    def generate(context: Value, builder: Value, signature: Value, arguments: Value) -> Value:
        out, x, around, matrix, scale, shift = (
            context.make_array(signature.args[i])(context, builder, arguments[i]) for i in range(6)
        )
        channels, adds = arguments[6:]
        taps = builder.extract_value(around.shape, 0)
        quads = builder.udiv(channels, LONG(QUAD))

        def pointer(kind: Value, array: Value, row: Value, width: Value, column: Value) -> Value:
            index = builder.add(builder.mul(row, width), column)
            return builder.bitcast(builder.gep(array.data, [index]), kind.as_pointer())

        def read(kind: Value, array: Value, row: Value, width: int, column: Value) -> Value:
            return builder.load(pointer(kind, array, row, LONG(width), column), align=4)

        # Accumulate the integer products over all taps and input channels. LLVM keeps the sums in registers.
        columns = range(0, CHANNELS, WORDS)
        places = [(cell, column) for cell in range(CELLS) for column in columns]
        sums = {place: cgutils.alloca_once_value(builder, SUMS(None)) for place in places}
        with cgutils.for_range(builder, taps) as tap:
            neighbours = [read(LONG, around, tap.index, CELLS, LONG(cell)) for cell in range(CELLS)]
            with cgutils.for_range(builder, quads) as quad:
                row = builder.add(builder.mul(tap.index, quads), quad.index)
                weights = {column: read(SUMS, matrix, row, CHANNELS, LONG(column)) for column in columns}
                for (cell, column), total in sums.items():
                    quad_bytes = read(INT, x, quad.index, QUAD, neighbours[cell])
                    word = builder.insert_element(SUMS(None), quad_bytes, INT(0))
                    values = builder.shuffle_vector(word, word, SUMS(None))
                    builder.store(emit_int8_dot_product(builder, builder.load(total), values, weights[column]), total)

        # Convert the sums to floats, scale and shift them, and store them.
        for (cell, column), total in sums.items():
            factors, shifts = (read(FLOATS, array, LONG(0), 0, LONG(column)) for array in (scale, shift))
            result = builder.fadd(builder.fmul(builder.sitofp(builder.load(total), FLOATS), factors), shifts)
            target = pointer(FLOATS, out, LONG(cell), channels, LONG(column))
            old_values = builder.select(adds, builder.load(target, align=4), FLOATS(None))
            builder.store(builder.fadd(old_values, result), target, align=4)
        return context.get_dummy_value()

    return types.void(out, x, around, matrix, scale, shift, channels, adds), generate


def emit_int8_dot_product(builder: Value, total: Value, values: Value, weights: Value) -> Value:
    """Emit code that adds to each word of `total` the dot product of that word's bytes in `values` and `weights`.

    The bytes of `values` must not be negative.
    """

    def call(name: str, result: Value, *arguments: Value) -> Value:
        kind = ir.FunctionType(result, [argument.type for argument in arguments])
        return builder.call(cgutils.get_or_insert_function(builder.module, kind, f"llvm.x86.{name}"), arguments)

    def in_two_steps(pairs: str, quads: str) -> Value:
        halves = call(pairs, SHORTS, builder.bitcast(values, BYTES), builder.bitcast(weights, BYTES))
        return builder.add(total, call(quads, SUMS, halves, SHORTS([1] * SHORTS.count)))

    if HAS_WIDE_REGISTERS and "+avx512vnni" in FEATURES:
        return call("avx512.vpdpbusd.512", SUMS, total, values, weights)
    if HAS_WIDE_REGISTERS and "+avx512bw" in FEATURES:
        return in_two_steps("avx512.pmaddubs.w.512", "avx512.pmaddw.d.512")
    if not HAS_WIDE_REGISTERS and "+avx2" in FEATURES:
        return in_two_steps("avx2.pmadd.ub.sw", "avx2.pmadd.wd")

    # The portable version extracts each byte with two shifts. It is slower than fp32, so autotuning rejects it.
    for byte in range(QUAD):
        up = SUMS([8 * byte] * WORDS)
        down = SUMS([8 * (QUAD - 1)] * WORDS)
        factors = [builder.ashr(builder.shl(words, up), down) for words in (values, weights)]
        total = builder.add(total, builder.mul(*factors))
    return total
