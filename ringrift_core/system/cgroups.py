"""Reads the CPU and memory limits that control groups (cgroups, version 1 and 2) set for this process.

Containers, systemd units and batch systems limit processes by groups. Groups are nested like folders, and a limit also
applies to all groups below it. So every group is read, from the one of this process up to the root that it can see.
The two versions name their files differently and one machine may use both, so each folder is searched for both.

`cgroup_folders` and `parse_cgroup` are pure; `read_cgroups` reads the files.
"""

import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path, PurePosixPath

FS_ROOT = Path("/")
CONTROLLERS = frozenset({"cpu", "cpuacct", "cpuset", "memory"})
FILES = (
    "cpu.max", "cpu.stat", "cpuset.cpus.effective", "memory.max", "memory.current", "memory.stat",
    "cpu.cfs_quota_us", "cpu.cfs_period_us", "cpuacct.usage", "cpuset.effective_cpus", "memory.limit_in_bytes",
    "memory.usage_in_bytes", "memory.events", "memory.oom_control",
)  # fmt: skip
RECLAIMABLE = {  # fields of memory.stat for memory that the kernel can reclaim, by the usage file of each version
    "memory.current": ("active_file", "inactive_file", "slab_reclaimable"),
    "memory.usage_in_bytes": ("total_active_file", "total_inactive_file"),
}


@dataclass(frozen=True, slots=True)
class CgroupMount:
    """A mounted hierarchy of groups."""

    folder: str
    top: str = "/"  # the group whose files are in `folder`
    controllers: frozenset[str] = frozenset()  # version 1 only; version 2 has one hierarchy for all controllers


# Searched in addition: sandboxes may provide these folders without listing a mount of type cgroup.
DEFAULT_MOUNTS = (
    CgroupMount("/sys/fs/cgroup"),
    *(CgroupMount(f"/sys/fs/cgroup/{name}", "/", frozenset({name})) for name in ("cpu", "cpuset", "memory")),
)


@dataclass(frozen=True, slots=True)
class CgroupStats:
    """Limits and usage of one group; None: no limit, or not known."""

    quota_cores: float | None = None  # quota in CPU seconds per second
    cpus: int | None = None  # number of CPUs that its processes may run on
    cpu_used_s: float | None = None  # total since the group was created
    cpu_throttled_s: float | None = None  # total time for which the quota stopped runnable processes
    memory_bytes: int | None = None
    memory_used_bytes: int = 0  # without memory that the kernel can reclaim
    oom_kills: int | None = None  # processes that the kernel has ended because memory ran out


def read_cgroups(root: Path = FS_ROOT) -> list[CgroupStats]:
    """The group of this process and all groups above it, in each hierarchy; empty on systems without groups."""
    root_prefix = "" if root == FS_ROOT else str(root)
    mountinfo, cgroup = (read_kernel_file(f"{root_prefix}/proc/self/{name}") for name in ("mountinfo", "cgroup"))
    groups = (_read_cgroup_files(f"{root_prefix}{folder}") for folder in cgroup_folders(mountinfo, cgroup))
    return [parse_cgroup(files) for files in groups if files]


@lru_cache(maxsize=4)  # a node calls this every second, and seldom moves between groups
def cgroup_folders(mountinfo: str, cgroup: str) -> tuple[str, ...]:
    """Folders of a process's groups, from the contents of /proc/PID/mountinfo and /proc/PID/cgroup."""
    paths = dict[str, str]()  # by controller; "" stands for version 2
    for line in cgroup.splitlines():
        match line.split(":", 2):
            case [_, controllers, path]:
                paths |= dict.fromkeys(controllers.split(","), path)

    # List the process's own group and its ancestors under each mount. The dict removes duplicates in order.
    folders = dict[str, None]()
    for mount in (*_parse_mounts(mountinfo), *DEFAULT_MOUNTS):
        group_path = next((paths[name] for name in mount.controllers or {""} if name in paths), "/")
        parts = _path_below_mount(group_path, mount.top)
        folders |= dict.fromkeys("/".join((mount.folder, *parts[:depth])) for depth in range(len(parts), -1, -1))
    return tuple(folders)


