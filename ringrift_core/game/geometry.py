"""Computes the cells, rays, neighbours, axes and symmetries of each board type (R001, R020, R061).

Plain numpy and Python, no kernels. board.py calls these functions once per process and board type;
`pack_kernel_tables` packs the tables into the array `g` that the kernels read (rules/array_layout.py lists its fields).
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
    n = shape.size
    if not shape.hexagonal:
        return tuple((x, y) for x in range(n) for y in range(n))
    span = range(-n, n + 1)
    return tuple((x, y) for x in span for y in span if abs(x + y) <= n)


def build_ray_table(
    cells: tuple[Cell, ...], index: dict[Cell, int], dirs: tuple[Cell, ...]
) -> tuple[Int32Array, Int32Array, Int32Array, Int32Array]:
    """Return the ray table: start [cells * dirs + 1], then destination, source and direction of each entry [rays].

    An entry is a pair of cells on a common ray; entries are sorted by (source, direction, distance). `start` has the
    first entry of each source and direction.
    """
    start = [0]
    to = []
    source = []
    direction = []
    for i, (x, y) in enumerate(cells):
        for d, (dx, dy) in enumerate(dirs):
            distance = 1
            while (cell := (x + dx * distance, y + dy * distance)) in index:
                to.append(index[cell])
                source.append(i)
                direction.append(d)
                distance += 1
            start.append(len(to))
    return _int32(start), _int32(to), _int32(source), _int32(direction)


def build_neighbour_table(cells: tuple[Cell, ...], index: dict[Cell, int], steps: tuple[Cell, ...]) -> Int32Array:
    """The cell that each step leads to, [cells, steps]; the number of cells where it leads off the board."""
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
            a, b, c, d = -c, -d, a + c, b + d  # a turn by 60 degrees: (x, y) -> (-y, x + y)
    return tuple(matrices)


def cell_permutations(
    shape: BoardSpec, cells: tuple[Cell, ...], index: dict[Cell, int], matrices: tuple[Matrix, ...]
) -> Int32Array:
    """Image of every cell under every symmetry, [symmetries, cells]."""
    far = 0 if shape.hexagonal else shape.size - 1

    def image(matrix: Matrix, cell: Cell) -> int:
        a, b, c, d = matrix
        x, y = 2 * cell[0] - far, 2 * cell[1] - far  # doubled, so that the centre is the origin
        return index[((a * x + b * y + far) // 2, (c * x + d * y + far) // 2)]

    return _int32([[image(matrix, cell) for cell in cells] for matrix in matrices])


def symmetries_preserving_steps(matrices: tuple[Matrix, ...], steps: tuple[Cell, ...]) -> tuple[int, ...]:
    """Indices of the symmetries that map a set of steps onto itself."""
    return tuple(
        number
        for number, (a, b, c, d) in enumerate(matrices)
        if {(a * x + b * y, c * x + d * y) for x, y in steps} == set(steps)
    )


def direction_symmetries(matrices: tuple[Matrix, ...], steps: tuple[Cell, ...], *, signed: bool) -> Int32Array:
    """Index of the image of each step, [symmetries, steps]; unless `signed`, a step and its opposite have one index."""
    number = {step: i for i, step in enumerate(steps)}
    if not signed:
        number |= {(-x, -y): i for (x, y), i in number.items()}
    return _int32([[number[(a * x + b * y, c * x + d * y)] for x, y in steps] for a, b, c, d in matrices])


def action_id_offsets(cells: int, axes: int, rays: int) -> dict[int, int]:
    """First id of each block of the action table (see docs/formats/actions.md)."""
    sizes = {
        at.RAY_ID: at.PLACE_MAX * cells,
        at.LINE_ALL_ID: rays,
        at.LINE_SEG_ID: cells * axes,
        at.ELIM_ID: cells * axes,
        at.REGION_ID: cells,
        at.SPECIAL_ID: cells * at.REGION_COLOURS,
        at.ACTIONS: at.SPECIALS,
    }  # each size is that of the block before the one that the key names
    first = 0
    blocks = {}
    for key, size in sizes.items():
        first += size
        blocks[key] = first
    return blocks


def pack_kernel_tables(sizes: dict[int, int], tables: dict[int, Int32Array]) -> Int32Array:
    """The array `g`: header, then the tables at the offsets that the header gives."""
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
