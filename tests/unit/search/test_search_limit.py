"""Searches by time: a clock that only evaluations move shows how the time is used."""

import numpy as np
import pytest

from ringrift_core.game import GameBatch
from ringrift_core.players.heuristic_scoring import HeuristicEvaluator
from ringrift_core.search import search_limit
from ringrift_core.search.evaluator import Evaluation, Positions
from ringrift_core.search.factory import create_search
from ringrift_core.search.gumbel import GumbelSearch, GumbelSettings
from ringrift_core.search.search_limit import SearchLimit
from ringrift_core.search.settings import PuctSettings


class Clock:
    """Evaluates as the heuristic does; each position takes a hundredth of a second."""

    def __init__(self) -> None:
        self.now = 0.0

    def evaluate(self, positions: Positions) -> Evaluation:
        self.now += len(positions) / 100
        return HeuristicEvaluator().evaluate(positions)


@pytest.mark.parametrize(("seconds", "games"), [(0.05, 1), (1.0, 1), (10.0, 1), (1.0, 3)])
def test_a_search_by_time_uses_most_of_it_and_little_more(monkeypatch, seconds, games):
    clock = Clock()
    monkeypatch.setattr(search_limit, "perf_counter", lambda: clock.now)
    batch = GameBatch.start("hex8_2p", games)
    search = GumbelSearch(batch.board, 2, games, GumbelSettings())
    slots = np.arange(games)
    roots = SearchLimit(100_000, seconds).run_search(search, clock, slots, batch.states, slots + 1)
    made = int(roots.visits.sum()) // games
    assert clock.now <= max(1.2 * seconds, 0.01 * (search_limit.FIRST_SIMS + 1)) * games
    assert made >= max(search_limit.FIRST_SIMS, 100 * seconds / 2)


def test_a_search_by_time_has_a_largest_size(monkeypatch):
    clock = Clock()
    monkeypatch.setattr(search_limit, "perf_counter", lambda: clock.now)
    monkeypatch.setattr(search_limit, "CELLS_MAX", 61 * 100)
    batch = GameBatch.start("hex8_2p", 1)
    search = GumbelSearch(batch.board, 2, 1, GumbelSettings())
    for most, made in ((1_000, 100), (40, 40)):
        roots = SearchLimit(most, 60.0).run_search(search, clock, np.arange(1), batch.states, np.ones(1, np.int64))
        assert roots.visits.sum() == made


def test_a_search_without_simulations_evaluates_the_root():
    batch = GameBatch.start("hex8_2p", 2)
    search, clock = GumbelSearch(batch.board, 2, 2, GumbelSettings()), Clock()
    for seconds in (None, 1.0):
        roots = SearchLimit(0, seconds).run_search(search, clock, np.arange(2), batch.states, np.arange(2) + 1)
        assert roots.visits.sum() == 0


def test_version_2_keeps_its_time_when_the_cache_makes_the_first_searches_free(monkeypatch):
    clock = Clock()
    monkeypatch.setattr(search_limit, "perf_counter", lambda: clock.now)
    batch, slots = GameBatch.start("hex8_2p", 1), np.arange(1)
    search = create_search(batch.board, 2, 1, PuctSettings())
    for repeat in range(1, 4):
        roots = SearchLimit(100_000, 2.0).run_search(search, clock, slots, batch.states, slots + 1)
        assert clock.now <= 2.05 * repeat
        assert roots.distinct[0] > 50
