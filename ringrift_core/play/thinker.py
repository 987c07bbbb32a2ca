"""Finds the decisions of computer players and the hints for people.

Nets stay loaded, the latest few. Each search gets arrays of its own and frees them, so that idle games take no memory.
"""

from dataclasses import dataclass
from threading import Lock
from typing import NamedTuple

import numpy as np

from ringrift_core.game import Board, Game, GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules.playout import LEHMER_MODULUS
from ringrift_core.game.state import Row, Variant
from ringrift_core.play.game_file import Findings
from ringrift_core.players.level_player import level_player
from ringrift_core.players.levels import PREFIX, level_of
from ringrift_core.players.names import BUILT_IN_PLAYERS, EXPERT
from ringrift_core.players.player import Player
from ringrift_core.players.roster import NamedEvaluator, judge_of, player_of
from ringrift_core.search.findings import findings_at
from ringrift_core.search.gumbel import GumbelSearch, SearchSettings
from ringrift_core.search.limit import SearchLimit

JUDGES_MAX = 4
CACHE_ENTRIES = 1 << 10  # a search of one position profits little from more
TIMED_CELLS_MAX = 1 << 20  # simulations times cells of a search by time, which takes up to 100 MB
ONLY = np.zeros(1, np.int64)  # the number of the only game of a batch, and of the only slot of a search


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A position with a choice, which stays the same while its game continues."""

    board: Board
    variant: Variant
    row: Row

    @staticmethod
    def of(game: Game) -> "Snapshot":
        """The present position of a game."""
        return Snapshot(game.board, game.variant, game.row)

    @property
    def key(self) -> ConfigKey:
        """The configuration."""
        return ConfigKey(self.board.board_type, self.variant.players)


class Found(NamedTuple):
    """A decision, and what the search found, if there was one."""

    decision: int
    findings: Findings | None


class Thinker:
    """Chooses for any player; may be called by several threads."""

    def __init__(self, rng: np.random.Generator) -> None:
        self._rng = rng
        self._judges: dict[tuple[str, ConfigKey], NamedEvaluator] = {}
        self._loading = Lock()

    def choose(self, position: Snapshot, who: str, sims: int | None, seconds: float | None = None) -> Found:
        """The decision of a player, which is a built-in one, a level or the path of a net.

        It searches with `sims` simulations or for `seconds`; if both are None, a built-in player does not search.
        RulesError or StorageError if the player is unknown.
        """
        if sims is None and seconds is None and (who in BUILT_IN_PLAYERS or who.startswith(PREFIX)):
            batch = GameBatch(position.board, position.variant, position.row[None].copy())
            return Found(int(self._player(who, position.key).choose(batch, ONLY)[0]), None)
        judge = self._judge(who, position.key)
        search = GumbelSearch(position.board, position.variant.players, 1, SearchSettings(cache_entries=CACHE_ENTRIES))
        seeds = self._rng.integers(1, LEHMER_MODULUS, 1)
        most = sims or 0 if seconds is None else TIMED_CELLS_MAX // position.board.cell_count
        roots = SearchLimit(most, seconds).run(search, judge.evaluator, ONLY, position.row[None], seeds)
        found = findings_at(search, roots, 0, 0)
        return Found(int(roots.best[0]), Findings(values=tuple(found.values), top=tuple(found.top)))

    def _player(self, who: str, key: ConfigKey) -> Player:
        if who in BUILT_IN_PLAYERS:
            return player_of(who, key, self._rng)
        return level_player(level_of(key, who.removeprefix(PREFIX)), self._judge(EXPERT, key).evaluator, self._rng)

    def _judge(self, who: str, key: ConfigKey) -> NamedEvaluator:
        with self._loading:
            judge = self._judges.pop((who, key), None) or judge_of(who, key, device="cpu", deterministic=True)
            self._judges[who, key] = judge
            while len(self._judges) > JUDGES_MAX:
                del self._judges[next(iter(self._judges))]
            return judge
