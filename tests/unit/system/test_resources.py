"""The cores and the memory that a process may use, on machines and in containers of all kinds."""

import os
from collections import namedtuple
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil
import pytest

from ringrift_core.commands.train import default_threads
from ringrift_core.system.resources import (
    CpuUtilizationMeter,
    UsableMemory,
    oom_kill_count,
    usable_cores,
    usable_memory,
)
from tests.support.system.cgroup_files import GB, write_cgroups

Machine = namedtuple("Machine", "total available")
Times = namedtuple("Times", "user system idle iowait")
POD = "0::/kubepods/pod1/main"
NONE = "9223372036854771712"  # how version 1 writes that there is no limit
DOCKER_1 = """\
22 20 0:20 /docker/ab /sys/fs/cgroup/cpu,cpuacct ro,nosuid - cgroup cgroup rw,cpu,cpuacct
23 20 0:21 /docker/ab /sys/fs/cgroup/memory ro,nosuid - cgroup cgroup rw,memory
24 20 0:22 /docker/ab /sys/fs/cgroup/systemd ro,nosuid - cgroup cgroup rw,xattr,name=systemd"""
IN_DOCKER_1 = "4:memory:/docker/ab\n3:cpu,cpuacct:/docker/ab\n1:name=systemd:/docker/ab"
HYBRID = """\
33 32 0:33 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu
36 32 0:36 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory
42 32 0:42 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw"""


@pytest.fixture(autouse=True)
def big_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    """128 CPUs and 512 GB, 400 of them free."""
    monkeypatch.setattr(os, "sched_getaffinity", lambda _process: set(range(128)), raising=False)
    monkeypatch.setattr(psutil, "virtual_memory", lambda: Machine(512 * GB, 400 * GB))


def test_a_process_that_is_bound_to_some_cores_uses_no_others(monkeypatch: pytest.MonkeyPatch, tmp_path: Path):
    monkeypatch.setattr(os, "sched_getaffinity", lambda _process: {0, 1, 5, 7}, raising=False)
    assert usable_cores(tmp_path) == 4


def test_without_groups_the_machine_is_usable(monkeypatch: pytest.MonkeyPatch, tmp_path: Path):
    monkeypatch.delattr(os, "sched_getaffinity", raising=False)
    monkeypatch.setattr(os, "cpu_count", lambda: 6)
    assert (usable_cores(tmp_path), usable_memory(tmp_path)) == (6, UsableMemory(512 * GB, 400 * GB))
    monkeypatch.setattr(os, "cpu_count", lambda: None)
    assert usable_cores(tmp_path) == 1


