"""BatchedSearch, which searches many games at once so that an evaluator gets batches, and its results.

    search = create_search(board, players, slots, PuctSettings())
    search.begin(slots, states, budgets, seeds)
    while len(positions := search.collect_positions(slots)):
        search.feed_evaluation(evaluator.evaluate(positions))
    roots = search.roots(slots)

This is what both versions of the search share: gumbel.py is version 1, puct.py version 2.
"""

from abc import ABC, abstractmethod
from collections.abc import Mapping
from copy import deepcopy
from dataclasses import dataclass
from typing import Any, Self

import numpy as np
import numpy.typing as npt

from ringrift_core.errors import InvalidArgumentError, PreconditionError
from ringrift_core.game.batch import Int16Array, IntArray, RaggedIds, Uint16Array
from ringrift_core.game.board import Board
from ringrift_core.game.rules import jit
from ringrift_core.game.rules.playout import LEHMER_MODULUS
from ringrift_core.game.state_vector import scratch_length, state_length
from ringrift_core.search.allocation import Shapes
from ringrift_core.search.evaluator import Evaluation, Evaluator, Float32Array, Positions, check_evaluation
from ringrift_core.search.kernels import tree_arrays, tree_simulations
from ringrift_core.search.kernels.graph_simulations import EXCLUDED_LOGIT
from ringrift_core.search.principal_variation import RootBranch

NUMBER_MAX = 1 << 31  # nodes and choices are numbered in 32 bits
NOT_STARTED = -1  # the budget of a slot in which no search has begun
SUMMARY_DECISIONS = 8  # most decisions in a RootSummary
SUMMARY_DIGITS = 4  # decimal places of its probabilities


@dataclass(frozen=True, slots=True)
class RootResults:
    """Results of k finished searches."""

    legal: RaggedIds  # the root's legal ids, ascending
    target: Float32Array  # [legal ids] improved policy
    values: Float32Array  # [k, players] win probability by agent, agent 1 first
    surprise: Float32Array  # [k] KL divergence of `target` from the prior policy, nats
    best: IntArray  # [k] id of the best decision
    drawn: IntArray  # [k] id sampled from `target`
    distinct: IntArray  # [k] distinct positions in the tree
    visits: IntArray  # [legal ids] visits of each decision


@dataclass(frozen=True, slots=True)
class RootSummary:
    """The values of a root and the decisions with the most visits."""

    values: list[float]  # win probability by agent
    top: list[tuple[int, float, int]]  # id, prior, visits; most visits first


@dataclass(frozen=True, slots=True)
class SearchCounters:
    """The work of a search since it was created."""

    evaluated: int  # positions sent to the evaluator
    cached: int  # evaluations taken from the cache
    ended: int  # simulations that reached the end of a game
    forced: int  # positions sent to the evaluator with fewer than two legal decisions: a bug if not 0
    batches: int  # batches sent to the evaluator
    batch_slots: int  # slots passed to `collect_positions`, summed over these batches


