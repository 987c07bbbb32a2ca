"""Board: the constant data of a board type (geometry, action table, symmetries)."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache

from ringrift_core.errors import RulesError
from ringrift_core.game import geometry as geo
from ringrift_core.game.actions import ActionTable, GameAction
from ringrift_core.game.board_types import BOARD_TYPES, SHAPES, BoardSpec
from ringrift_core.game.geometry import Cell, Int32Array
from ringrift_core.game.rules import array_layout as at

CELL = re.compile(r"(0|-?[1-9][0-9]?),(0|-?[1-9][0-9]?)")  # no leading zeros: each cell has one spelling


@dataclass(frozen=True, slots=True, eq=False)
class Board:
    """A board type; get it with `Board.of("hex8")`. Cells are numbered in (x, y) order.

    Arrays are int32, built once and read-only. In them, the number `cell_count` stands for "off the board".
    """

    board_type: str
    shape: BoardSpec
    cells: tuple[Cell, ...]  # (x, y) of each cell; axial on hex boards
    index: dict[Cell, int]  # number of the cell at (x, y)
    directions: tuple[Cell, ...]  # ray directions
    axes: tuple[Cell, ...]  # line axes, towards higher cell numbers
    ray_start: Int32Array  # [cells * directions + 1] first entry of each ray in ray_to
    ray_to: Int32Array  # [rays] destinations by (from, direction, distance): the order of the RAY ids
    ray_from: Int32Array  # [rays] cells where they begin
    ray_direction: Int32Array  # [rays] indices into `directions`
    neighbours: Int32Array  # [cells, 4 or 6] territory neighbours (R140)
    axis_next: Int32Array  # [cells, axes] next cell along each axis
    symmetries: Int32Array  # [8 or 12, cells] image of each cell, the identity first
    exact_symmetries: tuple[int, ...]  # indices of those that preserve border growth (R145): 4 on hex8, else all
    actions: ActionTable
    flat: Int32Array  # all tables in one array for the kernels, see rules/array_layout.py
    cell_text: tuple[str, ...]  # "x,y" of each cell

    @staticmethod
    def of(board_type: str) -> "Board":
        """Return the board square8, square19, hex8 or hexagonal. Raises RulesError for another type."""
        if board_type not in BOARD_TYPES:
            raise RulesError(f"unknown board type {board_type!r}; choose one of {', '.join(BOARD_TYPES)}")
        return _build_board(board_type)

    def __reduce__(self) -> tuple[Callable[[str], "Board"], tuple[str]]:
        """Make copying and unpickling return the shared board of this type, since boards compare by identity."""
        return Board.of, (self.board_type,)

    @property
    def cell_count(self) -> int:
        """Number of cells."""
        return len(self.cells)

    def line_length(self, players: int) -> int:
        """Length from which a run of markers counts as a line (R120)."""
        return self.shape.line_lengths[players - 2]

    def rings_to_win(self, players: int) -> int:
        """Number of eliminated rings that wins (R061)."""
        return self.shape.rings_per_player * (players + 1) // 3

    def territory_to_win(self, players: int) -> int:
        """Number of collapsed cells that wins if it also exceeds that of all opponents together (R062)."""
        return self.cell_count // players + 1

    def parse_cell(self, text: str) -> int:
        """Return the number of the cell written "x,y". Raises RulesError if the board has no such cell."""
        match = CELL.fullmatch(str(text))
        if match is None:
            raise RulesError(f"{text!r} is not a cell; use x,y, for example {self.cell_text[0]}")
        cell = int(match[1]), int(match[2])
        if cell not in self.index:
            raise RulesError(f"{text} is not on {self.board_type} (R001)")
        return self.index[cell]

    def encode(self, action: GameAction) -> int:
        """Return the id of an action. Raises RulesError if the board does not have the action."""
        return self.actions.encode(action)

    def decode(self, action_id: int) -> GameAction:
        """Return the action of an id. Raises RulesError if the id is outside the table."""
        return self.actions.decode(action_id)


@cache
def _build_board(board_type: str) -> Board:
    shape = SHAPES[board_type]
    cells = geo.list_cells(shape)
    index = {cell: i for i, cell in enumerate(cells)}
    dirs = geo.HEX_DIRS if shape.hexagonal else geo.SQUARE_DIRS
    axes = geo.HEX_AXES if shape.hexagonal else geo.SQUARE_AXES
    ray_start, ray_to, ray_from, ray_direction = geo.build_ray_table(cells, index, dirs)
    sides = geo.build_neighbour_table(cells, index, geo.HEX_DIRS if shape.hexagonal else geo.SQUARE_SIDES)
    axis_next = geo.build_neighbour_table(cells, index, axes)
    axis_prev = geo.build_neighbour_table(cells, index, tuple((-x, -y) for x, y in axes))
    matrices = geo.symmetry_matrices(shape)
    symmetries = geo.cell_permutations(shape, cells, index, matrices)

    tables = {
        at.RAY_START: ray_start,
        at.RAY_TO: ray_to,
        at.RAY_FROM: ray_from,
        at.RAY_DIR: ray_direction,
        at.SIDE: sides,
        at.KING: geo.build_neighbour_table(cells, index, geo.SQUARE_DIRS),
        at.AXIS_NEXT: axis_next,
        at.AXIS_PREV: axis_prev,
        at.SYM_CELL: symmetries,
        at.SYM_DIR: geo.direction_symmetries(matrices, dirs, signed=True),
        at.SYM_AXIS: geo.direction_symmetries(matrices, axes, signed=False),
    }
    blocks = geo.action_id_offsets(len(cells), len(axes), len(ray_to))
    sizes = {
        at.CELLS: len(cells),
        at.DIRS: len(dirs),
        at.AXES: len(axes),
        at.SIDES: sides.shape[1],
        at.RINGS_PER_PLAYER: shape.rings_per_player,
        at.BORDER_GROWS: int(shape.border_grows),
        at.SYMMETRIES: len(matrices),
        **blocks,
    }

    for array in tables.values():
        array.flags.writeable = False
    return Board(
        board_type=board_type,
        shape=shape,
        cells=cells,
        index=index,
        directions=dirs,
        axes=axes,
        ray_start=ray_start,
        ray_to=ray_to,
        ray_from=ray_from,
        ray_direction=ray_direction,
        neighbours=sides,
        axis_next=axis_next,
        symmetries=symmetries,
        exact_symmetries=geo.symmetries_preserving_steps(matrices, geo.SQUARE_DIRS if shape.border_grows else dirs),
        actions=ActionTable(blocks, len(axes), ray_start, ray_from, ray_to),
        flat=geo.pack_kernel_tables(sizes, tables),
        cell_text=tuple(f"{x},{y}" for x, y in cells),
    )
