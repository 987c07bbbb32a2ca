"""Defines the input of a net: planes per cell and a vector of global features, made from raw observation fields.

Each plane is a one-hot or a ramp of a single field, so a 1x1 convolution over the planes is a sum of table rows.
`CELL_INPUTS` has the planes for each value of each field; the net multiplies this table by the weights of its first
layer instead of building the planes. Seats are relative to the mover, and each has its own planes. The turn number is
left out, so that positions with equal state hashes have equal inputs. `encoder_digest` identifies all these
definitions; a checkpoint with another one is rejected.
"""

import hashlib
import json
import math
from dataclasses import dataclass

import numpy as np
import numpy.typing as npt

from ringrift_core.game.rules import observation
from ringrift_core.game.rules.observation import CELL_FIELDS, GLOBAL_FIELDS
from ringrift_core.nn.tactics.kernels.cell_flags import TACTICAL_FIELDS

SEATS = 4
FIELD_MAX = {
    **dict.fromkeys(CELL_FIELDS, SEATS),  # fields that hold a seat, 0 for nobody
    "height": 63,
    "cap": 63,
    **{f"rings_{seat}": 31 for seat in range(SEATS)},
    **{field: (1 << len(flags)) - 1 for field, flags in TACTICAL_FIELDS.items()},
    "role": 15,
}
HEIGHT_STEPS = (1, 2, 3, 4, 5, 6, 7, 9)  # a stack's height is its shortest move
CAP_STEPS = (1, 2, 3, 4, 5, 7)  # captures compare caps
ROLES = ("must_move", "capturing", "slide_from", "slide_to")
PHASES = 7
PENDINGS = 3
FLAGS = ("line_due", "region_due", "recovery_turn", "acted", "swap_open")
LPS_COUNTS = 4
COUNT_SCALES = {"markers": 16, "stacks": 8}  # typical largest counts on the small boards


def encode_field_value(field: str, value: int) -> dict[str, float]:
    """Names and values of the planes that one value of a field sets."""
    if field == "height":
        return {f"height>={step}": 1.0 for step in HEIGHT_STEPS if value >= step} | {"height": _log_scale(value)}
    if field == "cap":
        return {f"cap>={step}": 1.0 for step in CAP_STEPS if value >= step} | {"cap": _log_scale(value)}
    if field.startswith("rings_"):
        return {f"{field}>=1": float(value >= 1), field: _log_scale(value)}
    if field == "role":
        return {name: float(value >> bit & 1) for bit, name in enumerate(ROLES)}
    if field in TACTICAL_FIELDS:
        return {f"{field}.{flag}": float(value >> bit & 1) for bit, flag in enumerate(TACTICAL_FIELDS[field])}
    planes = {f"{field}={value}": 1.0} if value else {}
    if field == "controller":
        planes["on_board"] = 1.0
    if field == "collapsed" and value:
        planes["collapsed"] = 1.0
    return planes


def _log_scale(value: int) -> float:
    return math.log2(1 + value) / 4


@dataclass(frozen=True, slots=True)
class CellPlaneTable:
    """The planes that one version of the net makes from the fields of a cell."""

    fields: tuple[str, ...]
    names: tuple[str, ...]  # the names of the planes
    table: npt.NDArray[np.float32]  # [rows, planes], a row for each value of each field
    start: tuple[int, ...]  # by field: the row of value 0
    last: tuple[int, ...]  # by field: the largest value, to which larger ones are clipped


def _build_plane_table(fields: tuple[str, ...]) -> CellPlaneTable:
    names: dict[str, int] = {}
    rows: list[dict[str, float]] = []
    starts = []
    for field in fields:
        starts.append(len(rows))
        for value in range(FIELD_MAX[field] + 1):
            rows.append(encode_field_value(field, value))
            for name in rows[-1]:
                names.setdefault(name, len(names))

    table = np.zeros((len(rows), len(names)), np.float32)
    for row, planes in enumerate(rows):
        for name, weight in planes.items():
            table[row, names[name]] = weight
    return CellPlaneTable(fields, tuple(names), table, tuple(starts), tuple(FIELD_MAX[field] for field in fields))


CELL_INPUTS = {1: _build_plane_table(CELL_FIELDS), 2: _build_plane_table((*CELL_FIELDS, *TACTICAL_FIELDS))}
"""The planes by net version. Each version's fields and planes begin with those of the one before."""


def _build_global_one_hots() -> tuple[tuple[str, ...], tuple[tuple[int, int], ...]]:
    """Names of the one-hot features, and (field, value) of each."""
    seats = SEATS + 1  # with 0 for nobody
    sizes = {"phase": PHASES, "pending": PENDINGS, "lps_exclusive": seats, "lps_first": seats, "lps_count": LPS_COUNTS}
    pairs = [(field, value) for field, size in sizes.items() for value in range(size)]
    pairs += [(flag, 1) for flag in FLAGS] + [("mover", seat + 1) for seat in range(SEATS)]
    pairs += [(f"lps_action_{seat}", value) for seat in range(SEATS) for value in (1, 2)]
    names = tuple(f"{field}={value}" for field, value in pairs)
    return names, tuple((GLOBAL_FIELDS.index(field), value) for field, value in pairs)


GLOBAL_NAMES, GLOBAL_PAIRS = _build_global_one_hots()
COUNT_FIELDS = tuple(f"{name}_{seat}" for name in observation.PER_SEAT if name != "lps_action" for seat in range(SEATS))
COUNT_INDEX = tuple(GLOBAL_FIELDS.index(field) for field in COUNT_FIELDS)
GLOBALS = len(GLOBAL_PAIRS) + len(COUNT_FIELDS)


def count_field_divisors(rings: int, rings_to_win: int, territory_to_win: int) -> list[float]:
    """The divisor of each of COUNT_FIELDS: the ring supply, the number that wins, or a typical largest count."""
    scales = {"hand": rings, "rings": rings, "eliminated": rings_to_win, "territory": territory_to_win, **COUNT_SCALES}
    return [float(scales[field.rpartition("_")[0]]) for field in COUNT_FIELDS]


def encoder_digest(version: int) -> str:
    """Hash the input features of a net version. ENCODER_DIGESTS (formats/checkpoint_metadata.py) stores the result."""
    cells = CELL_INPUTS[version]
    text = json.dumps([cells.names, cells.start, GLOBAL_NAMES, COUNT_FIELDS, COUNT_SCALES])
    return f"planes-{hashlib.sha256(text.encode() + cells.table.tobytes()).hexdigest()[:12]}"
