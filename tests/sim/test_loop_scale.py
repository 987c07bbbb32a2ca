"""The loop sets itself, from a laptop to a thousand GPUs: nets keep coming and grow, and every row is learned from.

The law is the steep one, under which larger nets are worth their cost.
"""

from functools import cache
from itertools import pairwise

import pytest

from tests.property import SCALE
from tests.sim.cluster.simulator import ClusterSim
from tests.sim.scale import GAME, HOUR_S, LastHourStats, last_hour, plan_of

HOURS = 3 if SCALE == 1 else 24


@cache
def simulation(gpus: int, size: str, machines: int | str) -> tuple[ClusterSim, list[LastHourStats]]:
    """A cluster that the tests share, and the hours that it has run so far."""
    return ClusterSim(plan_of(gpus, size, machines, law="steep")), []


def after(gpus: int, hours: int, size: str = "auto", machines: int | str = "auto") -> LastHourStats:
    sim, history = simulation(gpus, size, machines)
    while len(history) < hours:
        history.append(last_hour(sim, gpus))
    return history[hours - 1]


def grown_after_s(gpus: int, size: str, machines: int | str = "auto") -> float:
    """From the first net to the first of a size. Elo would not do, because it soon nears the limit of each size."""
    after(gpus, HOURS, machines=machines)
    nets = simulation(gpus, "auto", machines)[0].state.learner(GAME).nets.values()
    return min(net.at for net in nets if net.arch == size) - min(net.at for net in nets)


@pytest.mark.parametrize(("gpus", "least"), [(0, 1), (1, 1), (10, 1), (100, 1), (1000, 0.5)])
def test_nets_keep_coming_rows_are_used_and_gpus_are_busy(gpus, least):
    found = after(gpus, HOURS)
    assert found.longest_without_net_s <= 600
    assert least <= found.samples_per_row <= 4
    assert found.commands_per_s <= 2
    assert gpus == 0 or found.lost <= 0.03


@pytest.mark.parametrize(("few", "many"), list(pairwise((0, 1, 10, 100, 1000))))
def test_ten_times_the_machines_make_a_stronger_net(few, many):
    hours = min(HOURS, 3) if few >= 10 else HOURS  # within a day, both reach the limit of the largest size
    assert after(few, hours).elo < after(many, hours).elo
    assert after(few, HOURS).elo <= after(many, HOURS).elo


def test_a_thousand_gpus_have_a_larger_net_sooner_than_a_hundred():
    assert grown_after_s(1000, "base") < 0.9 * grown_after_s(100, "base")


def test_a_loop_without_rivals_and_early_contests_is_left_behind():
    assert grown_after_s(10, "small") < 0.9 * grown_after_s(10, "small", machines=1)


def test_a_size_that_never_changes_is_left_behind():
    assert after(1, HOURS, "nano").elo < after(1, HOURS).elo - 100


def test_a_search_is_kept_for_long():
    """What was chosen changes the speeds by which it was chosen; this must not lead to another choice each time."""
    after(10, 3)
    sim, _ = simulation(10, "auto", "auto")
    third_hour = [body for t, command, _ in sim.history if t // HOUR_S == 2 and (body := command.body).kind == "cancel"]
    ended = [body.reason for body in third_hour]
    assert ended
    assert not [reason for reason in ended if "simulations now" in reason]
