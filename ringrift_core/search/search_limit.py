"""SearchLimit: how long the search for a decision lasts, in simulations or in seconds."""

from dataclasses import dataclass
from math import inf
from time import perf_counter

import numpy as np

from ringrift_core.game.batch import Int16Array, IntArray
from ringrift_core.search.batched_search import BatchedSearch, RootResults
from ringrift_core.search.evaluator import Evaluator
from ringrift_core.search.puct import PuctSearch

FIRST_SIMS = 16  # of a search by time: they show how fast it is
GROWTH_MAX = 4  # of the budget between two searches of version 2: caches and early stops make one look too fast
CELLS_MAX = 1 << 23  # simulations times cells of all searches by time together: they take up to 50 bytes each


@dataclass(frozen=True, slots=True)
class SearchLimit:
    """At most `sims` simulations, and with `seconds` only as many as fit into that time for each position."""

    sims: int
    seconds: float | None = None

    def run_search(
        self, search: BatchedSearch, evaluator: Evaluator, slots: IntArray, states: Int16Array, seeds: IntArray
    ) -> RootResults:
        """Search the positions `states` [k, words] in `slots` without noise.

        A search needs to know its budget. So a search by time is repeated with as many simulations as the time left
        allows, while that is at least twice as many; the cache has the evaluations of the last.
        """

        def finishes(sims: int, deadline: float = inf) -> bool:
            search.begin(slots, states, np.full(len(slots), sims), seeds, noise=False)
            while len(positions := search.collect_positions(slots)):
                search.feed_evaluation(evaluator.evaluate(positions))
                if deadline < inf and perf_counter() > deadline:
                    return False
            return True

        if self.seconds is None:
            finishes(self.sims)
            return search.roots(slots)
        most = min(self.sims, CELLS_MAX // (search.board.cell_count * len(slots)))
        sims, begun = min(most, FIRST_SIMS), perf_counter()
        deadline, is_predictable = begun + self.seconds * len(slots), not isinstance(search, PuctSearch)
        finishes(sims)
        while True:
            now = perf_counter()
            affordable = int(sims * (deadline - now) / max(now - begun, 1e-6))
            more = min(affordable, most, most if is_predictable else GROWTH_MAX * sims)
            if more < max(1, 2 * sims):
                break
            if not finishes(more, inf if is_predictable else deadline):
                finishes(sims)  # from the cache; an interrupted search has not verified its choice
                break
            sims = more
            begun = now
        return search.roots(slots)
