"""The slowed clock that all processes of a cluster share, and the library that gives it to them (slow_clock.c).

libfaketime 0.9.10 cannot do this: Python's lock timeouts hang under it, and it also slows the CPU-time clocks.
"""

import os
import shutil
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

from ringrift_core.errors import PreconditionError

SOURCE = Path(__file__).with_suffix(".c")


@dataclass(frozen=True, slots=True)
class SlowClock:
    """A clock that shows `slow_origin_ns` at the real time `real_origin_ns`, and runs slower by a factor."""

    real_origin_ns: int
    slow_origin_ns: int
    factor_percent: int  # an integer, so that the library computes exactly the same times

    @property
    def factor(self) -> float:
        """The real seconds per second of this clock."""
        return self.factor_percent / 100

    @property
    def is_real(self) -> bool:
        """Whether this clock equals the host's."""
        return self.factor == 1 and self.real_origin_ns == self.slow_origin_ns

    def now(self) -> float:
        """Return the time in unix seconds."""
        return self._to_slow_ns(time.time_ns()) / 1e9

    def variables(self, library: Path, cores: int | None) -> dict[str, str]:
        """Return the environment variables that give a process this clock and, optionally, a number of cores."""
        return {
            "LD_PRELOAD": str(library),
            "SPEEDUP_CLOCK": f"{self.real_origin_ns} {self.slow_origin_ns} {self.factor_percent}",
            "SPEEDUP_CORES": str(cores or 0),
        }

    def persist_file_times(self, folder: Path) -> None:
        """Give files the modification times that they had under this clock, before a later clock replaces it."""
        for path in folder.rglob("*"):
            status = path.lstat()
            if status.st_mtime_ns >= self.real_origin_ns:
                os.utime(path, ns=(status.st_atime_ns, self._to_slow_ns(status.st_mtime_ns)), follow_symlinks=False)

    def _to_slow_ns(self, real_ns: int) -> int:
        return self.slow_origin_ns + (real_ns - self.real_origin_ns) * 100 // self.factor_percent


def build_library(folder: Path) -> Path:
    """Compile the library into a folder, and return its path."""
    compiler = shutil.which("cc")
    if compiler is None:
        raise PreconditionError("slowing the clocks needs a C compiler; as root, run: apt-get install gcc libc6-dev")
    library = folder.absolute() / "slow_clock.so"
    if {" ", ":"} & set(str(library)):
        raise PreconditionError(f"{library} cannot be preloaded; choose a folder without spaces and colons")
    subprocess.run([compiler, "-O1", "-shared", "-fPIC", "-o", library, SOURCE], check=True)  # noqa: S603
    return library
