"""PuctSearch: version 2 of the search. PUCT on a graph, with proven results and the turn solver.

The subtree of the decision that was played is reused through caches: the next search rebuilds it without calling the
evaluator or the solver. So a result never depends on earlier searches, and an audit can repeat any single one
(docs/design/search.md).
"""

import numpy as np
import numpy.typing as npt

from ringrift_core.game.batch import Int16Array, IntArray, RaggedIds
from ringrift_core.game.board import Board
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules import jit
from ringrift_core.game.state_vector import state_length
from ringrift_core.search.allocation import Allocate, Shapes, allocate_cache, as_kernel_args, count_decisions_max
from ringrift_core.search.batched_search import BatchedSearch, RootResults
from ringrift_core.search.evaluator import Float32Array
from ringrift_core.search.kernels import graph_arrays as gr
from ringrift_core.search.kernels import tree_arrays
from ringrift_core.search.kernels.graph_leaves import PREFETCH_MAX, collect_leaves, feed_leaves
from ringrift_core.search.kernels.graph_proofs import EFFORT_MAX, MID_TURN_FACTOR, CrossSlotArrays
from ringrift_core.search.kernels.graph_results import read_results
from ringrift_core.search.kernels.turn_solver import SolverArrays
from ringrift_core.search.principal_variation import RootBranch
from ringrift_core.search.settings import PuctSettings
from ringrift_core.search.win_finder import allocate_solver

DESCENTS_PER_SIMULATION = 8  # limits descents, since those that end at a proven result cost no simulation
CHOICES_PER_CELL = 3  # room for a node's choices, on average: a cell has up to three placements
CACHE_ENTRIES_PER_NODE = 16  # the cache is direct-mapped, and an entry is small without its logits
CACHE_LOGITS_PER_CELL = 4  # cached logits per node and cell: enough for the searches of a whole round
PREFETCH_SLOTS_MAX = 4  # a CPU prefetches only with so few running searches, where the overhead of a call dominates
CACHED_NODES_MIN = 1 << 10
CACHED_NODES_MAX = 1 << 16


