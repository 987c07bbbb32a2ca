"""Explains why NVIDIA GPUs cannot be used, from the kernel's files about GPUs and driver.

The driver's own library only says that it fails. Each message gives the cause and the remedy. Paths are below `root`,
so that tests can plant them.
"""

import re
from collections.abc import Sequence
from pathlib import Path

from ringrift_core.system.cgroups import FS_ROOT

VERSION = re.compile(r"^NVRM version:.*?\s(\d{3,}(?:\.\d+)+)\s", re.MULTILINE)
MINOR = re.compile(r"^Device Minor:\s*(\d+)", re.MULTILINE)
RESTRICTED = re.compile(r"^NoNewPrivs:\s*1", re.MULTILINE)  # no program gets more rights, so helpers cannot make files
CONTROL = ("nvidiactl", 255)  # the device file of the driver itself, and its minor number
MEMORY = "nvidia-uvm"  # the device file without which CUDA does not start, although NVML does
NVIDIA, DISPLAY = "0x10de", "0x03"  # vendor and class of a PCI device
PASSTHROUGH_DRIVER = "vfio-pci"  # the driver of GPUs that are passed to a virtual machine
LIBRARIES = ("usr/lib/*-linux-gnu", "usr/lib64")  # folders of Debian, and of Red Hat and others
CONTAINERS = (".dockerenv", "run/.containerenv")
DISABLE_GPU_HINT = "If the node should not use a GPU, set CUDA_VISIBLE_DEVICES to an empty string"


def explain_version_mismatch(library: str, root: Path = FS_ROOT) -> str:
    """The text for a driver whose `library` has another version than its part in the kernel."""
    running = loaded_driver_version(root)
    versions = f" ({running} is running, {library} is installed)" if running and library else ""
    return (
        f"the NVIDIA driver was upgraded{versions}, and the new version works only after a restart; restart the "
        "machine: until then, nets run on CPU cores"
    )


def explain_unusable_gpus(root: Path = FS_ROOT) -> str:
    """Why no GPU can be used where NVML finds no driver; "" if the machine has no NVIDIA GPU."""
    if known := gpu_minor_numbers(root):
        return explain_missing_devices(root, known) or (
            "the NVIDIA driver is running, but its libraries are not installed; reinstall the driver's package"
        )
    idle = count_driverless_gpus(root)
    if not idle:
        return ""
    if _is_container(root):
        return _no_container_gpu_text(idle)
    return (
        f"{_format_gpu_count(idle)} of this machine {'has' if idle == 1 else 'have'} no working NVIDIA driver; "
        f"install one, or find out why it does not load (sudo modprobe nvidia). {DISABLE_GPU_HINT}"
    )


def explain_missing_devices(root: Path, known: Sequence[int]) -> str:
    """The text for GPUs that the driver knows, by minor numbers, and that have no device files; "" if they have."""
    present = any((root / f"dev/nvidia{minor}").exists() for minor in known)  # a container may have some of them only
    if present and (root / "dev" / CONTROL[0]).exists():
        return ""
    return _no_container_gpu_text(len(known)) if _is_container(root) else _missing_devices_text(known)


def explain_cuda_failure(root: Path = FS_ROOT) -> str:
    """Why new processes cannot compute on GPUs that NVML still shows; "" if no reason is known."""
    running = loaded_driver_version(root)
    library = driver_library_version(root)
    if running and library and running != library:  # this process loaded the library before the upgrade
        return explain_version_mismatch(library, root)
    if (root / "dev" / MEMORY).exists() or RESTRICTED.search(_read_text(root / "proc/self/status")) is None:
        return ""
    known = gpu_minor_numbers(root)
    return _missing_devices_text(known) if known else ""


def loaded_driver_version(root: Path = FS_ROOT) -> str:
    """The version of the driver in the kernel; "" if none is loaded."""
    match = VERSION.search(_read_text(root / "proc/driver/nvidia/version"))
    return "" if match is None else match[1]


def driver_library_version(root: Path = FS_ROOT) -> str:
    """The version of the driver's installed libraries; "" if it is not known."""
    paths = [path for folder in LIBRARIES for path in root.glob(f"{folder}/libnvidia-ml.so.1")]
    versions = {path.resolve().name.partition(".so.")[2] for path in paths}
    return versions.pop() if len(versions) == 1 and versions != {"1"} else ""


def gpu_minor_numbers(root: Path = FS_ROOT) -> tuple[int, ...]:
    """The minor numbers of the GPUs that the loaded driver knows."""
    texts = [_read_text(path) for path in (root / "proc/driver/nvidia/gpus").glob("*/information")]
    return tuple(sorted(int(match[1]) for text in texts if (match := MINOR.search(text)) is not None))


def count_driverless_gpus(root: Path = FS_ROOT) -> int:
    """How many NVIDIA GPUs the machine has, if no driver of NVIDIA is loaded; without those of virtual machines."""
    if (root / "proc/driver/nvidia/version").exists():
        return 0
    return sum(
        _read_text(path / "vendor").strip() == NVIDIA
        and _read_text(path / "class").startswith(DISPLAY)
        and (path / "driver").resolve().name != PASSTHROUGH_DRIVER
        for path in (root / "sys/bus/pci/devices").glob("*")
    )


def _missing_devices_text(known: Sequence[int]) -> str:
    options = " ".join(f"-c {minor}" for minor in (CONTROL[1], *known))
    return (
        f"{_format_gpu_count(len(known))} cannot be used, because device files in /dev are missing; create them: sudo "
        f"nvidia-modprobe {options} && sudo nvidia-modprobe -u -c 0. To recreate them at every boot, reinstall "
        "RingRift's services"
    )


def _no_container_gpu_text(count: int) -> str:
    return (
        f"this container has no access to the host's {'GPU' if count == 1 else f'{count} GPUs'}; start it with "
        f"--gpus all (docker) or --device nvidia.com/gpu=all (podman). {DISABLE_GPU_HINT}"
    )


def _format_gpu_count(count: int) -> str:
    return f"{count} GPU{'' if count == 1 else 's'}"


def _is_container(root: Path) -> bool:
    return any((root / name).exists() for name in CONTAINERS)


def _read_text(path: Path) -> str:
    try:
        return path.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""
