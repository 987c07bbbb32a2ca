"""The loop sets itself, from a laptop to a thousand GPUs: nets keep coming, and every sample is learned from."""

from functools import cache
from itertools import groupby

import pytest

from tests.property import SCALE
from tests.sim.cluster.simulator import ClusterSim
from tests.sim.scale import HOUR_S, LastHourStats, last_hour, plan_of

HOURS = 2 if SCALE == 1 else 24


@cache
def simulation(gpus: int) -> tuple[ClusterSim, list[LastHourStats]]:
    """A cluster that the tests share, and the hours that it has run so far."""
    return ClusterSim(plan_of(gpus)), []


def after(gpus: int, hours: int) -> LastHourStats:
    sim, history = simulation(gpus)
    while len(history) < hours:
        history.append(last_hour(sim, gpus))
    return history[hours - 1]


@pytest.mark.parametrize(("gpus", "least"), [(0, 1), (1, 1), (10, 1), (100, 1), (1000, 0.5)])
def test_nets_keep_coming_rows_are_used_and_gpus_are_busy(gpus, least):
    found = after(gpus, HOURS)
    assert found.longest_without_net_s <= 600
    assert least <= found.samples_per_row <= 4
    assert found.commands_per_s <= 2
    assert gpus == 0 or found.lost <= 0.03


def test_a_search_is_kept_for_long():
    """What was chosen changes the speeds by which it was chosen; this must not lead to another choice each time."""
    after(10, 2)
    sim, _ = simulation(10)
    second_hour = [
        body for t, command, _ in sim.history if t // HOUR_S == 1 and (body := command.body).kind == "cancel"
    ]
    ended = [body.reason for body in second_hour]
    assert ended
    depths = [reason for reason, _ in groupby(reason for reason in ended if "simulations now" in reason)]
    assert len(depths) == len(set(depths)), "a net that grows changes the depth, but not back and forth"
