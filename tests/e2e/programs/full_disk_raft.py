"""`python -m tests.e2e.programs.full_disk_raft FD`: a raft process whose disk is full while the file FULL_DISK exists.

While the file HUNG_DISK is there, no fsync ends.
"""

import errno
import os
import sys
from pathlib import Path
from time import sleep

from managers.log.disk_io_layer import DiskFile
from p2p.consensus.__main__ import main

FULL_DISK, HUNG_DISK = "FULL_DISK", "HUNG_DISK"


def fill(flag: Path) -> None:
    """Let writes of this process do half of what they should, and fail, while a file is there."""
    write = DiskFile.write

    def failing(file: DiskFile, offset: int, content: bytes) -> None:
        if flag.exists():
            write(file, offset, content[: len(content) // 2])
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        write(file, offset, content)

    setattr(DiskFile, "write", failing)  # noqa: B010 - mypy refuses to assign to a method


def hang(flag: Path) -> None:
    """Let each fsync of this process wait while a file is there."""
    sync = DiskFile.sync

    def hanging(file: DiskFile) -> None:
        while flag.exists():
            sleep(0.1)
        sync(file)

    setattr(DiskFile, "sync", hanging)  # noqa: B010


if __name__ == "__main__":
    fill(Path(os.environ[FULL_DISK]))
    hang(Path(os.environ[HUNG_DISK]))
    sys.exit(main())
