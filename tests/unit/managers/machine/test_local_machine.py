"""The conditions of a machine, and how they travel in a heartbeat."""

import pytest

from managers.cluster.hardware_reports import MachineCondition
from managers.machine.local_machine import LocalMachine
from managers.machine.node_pause import NodePause
from managers.machine.resource_monitor import ResourceSnapshot
from managers.runtime.condition import Condition

FILLING = Condition(type="DiskFilling", message="filling", since=100)
REFUSING = Condition(type="NetworkDegraded", message="refusing")


@pytest.mark.parametrize(("reason", "conditions"), [("", (FILLING, REFUSING)), ("DiskPressure", (REFUSING,))])
def test_a_full_disk_is_no_longer_forecast_to_fill(reason, conditions):
    machine = LocalMachine(
        NodePause(float), ResourceSnapshot(1, 1, 1, 1, 0, 0, 0, unfit_reason=reason), (FILLING, REFUSING)
    )
    assert (machine.conditions, machine.unfit_reason) == (conditions, reason)


@pytest.mark.parametrize(("condition", "since"), [(FILLING, 970), (REFUSING, 1000)])
def test_a_condition_keeps_its_age_between_different_clocks(condition, since):
    assert MachineCondition.from_condition(condition, now=130).to_condition(now=1000).since == since


def test_a_pause_is_for_the_owner_only_while_it_lasts_and_the_machine_is_not_reclaimed():
    pause = NodePause(lambda: 100)
    assert not pause.is_paused_for_owner
    pause.load({"paused": 200})
    assert pause.is_paused_for_owner
    pause.mark_preempted()
    assert not pause.is_paused_for_owner