class PuctSearch(BatchedSearch):
    """PUCT search with proven results; batched_search.py shows how to call it.

    A search may stop before its budget is spent, or exceed it to respond to a threat.
    """

    def __init__(
        self, board: Board, players: int, slots: int, settings: PuctSettings, *, parallel_leaves: bool = False
    ) -> None:
        """Create the search. With `parallel_leaves` it always prefetches, which gives a GPU fewer, larger batches."""
        self._prefetch_slots_max = slots if parallel_leaves else PREFETCH_SLOTS_MAX
        batch_max = slots + PREFETCH_MAX * self._prefetch_slots_max
        super().__init__(board, players, slots, batch_max, gr.SLOT_COLUMNS)
        self.settings = settings
        self._parameters = to_parameters(settings)
        self._solver = as_kernel_args(allocate_solver(board, players, EFFORT_MAX * MID_TURN_FACTOR))
        self._cached_nodes = 0
        self._grow_graphs(budget=0)

    def stop(self, slots: IntArray) -> None:
        """End searches before their budget is spent. Call it after `feed_evaluation`, when no leaf is waiting."""
        self._slot[slots, gr.DESCENTS_LEFT] = 0
        self._slot[slots, gr.IS_FINISHED] = self._slot[slots, tree_arrays.NODES] > 0

    def finished(self, slots: IntArray) -> IntArray:
        """Return those of `slots` whose searches are over."""
        return slots[self._is_finished(slots)]

    def roots(self, slots: IntArray) -> RootResults:
        """Return the results of the searches in `slots`. Raises PreconditionError if one is not finished."""
        self._require_finished(slots)
        count = len(slots)
        offsets = np.zeros(count + 1, np.int64)
        # The root's choices follow a copy of its legal ids, so FIRST_CHOICE is the number of these ids.
        np.cumsum(self._trees["node"][slots, gr.ROOT, gr.FIRST_CHOICE], out=offsets[1:])

        ids = np.zeros(offsets[-1], np.uint16)
        target = np.zeros(len(ids), np.float32)
        visits = np.zeros(len(ids), np.int64)
        values = np.zeros((count, tree_arrays.AGENTS_MAX), np.float32)
        surprise = np.zeros(count, np.float32)
        best = np.zeros(count, np.int64)
        drawn = np.zeros(count, np.int64)
        distinct = np.zeros(count, np.int64)
        arrays = (slots, offsets, ids, target, visits, values, surprise, best, drawn, distinct)
        read_results(self._graphs, self._parameters, *(jit.as_kernel_arg(array) for array in arrays))

        agent_values = values[:, : self.players].copy()
        return RootResults(RaggedIds(ids, offsets), target, agent_values, surprise, best, drawn, distinct, visits)

    def prior(self, slot: int) -> Float32Array:
        """The evaluator's policy at the root of a slot, over its legal ids in ascending order."""
        return self._trees["priors"][slot, : self._trees["node"][slot, gr.ROOT, gr.FIRST_CHOICE]].copy()

    def root_branches(self, slot: int) -> dict[int, RootBranch]:
        """Return the visits, values and principal variation of each visited decision of a slot's root."""
        node, stat, ids = (self._trees[name][slot] for name in ("node", "stat", "ids"))
        edges = self._trees["edge"][slot, : self._slot[slot, gr.EDGES]]
        parents = edges[:, gr.PARENT]
        children = edges[:, gr.CHILD]
        visits = edges[:, gr.EDGE_VISITS]

        # Sort the edges by proof (lost, open, won), then visits, then value. The last edge of each parent is its best.
        agents = node[parents, gr.AGENT]
        winners = node[children, gr.WINNER]
        proof_rank = np.where(winners == at.NONE, 0, np.where(winners == agents, 1, -1))
        order = np.lexsort((stat[children, gr.MEAN + agents], visits, proof_rank))
        best_edges = dict(zip(parents[order].tolist(), order.tolist(), strict=True))

        # Follow the best edges from each edge of the root.
        decisions = ids[edges[:, gr.CHOICE]].tolist()
        child_nodes = children.tolist()
        branches = {}
        for root_edge in np.flatnonzero(parents == gr.ROOT).tolist():
            line = [root_edge]
            while child_nodes[line[-1]] in best_edges:
                line.append(best_edges[child_nodes[line[-1]]])
            values = stat[child_nodes[root_edge], gr.MEAN : gr.MEAN + self.players].tolist()
            variation = [decisions[edge] for edge in line]
            branches[decisions[root_edge]] = RootBranch(int(visits[root_edge]), values, variation)
        return branches

    def _is_finished(self, slots: IntArray) -> npt.NDArray[np.bool_]:
        """For each slot, whether its search has ended and has no leaf waiting. Both columns are 0 or 1."""
        rows = self._slot[slots]
        is_finished: npt.NDArray[np.bool_] = rows[:, gr.IS_FINISHED] > rows[:, tree_arrays.WAITING]
        return is_finished

    def _reset_slots(
        self, slots: IntArray, states: Int16Array, budgets: IntArray, seeds: IntArray, _decisions: int
    ) -> None:
        self._grow_graphs(int(budgets.max(initial=0)))
        self._trees["states"][slots, gr.ROOT] = states
        self._slot[slots] = initial_graph_slots(self.board, budgets)
        self._slot[slots, gr.SEED] = seeds

    def _collect_leaves(self, slots: IntArray) -> int:
        running = slots[~self._is_finished(slots)]
        prefetch = PREFETCH_MAX if len(running) <= self._prefetch_slots_max else 0
        arrays = (jit.as_kernel_arg(array) for array in (running, self._ids, self._leaves, self._offsets))
        return int(collect_leaves(self._geometry, self._graphs, self._shared, self._parameters, prefetch, *arrays))

    def _feed_leaves(self, logits: Float32Array, values: Float32Array) -> None:
        arrays = (self._pending_slots, self._pending_nodes, self._pending_legal.offsets, logits, values)
        feed_leaves(self._graphs, self._shared.cache, self._parameters, *(jit.as_kernel_arg(array) for array in arrays))

    def _grow_graphs(self, budget: int) -> None:
        """Grow each slot to hold a search with this budget."""
        shapes = graph_shapes(self.board, self.players, budget, spare_nodes=PREFETCH_MAX)
        (nodes,), _ = shapes["path"]
        if nodes <= self._nodes:
            return
        self._allocate_trees(shapes)
        self._nodes = nodes
        self._bind_kernel_arrays()
        self._grow_caches(count_cached_nodes(self.slots, budget))

    def _bind_kernel_arrays(self) -> None:
        self._states = self._trees["states"].reshape(-1, self._states.shape[1])
        self._graphs = as_kernel_args(gr.AllSlotGraphs(self._slot, **self._trees))  # type: ignore[arg-type]

    def _grow_caches(self, nodes: int) -> None:
        """Replace the caches with empty ones for `nodes` nodes, if that at least doubles their size."""
        if nodes >= 2 * self._cached_nodes:
            self._cached_nodes = nodes
            shared = allocate_shared(self.board, nodes, self._solver, np.zeros)
            self._shared = as_kernel_args(shared)._replace(counters=jit.as_kernel_arg(self._counters))


