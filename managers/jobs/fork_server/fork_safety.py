"""Checks whether a fork of this process would behave like a new process."""

import os
import sys
from pathlib import Path

import ringrift_core
from ringrift_core.errors import PreconditionError

SOURCE_FOLDER = Path(ringrift_core.__file__).parent
OWN_PROCESS = Path("/proc/self")
GPU_DEVICE_PREFIXES = ("/dev/nvidia", "/dev/dxg")  # the second is the GPU under WSL


def stamp_installed_code(source_folder: Path = SOURCE_FOLDER) -> dict[Path, tuple[int, ...]]:
    """Return a value that changes when a source file of jobs is edited, or any package is installed or removed."""
    paths = list(source_folder.rglob("*.py"))
    for folder in sys.path:
        paths += Path(folder).glob("*.dist-info")
    statuses = {path: path.stat() for path in paths}
    return {path: (status.st_ino, status.st_size, status.st_mtime_ns) for path, status in statuses.items()}


def require_forkable(process_folder: Path = OWN_PROCESS) -> None:
    """Raise PreconditionError if the process has threads or has opened a GPU, since neither survives a fork."""
    if len(os.listdir(process_folder / "task")) > 1:
        raise PreconditionError("an imported library has started a thread")
    for descriptor in (process_folder / "fd").iterdir():
        if os.path.realpath(descriptor).startswith(GPU_DEVICE_PREFIXES):
            raise PreconditionError("an imported library has opened a GPU")
