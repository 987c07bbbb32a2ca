"""A compact summary of what a finished search found at one root, for people viewing a game."""

from dataclasses import dataclass

import numpy as np

from ringrift_core.search.batched import BatchedSearch, RootResults

SUMMARY_DECISIONS = 8  # decisions that are kept


@dataclass(frozen=True, slots=True)
class RootSummary:
    """The values of a root and the decisions with the most visits."""

    values: list[float]  # win probability by agent
    top: list[tuple[int, float, int]]  # id, prior, visits; most visits first


def summarize_root(search: BatchedSearch, roots: RootResults, i: int, slot: int) -> RootSummary:
    """What the search in `slot` found, whose results are number `i` of `roots`."""
    first, last = roots.legal.offsets[i : i + 2]
    visits, prior = roots.visits[first:last], search.prior(slot)
    order = np.lexsort((-prior, -visits))[:SUMMARY_DECISIONS]
    ids = roots.legal.ids[first:last]
    return RootSummary(
        [round(float(value), 4) for value in roots.values[i]],
        [(int(ids[it]), round(float(prior[it]), 4), int(visits[it])) for it in order],
    )
