"""PositionEncoder: converts positions of a search to the arrays that a net takes."""

from typing import Any

import numpy as np
import numpy.typing as npt

from ringrift_core.config.net_sizes import NET_VERSION
from ringrift_core.game.actions import ActionKind
from ringrift_core.game.board import Board
from ringrift_core.game.rules import jit
from ringrift_core.game.rules.observation import GLOBAL_FIELDS
from ringrift_core.game.state_vector import scratch_length
from ringrift_core.nn.input_features import CELL_INPUTS
from ringrift_core.nn.kernels import encoding
from ringrift_core.nn.tactics.kernels.features import SCRATCH_ROWS
from ringrift_core.search.evaluator import Positions
from ringrift_core.system.worker_threads import map_in_threads

MEMBERS_CAPACITY = 4096  # initial capacity for the cells of lines and regions; it grows when needed


class PositionEncoder:
    """Converts positions to the arrays that a net takes; reuses its scratch memory between calls."""

    def __init__(self, board: Board, version: int = NET_VERSION) -> None:
        """Create an encoder for nets of this version and earlier ones."""
        self._fields = len(CELL_INPUTS[version].fields)
        self._board = board
        self._scratch = np.zeros((1, scratch_length(board)), np.int16)
        self._capacity = MEMBERS_CAPACITY

    @property
    def _geometry(self) -> Any:  # noqa: ANN401 - as `as_kernel_arg`
        """The board's kernel array. It is not stored, because uncompiled it is a memoryview, which does not pickle."""
        return jit.as_kernel_arg(self._board.flat)

    def encode(self, positions: Positions) -> dict[str, npt.NDArray[Any]]:
        """Encode positions as one array per field of `NetInputs`."""
        rows = positions.rows
        ids = positions.legal.ids
        threads = positions.threads
        cells = np.empty((len(rows), self._fields * self._board.cell_count), np.int8)
        global_fields = np.empty((len(rows), len(GLOBAL_FIELDS)), np.int16)

        def observe(thread: int) -> None:
            share = thread * len(rows) // threads, (thread + 1) * len(rows) // threads
            scratch = (np.empty(shape, np.int64) for shape in tactics_scratch_shapes(self._board, blocks=1))
            arrays: list[npt.NDArray[Any]] = [positions.states, rows, *scratch, cells, global_fields]
            encoding.observe_states(*share, self._geometry, *map(jit.as_kernel_arg, arrays))

        map_in_threads(observe, range(threads), threads)

        first = self._board.actions.first
        member_of, member_cell = self._line_and_region_cells(positions)
        return {
            "cells": cells.reshape(len(rows), self._fields, -1),
            "globals": global_fields,
            "counts": np.diff(positions.legal.offsets),
            "ids": ids.astype(np.int32),
            "rays": np.flatnonzero((ids >= first[ActionKind.RAY]) & (ids < first[ActionKind.LINE_ALL])),
            "member_of": member_of.astype(np.int64),
            "member_cell": member_cell.astype(np.int64),
        }

    def _line_and_region_cells(self, positions: Positions) -> tuple[npt.NDArray[np.int32], npt.NDArray[np.int32]]:
        """Return the arrays `member_of` and `member_cell`, retrying with a larger capacity if they do not fit."""
        legal = positions.legal
        while True:
            member_of = np.empty(self._capacity, np.int32)
            cells = np.empty(self._capacity, np.int32)
            arrays = (positions.states, positions.rows, self._scratch, legal.offsets, legal.ids, member_of, cells)
            count = encoding.list_action_cells(self._geometry, *(jit.as_kernel_arg(array) for array in arrays))
            if count <= self._capacity:
                return member_of[:count], cells[:count]
            self._capacity = 2 * count


def tactics_scratch_shapes(board: Board, blocks: int) -> list[tuple[int, int, int]]:
    """The shapes of `views` and `scratch` for `observe_states`."""
    return [(blocks, rows, board.cell_count + 1) for rows in (len(board.directions), SCRATCH_ROWS)]
