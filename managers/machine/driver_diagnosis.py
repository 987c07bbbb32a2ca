"""Explains why NVIDIA GPUs cannot be used, from the kernel's files about GPUs and driver.

The driver's own library only says that it fails. Each message gives the cause and the remedy. Paths are below `root`,
so that tests can supply their own files.
"""

import re
from collections.abc import Sequence
from pathlib import Path

from ringrift_core.system.cgroups import FS_ROOT, read_kernel_file

VERSION = re.compile(r"^NVRM version:.*?\s(\d{3,}(?:\.\d+)+)\s", re.MULTILINE)
MINOR = re.compile(r"^Device Minor:\s*(\d+)", re.MULTILINE)
# Matches a process whose children cannot gain privileges, so NVIDIA's helper cannot create missing device files.
RESTRICTED = re.compile(r"^NoNewPrivs:\s*1", re.MULTILINE)
CONTROL = ("nvidiactl", 255)  # the device file of the driver itself, and its minor number
MEMORY = "nvidia-uvm"  # the device file without which CUDA does not start, although NVML does
NVIDIA = "0x10de"  # the PCI vendor id
DISPLAY = "0x03"  # the PCI device class of GPUs
PASSTHROUGH_DRIVER = "vfio-pci"  # the driver of GPUs that are passed to a virtual machine
LIBRARIES = ("usr/lib/*-linux-gnu", "usr/lib64")  # folders of Debian, and of Red Hat and others
CONTAINERS = (".dockerenv", "run/.containerenv")
DISABLE_GPU_HINT = "If the node should not use a GPU, set CUDA_VISIBLE_DEVICES to an empty string"


def explain_version_mismatch(library: str, root: Path = FS_ROOT) -> str:
    """Explain that the driver's library, of version `library`, does not match its kernel module."""
    loaded_version = loaded_driver_version(root)
    versions = f" ({loaded_version} is running, {library} is installed)" if loaded_version and library else ""
    return (
        f"the NVIDIA driver was upgraded{versions}, and the new version works only after a restart; restart the "
        "machine: until then, nets run on CPU cores"
    )


def explain_unusable_gpus(root: Path = FS_ROOT) -> str:
    """Explain why NVML finds no driver. Return "" if the machine has no NVIDIA GPU."""
    if minors := gpu_minor_numbers(root):
        return explain_missing_devices(root, minors) or (
            "the NVIDIA driver is running, but its libraries are not installed; reinstall the driver's package"
        )
    gpu_count = count_driverless_gpus(root)
    if not gpu_count:
        return ""
    if _is_container(root):
        return _no_container_gpu_text(gpu_count)
    verb = "has" if gpu_count == 1 else "have"
    return (
        f"{_format_gpu_count(gpu_count)} of this machine {verb} no working NVIDIA driver; "
        f"install one, or find out why it does not load (sudo modprobe nvidia). {DISABLE_GPU_HINT}"
    )


def explain_missing_devices(root: Path, minors: Sequence[int]) -> str:
    """Explain why the GPUs with these minor numbers have no device files. Return "" if they have them."""
    # A container may have only some of the GPUs.
    has_device_file = any((root / f"dev/nvidia{minor}").exists() for minor in minors)
    control_file, _ = CONTROL
    if has_device_file and (root / "dev" / control_file).exists():
        return ""
    return _no_container_gpu_text(len(minors)) if _is_container(root) else _missing_devices_text(minors)


def explain_cuda_failure(root: Path = FS_ROOT) -> str:
    """Explain why new processes cannot use the GPUs that NVML still shows. Return "" if no reason is known."""
    loaded_version = loaded_driver_version(root)
    library = driver_library_version(root)
    if loaded_version and library and loaded_version != library:  # this process loaded the library before the upgrade
        return explain_version_mismatch(library, root)
    if (root / "dev" / MEMORY).exists() or RESTRICTED.search(read_kernel_file(root / "proc/self/status")) is None:
        return ""
    minors = gpu_minor_numbers(root)
    return _missing_devices_text(minors) if minors else ""


def loaded_driver_version(root: Path = FS_ROOT) -> str:
    """Return the version of the driver in the kernel, or "" if none is loaded."""
    match = VERSION.search(read_kernel_file(root / "proc/driver/nvidia/version"))
    return "" if match is None else match[1]


def driver_library_version(root: Path = FS_ROOT) -> str:
    """Return the version of the driver's installed libraries, or "" if it is unknown."""
    paths = [path for folder in LIBRARIES for path in root.glob(f"{folder}/libnvidia-ml.so.1")]
    versions = {path.resolve().name.partition(".so.")[2] for path in paths}
    # The file is a link to one with the full version in its name. A version of "1" means that it is not a link.
    return versions.pop() if len(versions) == 1 and versions != {"1"} else ""


def gpu_minor_numbers(root: Path = FS_ROOT) -> tuple[int, ...]:
    """Return the minor numbers of the GPUs that the loaded driver knows."""
    texts = [read_kernel_file(path) for path in (root / "proc/driver/nvidia/gpus").glob("*/information")]
    matches = (MINOR.search(text) for text in texts)
    return tuple(sorted(int(match[1]) for match in matches if match is not None))


def count_driverless_gpus(root: Path = FS_ROOT) -> int:
    """Count the NVIDIA GPUs that have no driver, except those that are passed to a virtual machine."""
    if (root / "proc/driver/nvidia/version").exists():
        return 0
    return sum(
        read_kernel_file(path / "vendor").strip() == NVIDIA
        and read_kernel_file(path / "class").startswith(DISPLAY)
        and (path / "driver").resolve().name != PASSTHROUGH_DRIVER
        for path in (root / "sys/bus/pci/devices").glob("*")
    )


def _missing_devices_text(minors: Sequence[int]) -> str:
    _, control_minor = CONTROL
    options = " ".join(f"-c {minor}" for minor in (control_minor, *minors))
    return (
        f"{_format_gpu_count(len(minors))} cannot be used, because device files in /dev are missing; create them: sudo "
        f"nvidia-modprobe {options} && sudo nvidia-modprobe -u -c 0. To recreate them at every boot, reinstall "
        "RingRift's services"
    )


def _no_container_gpu_text(count: int) -> str:
    gpus = "GPU" if count == 1 else f"{count} GPUs"
    return (
        f"this container has no access to the host's {gpus}; start it with "
        f"--gpus all (docker) or --device nvidia.com/gpu=all (podman). {DISABLE_GPU_HINT}"
    )


def _format_gpu_count(count: int) -> str:
    return f"{count} GPU{'' if count == 1 else 's'}"


def _is_container(root: Path) -> bool:
    return any((root / name).exists() for name in CONTAINERS)
