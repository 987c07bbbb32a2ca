"""A process that sees what a container shows it: limits in the files of control groups, a small /dev/shm.

    python -m tests.support.system.fake_container KIND ARGUMENTS

runs Python with the arguments in a mount namespace of its own, as one of KINDS. The process keeps its id.
"""

import os
import subprocess
import sys
from functools import cache
from pathlib import Path

from tests.forkserver.prepared import join_namespaces, run_python_program

GROUPS = Path("/sys/fs/cgroup")
MEMORY_BYTES = 2 << 30
USED_BYTES = 1_900_000_000
VERSION_2 = {"cpu.max": "100000 100000", "memory.max": f"{MEMORY_BYTES}", "memory.current": f"{USED_BYTES}"}
KINDS: dict[str, dict[str, str]] = {
    "version-2": VERSION_2,
    "version-1": {
        "cpu/cpu.cfs_quota_us": "100000",
        "cpu/cpu.cfs_period_us": "100000",
        "memory/memory.limit_in_bytes": f"{MEMORY_BYTES}",
        "memory/memory.usage_in_bytes": f"{USED_BYTES}",
    },
    "parent": {  # the group of the process itself has no limit
        **{f"pod/{name}": text for name, text in VERSION_2.items()},
        "pod/main/cpu.max": "max 100000",
        "pod/main/memory.max": "max",
    },
}
OWN = "0::/pod/main\n"  # what /proc/PID/cgroup says in the last of them


@cache
def unshare_error() -> str:
    """Why this user gets no mount namespace here; "" when it does."""
    try:
        done = subprocess.run(
            [*_unshare_command(), "mount", "-t", "tmpfs", "none", str(GROUPS)], capture_output=True, check=False
        )
    except OSError as error:
        return f"{error}"
    return done.stderr.decode(errors="replace").strip()


def require_mount_namespace() -> None:
    """Skip a test where there are no mount namespaces; on a CI machine, which is to have them, fail."""
    import pytest  # the process in the container does without

    if reason := unshare_error():
        (pytest.fail if os.environ.get("CI") == "true" else pytest.skip)(f"no mount namespace for this user: {reason}")


def _unshare_command() -> list[str]:
    return ["unshare", "--mount", *(() if os.geteuid() == 0 else ("--map-root-user",))]


def _mount(*arguments: str) -> None:
    subprocess.run(["mount", *arguments], check=True)


def _mount_fake_cgroups(kind: str) -> None:
    """Hide the real files; nothing outside the namespace changes."""
    _mount("-t", "tmpfs", "none", str(GROUPS))
    _mount("-t", "tmpfs", "-o", "size=1m", "none", "/dev/shm")
    for name, text in KINDS[kind].items():
        path = GROUPS / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"{text}\n")
    if kind == "parent":
        own = GROUPS / "own"
        own.write_text(OWN)
        _mount("--bind", str(own), f"/proc/{os.getpid()}/cgroup")


if __name__ == "__main__":
    kind, *arguments = sys.argv[1:]
    join_namespaces(_unshare_command())
    _mount_fake_cgroups(kind)
    run_python_program([sys.executable, *arguments])
