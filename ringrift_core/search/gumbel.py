"""GumbelSearch: searches many games at once, so that an evaluator gets their positions in batches.

    search = GumbelSearch(board, players, slots, SearchSettings())
    search.begin(slots, states, budgets, seeds)
    while len(positions := search.collect(slots)):
        search.feed(evaluator.evaluate(positions))
    roots = search.roots(slots)

A simulation adds one node or visits the end of a game. The evaluator only gets positions that are not in the cache and
have at least two legal decisions. Decisions are selected as in Danihelka et al. 2022; values are those of max-n: each
agent maximises its own win probability (docs/design/search.md).
"""

import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

import numpy as np
import numpy.typing as npt

from ringrift_core.errors import RulesError
from ringrift_core.game.batch import Int16Array, IntArray, Ragged, Uint16Array
from ringrift_core.game.board import Board
from ringrift_core.game.rules import jit
from ringrift_core.game.rules.playout import LEHMER_MODULUS
from ringrift_core.game.state import row_words, scratch_words
from ringrift_core.search.evaluator import Evaluation, Evaluator, Float32Array, Positions
from ringrift_core.search.kernels import simulate, tree
from ringrift_core.search.kernels.choices import KEPT_SHARE

KEPT_PER_CELL = 4  # most choices of a node below the root, for each cell of the board; hardly any has more decisions
NUMBER_MAX = 1 << 31  # nodes and choices are numbered in 32 bits
CACHE_LOGITS_PER_ENTRY = 128
NOTHING = -1
EXCLUDED_LOGIT = -1e9


@dataclass(frozen=True, slots=True)
class SearchSettings:
    """Parameters of the search; equal settings, seeds and evaluations give equal results."""

    considered: int = 16  # largest number of root decisions that get simulations (m)
    visit_weight: float = 50.0  # c_visit
    value_weight: float = 1.0  # c_scale; Q is a win probability in [0, 1] and is not rescaled
    cache_entries: int = 1 << 15

    def __post_init__(self) -> None:
        """Raise RulesError when a number is out of range."""
        if self.considered < 1 or self.cache_entries < 1:
            raise RulesError("a search must consider at least one decision, and its cache needs at least one entry")
        if not (0 <= self.visit_weight < math.inf and 0 <= self.value_weight < math.inf):
            raise RulesError("the visit and value weights must be finite and non-negative")


@dataclass(frozen=True, slots=True)
class Roots:
    """Results of k finished searches."""

    legal: Ragged  # the root's legal ids, ascending
    target: Float32Array  # [legal ids] improved policy
    values: Float32Array  # [k, players] win probability by agent, agent 1 first
    surprise: Float32Array  # [k] KL divergence of `target` from the prior policy, nats
    best: IntArray  # [k] id of the best decision
    drawn: IntArray  # [k] id sampled from `target`
    distinct: IntArray  # [k] distinct positions in the tree
    visits: IntArray  # [legal ids] visits of each decision


@dataclass(frozen=True, slots=True)
class Counters:
    """The work of a GumbelSearch since it was created."""

    evaluated: int  # positions sent to the evaluator
    cached: int  # evaluations taken from the cache
    ended: int  # simulations that reached the end of a game
    forced: int  # positions sent to the evaluator with fewer than two legal decisions: a bug if not 0
    batches: int  # batches sent to the evaluator
    batch_slots: int  # slots passed to `collect`, summed over these batches


