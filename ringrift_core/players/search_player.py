"""SearchPlayer: chooses by a search of a given length per decision."""

import numpy as np

from ringrift_core.game import GameBatch
from ringrift_core.game.batch import IntArray
from ringrift_core.game.rules.playout import LEHMER_MODULUS
from ringrift_core.players.player import in_first_turns
from ringrift_core.search.evaluator import Evaluator
from ringrift_core.search.findings import RootFindings, findings_at
from ringrift_core.search.gumbel import GumbelSearch, SearchSettings
from ringrift_core.search.limit import SearchLimit

SLOTS_MAX = 256  # games searched at once
TIMED_SLOTS_MAX = 16  # the same by time: such searches may be long, and their trees large


class SearchPlayer:
    """Chooses the best decision of a search without noise."""

    def __init__(
        self,
        name: str,
        evaluator: Evaluator,
        sims: int,
        rng: np.random.Generator,
        settings: SearchSettings | None = None,
        drawn_turns: int = 0,
        seconds: float | None = None,
    ) -> None:
        """With `seconds` a search has at most `sims` simulations, and lasts about that long for each game.

        In the first `drawn_turns` turns of a game, decisions are sampled from the search's policy instead.
        """
        self.name = name
        self._evaluator = evaluator
        self._limit = SearchLimit(sims, seconds)
        self._slots_max = SLOTS_MAX if seconds is None else TIMED_SLOTS_MAX
        self._rng = rng
        self._settings = settings or SearchSettings()
        self._drawn_turns = drawn_turns
        self._search: GumbelSearch | None = None
        self.found: RootFindings | None = None  # at the latest call, in the first of its games

    def choose(self, batch: GameBatch, rows: IntArray) -> IntArray:
        """The best decision of each game, [k]."""
        chosen = np.zeros(len(rows), np.int64)
        for first in range(0, len(rows), self._slots_max):
            part = rows[first : first + self._slots_max]
            search = self._search_for(batch, len(part))
            slots = np.arange(len(part))
            seeds = self._rng.integers(1, LEHMER_MODULUS, len(part))
            roots = self._limit.run(search, self._evaluator, slots, batch.states[part], seeds)
            if first == 0:
                self.found = findings_at(search, roots, 0, 0)
            early = in_first_turns(batch, part, self._drawn_turns)
            chosen[first : first + self._slots_max] = np.where(early, roots.drawn, roots.best)
        return chosen

    def _search_for(self, batch: GameBatch, games: int) -> GumbelSearch:
        search = self._search
        players = batch.variant.players
        if search is None or (search.board, search.players) != (batch.board, players) or search.slots < games:
            search = GumbelSearch(batch.board, players, games, self._settings)
            self._search = search
        return search
