"""Unusual contents of the kernel's cgroup files."""

import pytest

from ringrift_core.system.cgroups import cgroup_folders, parse_cgroup


@pytest.mark.parametrize(
    ("files", "field", "expected"),
    [
        ({"cpu.cfs_quota_us": "50000"}, "quota_cores", None),
        ({"cpuset.effective_cpus": "2-4,8"}, "cpus", 4),
        ({"cpuset.effective_cpus": "x-4"}, "cpus", None),
        ({"cpuset.effective_cpus": "2-x"}, "cpus", None),
        ({"cpu.stat": "heading\nweight max\nusage_usec 2000000"}, "cpu_used_s", 2),
    ],
)
def test_incomplete_or_malformed_values_are_ignored(files, field, expected):
    assert getattr(parse_cgroup(files), field) == expected


@pytest.mark.parametrize(
    ("group", "expected"),
    [("/pod/job", ["/mount/job", "/mount"]), ("/other", ["/mount"]), ("/pod/../other", ["/mount"])],
)
@pytest.mark.parametrize(("kind", "controllers"), [("cgroup2 none rw", ""), ("cgroup none rw,cpu", "cpu")])
def test_only_groups_below_a_mount_are_looked_for_in_it(group, expected, kind, controllers):
    folders = cgroup_folders(f"1 0 0:1 /pod /mount rw - {kind}", f"0:{controllers}:{group}")
    assert [folder for folder in folders if folder.startswith("/mount")] == expected
