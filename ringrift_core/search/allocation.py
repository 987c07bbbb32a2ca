"""Allocates the arrays of searches. An `Allocate` function decides where they lie: in main memory, or on a GPU."""

from collections.abc import Callable
from typing import Any

import numpy as np

from ringrift_core.game.board import Board
from ringrift_core.game.rules import jit
from ringrift_core.search.kernels.evaluation_cache import EvaluationCache
from ringrift_core.search.kernels.tree_arrays import AGENTS_MAX

DECISIONS_PER_CELL_MAX = 16  # in any position, one move and one capture can land on a cell from each direction

Shapes = dict[str, tuple[tuple[int, ...], Any]]  # by the name of an array: its shape and numpy type
Allocate = Callable[[tuple[int, ...], Any], Any]  # returns zeros of a shape and numpy type


def count_decisions_max(board: Board) -> int:
    """An upper bound on the legal decisions of a position."""
    return DECISIONS_PER_CELL_MAX * board.cell_count


def allocate_cache(entries: int, logits: int, allocate: Allocate = np.zeros) -> EvaluationCache:
    """Allocate an empty cache for `entries` evaluations with a total of `logits` logits."""
    return EvaluationCache(
        keys=allocate((entries,), np.int64),
        places=allocate((entries, 2), np.int64),
        values=allocate((entries, AGENTS_MAX), np.float32),
        logits=allocate((logits,), np.float32),
        head=allocate((1,), np.int64),
    )


def as_kernel_args[Value](value: Value) -> Value:
    """Apply `jit.as_kernel_arg` to an array, or to all arrays within a named tuple."""
    converted: Any = value
    if isinstance(value, np.ndarray):
        converted = jit.as_kernel_arg(value)
    elif isinstance(value, tuple):
        converted = type(value)(*map(as_kernel_args, value))
    result: Value = converted
    return result
