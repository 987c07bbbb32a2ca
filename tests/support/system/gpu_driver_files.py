"""Files in which the kernel shows NVIDIA GPUs and their driver, in a folder that stands for `/`."""

from pathlib import Path

VERSION = (
    "NVRM version: NVIDIA UNIX x86_64 Kernel Module  550.54.15  Tue Mar  5 22:23:56 UTC 2024\nGCC version:  13.2\n"
)
OPEN = "NVRM version: NVIDIA UNIX Open Kernel Module for x86_64  580.65.06  Release Build  (dvs-builder)\n"


def write_driver(
    root: Path, cards: int, *, version: str = VERSION, devices: bool = True, restricted: bool = False
) -> Path:
    """A loaded driver that knows some cards; `devices`: their device files exist; `restricted`: as in a service."""
    files = {"proc/driver/nvidia/version": version, "proc/self/status": f"NoNewPrivs:\t{int(restricted)}\n"}
    for gpu in range(cards):
        files[f"proc/driver/nvidia/gpus/0000:{gpu:02d}:00.0/information"] = f"Model: \t H100\nDevice Minor: \t {gpu}\n"
        files |= {f"dev/nvidia{gpu}": ""} if devices else {}
    return write_files(root, files | (dict.fromkeys(("dev/nvidiactl", "dev/nvidia-uvm"), "") if devices else {}))


def write_pci_devices(root: Path, *cards: tuple[str, str, str]) -> Path:
    """Devices on the PCI bus: vendor, class and driver of each."""
    for number, (vendor, kind, used) in enumerate(cards):
        folder = f"sys/bus/pci/devices/0000:{number:02d}:00.0"
        write_files(root, {f"{folder}/vendor": f"{vendor}\n", f"{folder}/class": f"{kind}\n"})
        if used:
            (root / folder / "driver").symlink_to(root / "sys/bus/pci/drivers" / used)
    return root


def write_nvml_library(root: Path, version: str) -> Path:
    """The driver's installed library."""
    write_files(root, {f"usr/lib/x86_64-linux-gnu/libnvidia-ml.so.{version}": ""})
    (root / "usr/lib/x86_64-linux-gnu/libnvidia-ml.so.1").symlink_to(f"libnvidia-ml.so.{version}")
    return root


def write_files(root: Path, files: dict[str, str]) -> Path:
    """Write some files."""
    for name, text in files.items():
        path = root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    return root
