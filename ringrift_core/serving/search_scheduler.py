"""SearchScheduler: runs the searches of many requests side by side, so that their nets get full batches.

Searches with the same evaluator and settings and a similar length share a *lane*, whose slots are refilled as soon
as they are free. Lanes share the time equally, so long searches and large boards do not hold up short ones.
"""

from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple

import numpy as np

from ringrift_core.game import Game
from ringrift_core.game.batch import IntArray
from ringrift_core.players.difficulty_levels import LEVEL_SEARCH
from ringrift_core.players.factory import NamedEvaluator
from ringrift_core.players.variety import choose_varied_decision
from ringrift_core.search.batched_search import RootResults
from ringrift_core.search.evaluator import Evaluator, Float32Array
from ringrift_core.search.factory import create_search
from ringrift_core.search.principal_variation import RootBranch
from ringrift_core.search.settings import AnySettings, GumbelSettings, default_settings
from ringrift_core.serving.schemas import SIMS_MAX

SHORT_SIMS_MAX = 256
SLOTS = {0: 128, SHORT_SIMS_MAX: 128, SIMS_MAX: 16}  # a lane's number of slots, by its largest budget
SMALL_CELLS = 100  # larger boards get fewer slots: their trees are larger, and their batches take longer
LARGE_SHARE = 4  # the number of slots is divided by this on larger boards
# The cache holds this many full searches per slot, at 0.5 KB an evaluation. A game's next search reuses its last one.
CACHED_SEARCHES = 4
IDLE_S = 60.0  # a lane that is idle for this long frees its memory, and its net if that was replaced
IDLE_LANES_MAX = 12
LEVEL_SETTINGS = default_settings(LEVEL_SEARCH)


@dataclass(frozen=True, slots=True)
class SearchQuery:
    """A position with a choice that is to be searched."""

    game: Game
    net: NamedEvaluator
    sims: int  # at most SIMS_MAX
    until: float  # when the search is cut short
    root_logits: Mapping[int, float] | None = None  # restricts the root to these decisions; None allows all legal ones
    settings: AnySettings = LEVEL_SETTINGS
    variety_rng: np.random.Generator | None = None  # if given, it varies `best` in the opening
    may_shorten: bool = False  # whether to run only SHORT_SIMS_MAX simulations rather than wait for a slot


@dataclass(frozen=True, slots=True)
class SearchResult:
    """What a search has found."""

    ids: list[int]  # the legal decisions
    priors: Float32Array  # [ids]
    values: list[float]  # win probability, by agent
    best: int
    branches: dict[int, RootBranch]  # by visited decision
    sims: int  # the part of the budget that was spent
    is_cut_short: bool = False  # by its deadline, or because its lane was full


# Pairs of request number and result. The result is None if no slot became free before the deadline.
FinishedSearches = list[tuple[int, SearchResult | None]]


class _PendingSearch(NamedTuple):
    number: int  # identifies the request
    query: SearchQuery
    is_cut_short: bool = False


class _LaneKey(NamedTuple):
    game: str
    evaluator_id: int
    sha256: str  # new weights of an evaluator need a new cache
    settings: AnySettings
    sims_max: int


