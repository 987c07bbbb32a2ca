"""Converts typed plies to the exact spelling of the text notation (docs/formats/notation.md)."""

import re
from collections.abc import Iterable

from ringrift_core.game.illegal_plies import CELL, PLY_PATTERNS
from ringrift_core.text_normalization import to_plain_characters

SPACED_SIGN = re.compile(r" ?([,>*]|->) ?|(?<=@) ")
JOINED = re.compile(r"^([A-Za-z]{1,2})(?=-?[0-9]+,)")  # the letter of a ply without a space before the first cell
CELL_LISTS = frozenset({"L", "O1", "O2", "T", "RL2"})  # plies that list any number of cells
# Letter, cells, rings
ABBREVIATED_PLY = re.compile(r"(?:([A-Z][A-Z12]{0,2}) )?(-?\d+,-?\d+(?: -?\d+,-?\d+)*)(?: (\d))?")


def normalise_ply(text: str) -> str:
    """Convert a typed ply to text notation: `m 0,0 -> 1,0` becomes `M 0,0>1,0`.

    Letter case, white space, look-alike characters and the order of listed cells do not matter. The result is not
    checked; the caller looks it up in the list of legal plies.
    """
    text = SPACED_SIGN.sub(lambda found: (found[1] or "")[-1:], JOINED.sub(r"\1 ", to_plain_characters(text)))
    kind, *words = text.split(" ")
    if kind.upper() in PLY_PATTERNS:
        kind = kind.upper()
    if kind in CELL_LISTS and len(words) > 1:
        cells = [word for word in words if re.fullmatch(CELL, word)]
        words = [word for word in words if word not in cells] + sorted(cells, key=_cell_sort_key)
    return " ".join([kind, *words])


def match_abbreviation(text: str, legal: Iterable[str]) -> list[str]:
    """The legal plies that fit an abbreviation: some of their cells, perhaps after the letter and before the rings.

    `T 4,-4` fits the regions with that cell, `0,0 2,0` the moves from 0,0 to 2,0, and `0,0 2` a placement.
    """
    short = ABBREVIATED_PLY.fullmatch(normalise_ply(text))
    if short is None:
        return []
    letter, cells, rings = short.groups()

    def fits(ply: str) -> bool:
        kind = ply.partition(" ")[0]
        named = re.findall(CELL, ply)
        left = named if kind in CELL_LISTS else iter(named)  # an iterator finds the cells only in their order
        is_placed = rings is None or (kind == "P" and ply.endswith(f" {rings}"))
        return letter in {None, kind} and is_placed and all(cell in left for cell in cells.split())

    return [ply for ply in legal if fits(ply)]


def _cell_sort_key(cell: str) -> tuple[int, ...]:
    return tuple(map(int, cell.split(",")))
