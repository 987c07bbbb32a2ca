"""Finds out which processor instructions torch, oneDNN and numba use; their environment variables can restrict them.

oneDNN reports its instructions only in the verbose output of an operation, so `detect_cpu_instruction_sets` runs this
module as a child process and reads what it prints.
"""

import re
import subprocess
import sys

import numba
import torch
from llvmlite.binding import get_host_cpu_name

PROBE_TIMEOUT_S = 120.0  # limit for the child process, which spends its time on importing torch
ISA_LINE = re.compile(r"info,cpu,isa:(.+)")


def detect_cpu_instruction_sets() -> dict[str, str]:
    """Return the instruction set of each library. numba's is a processor name, and oneDNN's "none" if it is absent."""
    probe = subprocess.run(  # noqa: S603, TID251 - our own module; the parent is not a node
        [sys.executable, "-P", "-m", __name__], capture_output=True, text=True, check=False, timeout=PROBE_TIMEOUT_S
    )
    isa = ISA_LINE.search(probe.stdout)
    return {
        "torch": torch.backends.cpu.get_cpu_capability(),
        "oneDNN": "none" if isa is None else isa[1],
        "numba": numba.config.CPU_NAME or get_host_cpu_name(),
    }


def run_verbose_convolution() -> None:
    """Run a convolution with the verbose output of oneDNN."""
    with torch.backends.mkldnn.verbose(torch.backends.mkldnn.VERBOSE_ON):  # type: ignore[no-untyped-call]
        torch.nn.Conv2d(64, 64, 3)(torch.ones(64, 64, 16, 16))


if __name__ == "__main__":
    run_verbose_convolution()
