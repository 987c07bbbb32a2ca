"""The loop sets itself, from a laptop to a thousand GPUs: nets keep coming and grow, and every row is learned from."""

from functools import cache
from itertools import pairwise

import pytest

from tests.property import SCALE
from tests.sim.loop import Loop
from tests.sim.scale import HOUR_S, LastHour, last_hour, plan_of

HOURS = 3 if SCALE == 1 else 24


@cache
def after(gpus: int, hours: int, size: str = "auto", machines: int | str = "auto") -> LastHour:
    sim = Loop(plan_of(gpus, size, machines))
    sim.run((hours - 1) * HOUR_S)
    return last_hour(sim, gpus)


@pytest.mark.parametrize(("gpus", "least"), [(0, 1), (1, 1), (10, 1), (100, 1), (1000, 0.5)])
def test_nets_keep_coming_rows_are_used_and_gpus_are_busy(gpus, least):
    found = after(gpus, HOURS)
    assert found.longest_without_net_s <= 600
    assert least <= found.samples_per_row <= 4
    assert found.commands_per_s <= 2
    assert gpus == 0 or found.lost <= 0.03


@pytest.mark.parametrize(("few", "many"), list(pairwise((0, 1, 10, 100, 1000))))
def test_ten_times_the_machines_make_a_stronger_net(few, many):
    hours = min(HOURS, 10) if few == 100 else HOURS  # within a day, both reach the limit of the largest size
    assert after(few, hours).elo < after(many, hours).elo
    assert after(few, HOURS).elo <= after(many, HOURS).elo


def test_a_thousand_gpus_have_a_larger_net_sooner_than_a_hundred():
    """Both later reach the limit of a size, where chance could put their strengths in order."""
    assert after(100, 3).elo + 100 < after(1000, 3).elo


def test_training_on_one_machine_is_left_behind():
    assert after(10, HOURS, machines=1).elo + 100 < after(10, HOURS).elo


def test_a_size_that_never_changes_is_left_behind():
    assert after(1, HOURS, "nano").elo < after(1, HOURS).elo - 100


def test_a_search_is_kept_for_long():
    """What was chosen changes the speeds by which it was chosen; this must not lead to another choice each time."""
    sim = Loop(plan_of(10))
    sim.run(2 * HOUR_S)
    began = sim.now()
    sim.run(HOUR_S)
    ended = [job.reason for job in sim.state.jobs.finished.values() if (job.ended_at or 0) >= began]
    assert not [reason for reason in ended if "simulations now" in reason]
