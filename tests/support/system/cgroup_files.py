"""Files of control groups as a container sees them, in a folder that stands for `/`."""

from pathlib import Path

GB = 10**9
VERSION_2 = "30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate"


def write_cgroups(root: Path, files: dict[str, str], cgroup: str = "0::/", mounts: str = VERSION_2) -> Path:
    """Write the files below `sys/fs/cgroup` and what a process reads of its own groups; the folder."""
    written = {f"sys/fs/cgroup/{name}": text for name, text in files.items()}
    for name, text in {**written, "proc/self/cgroup": cgroup, "proc/self/mountinfo": mounts}.items():
        path = root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"{text}\n")
    return root