def to_parameters(settings: PuctSettings) -> gr.PuctParameters:
    """The settings as kernels take them."""
    return gr.PuctParameters(*(float(getattr(settings, name)) for name in gr.PuctParameters._fields))


def initial_graph_slots(board: Board, budgets: IntArray) -> npt.NDArray[np.int32]:
    """Return the rows of `Graph.slot` for new searches, with the limits that follow from their budgets."""
    rows = np.zeros((len(budgets), gr.SLOT_COLUMNS), np.int32)
    nodes = gr.ROOT + 2 + budgets + budgets // 4  # verification may exceed the budget by a quarter
    rows[:, gr.NODE_LIMIT] = nodes
    rows[:, gr.CHOICE_LIMIT] = nodes * CHOICES_PER_CELL * board.cell_count
    rows[:, gr.DESCENTS_LEFT] = DESCENTS_PER_SIMULATION * budgets
    return rows


def graph_shapes(board: Board, players: int, budget: int, spare_nodes: int) -> Shapes:
    """The arrays that one slot needs for a search with this budget, except `Graph.slot`."""
    limits = initial_graph_slots(board, np.array([budget]))[0].tolist()
    nodes = limits[gr.NODE_LIMIT] + spare_nodes
    choices = limits[gr.CHOICE_LIMIT] + count_decisions_max(board)  # room for the node that crosses the limit
    return {
        "states": ((nodes, state_length(board, players)), np.int16),
        "node": ((nodes, gr.NODE_COLUMNS), np.int64),
        "stat": ((nodes, gr.STAT_COLUMNS), np.float32),
        "edge": ((limits[gr.DESCENTS_LEFT], gr.EDGE_COLUMNS), np.int32),
        "ids": ((choices,), np.uint16),
        "priors": ((choices,), np.float32),
        "table": ((2 * nodes,), np.int32),
        "path": ((nodes,), np.int32),
    }


def count_cached_nodes(slots: int, budget: int) -> int:
    """The number of nodes for which slots that share their caches should have space."""
    return min(max(slots * budget, CACHED_NODES_MIN), CACHED_NODES_MAX)


def allocate_shared(board: Board, nodes: int, solver: SolverArrays, allocate: Allocate) -> CrossSlotArrays:
    """Allocate what slots share, with caches for `nodes` nodes."""
    entries = nodes * CACHE_ENTRIES_PER_NODE
    return CrossSlotArrays(
        cache=allocate_cache(entries, nodes * CACHE_LOGITS_PER_CELL * board.cell_count, allocate),
        verdicts=allocate((entries + 1,), np.int64),
        solver=solver,
        legal=allocate((count_decisions_max(board),), np.uint16),
        counters=allocate((tree_arrays.COUNTERS,), np.int64),
    )
