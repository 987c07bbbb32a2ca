"""The four board types and their parameters. Needs no numpy, so that commands can name a game and start quickly."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class BoardSpec:
    """The parameters of a board type."""

    hexagonal: bool
    size: int  # side of a square, radius of a hexagon
    rings_per_player: int
    line_lengths: tuple[int, int, int]  # markers that make a line, for 2, 3, 4 players (R120)
    border_grows: bool  # R145: a claim also takes markers that king steps connect to the region's border markers


SHAPES: dict[str, BoardSpec] = {
    "square8": BoardSpec(hexagonal=False, size=8, rings_per_player=18, line_lengths=(4, 3, 3), border_grows=True),
    "square19": BoardSpec(hexagonal=False, size=19, rings_per_player=72, line_lengths=(4, 4, 4), border_grows=True),
    "hex8": BoardSpec(hexagonal=True, size=4, rings_per_player=18, line_lengths=(4, 3, 3), border_grows=True),
    "hexagonal": BoardSpec(hexagonal=True, size=12, rings_per_player=96, line_lengths=(4, 4, 4), border_grows=False),
}
BOARD_TYPES = tuple(SHAPES)
LARGE_BOARDS = frozenset({"square19", "hexagonal"})
PLAYER_COUNTS = (2, 3, 4)
