"""PuctSearch: version 2 of the search. PUCT on a graph, with proven results and the turn solver.

The subtree of the decision that was played is reused through caches: the next search rebuilds it without calling the
evaluator or the solver. So a result never depends on earlier searches, and an audit can repeat any single one
(docs/design/search.md).
"""

from typing import Any

import numpy as np
import numpy.typing as npt

from ringrift_core.game.batch import Int16Array, IntArray, RaggedIds
from ringrift_core.game.board import Board
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules import jit
from ringrift_core.search.batched_search import BatchedSearch, RootResults, allocate_cache
from ringrift_core.search.evaluator import Float32Array
from ringrift_core.search.kernels import graph_arrays as gr
from ringrift_core.search.kernels import tree_arrays
from ringrift_core.search.kernels.graph_leaves import PREFETCH_MAX, collect_leaves, feed_leaves
from ringrift_core.search.kernels.graph_proofs import EFFORT_MAX, MID_TURN_FACTOR, CrossSlotArrays
from ringrift_core.search.kernels.graph_results import read_results
from ringrift_core.search.principal_variation import RootBranch
from ringrift_core.search.settings import PuctSettings
from ringrift_core.search.win_finder import allocate_solver

DESCENTS_PER_SIMULATION = 8  # at most: those that end at a proven result need no evaluation
CHOICES_PER_CELL = 3  # of a node, on average at most: a cell has up to three placements
DECISIONS_PER_CELL_MAX = 16  # of any position: from each direction, one move and one capture can land on a cell
CACHE_ENTRIES_PER_NODE = 16  # the cache is direct-mapped, and an entry is small without its logits
CACHE_LOGITS_PER_CELL = 4  # for each node: enough for the searches of a whole round
PREFETCH_SLOTS_MAX = 4  # running searches; with so few, a call of the net costs a CPU more than its positions
CACHED_NODES_MIN = 1 << 10
CACHED_NODES_MAX = 1 << 16


