"""SearchLimit: how long the search for a decision lasts, in simulations or in seconds."""

from dataclasses import dataclass
from time import perf_counter

import numpy as np

from ringrift_core.game.batch import Int16Array, IntArray
from ringrift_core.search.batched import BatchedSearch, Roots
from ringrift_core.search.evaluator import Evaluator

FIRST_SIMS = 16  # of a search by time: they show how fast it is
CELLS_MAX = 1 << 23  # simulations times cells of all searches by time together: they take up to 50 bytes each


@dataclass(frozen=True, slots=True)
class SearchLimit:
    """At most `sims` simulations, and with `seconds` only as many as fit into that time for each position."""

    sims: int
    seconds: float | None = None

    def run(
        self, search: BatchedSearch, evaluator: Evaluator, slots: IntArray, states: Int16Array, seeds: IntArray
    ) -> Roots:
        """Search the positions `states` [k, words] in `slots` without noise.

        The plan of a Gumbel search needs to know the number of simulations. So a search by time is repeated with as
        many as the time left allows, while that is at least twice as many; the cache has the evaluations of the last.
        """
        most, sims, left = self.sims, self.sims, 0.0
        if self.seconds is not None:
            most = min(most, CELLS_MAX // (search.board.cell_count * len(slots)))
            sims, left = min(most, FIRST_SIMS), self.seconds * len(slots)
        while True:
            begun = perf_counter()
            search.begin(slots, states, np.full(len(slots), sims), seeds, noise=False)
            roots = search.run(evaluator, slots)
            took = perf_counter() - begun
            left -= took
            more = min(most, int(sims * left / max(took, 1e-6)))
            if more < max(1, 2 * sims):
                return roots
            sims = more