def test_threads_of_training_follow_the_usable_cores(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("ringrift_core.commands.train.usable_cores", lambda: 4)
    assert (default_threads(1), default_threads(2)) == (2, 1)


@pytest.mark.parametrize(
    ("files", "cgroup", "mounts", "cores"),
    [
        ({"cpu.max": "800000 100000"}, "0::/", None, 8),
        ({"cpu.max": "max 100000"}, "0::/", None, 128),
        ({"cpu.max": "250000 100000"}, "0::/", None, 2),  # what is left over serves the node itself
        ({"cpu.max": "50000 100000"}, "0::/", None, 1),
        ({"cpu.max": "nonsense"}, "0::/", None, 128),
        ({"cpuset.cpus.effective": "0-3,8,10-11"}, "0::/", None, 7),
        ({"cpuset.cpus.effective": ""}, "0::/", None, 128),
        ({"kubepods/pod1/main/cpu.max": "max 100000", "kubepods/pod1/cpu.max": "400000 100000"}, POD, None, 4),
        ({"kubepods/pod1/main/cpu.max": "200000 100000", "kubepods/cpu.max": "400000 100000"}, POD, None, 2),
        ({"kubepods/pod2/cpu.max": "100000 100000"}, POD, None, 128),  # a limit of others
        ({"cpu.max": "300000 100000"}, "0::/../other", None, 3),  # outside of what the mount shows
        ({"cpu/cpu.cfs_quota_us": "300000", "cpu/cpu.cfs_period_us": "100000"}, "3:cpu:/", HYBRID, 3),
        ({"cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "100000"}, "3:cpu:/\n0::/", HYBRID, 128),
        (
            {"cpu,cpuacct/cpu.cfs_quota_us": "600000", "cpu,cpuacct/cpu.cfs_period_us": "100000"},
            IN_DOCKER_1, DOCKER_1, 6,
        ),
        (  # a group of its name in another hierarchy
            {"cpu/a/cpu.cfs_quota_us": "100000", "cpu/a/cpu.cfs_period_us": "100000"},
            "4:memory:/a\n3:cpu:/", HYBRID, 128,
        ),
    ],
)  # fmt: skip
def test_the_smallest_quota_or_set_of_cpus_counts(tmp_path: Path, files, cgroup, mounts, cores):
    assert usable_cores(write_cgroups(tmp_path, files, cgroup, **({"mounts": mounts} if mounts else {}))) == cores


@pytest.mark.parametrize(
    ("files", "cgroup", "mounts", "total", "free"),
    [
        ({"memory.max": f"{2 * GB}", "memory.current": "1900000000"}, "0::/", None, 2, 0.1),
        ({"memory.max": "max", "memory.current": f"{GB}"}, "0::/", None, 512, 400),
        ({"memory.max": f"{GB}"}, "0::/", None, 1, 1),
        ({"memory.max": f"{GB}", "memory.current": f"{2 * GB}"}, "0::/", None, 1, 0),
        (
            {
                "memory.max": f"{8 * GB}", "memory.current": f"{7 * GB}",
                "memory.stat": f"anon {GB}\nfile {6 * GB}\nactive_file {2 * GB}\ninactive_file {3 * GB}\nshmem {GB}",
            },
            "0::/", None, 8, 6,
        ),
        (  # its own group has less free than the one above has
            {
                "kubepods/pod1/main/memory.max": f"{3 * GB}", "kubepods/pod1/main/memory.current": f"{2 * GB}",
                "kubepods/pod1/memory.max": f"{4 * GB}", "kubepods/pod1/memory.current": f"{2 * GB}",
            },
            POD, None, 3, 1,
        ),
        (  # others have used up what the group above has
            {
                "kubepods/pod1/main/memory.max": f"{3 * GB}", "kubepods/pod1/main/memory.current": "0",
                "kubepods/pod1/memory.max": f"{4 * GB}", "kubepods/pod1/memory.current": f"{4 * GB}",
            },
            POD, None, 3, 0,
        ),
        (
            {
                "memory/memory.limit_in_bytes": f"{4 * GB}", "memory/memory.usage_in_bytes": f"{3 * GB}",
                "memory/memory.stat": f"inactive_file 7\ntotal_inactive_file {GB}\ntotal_active_file {GB}",
            },
            IN_DOCKER_1, DOCKER_1, 4, 3,
        ),
        (
            {"memory/memory.limit_in_bytes": NONE, "memory/memory.usage_in_bytes": f"{GB}"},
            IN_DOCKER_1, DOCKER_1, 512, 400,
        ),
        (  # a limit above what the container sees
            {
                "memory/memory.limit_in_bytes": NONE, "memory/memory.usage_in_bytes": f"{GB}",
                "memory/memory.stat": f"hierarchical_memory_limit {16 * GB}",
            },
            IN_DOCKER_1, DOCKER_1, 16, 15,
        ),
    ],
)  # fmt: skip
def test_the_least_memory_that_a_group_leaves_counts(tmp_path: Path, files, cgroup, mounts, total, free):
    found = usable_memory(write_cgroups(tmp_path, files, cgroup, **({"mounts": mounts} if mounts else {})))
    assert (found.total_bytes, found.free_bytes, found.limited) == (total * GB, free * GB, total < 512)


def test_files_that_cannot_be_read_limit_nothing(tmp_path: Path):
    root = write_cgroups(tmp_path, {"memory.max": "1", "cpu.max": "1 1"}, cgroup="what\nis\nthis", mounts="no - mount")
    for name in ("memory.max", "cpu.max"):
        (root / "sys/fs/cgroup" / name).write_bytes(b"\xff\xfe")
    (root / "sys/fs/cgroup/cpuset.cpus.effective").mkdir()
    assert (usable_cores(root), usable_memory(root).limited) == (128, False)


# ---- how busy they are ----


def test_the_share_of_a_quota_is_measured(tmp_path: Path):
    times = iter((0.0, 10.0, 10.01, 20.0))
    meter = CpuUtilizationMeter(lambda: next(times), tmp_path)
    found = []
    for used_us in (5_000_000, 20_000_000, 30_000_000, 80_000_000):
        write_cgroups(tmp_path, {"cpu.max": "200000 100000", "cpu.stat": f"usage_usec {used_us}\nuser_usec 1"})
        found.append(meter.busy_percent())
    assert found == [0.0, 75.0, 75.0, 100.0]  # the third call comes too soon after the second to say anything


def test_version_1_may_count_in_another_hierarchy_than_it_limits(tmp_path: Path):
    times = iter((0.0, 10.0))
    meter, found = CpuUtilizationMeter(lambda: next(times), tmp_path), []
    mounts = f"{HYBRID}\n34 32 0:34 / /sys/fs/cgroup/cpuacct rw - cgroup cgroup rw,cpuacct"
    for used_ns in (0, 10 * 10**9):
        files = {
            "cpu/cpu.cfs_quota_us": "400000",
            "cpu/cpu.cfs_period_us": "100000",
            "cpuacct/cpuacct.usage": f"{used_ns}",
        }
        write_cgroups(tmp_path, files, "2:cpuacct:/\n1:cpu:/", mounts)
        found.append(meter.busy_percent())
    assert found == [0.0, 25.0]


def test_two_groups_may_have_the_same_quota(tmp_path: Path):
    times = iter((0.0, 10.0))
    meter, found = CpuUtilizationMeter(lambda: next(times), tmp_path), []
    for used_us in (0, 5_000_000):
        files = {"pod/cpu.max": "100000 100000", "cpu.max": "100000 100000", "cpu.stat": f"usage_usec {used_us}"}
        write_cgroups(tmp_path, files, "0::/pod")
        found.append(meter.busy_percent())
    assert found == [0.0, 50.0]


def test_only_the_cpus_of_this_process_are_measured_from_whichever_thread(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
):
    monkeypatch.setattr(os, "sched_getaffinity", lambda _process: {1, 2}, raising=False)
    times = iter((0.0, 10.0, 20.0))
    meter, found = CpuUtilizationMeter(lambda: next(times), tmp_path), []
    for busy_s in (0.0, 5.0, 15.0):
        rows = [Times(0, 0, 20, 0), Times(busy_s, 0, 0, 7), Times(0, busy_s, 0, 0), Times(20, 0, 0, 0)]
        monkeypatch.setattr(psutil, "cpu_times", lambda percpu, rows=rows: rows)
        with ThreadPoolExecutor(1) as pool:
            found.append(pool.submit(meter.busy_percent).result())
    assert found == [0.0, 50.0, 100.0]


@pytest.mark.parametrize(
    ("files", "cgroup", "mounts", "count"),
    [
        ({"memory.events": "oom 5\noom_kill 2"}, "0::/", None, 2),
        ({"memory/memory.oom_control": "under_oom 0\noom_kill 1"}, IN_DOCKER_1, DOCKER_1, 1),
        ({"kubepods/pod1/main/memory.events": "oom_kill 0", "kubepods/memory.events": "oom_kill 3"}, POD, None, 0),
        ({"cpu.max": "max"}, "0::/", None, 7),  # the group at the top counts nothing
    ],
)
def test_what_the_kernel_has_ended_for_lack_of_memory_is_counted_where_this_process_is(
    tmp_path: Path, files, cgroup, mounts, count
):
    root = write_cgroups(tmp_path, files, cgroup, **({"mounts": mounts} if mounts else {}))
    (root / "proc/vmstat").write_text("pgfault 9\noom_kill 7\n")
    assert oom_kill_count(root) == count


def test_a_system_that_counts_none_has_none(tmp_path: Path):
    assert oom_kill_count(tmp_path) == 0
