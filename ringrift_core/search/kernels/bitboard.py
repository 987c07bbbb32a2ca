"""Sets of cells as the bits of an int64, for boards of up to 64 cells.

`tables` is a flat array that win_finder.py fills: the geometry, then two memos of pure functions. Cell 63 is
the sign bit, so bits come from `bit` and sets are never subtracted: the same source then also runs on Python integers.
"""

from collections.abc import Callable
from typing import Any

from llvmlite import ir
from numba import types
from numba.extending import intrinsic

from ringrift_core.game.rules.jit import COMPILED, Words, kernel

CELLS = 64
DIRECTIONS = 4  # a board has at most this many pairs of opposite directions
HEIGHTS = 16
MEMO_BITS = 11
HASH_FACTOR = 0x2545F4914F6CDD1D

# ---- offsets in `tables` ----
BOARD = 0  # all cells; 0 on a board that is too large
BETWEEN = 1  # [cell, cell] the cells between two on a ray
BEYOND = BETWEEN + CELLS * CELLS  # [cell, cell] the rest of that ray; 0 if they share none
RAY_UP = BEYOND + CELLS * CELLS  # [cell, DIRECTIONS] rays towards higher cells, which are also the axes of lines
RAY_DOWN = RAY_UP + CELLS * DIRECTIONS  # [cell, DIRECTIONS] the opposite rays
DISTANT = RAY_DOWN + CELLS * DIRECTIONS  # [cell, HEIGHTS] cells on its rays at that distance or more
SIDE_STEP = DISTANT + CELLS * HEIGHTS  # [8, 256] by byte of a set: the territory neighbours of its cells
BORDER_STEP = SIDE_STEP + 8 * 256  # [8, 256] the same for the steps by which a border grows (R145)
COMPONENT_MEMO = BORDER_STEP + 8 * 256  # [entries, 2] argument XOR result, and result
RUN_MEMO = COMPONENT_MEMO + (2 << MEMO_BITS)
TABLE_WORDS = RUN_MEMO + (2 << MEMO_BITS)

WORD_MASK = (1 << CELLS) - 1
INT64 = ir.IntType(64)
FALSE = ir.IntType(1)(0)


def define_intrinsic(interpreted: Callable[[int], int], emit: Callable[[Any, Any], Any]) -> Callable[[int], int]:
    """Define a function of an int64 for kernels.

    Compiled kernels use the LLVM code that `emit(builder, x)` writes. Uncompiled ones call `interpreted`.
    """

    def define(_typing: object, _x: object) -> tuple[object, object]:
        return types.int64(types.int64), lambda _context, builder, _signature, values: emit(builder, values[0])

    function: Callable[[int], int] = intrinsic(define) if COMPILED else interpreted
    return function


bit = define_intrinsic(
    lambda cell: (-1 if cell == CELLS - 1 else 1) << cell, lambda builder, x: builder.shl(INT64(1), x)
)
popcount = define_intrinsic(lambda x: (x & WORD_MASK).bit_count(), lambda builder, x: builder.ctpop(x))
lowest_bit = define_intrinsic(lambda x: (x & -x).bit_length() - 1, lambda builder, x: builder.cttz(x, FALSE))
highest_bit = define_intrinsic(
    lambda x: (x & WORD_MASK).bit_length() - 1, lambda builder, x: builder.sub(INT64(63), builder.ctlz(x, FALSE))
)


@kernel
def clip_ascending_ray(ray: int, blocked: int) -> int:
    """The part of a ray towards higher cells before its first blocked cell."""
    hits = ray & blocked
    return ray & ~(hits | -hits)  # x | -x has all bits from the lowest set bit upwards


@kernel
def clip_descending_ray(ray: int, blocked: int) -> int:
    """The part of a ray towards lower cells before its first blocked cell."""
    hits = ray & blocked
    return ray & ~hits & (-1 << highest_bit(hits | 1))


@kernel
def reachable_cells(tables: Words, cell: int, blocked: int) -> int:
    """The cells on the rays of a cell before the first blocked ones."""
    cells = 0
    for ray in range(cell * DIRECTIONS, (cell + 1) * DIRECTIONS):
        cells |= clip_ascending_ray(tables[RAY_UP + ray], blocked)
        cells |= clip_descending_ray(tables[RAY_DOWN + ray], blocked)
    return cells


@kernel
def neighbours(tables: Words, step: int, cells: int) -> int:
    """The cells that a step (SIDE_STEP or BORDER_STEP) leads to from a set."""
    result = 0
    for byte in range(8):
        result |= tables[step + byte * 256 + ((cells >> (8 * byte)) & 255)]
    return result


@kernel
def flood_fill(tables: Words, step: int, seed: int, within: int) -> int:
    """Grow the set `seed` by repeated steps inside the set `within`, and return all cells reached."""
    previous = 0
    while seed != previous:
        previous = seed
        seed |= neighbours(tables, step, seed) & within
    return seed


@kernel
def memo_offset(memo: int, cells: int) -> int:
    """The offset of a set's entry in a memo. An unused entry holds the result for the empty set, 0.

    Threads share the memos without a lock. If two write an entry at once, its words no longer XOR to an argument
    (Hyatt and Mann's lockless hashing).
    """
    # Multiplicative hashing: the top bits of the product select the entry.
    return memo + 2 * (((cells * HASH_FACTOR) >> (CELLS - MEMO_BITS)) & ((1 << MEMO_BITS) - 1))


@kernel
def lowest_connected_component(tables: Words, cells: int) -> int:
    """The connected component of a set that contains its lowest cell."""
    entry = memo_offset(COMPONENT_MEMO, cells)
    component = tables[entry + 1]
    if tables[entry] ^ component != cells:
        component = flood_fill(tables, SIDE_STEP, bit(lowest_bit(cells)), cells) if cells != 0 else 0
        tables[entry] = cells ^ component
        tables[entry + 1] = component
    return component


@kernel
def longest_run(tables: Words, markers: int) -> int:
    """The largest number of these markers that stand in a row."""
    entry = memo_offset(RUN_MEMO, markers)
    longest = tables[entry + 1]
    if tables[entry] ^ longest != markers:
        longest = 0
        remaining = markers
        while remaining != 0:
            cell = lowest_bit(remaining)
            remaining ^= bit(cell)
            for ray in range(cell * DIRECTIONS, (cell + 1) * DIRECTIONS):
                longest = max(longest, 1 + popcount(clip_ascending_ray(tables[RAY_UP + ray], ~markers)))
        tables[entry] = markers ^ longest
        tables[entry + 1] = longest
    return longest
