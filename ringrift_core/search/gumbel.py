"""GumbelSearch: version 1 of the search. It never changes, because stored ratings, levels and audits depend on it.

A simulation adds one node or visits the end of a game. The evaluator only gets positions that are not in the cache and
have at least two legal decisions. Decisions are selected as in Danihelka et al. 2022; values are those of max-n: each
agent maximises its own win probability (docs/design/search.md).
"""

from collections.abc import Mapping
from typing import Any

import numpy as np
import numpy.typing as npt

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game.batch import Int16Array, IntArray, RaggedIds, Uint16Array
from ringrift_core.game.board import Board
from ringrift_core.game.rules import jit
from ringrift_core.game.state_vector import state_length
from ringrift_core.search.allocation import Allocate, Shapes, allocate_cache, as_kernel_args, count_decisions_max
from ringrift_core.search.batched_search import NUMBER_MAX, BatchedSearch, RootResults, SearchCounters
from ringrift_core.search.evaluator import Float32Array
from ringrift_core.search.kernels import tree_arrays as tree
from ringrift_core.search.kernels import tree_results, tree_simulations
from ringrift_core.search.kernels.tree_candidates import KEPT_SHARE
from ringrift_core.search.principal_variation import RootBranch, extract_branches
from ringrift_core.search.settings import GumbelSettings

__all__ = ["GumbelSearch", "GumbelSettings", "RootResults", "SearchCounters"]

KEPT_PER_CELL = 4  # a node below the root keeps at most this many choices per cell; hardly any has more decisions
CACHE_LOGITS_PER_ENTRY = 128


class GumbelSearch(BatchedSearch):
    """Gumbel search with sequential halving at the root; batched_search.py shows the calls."""

    def __init__(
        self, board: Board, players: int, slots: int, settings: GumbelSettings, *, parallel_leaves: bool = False
    ) -> None:
        """Create the search. With `parallel_leaves`, a batch has all independent leaves of a slot instead of one."""
        self._leaves_max = settings.considered if parallel_leaves else 1
        super().__init__(board, players, slots, slots * self._leaves_max, tree.SLOT_COLUMNS)
        self.settings = settings
        self._seeds = np.ones(slots, np.int64)
        self._fixed_arrays = allocate_tree_workspace(board, settings.cache_entries, np.zeros)
        self._fixed_arrays.update(slot=self._slot, seeds=self._seeds, counters=self._counters)
        self._decisions = 0  # how many root decisions each slot can hold
        self._grow_trees(nodes=1, decisions=1)

    def restrict_root(self, slot: int, logits: Mapping[int, float]) -> None:
        """Limit a root to the decisions in `logits`, which replace the evaluator's. Call it once, after `begin`."""
        super().restrict_root(slot, logits)
        self._slot[slot, tree.CONSIDERED] = min(len(logits), self.settings.considered)

    def stop(self, slots: IntArray) -> None:
        """End searches before their budget is spent. Call it after `feed_evaluation`, when no leaf is waiting."""
        self._slot[slots, tree.BUDGET] = self._slot[slots, tree.DONE]

    def finished(self, slots: IntArray) -> IntArray:
        """Return those of `slots` that have made all their simulations."""
        rows = self._slot[slots]
        has_root = rows[:, tree.NODES] > 0
        is_waiting = rows[:, tree.WAITING] != 0
        is_budget_spent = rows[:, tree.DONE] >= rows[:, tree.BUDGET]
        finished_slots: IntArray = slots[has_root & ~is_waiting & is_budget_spent]
        return finished_slots

    def roots(self, slots: IntArray) -> RootResults:
        """Return the results of the searches in `slots`. Raises PreconditionError if one is not finished."""
        self._require_finished(slots)
        count = len(slots)
        offsets = np.zeros(count + 1, np.int64)
        np.cumsum(self._trees["node"][slots, 0, tree.COUNT], out=offsets[1:])
        ids: Uint16Array = np.zeros(offsets[-1], np.uint16)
        tree_simulations.gather_root_ids(self._tree, jit.as_kernel_arg(slots), jit.as_kernel_arg(ids))

        target = np.zeros(offsets[-1], np.float32)
        visits = np.zeros(offsets[-1], np.int64)
        values = np.zeros((count, tree.AGENTS_MAX), np.float32)
        surprise = np.zeros(count, np.float32)
        best = np.zeros(count, np.int64)
        drawn = np.zeros(count, np.int64)
        distinct = np.zeros(count, np.int64)
        arrays = (slots, offsets, target, visits, values, surprise, best, drawn, distinct)
        tree_results.read_roots(self._tree, *(jit.as_kernel_arg(array) for array in arrays))

        values = values[:, : self.players].copy()
        return RootResults(
            legal=RaggedIds(ids, offsets),
            target=target,
            values=values,
            surprise=surprise,
            best=best,
            drawn=drawn,
            distinct=distinct,
            visits=visits,
        )

    def prior(self, slot: int) -> Float32Array:
        """The evaluator's policy at the root of a slot, over its legal ids in ascending order."""
        return self._trees["root_priors"][slot, : self._trees["node"][slot, 0, tree.COUNT]].copy()

    def nodes(self, slot: int) -> tuple[npt.NDArray[np.int32], Float32Array]:
        """Return a slot's rows of `node` and `stat` (kernels/tree_arrays.py). They are valid until its next search."""
        count = self._slot[slot, tree.NODES]
        return self._trees["node"][slot, :count], self._trees["stat"][slot, :count]

    def root_branches(self, slot: int) -> dict[int, RootBranch]:
        """Return the visits, values and principal variation of each visited decision of a slot's root."""
        ids = self._trees["root_ids"][slot, : self._trees["node"][slot, 0, tree.COUNT]].tolist()
        return extract_branches(*self.nodes(slot), ids, self.players)

    def _reset_slots(
        self, slots: IntArray, states: Int16Array, budgets: IntArray, seeds: IntArray, decisions: int
    ) -> None:
        self._grow_trees(int(budgets.max(initial=0)) + 1, decisions)
        self._states[slots * self._nodes] = states
        self._slot[slots] = 0
        self._slot[slots, tree.CONSIDERED] = self.settings.considered
        self._seeds[slots] = seeds

    def _collect_leaves(self, slots: IntArray) -> int:
        arrays = (slots, self._scratch, self._out, self._ids, self._leaves, self._offsets)
        return int(
            tree_simulations.collect(self._geometry, self._tree, *(jit.as_kernel_arg(array) for array in arrays))
        )

    def _feed_leaves(self, logits: Float32Array, values: Float32Array) -> None:
        legal = self._pending_legal
        arrays = (self._pending_slots, self._pending_nodes, legal.offsets, legal.ids, logits, values)
        tree_simulations.feed(self._tree, *(jit.as_kernel_arg(array) for array in arrays))

    # ---- arrays ----

    def _grow_trees(self, nodes: int, decisions: int) -> None:
        """Grow each slot to hold `nodes` nodes and a root with `decisions` decisions."""
        if nodes <= self._nodes and decisions <= self._decisions:
            return
        nodes = max(nodes, self._nodes)
        decisions = max(self._decisions, 1 << (decisions - 1).bit_length())  # the next power of two
        shapes = tree_shapes(self.board, self.players, self.settings, nodes, decisions)
        (choices,), _ = shapes["choice_ids"]
        if self.slots * choices >= NUMBER_MAX:
            raise InvalidArgumentError(
                f"too many parallel searches ({self.slots}) for searches of this size; use fewer"
            )

        self._nodes = nodes
        self._decisions = decisions
        self._allocate_trees(shapes)
        self._bind_kernel_arrays()

    def _bind_kernel_arrays(self) -> None:
        trees = assemble_tree(self.board, self.settings, self._trees | self._fixed_arrays, self._leaves_max)
        self._tree = as_kernel_args(trees)
        self._states = self._trees["states"].reshape(-1, self._states.shape[1])


