"""The hardware of this node; read once, because it does not change while the node runs."""

import platform
import re
from dataclasses import dataclass
from pathlib import Path

from ringrift_core.system.cgroups import FS_ROOT, read_kernel_file
from ringrift_core.system.resources import machine_cores

BOOT_ID = "proc/sys/kernel/random/boot_id"
PROCESSORS = "proc/cpuinfo"
MODEL = re.compile(r"^model name\s*:\s*(.+)$", re.MULTILINE)
NOISE = re.compile(r"\((R|TM|r|tm)\)|\b(CPU|Processor|[0-9]+-Core)\b|@.*$")  # uninformative parts of model names


@dataclass(frozen=True, slots=True)
class CpuAndBootInfo:
    """The processor and boot id of a machine."""

    processor: str = ""  # the model name; "" if it is unknown
    cores: int = 0  # all cores, including those that this process may not use
    boot_id: str = ""  # the same for all containers on a machine; "" if the system has none


def read_cpu_and_boot_id(root: Path = FS_ROOT) -> CpuAndBootInfo:
    """Read the processor model, the number of cores and the boot id of this machine."""
    match = MODEL.search(read_kernel_file(root / PROCESSORS))
    model = platform.machine() if match is None else NOISE.sub(" ", match[1])
    return CpuAndBootInfo(" ".join(model.split()), machine_cores(), read_boot_id(root))


def read_boot_id(root: Path = FS_ROOT) -> str:
    """Read the id that changes with every boot. Return "" if the system has none."""
    return read_kernel_file(root / BOOT_ID).strip()
