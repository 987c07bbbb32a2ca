"""SearchScheduler: runs the searches of many requests side by side, so that their nets get full batches.

Searches with the same evaluator and settings and a similar length share a *lane*, whose slots are refilled as soon
as they are free. Lanes share the time equally, so long searches and large boards do not hold up short ones.
"""

from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace

import numpy as np

from ringrift_core.game import Game
from ringrift_core.game.batch import IntArray
from ringrift_core.players.difficulty_levels import LEVEL_SEARCH
from ringrift_core.players.factory import NamedEvaluator
from ringrift_core.search.batched_search import RootResults
from ringrift_core.search.evaluator import Evaluator, Float32Array
from ringrift_core.search.factory import create_search
from ringrift_core.search.principal_variation import RootBranch
from ringrift_core.search.settings import AnySettings, GumbelSettings, default_settings
from ringrift_core.serving.schemas import SIMS_MAX

SLOTS = {0: 128, 256: 128, SIMS_MAX: 16}  # of a lane, by its longest search in simulations
SMALL_CELLS = 100  # larger boards get a share of the slots: their trees are larger, and their batches take longer
LARGE_SHARE = 4
CACHED_SEARCHES = 4  # of full length for each slot, 0.5 KB an evaluation: a game's next search reuses its previous one
IDLE_S = 60.0  # after which an unused lane frees its memory, and its net if that was replaced
IDLE_LANES_MAX = 12
LEVEL_SETTINGS = default_settings(LEVEL_SEARCH)


@dataclass(frozen=True, slots=True)
class SearchQuery:
    """A position with a choice that is to be searched."""

    game: Game
    net: NamedEvaluator
    sims: int
    until: float  # when the search is cut short
    root_logits: Mapping[int, float] | None = None  # of the only decisions that may be chosen; None: all legal ones
    settings: AnySettings = LEVEL_SETTINGS


@dataclass(frozen=True, slots=True)
class SearchResult:
    """What a search has found."""

    ids: list[int]  # of the legal decisions
    priors: Float32Array  # [ids]
    values: list[float]  # win probability, by agent
    best: int
    branches: dict[int, RootBranch]  # of the decisions that were visited
    sims: int  # the part of the budget that was spent


FinishedSearches = list[tuple[int, SearchResult | None]]  # by the number of the request; None: no slot was free in time


class EvaluatorSearchPool:
    """The searches of one evaluator up to a certain length."""

    def __init__(self, first: SearchQuery, longest: int) -> None:
        """A lane for the game and the evaluator of a query; `longest` is a key of SLOTS."""
        slots = SLOTS[longest] // (1 if first.game.board.cell_count <= SMALL_CELLS else LARGE_SHARE)
        settings = first.settings
        if isinstance(settings, GumbelSettings):
            settings = replace(settings, cache_entries=CACHED_SEARCHES * (longest + 1) * slots)
        self._search = create_search(first.game.board, first.game.variant.players, slots, settings)
        self.evaluator = first.net.evaluator
        self._running: dict[int, tuple[int, SearchQuery]] = {}  # by slot
        self.waiting: deque[tuple[int, SearchQuery]] = deque()
        self.used_s = 0.0  # time that it has had, compared with the other busy lanes
        self.stepped_at = 0.0

    @property
    def is_busy(self) -> bool:
        """Whether it has a search to work on."""
        return bool(self._running or self.waiting)

    def step(self, clock: Callable[[], float]) -> FinishedSearches:
        """Evaluate one position of each running search."""
        search = self._search
        self._start_queued_searches()
        slots = np.fromiter(self._running, np.int64)
        if len(positions := search.collect_positions(slots)):
            search.feed_evaluation(self.evaluator.evaluate(positions))
        now = clock()
        if late := [slot for slot, (_, it) in self._running.items() if it.until <= now]:
            search.stop(np.array(late))
        return [*self._pop_finished(search.finished(slots)), *self._drop_expired(now)]

    def cancel(self, number: int) -> None:
        """Drop the search of a request; no evaluation is pending between steps, so its slot can be reused at once."""
        self.waiting = deque(search for search in self.waiting if search[0] != number)
        self._running = {slot: search for slot, search in self._running.items() if search[0] != number}

    def _start_queued_searches(self) -> None:
        if not self.waiting:
            return
        free = [slot for slot in range(self._search.slots) if slot not in self._running][: len(self.waiting)]
        if not free:
            return
        begun = {slot: self.waiting.popleft() for slot in free}
        states = np.stack([it.game.row for _, it in begun.values()])
        budgets = np.array([it.sims for _, it in begun.values()])
        self._search.begin(np.array(free), states, budgets, np.ones(len(free), np.int64), noise=False)
        for slot, (_, query) in begun.items():
            if query.root_logits is not None:
                self._search.restrict_root(slot, query.root_logits)
        self._running |= begun

    def _pop_finished(self, slots: IntArray) -> FinishedSearches:
        if not len(slots):
            return []
        roots = self._search.roots(slots)
        return [self._pop_result(roots, i, slot) for i, slot in enumerate(slots.tolist())]

    def _pop_result(self, roots: RootResults, i: int, slot: int) -> tuple[int, SearchResult]:
        number, query = self._running.pop(slot)
        priors = self._search.prior(slot)
        branches = self._search.root_branches(slot)
        sims = min(query.sims, sum(branch.visits for branch in branches.values()))  # proofs add visits for free
        ids = roots.legal[i].tolist()
        values = roots.values[i].tolist()
        return number, SearchResult(ids, priors, values, int(roots.best[i]), branches, sims)

    def _drop_expired(self, now: float) -> FinishedSearches:
        late: FinishedSearches = [(number, None) for number, it in self.waiting if it.until <= now]
        if late:
            self.waiting = deque(it for it in self.waiting if it[1].until > now)
        return late


