"""SearchLimit: how long the search for a decision lasts, in simulations or in seconds."""

from dataclasses import dataclass
from math import inf
from time import perf_counter

import numpy as np

from ringrift_core.game.batch import Int16Array, IntArray
from ringrift_core.search.batched_search import BatchedSearch, RootResults
from ringrift_core.search.evaluator import Evaluator
from ringrift_core.search.puct import PuctSearch

FIRST_SIMS = 16  # budget of the first run of a timed search, which measures the speed
# The most that the budget may grow between two runs of search version 2, whose caches and early stops make a run look
# faster than the next one will be.
GROWTH_MAX = 4
CELLS_MAX = 1 << 23  # limit on simulations * cells * slots of a timed search; each unit takes up to 50 bytes
ELAPSED_S_MIN = 1e-6  # avoids a division by zero


@dataclass(frozen=True, slots=True)
class SearchLimit:
    """A limit of `sims` simulations and, optionally, of `seconds` per position."""

    sims: int
    seconds: float | None = None

    def run_search(
        self, search: BatchedSearch, evaluator: Evaluator, slots: IntArray, states: Int16Array, seeds: IntArray
    ) -> RootResults:
        """Search the positions `states` [k, words] in `slots` without noise.

        A search must know its budget in advance. So a timed search is repeated with as many simulations as the time
        left allows, as long as that at least doubles the budget. The cache keeps the evaluations of earlier runs.
        """

        def run_with_budget(sims: int, deadline: float = inf) -> bool:
            """Run the searches with this budget. Return False if the deadline has interrupted them."""
            search.begin(slots, states, np.full(len(slots), sims), seeds, noise=False)
            while len(positions := search.collect_positions(slots)):
                search.feed_evaluation(evaluator.evaluate(positions))
                if deadline < inf and perf_counter() > deadline:
                    return False
            return True

        if self.seconds is None:
            run_with_budget(self.sims)
            return search.roots(slots)

        sims_max = min(self.sims, CELLS_MAX // (search.board.cell_count * len(slots)))
        sims = min(sims_max, FIRST_SIMS)
        started_at = perf_counter()
        deadline = started_at + self.seconds * len(slots)
        is_predictable = not isinstance(search, PuctSearch)
        run_with_budget(sims)
        while True:
            # Estimate from the speed of the last run how many simulations fit in the remaining time.
            now = perf_counter()
            affordable_sims = int(sims * (deadline - now) / max(now - started_at, ELAPSED_S_MIN))
            next_sims = min(affordable_sims, sims_max)
            if not is_predictable:
                next_sims = min(next_sims, GROWTH_MAX * sims)
            if next_sims < max(1, 2 * sims):
                break
            if not run_with_budget(next_sims, inf if is_predictable else deadline):
                # An interrupted search has not verified its choice, so repeat the previous one from the cache.
                run_with_budget(sims)
                break
            sims = next_sims
            started_at = now
        return search.roots(slots)
