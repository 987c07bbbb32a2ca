"""How lanes share time, slots and memory."""

from types import SimpleNamespace
from weakref import ref

import pytest

from ringrift_core.game import Game
from ringrift_core.players.factory import NamedEvaluator
from ringrift_core.search.evaluator import UniformEvaluator
from ringrift_core.serving import search_scheduler
from ringrift_core.serving.search_scheduler import SearchQuery, SearchScheduler


class TimedEvaluator(UniformEvaluator):
    def __init__(self, clock, call_s):
        self.clock = clock
        self.call_s = call_s
        self.batches = []

    def evaluate(self, positions):
        self.clock.now += self.call_s
        self.batches.append(len(positions))
        return super().evaluate(positions)


@pytest.fixture
def clock():
    return SimpleNamespace(now=1000.0)


@pytest.fixture
def scheduler(clock, monkeypatch):
    monkeypatch.setattr(search_scheduler, "SLOTS", {32: 1})
    return SearchScheduler(lambda: clock.now)


def query(evaluator, sims=32, until=1e9):
    return SearchQuery(Game.start("hex8_2p"), NamedEvaluator("net", "a" * 64, evaluator, 1), sims, until)


def test_lanes_get_equal_time_and_a_late_one_gets_no_credit(scheduler, clock):
    slow = TimedEvaluator(clock, 4)
    fast = TimedEvaluator(clock, 1)
    scheduler.enqueue_search(1, query(slow))
    for _ in range(3):
        scheduler.step()
    scheduler.enqueue_search(2, query(fast))
    for _ in range(10):
        scheduler.step()
    assert (len(slow.batches), len(fast.batches)) == (3 + 2, 8)


def test_only_the_waiting_search_whose_deadline_has_passed_is_dropped(scheduler, clock):
    evaluator = TimedEvaluator(clock, 1)
    for number, until in enumerate((1e9, clock.now, 1e9)):
        scheduler.enqueue_search(number, query(evaluator, 2, until))
    results = [result for _ in range(10) for result in scheduler.step()]
    assert [(number, result and result.sims) for number, result in results] == [(1, None), (0, 2), (2, 2)]
    assert not scheduler.is_busy


def test_idle_lanes_release_their_nets_when_there_are_too_many_or_after_a_while(scheduler, clock, monkeypatch):
    monkeypatch.setattr(search_scheduler, "IDLE_LANES_MAX", 1)

    def search_with_a_new_net():
        evaluator = TimedEvaluator(clock, 1)
        scheduler.enqueue_search(1, query(evaluator, 0))
        assert scheduler.uses_evaluator(evaluator)
        assert not scheduler.uses_evaluator(UniformEvaluator())
        assert scheduler.step()
        assert not scheduler.uses_evaluator(evaluator)
        return ref(evaluator)

    older = search_with_a_new_net()
    newer = search_with_a_new_net()
    assert older() is None
    assert newer() is not None
    clock.now += search_scheduler.IDLE_S + 1
    scheduler.step()
    assert newer() is None