class GumbelSearch:
    """Runs up to `slots` searches at once; each call takes the numbers of the slots it applies to. Not thread-safe."""

    def __init__(
        self, board: Board, players: int, slots: int, settings: SearchSettings, *, parallel_leaves: bool = False
    ) -> None:
        """`parallel_leaves`: collect all independent leaves of a slot at once, for larger batches and equal results."""
        self.board = board
        self.players = players
        self.settings = settings
        self.slots = slots
        self._g = jit.for_kernel(board.flat)
        self._w = np.zeros((1, scratch_words(board)), np.int16)
        self._out: Uint16Array = np.zeros(board.actions.size, np.uint16)
        self._counters = np.zeros(tree.COUNTERS, np.int64)
        self._batches = 0
        self._batch_slots = 0
        self._leaves_max = settings.considered if parallel_leaves else 1
        batch_max = slots * self._leaves_max
        self._leaves = np.zeros(batch_max, np.int64)
        self._offsets = np.zeros(batch_max + 1, np.int64)
        self._ids: Uint16Array = np.zeros(batch_max * board.actions.size, np.uint16)
        self._asked = np.zeros(0, np.int64)  # slots whose leaves the last `collect` returned, until they are evaluated
        self._asked_nodes = np.zeros(0, np.int64)  # those leaves within their slots: rows change when the trees grow
        self._asked_legal = Ragged(self._ids[:0], self._offsets[:1])
        self._restrictions: dict[int, tuple[Mapping[int, float], int]] = {}  # by slot: root logits and evaluator number
        self._restriction_count = 0
        self._seeds = np.ones(slots, np.int64)
        self._slot = np.zeros((slots, tree.SLOT_COLUMNS), np.int32)
        self._slot[:, tree.BUDGET] = NOTHING  # until a search has begun in the slot
        entries = settings.cache_entries
        self._fixed: dict[str, npt.NDArray[Any]] = {
            "slot": self._slot,
            "seeds": self._seeds,
            "counters": self._counters,
            "logits": np.zeros(board.actions.size, np.float32),
            "priors": np.zeros(board.actions.size, np.float32),
            "scores": np.zeros(board.actions.size, np.float32),
            "cache_keys": np.zeros(entries, np.int64),
            "cache_places": np.zeros((entries, 2), np.int64),
            "cache_values": np.zeros((entries, tree.AGENTS_MAX), np.float32),
            "cache_logits": np.zeros(entries * CACHE_LOGITS_PER_ENTRY, np.float32),
            "cache_head": np.zeros(1, np.int64),
        }
        self._trees: dict[str, npt.NDArray[Any]] = {}  # [slots, ...]
        self._nodes = self._choices = self._decisions = 0  # that a slot has room for
        self._grow(1, 1)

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
        with different numbers apart. Invalid arguments raise RulesError and start nothing.
        """
        decisions = self._check_begin(slots, states, budgets, seeds)
        self._grow(int(budgets.max(initial=0)) + 1, decisions)
        self._states[slots * self._nodes] = states
        self._slot[slots] = 0
        self._slot[slots, tree.BUDGET] = budgets
        self._slot[slots, tree.NOISE] = noise
        self._slot[slots, tree.JUDGE] = judges
        self._slot[slots, tree.CONSIDERED] = self.settings.considered
        self._seeds[slots] = seeds
        self._restrictions = {slot: entry for slot, entry in self._restrictions.items() if slot not in slots}

    def restrict_root(self, slot: int, logits: Mapping[int, float]) -> None:
        """Search only these legal decisions at the root, with these logits; call it once, directly after `begin`."""
        self._restrictions[slot] = logits, int(self._slot[slot, tree.JUDGE])
        self._restriction_count += 1
        # An evaluator number of its own keeps the root from sharing a cache entry with other searches.
        self._slot[slot, tree.JUDGE] = -1 - self._restriction_count % NUMBER_MAX
        self._slot[slot, tree.CONSIDERED] = min(len(logits), self.settings.considered)

    def collect(self, slots: IntArray) -> Positions:
        """Run each search until it needs an evaluation or is finished; return the positions to evaluate."""
        self._check_begun(slots)
        arrays = (slots, self._w, self._out, self._ids, self._leaves, self._offsets)
        count = int(simulate.collect(self._g, self._tree, *(jit.for_kernel(array) for array in arrays)))
        leaves, offsets = self._leaves[:count].copy(), self._offsets[: count + 1].copy()
        legal = Ragged(self._ids[: offsets[-1]].copy(), offsets)
        self._asked, self._asked_nodes = np.divmod(leaves, self._nodes)
        self._asked_legal = legal
        if count:
            self._batches += 1
            self._batch_slots += len(slots)
        return Positions(self.board, self.players, self._states, leaves, legal)

    def feed(self, evaluation: Evaluation) -> None:
        """Take the evaluation of the positions that the last `collect` returned.

        RulesError when its shapes do not fit these positions or a number is not finite.
        """
        asked, legal = self._asked, self._asked_legal
        expected = (len(legal.ids),), (len(asked), self.players)
        found = evaluation.logits.shape, evaluation.values.shape
        if found != expected:
            raise RulesError(f"the evaluator returned policy and value arrays with shapes {found}; expected {expected}")
        if not (np.isfinite(evaluation.logits).all() and np.isfinite(evaluation.values).all()):
            raise RulesError("an evaluation is NaN or infinite; the net that produced it is broken")
        values = np.zeros((len(asked), tree.AGENTS_MAX), np.float32)
        values[:, : self.players] = evaluation.values
        logits = np.ascontiguousarray(evaluation.logits, np.float32)
        restricted = [slot for slot in self._restrictions if self._slot[slot, tree.WAITING] and slot in asked]
        if restricted:
            logits = self._replace_root_logits(logits, restricted)
        arrays = (asked, self._asked_nodes, legal.offsets, legal.ids, logits, values)
        simulate.feed(self._tree, *(jit.for_kernel(array) for array in arrays))
        for slot in restricted:
            _, self._slot[slot, tree.JUDGE] = self._restrictions.pop(slot)
        self._asked, self._asked_legal = asked[:0], Ragged(legal.ids[:0], legal.offsets[:1])

    def stop(self, slots: IntArray) -> None:
        """End searches with the simulations that they have made; call it after `feed`, when none waits."""
        self._slot[slots, tree.BUDGET] = self._slot[slots, tree.DONE]

    def finished(self, slots: IntArray) -> IntArray:
        """Those of `slots` that have made all their simulations."""
        rows = self._slot[slots]
        done = (rows[:, tree.NODES] > 0) & (rows[:, tree.WAITING] == 0) & (rows[:, tree.DONE] >= rows[:, tree.BUDGET])
        ready: IntArray = slots[done]
        return ready

    def roots(self, slots: IntArray) -> Roots:
        """Results of the searches in `slots`; RulesError when one is not finished."""
        self._check_begun(slots)
        if len(self.finished(slots)) != len(slots):
            raise RulesError("the results of a search can be read only after it has finished")
        k = len(slots)
        offsets = np.zeros(k + 1, np.int64)
        np.cumsum(self._trees["node"][slots, 0, tree.COUNT], out=offsets[1:])
        ids: Uint16Array = np.zeros(offsets[-1], np.uint16)
        simulate.gather_ids(self._tree, jit.for_kernel(slots), jit.for_kernel(ids))
        target, visits = np.zeros(offsets[-1], np.float32), np.zeros(offsets[-1], np.int64)
        values = np.zeros((k, tree.AGENTS_MAX), np.float32)
        surprise = np.zeros(k, np.float32)
        best, drawn = np.zeros(k, np.int64), np.zeros(k, np.int64)
        arrays = (slots, offsets, target, visits, values, surprise, best, drawn)
        simulate.read_roots(self._tree, *(jit.for_kernel(array) for array in arrays))
        values = values[:, : self.players].copy()
        return Roots(Ragged(ids, offsets), target, values, surprise, best, drawn, self._distinct(slots), visits)

    def prior(self, slot: int) -> Float32Array:
        """The evaluator's policy at the root of a slot, over its legal ids in ascending order."""
        return self._trees["root_priors"][slot, : self._trees["node"][slot, 0, tree.COUNT]].copy()

    def nodes(self, slot: int) -> tuple[npt.NDArray[np.int32], Float32Array]:
        """The rows of `node` and `stat` (kernels/tree.py) in the tree of a slot, until its next search begins."""
        count = self._slot[slot, tree.NODES]
        return self._trees["node"][slot, :count], self._trees["stat"][slot, :count]

    def run(self, evaluator: Evaluator, slots: IntArray) -> Roots:
        """Finish the searches in `slots` with one evaluator and return their results."""
        while len(positions := self.collect(slots)):
            self.feed(evaluator.evaluate(positions))
        return self.roots(slots)

    @property
    def counters(self) -> Counters:
        """How many positions were evaluated or found in the cache, and other counts, since this object was created."""
        judged, cached, ended, forced = (int(number) for number in self._counters)
        return Counters(judged, cached, ended, forced, self._batches, self._batch_slots)

    def _replace_root_logits(self, logits: Float32Array, slots: list[int]) -> Float32Array:
        logits, legal, asked = logits.copy(), self._asked_legal, self._asked.tolist()
        for slot in slots:
            i, (allowed, _) = asked.index(slot), self._restrictions[slot]
            root_logits = [allowed.get(decision, EXCLUDED_LOGIT) for decision in legal[i].tolist()]
            logits[legal.offsets[i] : legal.offsets[i + 1]] = root_logits
        return logits

    def _distinct(self, slots: IntArray) -> IntArray:
        """Number of distinct positions in the tree of each slot."""
        counts = self._slot[slots, tree.NODES]
        keys = self._trees["keys"][slots, : counts.max(initial=1)]
        keys = np.where(np.arange(keys.shape[1]) < counts[:, None], keys, keys[:, :1])
        keys.sort(axis=1)
        distinct: IntArray = 1 + (keys[:, 1:] != keys[:, :-1]).sum(1)
        return distinct

    # ---- arguments ----

    def _check_begin(self, slots: IntArray, states: Int16Array, budgets: IntArray, seeds: IntArray) -> int:
        """Return the largest number of decisions in one of the states."""
        self._check_slots(slots)
        k = len(slots)
        if states.shape != (k, self._states.shape[1]) or budgets.shape != (k,) or seeds.shape != (k,):
            raise RulesError(f"each of the {k} slots needs a game state, a budget and a seed")
        if len(np.unique(slots)) != k:
            raise RulesError("a slot can run only one search at a time")
        if k and (budgets.min() < 0 or seeds.min() < 1 or seeds.max() >= LEHMER_MODULUS):
            raise RulesError(f"budgets must not be negative, and seeds must be in 1..{LEHMER_MODULUS - 1}")
        rows = np.array(states, np.int16)  # a copy, since the kernel is compiled for writable arrays
        counts = np.zeros(k, np.int64)
        arrays = (jit.for_kernel(array) for array in (rows, self._w, self._out, counts))
        if simulate.least_choice(self._g, *arrays) < 2:
            raise RulesError(
                "a search needs a position with a choice: play forced decisions first, and do not search a "
                "finished game"
            )
        return int(counts.max(initial=1))

    def _check_begun(self, slots: IntArray) -> None:
        self._check_slots(slots)
        if (self._slot[slots, tree.BUDGET] == NOTHING).any():
            raise RulesError("no search has been started in that slot")

    def _check_slots(self, slots: IntArray) -> None:
        if len(slots) and not (0 <= slots.min() <= slots.max() < self.slots and len(slots) <= self.slots):
            raise RulesError(f"a search can start only in the slots 0..{self.slots - 1}")

    # ---- arrays ----

    def _grow(self, nodes: int, decisions: int) -> None:
        """Make room for `nodes` nodes and a root with `decisions` decisions in each slot."""
        if nodes <= self._nodes and decisions <= self._decisions:
            return
        nodes = max(nodes, self._nodes)
        kept_max = KEPT_PER_CELL * self.board.cell_count
        left = np.arange(nodes - 1)  # simulations after the one that makes a node
        choices = min(nodes, self.settings.considered) + int(np.minimum(KEPT_SHARE * left, kept_max).sum())
        if self.slots * choices >= NUMBER_MAX:
            raise RulesError(f"too many parallel searches ({self.slots}) for searches of this size; use fewer")
        if decisions > self._decisions:
            self._decisions = 1 << (decisions - 1).bit_length()
        self._nodes, self._choices = nodes, choices
        shapes: dict[str, tuple[tuple[int, ...], Any]] = {
            "states": ((nodes, row_words(self.board, self.players)), np.int16),
            "node": ((nodes, tree.NODE_COLUMNS), np.int32),
            "stat": ((nodes, tree.STAT_COLUMNS), np.float32),
            "keys": ((nodes,), np.int64),
            "rest": ((nodes,), np.float64),
            "schedule": ((nodes,), np.int32),
            "choice_ids": ((choices,), np.uint16),
            "choice_scores": ((choices,), np.float32),
            "root_ids": ((self._decisions,), np.uint16),
            "root_priors": ((self._decisions,), np.float32),
        }
        for name, (shape, kind) in shapes.items():
            before = self._trees.get(name)
            if before is None or before.shape[1:] != shape:
                self._trees[name] = np.zeros((self.slots, *shape), kind)
                if before is not None:
                    self._take_over(before, self._trees[name])
        self._bind()

    def _take_over(self, before: npt.NDArray[Any], larger: npt.NDArray[Any]) -> None:
        """Copy the rows of slots in which a search has begun; the others take no memory until they are written to."""
        for slot in np.flatnonzero(self._slot[:, tree.BUDGET] != NOTHING):
            larger[slot][tuple(slice(length) for length in before.shape[1:])] = before[slot]

    def _bind(self) -> None:
        """Give the kernels the arrays of the trees, those of nodes with one row for each."""
        trees = self._trees
        rows = {name: trees[name].reshape(-1, trees[name].shape[2]) for name in ("states", "node", "stat")}
        flat = {name: trees[name].reshape(-1) for name in ("keys", "rest", "choice_ids", "choice_scores")}
        self._tree = tree.Tree(
            **{name: jit.for_kernel(array) for name, array in {**trees, **self._fixed, **rows, **flat}.items()},
            nodes=self._nodes,
            choices=self._choices,
            kept_max=KEPT_PER_CELL * self.board.cell_count,
            leaves_max=self._leaves_max,
            visit_weight=float(self.settings.visit_weight),
            value_weight=float(self.settings.value_weight),
        )
        self._states: Int16Array = rows["states"]
