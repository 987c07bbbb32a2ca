"""The rules engine of RingRift: game states, legal decisions and text notation (docs/rules.md).

Public API: `Board` (geometry and action table of a board type), `Game` (one game), `GameBatch` (many games at once) and
`RulesError`. The rules are compiled kernels in rules/, one subject per file; the modules here add text, JSON, pictures
and input checks. Open first: game.py, then rules/decisions.py.

`Board`, `Game` and `GameBatch` are imported on first use, because they load the numba compiler. Processes that only
need names of games, such as a cluster node's, start without it.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from ringrift_core.errors import RulesError

if TYPE_CHECKING:
    from ringrift_core.game.batch import GameBatch
    from ringrift_core.game.board import Board
    from ringrift_core.game.game import Game

__all__ = ["Board", "Game", "GameBatch", "RulesError"]

MODULE_BY_CLASS = {"Board": "board", "Game": "game", "GameBatch": "batch"}


def __getattr__(name: str) -> object:
    """Import a class of the public API when it is first used."""
    if name not in MODULE_BY_CLASS:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f"{__name__}.{MODULE_BY_CLASS[name]}"), name)
