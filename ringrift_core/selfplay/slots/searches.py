"""SlotSearches: the arrays of the searches of all slots, for either version, and the kernel that plays with them."""

from collections.abc import Callable
from typing import Any

import numpy as np

from ringrift_core.game.board import Board
from ringrift_core.search import gumbel, puct
from ringrift_core.search.allocation import Shapes, count_decisions_max
from ringrift_core.search.batched_search import SearchCounters
from ringrift_core.search.kernels import graph_arrays as gr
from ringrift_core.search.kernels import tree_arrays as tree
from ringrift_core.search.kernels.graph_proofs import EFFORT_MAX, MID_TURN_FACTOR
from ringrift_core.search.settings import GumbelSettings, PuctSettings
from ringrift_core.search.win_finder import allocate_solver
from ringrift_core.selfplay.slots.kernels.gumbel_games import advance_gumbel_games
from ringrift_core.selfplay.slots.kernels.puct_games import advance_puct_games
from ringrift_core.selfplay.slots.memory import Memory
from ringrift_core.selfplay.slots.settings import SelfplaySettings

# With a workspace for each slot, the solver's queue has space for this many of the largest frames, or for over a
# thousand usual ones. The longest possible queue would take most of a GPU's memory.
SLOT_QUEUE_FRAMES = 128
SLOT_CACHE_ENTRIES_PER_SIMULATION = 4  # for version 1


class SlotSearches:
    """The search trees of `slots` slots, and a workspace for each of `threads`, or if that is None for each slot."""

    entry: Callable[..., None]  # the kernel that advances games
    arguments: tuple[Any, ...]  # its last arguments
    states: Any  # [slots * nodes, words]
    root_ids: Any  # [slots, ...] each row begins with the root's legal ids
    root_priors: Any  # and this one with their priors

    def __init__(
        self, memory: Memory, board: Board, players: int, settings: SelfplaySettings, slots: int, threads: int | None
    ) -> None:
        self.batches = 0
        self.batch_slots = 0  # games in play, summed over the batches
        self._memory = memory
        self._slots = slots
        self._workspaces = threads or slots
        self._has_slot_workspaces = threads is None
        self._budget = max(settings.sims, settings.cheap_sims)

        budgets = np.array([settings.cheap_sims, settings.sims])
        if isinstance(settings.search, PuctSettings):
            self.initial_rows = puct.initial_graph_slots(board, budgets)
            self._allocate_graphs(board, players, settings.search)
        else:
            self.initial_rows = np.zeros((len(budgets), tree.SLOT_COLUMNS), np.int32)
            self.initial_rows[:, tree.CONSIDERED] = settings.search.considered
            self._allocate_trees(board, players, settings.search)
        self.initial_rows[:, tree.BUDGET] = budgets
        self.initial_rows[:, tree.NOISE] = 1

    @property
    def counters(self) -> SearchCounters:
        """How many positions were evaluated or found in the cache, and other counts, since the start."""
        totals = self._memory.read(self._counters, slice(None)).reshape(-1, tree.COUNTERS).sum(0)
        evaluated, cached, ended, forced = totals.tolist()
        return SearchCounters(evaluated, cached, ended, forced, self.batches, self.batch_slots)

    def _allocate_graphs(self, board: Board, players: int, settings: PuctSettings) -> None:
        shapes = puct.graph_shapes(board, players, self._budget, spare_nodes=1)
        graphs = self._allocate_by_slot({"slot": ((gr.SLOT_COLUMNS,), np.int32), **shapes})

        if self._has_slot_workspaces:
            frames = SLOT_QUEUE_FRAMES
            cached_nodes = 1 + self._budget
        else:
            frames = EFFORT_MAX * MID_TURN_FACTOR
            cached_nodes = puct.count_cached_nodes(self._slots // self._workspaces, self._budget)
        solver = allocate_solver(board, players, frames if settings.solver_effort else 0, self._allocate_by_workspace)
        solver = solver._replace(tables=self._memory.upload(np.asarray(solver.tables)))
        shared = puct.allocate_shared(board, cached_nodes, solver, self._allocate_by_workspace)

        self.entry = advance_puct_games
        self.arguments = gr.AllSlotGraphs(**graphs), shared, puct.to_parameters(settings)
        self.states = graphs["states"].reshape(-1, graphs["states"].shape[2])
        self.root_ids = graphs["ids"]
        self.root_priors = graphs["priors"]
        self._counters: Any = shared.counters

    def _allocate_trees(self, board: Board, players: int, settings: GumbelSettings) -> None:
        shapes = gumbel.tree_shapes(board, players, settings, 1 + self._budget, count_decisions_max(board))
        arrays = self._allocate_by_slot({"slot": ((tree.SLOT_COLUMNS,), np.int32), "seeds": ((), np.int64), **shapes})
        cache_entries = settings.cache_entries
        if self._has_slot_workspaces:
            cache_entries = min(cache_entries, SLOT_CACHE_ENTRIES_PER_SIMULATION * (1 + self._budget))
        arrays |= gumbel.allocate_tree_workspace(board, cache_entries, self._allocate_by_workspace)
        trees = gumbel.assemble_tree(board, settings, arrays, leaves_max=1)

        self.entry = advance_gumbel_games
        self.arguments = (trees,)
        self.states = trees.states
        self.root_ids = trees.root_ids
        self.root_priors = trees.root_priors
        self._counters = trees.counters

    def _allocate_by_slot(self, shapes: Shapes) -> dict[str, Any]:
        return {name: self._memory.zeros((self._slots, *shape), dtype) for name, (shape, dtype) in shapes.items()}

    def _allocate_by_workspace(self, shape: tuple[int, ...], dtype: Any) -> Any:  # noqa: ANN401 - as `Allocate`
        return self._memory.zeros((self._workspaces * shape[0], *shape[1:]), dtype)