class PuctSearch(BatchedSearch):
    """PUCT search with proofs; BatchedSearch has the calls. It may stop early, or run on to respond to a threat."""

    def __init__(
        self, board: Board, players: int, slots: int, settings: PuctSettings, *, parallel_leaves: bool = False
    ) -> None:
        """`parallel_leaves`: always prefetch, as suits a GPU: fewer batches, more evaluations, and equal results."""
        self._prefetch_slots_max = slots if parallel_leaves else PREFETCH_SLOTS_MAX
        super().__init__(board, players, slots, slots + PREFETCH_MAX * self._prefetch_slots_max, gr.SLOT_COLUMNS)
        self.settings = settings
        self._parameters = gr.PuctParameters(*(float(getattr(settings, name)) for name in gr.PuctParameters._fields))
        self._solver = allocate_solver(board, players, EFFORT_MAX * MID_TURN_FACTOR)
        self._cached_nodes = 0
        self._grow_graphs(0)

    def stop(self, slots: IntArray) -> None:
        """End searches with the simulations that they have made; call it after `feed_evaluation`, when none waits."""
        self._slot[slots, gr.DESCENTS_LEFT] = 0
        self._slot[slots, gr.IS_FINISHED] = self._slot[slots, tree_arrays.NODES] > 0

    def finished(self, slots: IntArray) -> IntArray:
        """Those of `slots` whose searches are over."""
        ready: IntArray = slots[self._slot[slots, gr.IS_FINISHED] > self._slot[slots, tree_arrays.WAITING]]
        return ready

    def roots(self, slots: IntArray) -> RootResults:
        """Results of the searches in `slots`; PreconditionError when one is not finished."""
        self._require_finished(slots)
        k = len(slots)
        offsets = np.zeros(k + 1, np.int64)
        np.cumsum(self._trees["node"][slots, gr.ROOT, gr.FIRST_CHOICE], out=offsets[1:])
        ids = np.zeros(offsets[-1], np.uint16)
        target = np.zeros(len(ids), np.float32)
        visits = np.zeros(len(ids), np.int64)
        values = np.zeros((k, tree_arrays.AGENTS_MAX), np.float32)
        surprise = np.zeros(k, np.float32)
        best = np.zeros(k, np.int64)
        drawn = np.zeros(k, np.int64)
        arrays = (slots, offsets, ids, target, visits, values, surprise, best, drawn)
        read_results(self._graphs, self._parameters, *(jit.as_kernel_arg(array) for array in arrays))
        distinct = self._slot[slots, tree_arrays.NODES].astype(np.int64) - gr.ROOT
        by_agent = values[:, : self.players].copy()
        return RootResults(RaggedIds(ids, offsets), target, by_agent, surprise, best, drawn, distinct, visits)

    def prior(self, slot: int) -> Float32Array:
        """The evaluator's policy at the root of a slot, over its legal ids in ascending order."""
        return self._trees["priors"][slot, : self._trees["node"][slot, gr.ROOT, gr.FIRST_CHOICE]].copy()

    def root_branches(self, slot: int) -> dict[int, RootBranch]:
        """What each visited decision of a slot's root leads to."""
        node, stat, ids = (self._trees[name][slot] for name in ("node", "stat", "ids"))
        edges = self._trees["edge"][slot, : self._slot[slot, gr.EDGES]]
        parents = edges[:, gr.PARENT]
        children = edges[:, gr.CHILD]
        visits = edges[:, gr.EDGE_VISITS]
        agents = node[parents, gr.AGENT]
        winners = node[children, gr.WINNER]
        proof = np.where(winners == at.NONE, 0, np.where(winners == agents, 1, -1))
        order = np.lexsort((stat[children, gr.MEAN + agents], visits, proof))
        followed = dict(zip(parents[order].tolist(), order.tolist(), strict=True))  # by node: its best edge
        decisions = ids[edges[:, gr.CHOICE]].tolist()
        targets = children.tolist()
        branches = {}
        for first in np.flatnonzero(parents == gr.ROOT).tolist():
            line = [first]
            while targets[line[-1]] in followed:
                line.append(followed[targets[line[-1]]])
            values = stat[targets[first], gr.MEAN : gr.MEAN + self.players].tolist()
            branches[decisions[first]] = RootBranch(int(visits[first]), values, [decisions[edge] for edge in line])
        return branches

    def _reset_slots(
        self, slots: IntArray, states: Int16Array, budgets: IntArray, seeds: IntArray, _decisions: int
    ) -> None:
        self._grow_graphs(int(budgets.max(initial=0)))
        self._trees["states"][slots, gr.ROOT] = states
        rows = np.zeros((len(slots), gr.SLOT_COLUMNS), np.int32)
        rows[:, gr.NODE_LIMIT], rows[:, gr.CHOICE_LIMIT], rows[:, gr.DESCENTS_LEFT] = self._size_limits(budgets)
        rows[:, gr.SEED] = seeds
        self._slot[slots] = rows

    def _collect_leaves(self, slots: IntArray) -> int:
        running = slots[self._slot[slots, gr.IS_FINISHED] <= self._slot[slots, tree_arrays.WAITING]]
        prefetch = PREFETCH_MAX if len(running) <= self._prefetch_slots_max else 0
        arrays = (jit.as_kernel_arg(array) for array in (running, self._ids, self._leaves, self._offsets))
        return int(collect_leaves(self._g, self._graphs, self._shared, self._parameters, prefetch, *arrays))

    def _feed_leaves(self, logits: Float32Array, values: Float32Array) -> None:
        arrays = (self._pending_slots, self._pending_nodes, self._pending_legal.offsets, logits, values)
        feed_leaves(self._graphs, self._shared.cache, self._parameters, *(jit.as_kernel_arg(array) for array in arrays))

    def _size_limits(self, budgets: IntArray) -> tuple[IntArray, IntArray, IntArray]:
        """The most nodes, choices and descents of searches. Verification may take a quarter more simulations."""
        nodes = gr.ROOT + 2 + budgets + budgets // 4
        return nodes, nodes * CHOICES_PER_CELL * self.board.cell_count, DESCENTS_PER_SIMULATION * budgets

    def _grow_graphs(self, budget: int) -> None:
        """Grow each slot to hold a search with this budget."""
        nodes, choices, edges = map(int, self._size_limits(np.array(budget)))
        nodes += PREFETCH_MAX
        if nodes <= self._nodes:
            return
        choices += DECISIONS_PER_CELL_MAX * self.board.cell_count  # of the node that crosses the limit
        words = self._states.shape[1]
        self._allocate_trees(
            {
                "states": ((nodes, words), np.int16),
                "node": ((nodes, gr.NODE_COLUMNS), np.int64),
                "stat": ((nodes, gr.STAT_COLUMNS), np.float32),
                "edge": ((edges, gr.EDGE_COLUMNS), np.int32),
                "ids": ((choices,), np.uint16),
                "priors": ((choices,), np.float32),
                "table": ((2 * nodes,), np.int32),
                "path": ((nodes,), np.int32),
            }
        )
        self._nodes = nodes
        self._bind_kernel_arrays()
        self._grow_caches(min(max(self.slots * budget, CACHED_NODES_MIN), CACHED_NODES_MAX))

    def _bind_kernel_arrays(self) -> None:
        self._states = self._trees["states"].reshape(-1, self._states.shape[1])
        arrays = {name: _kernel_arrays_by_slot(rows) for name, rows in self._trees.items()}
        self._graphs = gr.AllSlotGraphs(_kernel_arrays_by_slot(self._slot), **arrays)

    def _grow_caches(self, nodes: int) -> None:
        if nodes >= 2 * self._cached_nodes:
            self._cached_nodes = nodes
            entries = nodes * CACHE_ENTRIES_PER_NODE
            cache = allocate_cache(entries, nodes * CACHE_LOGITS_PER_CELL * self.board.cell_count)
            verdicts = jit.as_kernel_arg(np.zeros(entries + 1, np.int64))
            legal = jit.as_kernel_arg(self._out)
            counters = jit.as_kernel_arg(self._counters)
            self._shared = CrossSlotArrays(cache, verdicts, self._solver, legal, counters)


def _kernel_arrays_by_slot(array: npt.NDArray[Any]) -> Any:  # noqa: ANN401 - as jit.as_kernel_arg
    return array if jit.COMPILED else [jit.as_kernel_arg(part) for part in array]
