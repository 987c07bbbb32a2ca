"""The speed reports of a rank."""

from ringrift_core.jobs.ddp import step_rate
from tests.support.system.module_clock import ModuleClock


def test_each_step_but_the_first_is_timed_once(monkeypatch):
    clock = ModuleClock(monkeypatch, step_rate)
    reports = []
    reporter = step_rate.StepRateReporter(lambda event, **values: reports.append((event, values)))
    for remaining, seconds in [(6, 30), (5, 0.5), (4, 0.25), (3, 0.5), (2, 0.5), (1, 2), (0, 0.5)]:
        clock.advance(seconds)
        reporter.after_step(remaining)
    assert reports == [
        ("speed", {"timed_steps": 3, "seconds": 1.25, "remaining_steps": 3}),
        ("speed", {"timed_steps": 2, "seconds": 2.5, "remaining_steps": 1}),
    ]
