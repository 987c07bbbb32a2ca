"""The levels of each game: opponents of known strength for people (docs/design/players.md). Loads no kernels.

A level is `expert-v1` with a temperature (policy_sampling_player.py) or a short search. benchmarks/levels.py measures
them; run it again whenever a net or a number here changes.
"""

from dataclasses import dataclass
from typing import Literal

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game.config_key import ConfigKey

LevelName = Literal["beginner", "novice", "intermediate", "advanced", "champion"]
CHAMPION = "champion"  # the highest level: whichever net is the strongest, so it is not in the table
LEVEL_NAMES = ("beginner", "novice", "intermediate", "advanced")
LEVEL_SEARCH = 1  # the search version with which the levels and the web game's ladder were measured
LEVEL_PREFIX = "level:"  # of levels among the names of players, where `beginner` alone is another one


@dataclass(frozen=True, slots=True)
class DifficultyLevel:
    """How a level plays in one game, and its strength."""

    name: str
    temperature: float  # of the policy; 0 always takes its best decision
    sims: int  # of a search, which replaces the temperature; 0: none
    elo: int


def _build_levels(*levels: tuple[float, int, int]) -> tuple[DifficultyLevel, ...]:
    return tuple(DifficultyLevel(name, *level) for name, level in zip(LEVEL_NAMES, levels, strict=True))


LEVELS = {  # temperature, simulations and Elo, the weakest first
    "square8_2p": _build_levels((1.8, 0, 970), (0.95, 0, 1190), (0.3, 0, 1360), (0.0, 18, 1530)),
    "square8_3p": _build_levels((3.2, 0, 880), (1.3, 0, 1050), (0.65, 0, 1220), (0.0, 17, 1370)),
    "square8_4p": _build_levels((2.4, 0, 1000), (1.1, 0, 1130), (0.2, 0, 1310), (0.0, 20, 1470)),
    "square19_2p": _build_levels((1.2, 0, 1350), (0.75, 0, 1590), (0.3, 0, 1800), (0.0, 12, 1990)),
    "square19_3p": _build_levels((1.9, 0, 840), (1.0, 0, 1100), (0.45, 0, 1300), (0.0, 20, 1590)),
    "square19_4p": _build_levels((2.0, 0, 1020), (1.05, 0, 1160), (0.4, 0, 1260), (0.0, 20, 1480)),
    "hex8_2p": _build_levels((1.7, 0, 1020), (0.9, 0, 1240), (0.3, 0, 1450), (0.0, 20, 1740)),
    "hex8_3p": _build_levels((5.0, 0, 900), (1.15, 0, 1110), (0.2, 0, 1320), (0.0, 20, 1510)),
    "hex8_4p": _build_levels((4.0, 0, 900), (1.15, 0, 1130), (0.2, 0, 1320), (0.0, 20, 1540)),
    "hexagonal_2p": _build_levels((1.2, 0, 900), (0.75, 0, 1140), (0.3, 0, 1410), (0.0, 20, 1660)),
    "hexagonal_3p": _build_levels((2.5, 0, 950), (1.1, 0, 1100), (0.2, 0, 1270), (0.0, 20, 1430)),
    "hexagonal_4p": _build_levels((2.5, 0, 900), (1.1, 0, 1080), (0.2, 0, 1290), (0.0, 20, 1470)),
}


def find_level(key: ConfigKey, name: str) -> DifficultyLevel:
    """A level below the champion; InvalidArgumentError for another name."""
    if name not in LEVEL_NAMES:
        raise InvalidArgumentError(f"unknown level {name!r}; choose {', '.join(LEVEL_NAMES)}")
    return LEVELS[str(key)][LEVEL_NAMES.index(name)]
