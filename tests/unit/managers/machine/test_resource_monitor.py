"""Whether a machine is fit for work."""

import shutil
from collections import namedtuple
from pathlib import Path

import pytest

from managers.cluster.self_description import OwnMemberFields, build_join_command
from managers.machine.resource_monitor import ResourceMonitor, explain_low_memory
from ringrift_core.system.resources import UsableMemory
from tests.support.builders.settings import build_settings

Disk = namedtuple("Disk", "total used free")


@pytest.fixture
def machine(monkeypatch: pytest.MonkeyPatch):
    def of(disk_free: float, memory_free: float) -> ResourceMonitor:
        monkeypatch.setattr(shutil, "disk_usage", lambda _: Disk(100e9, 0, disk_free))
        monkeypatch.setattr(
            "managers.machine.resource_monitor.usable_memory", lambda: UsableMemory(64 * 10**9, int(memory_free))
        )
        return ResourceMonitor(build_settings(node={"disk_floor_gb": 2.0}), Path())

    return of


@pytest.mark.parametrize(
    ("disk_free", "memory_free", "unfit", "low"),
    [
        (2e9, 32e9, "", False),
        (
            1.99e9,
            32e9,
            "only 1,990 MB of disk space left, but jobs need 2 GB (node.disk_floor_gb): free some space",
            True,
        ),
        (0, 32e9, "only 0 MB of disk space left, but jobs need 2 GB (node.disk_floor_gb): free some space", True),
        (50e9, 1e9, "only 1.0 of 64.0 GB of memory free: stop other programs", False),
        (0, 0, "only 0 MB of disk space left, but jobs need 2 GB (node.disk_floor_gb): free some space", True),
    ],
)
def test_a_machine_without_disk_or_memory_is_unfit_and_says_why(machine, disk_free, memory_free, unfit, low):
    found = machine(disk_free, memory_free).measure()
    assert (found.pressure.summary if found.pressure else "", found.is_disk_low) == (unfit, low)
    assert (found.disk_free_bytes, found.memory_free_bytes) == (disk_free, memory_free)


def test_it_looks_at_the_disk_of_the_data_folder(tmp_path: Path):
    found = ResourceMonitor(build_settings(node={"disk_floor_gb": 0.0}), tmp_path).measure()
    assert 0 < found.disk_free_bytes <= found.disk_bytes
    assert not found.is_disk_low


@pytest.mark.parametrize(
    ("wanted", "memory", "disabled", "refused"),
    [(0, 1e9, False, False), (64, 64e9, False, False), (64, 63e9, False, True), (64, 63e9, True, False)],
)
def test_too_little_memory_is_refused_with_what_to_do(wanted, memory, disabled, refused):
    settings = build_settings(safety={"min_memory_gb": wanted}, node={"disable_local_tasks": disabled})
    reason = explain_low_memory(settings, int(memory))
    assert (reason is not None) is refused
    if reason:
        assert reason.startswith(
            "this machine has 63 GB of memory, but the profile local requires 64: use the local profile"
        )


@pytest.mark.parametrize(
    ("node", "cores"), [({}, 8), ({"cores": 12}, 12), ({"cores": 12, "disable_local_tasks": True}, 0)]
)
def test_a_node_offers_the_cores_that_it_may_use_unless_its_user_chooses(monkeypatch, tmp_path, node, cores):
    monkeypatch.setattr("managers.cluster.self_description.usable_cores", lambda: 8)
    monkeypatch.setattr(
        "managers.machine.resource_monitor.usable_memory", lambda: UsableMemory(2 * 10**9, 10**9, limited=True)
    )
    settings = build_settings(node=node)
    said = build_join_command(settings, ResourceMonitor(settings, tmp_path), OwnMemberFields(session=1))
    assert (said.cores, said.memory_bytes) == (cores, 2 * 10**9)