def tree_shapes(board: Board, players: int, settings: GumbelSettings, nodes: int, decisions: int) -> Shapes:
    """The arrays that one slot needs for `nodes` nodes and a root with `decisions` decisions."""
    # A node keeps at most KEPT_SHARE choices for each simulation that follows its creation.
    simulations_left = np.arange(nodes - 1)
    kept_choices = np.minimum(KEPT_SHARE * simulations_left, KEPT_PER_CELL * board.cell_count)
    choices = min(nodes, settings.considered) + int(kept_choices.sum())
    return {
        "states": ((nodes, state_length(board, players)), np.int16),
        "node": ((nodes, tree.NODE_COLUMNS), np.int32),
        "stat": ((nodes, tree.STAT_COLUMNS), np.float32),
        "keys": ((nodes,), np.int64),
        "rest": ((nodes,), np.float64),
        "schedule": ((nodes,), np.int32),
        "table": ((2 * nodes,), np.int32),
        "choice_ids": ((choices,), np.uint16),
        "choice_scores": ((choices,), np.float32),
        "root_ids": ((decisions,), np.uint16),
        "root_priors": ((decisions,), np.float32),
    }


def allocate_tree_workspace(board: Board, cache_entries: int, allocate: Allocate) -> dict[str, Any]:
    """Allocate the fields of `Tree` that its slots share."""
    return {
        "cache": allocate_cache(cache_entries, cache_entries * CACHE_LOGITS_PER_ENTRY, allocate),
        "counters": allocate((tree.COUNTERS,), np.int64),
        **{name: allocate((count_decisions_max(board),), np.float32) for name in ("logits", "priors", "scores")},
    }


def assemble_tree(board: Board, settings: GumbelSettings, arrays: Mapping[str, Any], leaves_max: int) -> tree.Tree:
    """Build the kernels' `Tree` from arrays by slot. In it, the nodes and choices of all slots lie along one axis."""
    rows = {name: arrays[name].reshape(-1, arrays[name].shape[2]) for name in ("states", "node", "stat")}
    flat = {name: arrays[name].reshape(-1) for name in ("keys", "rest", "choice_ids", "choice_scores")}
    return tree.Tree(
        **{**arrays, **rows, **flat},
        nodes=arrays["keys"].shape[1],
        choices=arrays["choice_ids"].shape[1],
        kept_max=KEPT_PER_CELL * board.cell_count,
        leaves_max=leaves_max,
        visit_weight=float(settings.visit_weight),
        value_weight=float(settings.value_weight),
    )
