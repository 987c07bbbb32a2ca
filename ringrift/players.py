"""Players by name, their moves, and matches on this machine."""

from collections.abc import Sequence
from pathlib import Path

import numpy as np

from ringrift_core.errors import InvalidArgumentError, RulesError
from ringrift_core.evaluation.matches import runner
from ringrift_core.evaluation.openings import choose_openings
from ringrift_core.game import Game, GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.baselines import Player
from ringrift_core.players.factory import build_player


def load_player(name: str | Path, game: str, *, seed: int = 0) -> Player:
    """Create a player from its name on the command line, such as "heuristic", "expert:64" or "my_net.pth:2s"."""
    return build_player(str(name), ConfigKey.parse_typed(game), np.random.default_rng(seed))


def choose_action(player: Player, position: Game) -> int:
    """Return the id of the player's next decision, for `Game.decide`. Raises RulesError if the game is over."""
    legal = position.legal_decisions()
    if not legal:
        raise RulesError("the game is over, so there is no action to choose")
    if len(legal) == 1:
        return legal[0]
    return int(player.choose(GameBatch.of(position), np.zeros(1, np.int64))[0])


def play_match(
    players: Sequence[Player | str | Path], game: str, *, games: int = 100, seed: int = 1
) -> runner.MatchResult:
    """Play from the opening book, with every player in every seat. `games` is rounded up to full rotations.

    `players` are names or objects. The last one fills the remaining seats.
    """
    key = ConfigKey.parse_typed(game)
    if isinstance(players, str) or len(players) < 2:
        raise InvalidArgumentError('a match needs a list of at least two players, such as ["heuristic", "random"]')
    if games < 1:
        raise InvalidArgumentError("a match needs at least one game")

    seats = [
        build_player(str(player), key, rng) if isinstance(player, str | Path) else player
        for player, rng in zip(players, np.random.default_rng(seed).spawn(len(players)), strict=True)
    ]
    openings, _ = choose_openings(key, games, seed)
    seats += seats[-1:] * (key.players - len(seats))
    return runner.play_match(key, seats, openings)