class EvaluatorSearchPool:
    """A lane: runs searches that share an evaluator, settings and a largest budget."""

    def __init__(self, first: SearchQuery, longest: int) -> None:
        """Create a lane for queries like `first`, with budgets up to `longest`, which is a key of SLOTS."""
        slots = SLOTS[longest]
        if first.game.board.cell_count > SMALL_CELLS:
            slots //= LARGE_SHARE
        settings = first.settings
        if isinstance(settings, GumbelSettings):
            settings = replace(settings, cache_entries=CACHED_SEARCHES * (longest + 1) * slots)
        self._search = create_search(first.game.board, first.game.variant.players, slots, settings)
        self.evaluator = first.net.evaluator
        self._running: dict[int, _PendingSearch] = {}  # by slot
        self.waiting: deque[_PendingSearch] = deque()
        self.used_s = 0.0  # virtual running time; the busy lane with the least goes next
        self.stepped_at = 0.0

    @property
    def is_busy(self) -> bool:
        """Whether the lane has a running or waiting search."""
        return bool(self._running or self.waiting)

    @property
    def is_full(self) -> bool:
        """Whether a further search would have to wait for a slot."""
        return len(self._running) + len(self.waiting) >= self._search.slots

    def step(self, clock: Callable[[], float]) -> FinishedSearches:
        """Evaluate one position of each running search."""
        search = self._search
        self._start_queued_searches()
        slots = np.fromiter(self._running, np.int64)
        positions = search.collect_positions(slots)
        if len(positions):
            search.feed_evaluation(self.evaluator.evaluate(positions))

        now = clock()
        overdue_slots = [slot for slot, pending in self._running.items() if pending.query.until <= now]
        if overdue_slots:
            for slot in set(overdue_slots) - set(search.finished(slots).tolist()):
                pending = self._running[slot]
                self._running[slot] = pending._replace(is_cut_short=pending.query.sims > 0)
            search.stop(np.array(overdue_slots))
        return [*self._pop_finished(search.finished(slots)), *self._drop_expired(now)]

    def cancel(self, number: int) -> None:
        """Drop the search of a request; no evaluation is pending between steps, so its slot can be reused at once."""
        self.waiting = deque(search for search in self.waiting if search.number != number)
        self._running = {slot: search for slot, search in self._running.items() if search.number != number}

    def _start_queued_searches(self) -> None:
        if not self.waiting:
            return
        free_slots = [slot for slot in range(self._search.slots) if slot not in self._running][: len(self.waiting)]
        if not free_slots:
            return

        new_searches = {slot: self.waiting.popleft() for slot in free_slots}
        states = np.stack([query.game.row for _, query, _ in new_searches.values()])
        budgets = np.array([query.sims for _, query, _ in new_searches.values()])
        seeds = np.ones(len(free_slots), np.int64)
        self._search.begin(np.array(free_slots), states, budgets, seeds, noise=False)
        for slot, (_, query, _) in new_searches.items():
            if query.root_logits is not None:
                self._search.restrict_root(slot, query.root_logits)
        self._running |= new_searches

    def _pop_finished(self, slots: IntArray) -> FinishedSearches:
        if not len(slots):
            return []
        roots = self._search.roots(slots)
        return [self._pop_result(roots, i, slot) for i, slot in enumerate(slots.tolist())]

    def _pop_result(self, roots: RootResults, i: int, slot: int) -> tuple[int, SearchResult]:
        number, query, is_cut_short = self._running.pop(slot)
        priors = self._search.prior(slot)
        branches = self._search.root_branches(slot)
        # A proof can add visits without using simulations, so cap the count at the budget.
        sims = min(query.sims, sum(branch.visits for branch in branches.values()))
        ids = roots.legal[i].tolist()
        values = roots.values[i].tolist()
        if query.variety_rng is None:
            decision = int(roots.best[i])
        else:
            decision = choose_varied_decision(self._search, slot, query.game.row, query.variety_rng, query.root_logits)
        return number, SearchResult(ids, priors, values, decision, branches, sims, is_cut_short)

    def _drop_expired(self, now: float) -> FinishedSearches:
        expired_searches: FinishedSearches = [(number, None) for number, query, _ in self.waiting if query.until <= now]
        if expired_searches:
            self.waiting = deque(search for search in self.waiting if search.query.until > now)
        return expired_searches


class SearchScheduler:
    """All lanes of a worker. The caller limits the number of queries."""

    def __init__(self, clock: Callable[[], float]) -> None:
        """Create a scheduler whose queries state their deadlines in the time of `clock`."""
        self._clock = clock
        self._lanes: dict[_LaneKey, EvaluatorSearchPool] = {}

    @property
    def is_busy(self) -> bool:
        """Whether `step` has something to do."""
        return any(lane.is_busy for lane in self._lanes.values())

    def uses_evaluator(self, evaluator: Evaluator) -> bool:
        """Whether a running or waiting search needs this evaluator."""
        return any(lane.is_busy and lane.evaluator is evaluator for lane in self._lanes.values())

    def enqueue_search(self, number: int, query: SearchQuery) -> None:
        """Queue a search for the request with this number."""
        lane = self._get_or_create_lane(query)
        is_shortened = lane.is_full and query.may_shorten and query.sims > SHORT_SIMS_MAX
        if is_shortened:
            query = replace(query, sims=SHORT_SIMS_MAX)
            lane = self._get_or_create_lane(query)
        if not lane.is_busy:
            # A lane that was idle starts at the lowest running time of the busy lanes, so it cannot save up time.
            lane.used_s = min((other.used_s for other in self._lanes.values() if other.is_busy), default=0.0)
        lane.waiting.append(_PendingSearch(number, query, is_shortened))

    def cancel(self, number: int) -> None:
        """Drop the queued or running search of a request, if it has one."""
        for lane in self._lanes.values():
            lane.cancel(number)

    def step(self) -> FinishedSearches:
        """Advance the busy lane that has had the least time, and return the searches that have ended."""
        busy_lanes = [lane for lane in self._lanes.values() if lane.is_busy]
        lane = min(busy_lanes, key=lambda lane: lane.used_s, default=None)
        finished_searches = []
        if lane is not None:
            started_at = self._clock()
            finished_searches = lane.step(self._clock)
            lane.stepped_at = self._clock()
            lane.used_s += lane.stepped_at - started_at
        self._free_idle_lanes()
        return finished_searches

    def _get_or_create_lane(self, query: SearchQuery) -> EvaluatorSearchPool:
        lane_sims_max = min(limit for limit in SLOTS if limit >= query.sims)
        net = query.net
        lane_key = _LaneKey(str(query.game.config_key), id(net.evaluator), net.sha256, query.settings, lane_sims_max)
        if lane_key not in self._lanes:
            self._lanes[lane_key] = EvaluatorSearchPool(query, lane_sims_max)
        return self._lanes[lane_key]

    def _free_idle_lanes(self) -> None:
        idle_lanes = [(lane.stepped_at, lane_key) for lane_key, lane in self._lanes.items() if not lane.is_busy]
        idle_lanes.sort(key=lambda entry: entry[0], reverse=True)  # times can be equal, and lane keys have no order
        for rank, (stepped_at, lane_key) in enumerate(idle_lanes):
            if rank >= IDLE_LANES_MAX or self._clock() - stepped_at > IDLE_S:
                del self._lanes[lane_key]
