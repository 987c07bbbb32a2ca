"""The Python API for researchers: the game, players, nets, selfplay data and experiments (docs/guide/python.md).

Names are imported on first use, because numba and torch take seconds to load. May import every other package; nothing
imports it. Open first: players.py, dataset.py.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from ringrift_core.config.version import VERSION

__version__ = VERSION

__all__ = [
    "Board",
    "Cluster",
    "ExperimentReport",
    "ExperimentRequest",
    "Game",
    "GameBatch",
    "MatchResult",
    "Net",
    "Player",
    "RingriftError",
    "RulesError",
    "Samples",
    "StorageError",
    "choose_action",
    "create_player",
    "encode",
    "evaluate",
    "iter_samples",
    "load_net",
    "load_player",
    "load_samples",
    "new_net",
    "play_match",
    "policy_loss",
    "save_net",
]

_NAMES_BY_MODULE = {
    "managers.experiments.schemas": ["ExperimentReport", "ExperimentRequest"],
    "ringrift.cluster": ["Cluster"],
    "ringrift.dataset": ["iter_samples", "load_samples"],
    "ringrift.nets": ["create_player", "encode", "evaluate", "load_net", "new_net", "save_net"],
    "ringrift.players": ["choose_action", "load_player", "play_match"],
    "ringrift_core.errors": ["RingriftError", "RulesError", "StorageError"],
    "ringrift_core.evaluation.matches.runner": ["MatchResult"],
    "ringrift_core.game": ["Board", "Game", "GameBatch"],
    "ringrift_core.nn.net": ["Net"],
    "ringrift_core.players.baselines": ["Player"],
    "ringrift_core.selfplay.samples": ["Samples"],
    "ringrift_core.training.losses": ["policy_loss"],
}

if TYPE_CHECKING:
    from managers.experiments.schemas import ExperimentReport, ExperimentRequest
    from ringrift.cluster import Cluster
    from ringrift.dataset import iter_samples, load_samples
    from ringrift.nets import create_player, encode, evaluate, load_net, new_net, save_net
    from ringrift.players import choose_action, load_player, play_match
    from ringrift_core.errors import RingriftError, RulesError, StorageError
    from ringrift_core.evaluation.matches.runner import MatchResult
    from ringrift_core.game import Board, Game, GameBatch
    from ringrift_core.nn.net import Net
    from ringrift_core.players.baselines import Player
    from ringrift_core.selfplay.samples import Samples
    from ringrift_core.training.losses import policy_loss
else:  # hidden from type checkers, so that they report misspelled names

    def __getattr__(name: str) -> object:
        for module, names in _NAMES_BY_MODULE.items():
            if name in names:
                globals()[name] = getattr(import_module(module), name)
                return globals()[name]
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

    def __dir__() -> list[str]:
        return __all__
