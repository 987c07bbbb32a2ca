"""Computes the cells, rays, neighbours, axes and symmetries of each board type (R001, R020, R061).

Plain numpy and Python, no kernels. board.py calls these functions once per process and board type;
`pack_kernel_tables` packs the tables into the kernels' `geometry` array (rules/array_layout.py lists its fields).
"""

import numpy as np
import numpy.typing as npt

from ringrift_core.game.board_types import BoardSpec
from ringrift_core.game.rules import array_layout as at

Int32Array = npt.NDArray[np.int32]
Cell = tuple[int, int]
Matrix = tuple[int, int, int, int]  # a, b, c, d: (x, y) -> (a x + b y, c x + d y)

SQUARE_DIRS: tuple[Cell, ...] = (
    (1, 0), (1, 1), (0, 1), (-1, 1), (-1, 0), (-1, -1), (0, -1), (1, -1),
)  # fmt: skip
HEX_DIRS: tuple[Cell, ...] = ((1, 0), (1, -1), (0, -1), (-1, 0), (-1, 1), (0, 1))
# each axis points towards higher cell numbers; their order is that of R120
SQUARE_AXES: tuple[Cell, ...] = ((1, 0), (0, 1), (1, 1), (1, -1))
HEX_AXES: tuple[Cell, ...] = ((1, 0), (1, -1), (0, 1))
SQUARE_SIDES: tuple[Cell, ...] = ((1, 0), (0, 1), (-1, 0), (0, -1))
SQUARE_SYMMETRIES = (
    (1, 0, 0, 1), (0, -1, 1, 0), (-1, 0, 0, -1), (0, 1, -1, 0),
    (-1, 0, 0, 1), (1, 0, 0, -1), (0, 1, 1, 0), (0, -1, -1, 0),
)  # fmt: skip


def list_cells(shape: BoardSpec) -> tuple[Cell, ...]:
    """All cells in (x, y) order."""
    size = shape.size
    if not shape.hexagonal:
        return tuple((x, y) for x in range(size) for y in range(size))
    span = range(-size, size + 1)
    return tuple((x, y) for x in span for y in span if abs(x + y) <= size)


def build_ray_table(
    cells: tuple[Cell, ...], index: dict[Cell, int], dirs: tuple[Cell, ...]
) -> tuple[Int32Array, Int32Array, Int32Array, Int32Array]:
    """Return the ray table: start [cells * dirs + 1], then destination, source and direction of each entry [rays].

    An entry is a pair of cells on a common ray; entries are sorted by (source, direction, distance). `start` has the
    first entry of each source and direction.
    """
    start = [0]
    destinations = []
    sources = []
    directions = []
    for i, (x, y) in enumerate(cells):
        for d, (dx, dy) in enumerate(dirs):
            distance = 1
            while (cell := (x + dx * distance, y + dy * distance)) in index:
                destinations.append(index[cell])
                sources.append(i)
                directions.append(d)
                distance += 1
            start.append(len(destinations))
    return _int32(start), _int32(destinations), _int32(sources), _int32(directions)


def build_neighbour_table(cells: tuple[Cell, ...], index: dict[Cell, int], steps: tuple[Cell, ...]) -> Int32Array:
    """Return the cell that each step leads to, [cells, steps]. `len(cells)` stands for off the board."""
    outside = len(cells)
    return _int32([[index.get((x + dx, y + dy), outside) for dx, dy in steps] for x, y in cells])


def symmetry_matrices(shape: BoardSpec) -> tuple[Matrix, ...]:
    """The symmetries as linear maps of the coordinates, the identity first: 8 on squares, 12 on hexes."""
    if not shape.hexagonal:
        return SQUARE_SYMMETRIES
    matrices = []
    for mirror in (False, True):
        a, b, c, d = (0, 1, 1, 0) if mirror else (1, 0, 0, 1)
        for _ in range(6):
            matrices.append((a, b, c, d))
            a, b, c, d = -c, -d, a + c, b + d  # rotate by 60 degrees: (x, y) -> (-y, x + y)
    return tuple(matrices)


def cell_permutations(
    shape: BoardSpec, cells: tuple[Cell, ...], index: dict[Cell, int], matrices: tuple[Matrix, ...]
) -> Int32Array:
    """Image of every cell under every symmetry, [symmetries, cells]."""
    doubled_centre = 0 if shape.hexagonal else shape.size - 1

    def image(matrix: Matrix, cell: Cell) -> int:
        a, b, c, d = matrix
        # Move the origin to the centre. Doubling keeps the coordinates whole on boards of even size.
        x = 2 * cell[0] - doubled_centre
        y = 2 * cell[1] - doubled_centre
        return index[((a * x + b * y + doubled_centre) // 2, (c * x + d * y + doubled_centre) // 2)]

    return _int32([[image(matrix, cell) for cell in cells] for matrix in matrices])


def symmetries_preserving_steps(matrices: tuple[Matrix, ...], steps: tuple[Cell, ...]) -> tuple[int, ...]:
    """Indices of the symmetries that map a set of steps onto itself."""
    return tuple(
        number
        for number, (a, b, c, d) in enumerate(matrices)
        if {(a * x + b * y, c * x + d * y) for x, y in steps} == set(steps)
    )


def direction_symmetries(matrices: tuple[Matrix, ...], steps: tuple[Cell, ...], *, signed: bool) -> Int32Array:
    """Return the index of each step's image, [symmetries, steps]. Unless `signed`, opposite steps share an index."""
    step_index = {step: i for i, step in enumerate(steps)}
    if not signed:
        step_index |= {(-x, -y): i for (x, y), i in step_index.items()}
    return _int32([[step_index[(a * x + b * y, c * x + d * y)] for x, y in steps] for a, b, c, d in matrices])


def action_id_offsets(cells: int, axes: int, rays: int) -> dict[int, int]:
    """First id of each block of the action table (see docs/formats/actions.md)."""
    # Each key names a block, and its value is the size of the block before it.
    sizes = {
        at.RAY_ID: at.PLACE_MAX * cells,
        at.LINE_ALL_ID: rays,
        at.LINE_SEG_ID: cells * axes,
        at.ELIM_ID: cells * axes,
        at.REGION_ID: cells,
        at.SPECIAL_ID: cells * at.REGION_COLOURS,
        at.ACTIONS: at.SPECIALS,
    }
    first = 0
    blocks = {}
    for key, size in sizes.items():
        first += size
        blocks[key] = first
    return blocks


def pack_kernel_tables(sizes: dict[int, int], tables: dict[int, Int32Array]) -> Int32Array:
    """Build the kernels' `geometry` array: a header, then the tables at the offsets that the header gives."""
    header = np.zeros(at.GEOMETRY_HEADER, np.int32)
    for key, size in sizes.items():
        header[key] = size
    offset = at.GEOMETRY_HEADER
    for key, table in tables.items():
        header[key] = offset
        offset += table.size
    flat = np.concatenate([header, *(table.ravel() for table in tables.values())])
    flat.flags.writeable = False
    return flat


def _int32(values: object) -> Int32Array:
    return np.array(values, np.int32)
