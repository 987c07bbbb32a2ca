"""Converts typed plies to the exact spelling of the text notation (docs/formats/notation.md)."""

import re
from collections.abc import Iterable

from ringrift_core.game.illegal_plies import CELL, PLY_PATTERNS
from ringrift_core.text_normalization import to_plain_characters

SPACED_SIGN = re.compile(r" ?([,>*]|->) ?|(?<=@) ")
JOINED = re.compile(r"^([A-Za-z]{1,2})(?=-?[0-9]+,)")  # the letter of a ply without a space before the first cell
CELL_LISTS = frozenset({"L", "O1", "O2", "T", "RL2"})  # plies that list any number of cells
# The groups are the letter, the cells and the number of rings.
ABBREVIATED_PLY = re.compile(r"(?:([A-Z][A-Z12]{0,2}) )?(-?\d+,-?\d+(?: -?\d+,-?\d+)*)(?: (\d))?")


def normalise_ply(text: str) -> str:
    """Convert a typed ply to text notation: `m 0,0 -> 1,0` becomes `M 0,0>1,0`.

    Letter case, white space, look-alike characters and the order of listed cells do not matter. The result is not
    checked; the caller looks it up in the list of legal plies.
    """
    text = JOINED.sub(r"\1 ", to_plain_characters(text))
    text = SPACED_SIGN.sub(lambda match: (match[1] or "")[-1:], text)  # drops the spaces, and turns -> into >
    kind, *words = text.split(" ")
    if kind.upper() in PLY_PATTERNS:
        kind = kind.upper()
    if kind in CELL_LISTS and len(words) > 1:
        cells = [word for word in words if re.fullmatch(CELL, word)]
        words = [word for word in words if word not in cells] + sorted(cells, key=_cell_sort_key)
    return " ".join([kind, *words])


def match_abbreviation(text: str, legal: Iterable[str]) -> list[str]:
    """Return the legal plies that fit an abbreviation: an optional letter, some cells, and an optional ring count.

    `T 4,-4` fits the regions with that cell, `0,0 2,0` the moves from 0,0 to 2,0, and `0,0 2` a placement.
    """
    match = ABBREVIATED_PLY.fullmatch(normalise_ply(text))
    if match is None:
        return []
    letter, cells, rings = match.groups()

    def fits(ply: str) -> bool:
        kind = ply.partition(" ")[0]
        ply_cells = re.findall(CELL, ply)
        # Listed cells match in any order. For other plies, `in` consumes an iterator, which enforces the order.
        unmatched = ply_cells if kind in CELL_LISTS else iter(ply_cells)
        rings_fit = rings is None or (kind == "P" and ply.endswith(f" {rings}"))
        return letter in {None, kind} and rings_fit and all(cell in unmatched for cell in cells.split())

    return [ply for ply in legal if fits(ply)]


def _cell_sort_key(cell: str) -> tuple[int, ...]:
    return tuple(map(int, cell.split(",")))
