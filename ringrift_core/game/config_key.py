"""The config key: board type and number of players, such as `hex8_2p`."""

import re
from dataclasses import dataclass

from ringrift_core.errors import RulesError
from ringrift_core.game.board_types import BOARD_TYPES, PLAYER_COUNTS
from ringrift_core.text_normalization import normalize_keyword


@dataclass(frozen=True, slots=True)
class ConfigKey:
    """Board type and number of players, one of twelve combinations; `str()` gives the key."""

    board_type: str
    players: int

    def __post_init__(self) -> None:
        if self.board_type not in BOARD_TYPES:
            raise RulesError(f"unknown board type {self.board_type!r}; choose one of {', '.join(BOARD_TYPES)}")
        if self.players not in PLAYER_COUNTS:
            raise RulesError(f"a game must have 2, 3 or 4 players, not {self.players}")

    @staticmethod
    def parse(text: str) -> "ConfigKey":
        """Parse a key such as hex8_2p. Raises a RulesError that lists the valid keys for any other text."""
        for name, key in _NAMED_KEYS:
            if text == name:
                return key
        raise RulesError(f"unknown game {text!r}; choose one of {', '.join(map(str, CONFIG_KEYS))}")

    @staticmethod
    def parse_typed(text: str) -> "ConfigKey":
        """Parse a key typed by a person: `Hex8-2P` is hex8_2p. Stored keys have one spelling, which `parse` reads."""
        return ConfigKey.parse(re.sub("[ _-]+", "_", normalize_keyword(text)))

    def __str__(self) -> str:
        return f"{self.board_type}_{self.players}p"


CONFIG_KEYS = tuple(ConfigKey(board, players) for board in BOARD_TYPES for players in PLAYER_COUNTS)
_NAMED_KEYS = tuple((str(key), key) for key in CONFIG_KEYS)  # every record of the state parses its key