def parse_cgroup(contents: Mapping[str, str]) -> CgroupStats:
    """Parse a group from the contents of its files, by file name; any of them may be missing."""
    files = {**dict.fromkeys(FILES, ""), **contents}

    quota, period = [*files["cpu.max"].split(), "", ""][:2]
    quota_us = _parse_limit(quota) or _parse_limit(files["cpu.cfs_quota_us"])
    period_us = _parse_limit(period) or _parse_limit(files["cpu.cfs_period_us"])
    cpu_counters = _parse_counters(files["cpu.stat"])
    used_us = cpu_counters.get("usage_usec")
    used_ns = _parse_limit(files["cpuacct.usage"])
    throttled_us = cpu_counters.get("throttled_usec")
    throttled_ns = cpu_counters.get("throttled_time")

    memory_counters = _parse_counters(files["memory.stat"])
    limits = [
        _parse_limit(files["memory.max"]),
        _parse_limit(files["memory.limit_in_bytes"]),
        memory_counters.get("hierarchical_memory_limit"),  # version 1: includes ancestors that a container cannot see
    ]
    usages = (
        current - sum(memory_counters.get(kind, 0) for kind in kinds)
        for name, kinds in RECLAIMABLE.items()
        if (current := _parse_limit(files[name])) is not None
    )

    return CgroupStats(
        quota_cores=quota_us / period_us if quota_us and period_us else None,
        cpus=_count_cpus_in_list(files["cpuset.cpus.effective"] or files["cpuset.effective_cpus"]),
        cpu_used_s=_to_seconds(used_us, used_ns),
        cpu_throttled_s=_to_seconds(throttled_us, throttled_ns),
        memory_bytes=min((limit for limit in limits if limit is not None), default=None),
        memory_used_bytes=max(0, next(usages, 0)),
        oom_kills=_parse_counters(files["memory.events"] or files["memory.oom_control"]).get("oom_kill"),
    )


def _parse_mounts(mountinfo: str) -> Iterator[CgroupMount]:
    for line in mountinfo.splitlines():
        mount_part, _, kind = line.partition(" - ")
        match mount_part.split(), kind.split():
            case [_, _, _, top, folder, *_], ["cgroup2", *_]:
                yield CgroupMount(folder, top)
            case [_, _, _, top, folder, *_], ["cgroup", _, options] if names := CONTROLLERS & {*options.split(",")}:
                yield CgroupMount(folder, top, names)


def _path_below_mount(path: str, top: str) -> tuple[str, ...]:
    """The names of the groups from a mount down to a group; empty where the group is not below the mount."""
    group = PurePosixPath(path)
    return group.relative_to(top).parts if group.is_relative_to(top) and ".." not in group.parts else ()


def _count_cpus_in_list(text: str) -> int | None:
    """The number of CPUs in a list such as 0-3,8; None when the text is not such a list."""
    count = 0
    for part in text.strip().split(","):
        first, _, last = part.partition("-")
        low = _parse_limit(first)
        high = _parse_limit(last or first)
        if low is None or high is None:
            return None
        count += high - low + 1
    return count


def _parse_counters(text: str) -> dict[str, int]:
    rows = (line.split() for line in text.splitlines())
    return {row[0]: int(row[1]) for row in rows if len(row) == 2 and row[1].isdecimal()}


def _to_seconds(microseconds: int | None, nanoseconds: int | None) -> float | None:
    """A time that version 2 gives in microseconds and version 1 in nanoseconds."""
    if microseconds is not None:
        return microseconds / 1e6
    return None if nanoseconds is None else nanoseconds / 1e9


def _parse_limit(text: str) -> int | None:
    """Parse a count. Return None for `max`, -1 and an empty text, which all mean no limit."""
    text = text.strip()
    return int(text) if text.isdecimal() else None


def _read_cgroup_files(folder: str) -> dict[str, str]:
    try:
        return {name: read_kernel_file(f"{folder}/{name}") for name in {*os.listdir(folder)}.intersection(FILES)}
    except OSError:
        return {}


def read_kernel_file(path: Path | str) -> str:
    """Read a kernel file, or return "" on errors. Avoids file objects, because a node reads many every second."""
    try:
        file = os.open(path, os.O_RDONLY)
    except OSError:
        return ""
    try:
        parts = iter(lambda: os.read(file, 1 << 16), b"")
        return b"".join(parts).decode(errors="replace")
    except OSError:
        return ""
    finally:
        os.close(file)