class BatchedSearch(ABC):
    """Runs up to `slots` searches at once; each call takes the numbers of the slots it applies to. Not thread-safe."""

    def __init__(self, board: Board, players: int, slots: int, batch_max: int, slot_columns: int) -> None:
        self.board = board
        self.players = players
        self.slots = slots

        # Arguments and scratch memory of the rules.
        self._geometry = jit.as_kernel_arg(board.flat)
        self._scratch = np.zeros((1, scratch_length(board)), np.int16)
        self._out: Uint16Array = np.zeros(board.actions.size, np.uint16)

        self._counters = np.zeros(tree_arrays.COUNTERS, np.int64)
        self._batches = 0
        self._batch_slots = 0

        # The buffers into which kernels write a batch of leaves.
        self._leaves = np.zeros(batch_max, np.int64)
        self._offsets = np.zeros(batch_max + 1, np.int64)
        self._ids: Uint16Array = np.zeros(batch_max * board.actions.size, np.uint16)

        # The batch that waits for its evaluation. Leaves are kept by slot and node, since rows change when trees grow.
        self._pending_slots = np.zeros(0, np.int64)
        self._pending_nodes = np.zeros(0, np.int64)
        self._pending_legal = RaggedIds(self._ids[:0], self._offsets[:1])

        # By slot: the logits given to `restrict_root`, and the evaluator number to restore afterwards.
        self._restrictions: dict[int, tuple[Mapping[int, float], int]] = {}
        self._restriction_count = 0

        self._slot = np.zeros((slots, slot_columns), np.int32)
        self._slot[:, tree_arrays.BUDGET] = NOT_STARTED
        self._trees: dict[str, npt.NDArray[Any]] = {}  # [slots, ...]
        self._nodes = 0  # how many nodes each slot can hold
        self._states: Int16Array = np.zeros((0, state_length(board, players)), np.int16)  # [slots * nodes, words]

    def __copy__(self) -> Self:
        return deepcopy(self)

    def __setstate__(self, state: dict[str, Any]) -> None:
        """Restore a copied or unpickled search, and recreate the views that copying turned into separate arrays."""
        vars(self).update(state)
        # Use the board's read-only array again. The copy is writable, which would make the kernels recompile.
        self._geometry = jit.as_kernel_arg(self.board.flat)
        self._bind_kernel_arrays()

    @abstractmethod
    def _bind_kernel_arrays(self) -> None:
        """Create the views through which kernels and evaluators see the trees."""

    # ---- running searches ----

    def begin(
        self,
        slots: IntArray,
        states: Int16Array,
        budgets: IntArray,
        seeds: IntArray,
        *,
        noise: bool = True,
        judges: IntArray | int = 0,
    ) -> None:
        """Start a search of each of `states` [k, words] with `budgets` [k] simulations; 0 only evaluates the root.

        Every state must have at least two legal decisions: play forced ones first. `seeds` [k] are 1 .. 2^31 - 2.
        `noise` adds Gumbel noise at the root. `judges` numbers the evaluator of each slot: the cache keeps evaluations
        with different numbers apart. Invalid arguments raise a RulesError and start nothing.
        """
        decisions_max = self._check_begin_args(slots, states, budgets, seeds)
        self._reset_slots(slots, states, budgets, seeds, decisions_max)
        self._slot[slots, tree_arrays.BUDGET] = budgets
        self._slot[slots, tree_arrays.NOISE] = noise
        self._slot[slots, tree_arrays.EVALUATOR] = judges
        self._restrictions = {slot: entry for slot, entry in self._restrictions.items() if slot not in slots}

    def restrict_root(self, slot: int, logits: Mapping[int, float]) -> None:
        """Limit a root to the decisions in `logits`, which replace the evaluator's. Call it once, after `begin`."""
        self._restrictions[slot] = logits, int(self._slot[slot, tree_arrays.EVALUATOR])
        self._restriction_count += 1
        # An evaluator number of its own keeps the root from sharing a cache entry with other searches.
        self._slot[slot, tree_arrays.EVALUATOR] = -1 - self._restriction_count % NUMBER_MAX

    def collect_positions(self, slots: IntArray) -> Positions:
        """Run each search until it needs an evaluation or is finished; return the positions to evaluate."""
        self._require_started(slots)
        count = self._collect_leaves(slots)
        leaves = self._leaves[:count].copy()
        offsets = self._offsets[: count + 1].copy()
        legal = RaggedIds(self._ids[: offsets[-1]].copy(), offsets)
        self._pending_slots, self._pending_nodes = np.divmod(leaves, self._nodes)
        self._pending_legal = legal
        if count:
            self._batches += 1
            self._batch_slots += len(slots)
        return Positions(self.board, self.players, self._states, leaves, legal)

    def feed_evaluation(self, evaluation: Evaluation) -> None:
        """Accept the evaluation of the positions that the last `collect_positions` returned.

        Raises InvalidArgumentError if its shapes do not fit these positions or a number is not finite.
        """
        pending = self._pending_slots
        legal = self._pending_legal
        check_evaluation(evaluation, legal, self.players)

        values = np.zeros((len(pending), tree_arrays.AGENTS_MAX), np.float32)
        values[:, : self.players] = evaluation.values
        logits = np.ascontiguousarray(evaluation.logits, np.float32)
        restricted_slots = [
            slot for slot in self._restrictions if self._slot[slot, tree_arrays.WAITING] and slot in pending
        ]
        if restricted_slots:
            logits = self._replace_root_logits(logits, restricted_slots)
        self._feed_leaves(logits, values)

        # Only the root is restricted, so later positions share the cache with other searches again.
        for slot in restricted_slots:
            _, self._slot[slot, tree_arrays.EVALUATOR] = self._restrictions.pop(slot)
        self._pending_slots = pending[:0]
        self._pending_legal = RaggedIds(legal.ids[:0], legal.offsets[:1])

    def run(self, evaluator: Evaluator, slots: IntArray) -> RootResults:
        """Finish the searches in `slots` with one evaluator and return their results."""
        while len(positions := self.collect_positions(slots)):
            self.feed_evaluation(evaluator.evaluate(positions))
        return self.roots(slots)

    @property
    def counters(self) -> SearchCounters:
        """How many positions were evaluated or found in the cache, and other counts, since this object was created."""
        evaluated, cached, ended, forced = (int(number) for number in self._counters)
        return SearchCounters(evaluated, cached, ended, forced, self._batches, self._batch_slots)

    def _replace_root_logits(self, logits: Float32Array, slots: list[int]) -> Float32Array:
        logits = logits.copy()
        legal = self._pending_legal
        pending = self._pending_slots.tolist()
        for slot in slots:
            i = pending.index(slot)
            allowed_logits, _ = self._restrictions[slot]
            root_logits = [allowed_logits.get(decision, EXCLUDED_LOGIT) for decision in legal[i].tolist()]
            logits[legal.offsets[i] : legal.offsets[i + 1]] = root_logits
        return logits

    # ---- what each version defines ----

    @abstractmethod
    def stop(self, slots: IntArray) -> None:
        """End searches before their budget is spent. Call it after `feed_evaluation`, when no leaf is waiting."""

    @abstractmethod
    def finished(self, slots: IntArray) -> IntArray:
        """Return those of `slots` whose searches are over."""

    @abstractmethod
    def roots(self, slots: IntArray) -> RootResults:
        """Return the results of the searches in `slots`. Raises PreconditionError if one is not finished."""

    @abstractmethod
    def prior(self, slot: int) -> Float32Array:
        """The evaluator's policy at the root of a slot, over its legal ids in ascending order."""

    @abstractmethod
    def root_branches(self, slot: int) -> dict[int, RootBranch]:
        """Return the visits, values and principal variation of each visited decision of a slot's root."""

    @abstractmethod
    def _reset_slots(
        self, slots: IntArray, states: Int16Array, budgets: IntArray, seeds: IntArray, decisions: int
    ) -> None:
        """Reset slots for new searches, growing the trees if needed. No root has more than `decisions` decisions."""

    @abstractmethod
    def _collect_leaves(self, slots: IntArray) -> int:
        """Fill `_leaves`, `_offsets` and `_ids`; return the number of leaves."""

    @abstractmethod
    def _feed_leaves(self, logits: Float32Array, values: Float32Array) -> None:
        """Accept the checked evaluations of the leaves that were collected last."""

    # ---- arguments ----

    def _check_begin_args(self, slots: IntArray, states: Int16Array, budgets: IntArray, seeds: IntArray) -> int:
        """Validate the arguments of `begin`, and return the largest number of legal decisions in any of the states."""
        self._validate_slot_indices(slots)
        count = len(slots)
        if states.shape != (count, self._states.shape[1]) or budgets.shape != (count,) or seeds.shape != (count,):
            raise InvalidArgumentError(f"each of the {count} slots needs a game state, a budget and a seed")
        if len(np.unique(slots)) != count:
            raise PreconditionError("a slot can run only one search at a time")
        if count and (budgets.min() < 0 or seeds.min() < 1 or seeds.max() >= LEHMER_MODULUS):
            raise InvalidArgumentError(f"budgets must not be negative, and seeds must be in 1..{LEHMER_MODULUS - 1}")

        rows = np.array(states, np.int16)  # a copy, since the kernel is compiled for writable arrays
        counts = np.zeros(count, np.int64)
        arrays = (jit.as_kernel_arg(array) for array in (rows, self._scratch, self._out, counts))
        if tree_simulations.count_legal_decisions(self._geometry, *arrays) < 2:
            raise InvalidArgumentError(
                "a search needs a position with a choice: play forced decisions first, and do not search a "
                "finished game"
            )
        return int(counts.max(initial=1))

    def _require_started(self, slots: IntArray) -> None:
        self._validate_slot_indices(slots)
        if (self._slot[slots, tree_arrays.BUDGET] == NOT_STARTED).any():
            raise PreconditionError("no search has been started in that slot")

    def _validate_slot_indices(self, slots: IntArray) -> None:
        if len(slots) and not (0 <= slots.min() <= slots.max() < self.slots and len(slots) <= self.slots):
            raise InvalidArgumentError(f"a search can start only in the slots 0..{self.slots - 1}")

    def _require_finished(self, slots: IntArray) -> None:
        self._require_started(slots)
        if len(self.finished(slots)) != len(slots):
            raise PreconditionError("the results of a search can be read only after it has finished")

    # ---- arrays ----

    def _allocate_trees(self, shapes: Shapes) -> None:
        """Grow the arrays in `_trees` to these shapes and types per slot, keeping their content."""
        for name, (shape, kind) in shapes.items():
            old_array = self._trees.get(name)
            if old_array is None or old_array.shape[1:] != shape:
                self._trees[name] = np.zeros((self.slots, *shape), kind)
                if old_array is not None:
                    self._copy_started_slots(old_array, self._trees[name])

    def _copy_started_slots(self, old_array: npt.NDArray[Any], new_array: npt.NDArray[Any]) -> None:
        """Copy the rows of slots in which a search has begun; the others take no memory until they are written to."""
        for slot in np.flatnonzero(self._slot[:, tree_arrays.BUDGET] != NOT_STARTED):
            old_extent = tuple(slice(length) for length in old_array.shape[1:])
            new_array[slot][old_extent] = old_array[slot]


def summarize_root(search: BatchedSearch, roots: RootResults, i: int, slot: int) -> RootSummary:
    """Summarise the search in `slot`, whose results are entry `i` of `roots`."""
    first, last = roots.legal.offsets[i : i + 2]
    return summarize_decisions(roots.legal[i], search.prior(slot), roots.visits[first:last], roots.values[i])


def summarize_decisions(ids: Uint16Array, prior: Float32Array, visits: IntArray, values: Float32Array) -> RootSummary:
    """Summarise a root, given the prior and the visits of its legal ids, and its values by agent."""
    order = np.lexsort((-prior, -visits))[:SUMMARY_DECISIONS]
    top = [(int(ids[index]), round(float(prior[index]), SUMMARY_DIGITS), int(visits[index])) for index in order]
    return RootSummary([round(float(value), SUMMARY_DIGITS) for value in values], top)
