"""The levels of each game: opponents of known strength for people (docs/design/players.md). Loads no kernels.

A level is `expert-v1` with a temperature (policy_player.py) or a short search. Levels never change, since
the ladder's table has their Elo.
"""

from dataclasses import dataclass
from typing import Literal

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.ladder import RATED_PLAYERS
from ringrift_core.players.names import LEVEL_PREFIX

LevelName = Literal["beginner", "novice", "intermediate", "advanced", "champion"]
CHAMPION = "champion"  # the highest level; it plays with the strongest available net, so it is not in LEVELS
LEVEL_NAMES = ("beginner", "novice", "intermediate", "advanced")
LEVEL_SEARCH = 1  # the search version with which the levels and the web game's difficulties 7 and 8 were measured


@dataclass(frozen=True, slots=True)
class DifficultyLevel:
    """How a level plays in one game, and its strength."""

    name: str
    temperature: float  # temperature of the policy; 0 always takes its best decision
    sims: int  # simulations per decision; with 0 the level samples from the policy instead
    elo: int


def _build_levels(game: str) -> tuple[DifficultyLevel, ...]:
    return tuple(
        DifficultyLevel(name, temperature, sims, RATED_PLAYERS[game][LEVEL_PREFIX + name].elo)
        for name, (temperature, sims) in zip(LEVEL_NAMES, _PARAMETERS[game], strict=True)
    )


_PARAMETERS = {  # temperature and simulations, the weakest first
    "square8_2p": ((1.8, 0), (0.95, 0), (0.3, 0), (0.0, 18)),
    "square8_3p": ((3.2, 0), (1.3, 0), (0.65, 0), (0.0, 17)),
    "square8_4p": ((2.4, 0), (1.1, 0), (0.2, 0), (0.0, 20)),
    "square19_2p": ((1.2, 0), (0.75, 0), (0.3, 0), (0.0, 12)),
    "square19_3p": ((1.9, 0), (1.0, 0), (0.45, 0), (0.0, 20)),
    "square19_4p": ((2.0, 0), (1.05, 0), (0.4, 0), (0.0, 20)),
    "hex8_2p": ((1.7, 0), (0.9, 0), (0.3, 0), (0.0, 20)),
    "hex8_3p": ((5.0, 0), (1.15, 0), (0.2, 0), (0.0, 20)),
    "hex8_4p": ((4.0, 0), (1.15, 0), (0.2, 0), (0.0, 20)),
    "hexagonal_2p": ((1.2, 0), (0.75, 0), (0.3, 0), (0.0, 20)),
    "hexagonal_3p": ((2.5, 0), (1.1, 0), (0.2, 0), (0.0, 20)),
    "hexagonal_4p": ((2.5, 0), (1.1, 0), (0.2, 0), (0.0, 20)),
}
LEVELS = {game: _build_levels(game) for game in _PARAMETERS}


def find_level(key: ConfigKey, name: str) -> DifficultyLevel:
    """Return a level below the champion by its name. Raises InvalidArgumentError for another name."""
    if name not in LEVEL_NAMES:
        raise InvalidArgumentError(f"unknown level {name!r}; choose {', '.join(LEVEL_NAMES)}")
    return LEVELS[str(key)][LEVEL_NAMES.index(name)]