class SearchScheduler:
    """All lanes of a worker. The caller limits the number of queries."""

    def __init__(self, clock: Callable[[], float]) -> None:
        """`clock` gives the time in which queries state their deadline."""
        self._clock = clock
        # by game, evaluator, digest, settings and longest search: new weights of an evaluator need a new cache
        self._lanes: dict[tuple[str, int, str, AnySettings, int], EvaluatorSearchPool] = {}

    @property
    def is_busy(self) -> bool:
        """Whether `step` has something to do."""
        return any(lane.is_busy for lane in self._lanes.values())

    def uses_evaluator(self, evaluator: Evaluator) -> bool:
        """Whether a running or waiting search needs this evaluator."""
        return any(lane.is_busy and lane.evaluator is evaluator for lane in self._lanes.values())

    def enqueue_search(self, number: int, query: SearchQuery) -> None:
        """Queue a search for the request with this number."""
        longest = min(it for it in SLOTS if it >= query.sims)
        net = query.net
        name = str(query.game.config_key), id(net.evaluator), net.sha256, query.settings, longest
        lane = self._lanes.get(name)
        if lane is None:
            lane = self._lanes[name] = EvaluatorSearchPool(query, longest)
        if not lane.is_busy:
            lane.used_s = min((it.used_s for it in self._lanes.values() if it.is_busy), default=0.0)
        lane.waiting.append((number, query))

    def cancel(self, number: int) -> None:
        """Drop the queued or running search of a request, if it has one."""
        for lane in self._lanes.values():
            lane.cancel(number)

    def step(self) -> FinishedSearches:
        """Advance the busy lane that has had the least time; returns the searches that have ended."""
        lane = min((it for it in self._lanes.values() if it.is_busy), key=lambda it: it.used_s, default=None)
        ended = []
        if lane is not None:
            begun = self._clock()
            ended = lane.step(self._clock)
            lane.stepped_at = self._clock()
            lane.used_s += lane.stepped_at - begun
        self._free_idle_lanes()
        return ended

    def _free_idle_lanes(self) -> None:
        idle = sorted(((it.stepped_at, name) for name, it in self._lanes.items() if not it.is_busy), reverse=True)
        for rank, (at, name) in enumerate(idle):
            if rank >= IDLE_LANES_MAX or self._clock() - at > IDLE_S:
                del self._lanes[name]
