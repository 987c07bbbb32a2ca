"""The conditions of a machine."""

import pytest

from managers.machine.local_machine import LocalMachine
from managers.machine.node_pause import NodePause
from managers.machine.resource_monitor import ResourceSnapshot
from managers.runtime.condition import Condition

FILLING = Condition(type="DiskFilling", message="filling", since=100)
REFUSING = Condition(type="NetworkDegraded", message="refusing")
FULL = Condition(type="NodeUnschedulable", reason="DiskPressure", message="full")


@pytest.mark.parametrize(("pressure", "conditions"), [(None, (FILLING, REFUSING)), (FULL, (FULL, REFUSING))])
def test_a_full_disk_is_no_longer_forecast_to_fill(pressure, conditions):
    resources = ResourceSnapshot(1, 1, 1, 1, 0, 0, 0, conditions=(pressure,) if pressure else ())
    machine = LocalMachine(NodePause(float), resources, (FILLING, REFUSING))
    assert (machine.conditions, machine.unschedulable) == (conditions, pressure)


def test_a_pause_is_for_the_owner_only_while_it_lasts_and_the_machine_is_not_reclaimed():
    pause = NodePause(lambda: 100)
    assert not pause.is_paused_for_owner
    pause.load({"paused": 200})
    assert pause.is_paused_for_owner
    pause.mark_preempted()
    assert not pause.is_paused_for_owner
