"""SearchPlayer: chooses by a search of a given length per decision."""

from typing import Self

import numpy as np

from ringrift_core.game import GameBatch
from ringrift_core.game.batch import IntArray
from ringrift_core.game.rules.playout import LEHMER_MODULUS
from ringrift_core.players.baselines import is_in_first_turns
from ringrift_core.players.variety import choose_varied_decision
from ringrift_core.search.batched_search import BatchedSearch, RootSummary, summarize_root
from ringrift_core.search.evaluator import Evaluator, runs_on_gpu
from ringrift_core.search.factory import create_search
from ringrift_core.search.search_limit import SearchLimit
from ringrift_core.search.settings import NEWEST_SEARCH, AnySettings, default_settings

SLOTS_MAX = 256  # games searched at once
GPU_SLOTS_MAX = 512  # large enough for a GPU to search all concurrent games of a series in one batch
TIMED_SLOTS_MAX = 16  # timed searches may be long, and their trees large


class SearchPlayer:
    """Chooses the best decision of a search without noise. After `enable_variety`, it varies its opening."""

    def __init__(
        self,
        name: str,
        evaluator: Evaluator,
        sims: int,
        rng: np.random.Generator,
        settings: AnySettings | None = None,
        drawn_turns: int = 0,
        seconds: float | None = None,
    ) -> None:
        """Create a player that searches with `sims` simulations per decision.

        If `seconds` is given, a search lasts about that long per game, and `sims` is only an upper limit. In the first
        `drawn_turns` turns of a game, decisions are sampled from the search's policy target.
        """
        self.name = name
        self._evaluator = evaluator
        self._limit = SearchLimit(sims, seconds)
        self.on_gpu = runs_on_gpu(evaluator)
        slots_max = GPU_SLOTS_MAX if self.on_gpu else SLOTS_MAX
        self._slots_max = slots_max if seconds is None else TIMED_SLOTS_MAX
        self._rng = rng
        self._settings = settings or default_settings(NEWEST_SEARCH)
        self._drawn_turns = drawn_turns
        self._varies = False
        self._search: BatchedSearch | None = None
        self.last_summary: RootSummary | None = None  # the search of the first game in the latest call of `choose`

    def enable_variety(self) -> None:
        """Choose among nearly equal decisions in the opening, as an opponent for people should."""
        self._varies = True

    def can_run_concurrently(self, other: Self) -> bool:
        """Whether two players gain from choosing in parallel threads: both wait for a GPU, and they share no state."""
        is_separate = self._evaluator is not other._evaluator and self._rng is not other._rng
        is_timed = self._limit.seconds is not None or other._limit.seconds is not None
        return self.on_gpu and other.on_gpu and is_separate and not is_timed

    def choose(self, batch: GameBatch, rows: IntArray) -> IntArray:
        """Search each game in `rows`, and return the chosen decisions, [k]."""
        decisions = np.zeros(len(rows), np.int64)
        for first in range(0, len(rows), self._slots_max):
            chunk = rows[first : first + self._slots_max]
            search = self._get_or_create_search(batch, len(chunk))
            slots = np.arange(len(chunk))
            seeds = self._rng.integers(1, LEHMER_MODULUS, len(chunk))
            roots = self._limit.run_search(search, self._evaluator, slots, batch.states[chunk], seeds)
            if first == 0:
                self.last_summary = summarize_root(search, roots, i=0, slot=0)
            is_early = is_in_first_turns(batch, chunk, self._drawn_turns)
            decisions[first : first + self._slots_max] = np.where(is_early, roots.drawn, roots.best)
            if self._varies:
                for slot, row in enumerate(chunk):
                    decisions[first + slot] = choose_varied_decision(search, slot, batch.states[row], self._rng)
        return decisions

    def _get_or_create_search(self, batch: GameBatch, games: int) -> BatchedSearch:
        search = self._search
        players = batch.variant.players
        if search is None or (search.board, search.players) != (batch.board, players) or search.slots < games:
            search = create_search(batch.board, players, games, self._settings, parallel_leaves=self.on_gpu)
            self._search = search
        return search
