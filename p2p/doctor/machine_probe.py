"""Probes of the machine: they only collect facts. All of them may block on disks and processes."""

import ctypes
import os
import resource
import shutil
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from time import perf_counter

from pydantic import ValidationError

from managers.machine.gpu_probe import GpuProbe, create_gpu_probe
from managers.machine.gpu_problems import describe_missing_gpus, read_gpu_inventory, update_known_gpus
from managers.machine.node_folder import NodeFolder
from managers.runtime.child_processes import run_child
from p2p.auth.private_files import explain_no_private_files
from p2p.doctor.facts import (
    DataFolderFacts,
    DiskFacts,
    FactModel,
    GpuFacts,
    LibraryFacts,
    MemoryFacts,
    OpenFileLimitFacts,
)
from ringrift_core.storage import ADVICE, fsync_file, temporary_path
from ringrift_core.system.cgroups import FS_ROOT
from ringrift_core.system.resources import usable_memory
from ringrift_core.units import GB

CHILD_S = 120.0  # time limit for loading the libraries or reading every net
DRIVER_S = 15.0  # the first response of a driver takes seconds
SYNC_BYTES = 4096
TIMEX_WORDS = 64  # buffer size in 8-byte words; the kernel's struct timex is smaller
TIME_ERROR = 5  # result of adjtimex if the clock is not synchronised
TAIL_CHARS = 300


def probe_disk(folder: Path, floor_gb: float, clock: Callable[[], float] = perf_counter) -> DiskFacts:
    """Examine the disk of a folder, or of its nearest existing parent; tests a small write if the folder exists."""
    existing = next(path for path in (folder, *folder.parents) if path.exists())
    usage = shutil.disk_usage(existing)
    file_system = os.statvfs(existing)
    problem = ""
    sync_ms = None
    if existing == folder:
        try:
            sync_ms = measure_fsync_ms(folder, clock)
        except OSError as error:
            advice = ADVICE.get(error.errno or 0, "check the disk")
            problem = f"{folder}: cannot be written ({error.strerror}); {advice}"
    elif not existing.is_dir():
        problem = f"{existing} is not a folder"
    elif not os.access(existing, os.W_OK | os.X_OK):
        problem = f"{folder}: cannot be created, because {existing} is not writable by this user"

    return DiskFacts(
        folder=str(folder),
        exists=existing == folder,
        free_bytes=usage.free,
        floor_bytes=int(floor_gb * GB),
        inodes=file_system.f_files,
        inodes_free=file_system.f_favail,
        write_trouble=problem or explain_no_private_files(existing),
        sync_ms=sync_ms,
    )


def measure_fsync_ms(folder: Path, clock: Callable[[], float]) -> float:
    """Measure how long a durable write of a small file takes."""
    path = temporary_path(folder / "doctor")
    try:
        handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
        try:
            started = clock()
            os.write(handle, bytes(SYNC_BYTES))
            fsync_file(handle)
            return 1000 * (clock() - started)
        finally:
            os.close(handle)
    finally:
        with suppress(OSError):
            path.unlink(missing_ok=True)


def probe_memory(refusal: str | None, root: Path = FS_ROOT) -> MemoryFacts:
    """Measure the memory of the machine, or of the container if that has less.

    `refusal` says why the memory is too little for a node, if it is.
    """
    memory = usable_memory(root)
    return MemoryFacts(
        total_bytes=memory.total_bytes, free_bytes=memory.free_bytes, limited=memory.limited, refusal=refusal or ""
    )


def probe_open_file_limit() -> OpenFileLimitFacts:
    """How many files may be open."""
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    soft, hard = (sys.maxsize if limit == resource.RLIM_INFINITY else limit for limit in limits)
    return OpenFileLimitFacts(soft=soft, hard=hard)


def is_clock_synchronised() -> bool | None:
    """Whether the clock is synchronised with a time source, according to the kernel; None if it does not say."""
    try:
        adjtimex = ctypes.CDLL(None, use_errno=True).adjtimex
    except OSError, AttributeError:
        return None
    status = adjtimex(ctypes.byref((ctypes.c_uint64 * TIMEX_WORDS)()))  # a zeroed struct only reads the state
    return None if status < 0 else status != TIME_ERROR


def probe_gpus(folder: Path, command: str = "nvidia-smi", probe: GpuProbe | None = None) -> GpuFacts:
    """Query the NVIDIA driver for its GPUs, and compare them with those that the node in `folder` has seen."""
    probe = probe or create_gpu_probe()
    snapshot = probe.look()
    inventory = read_gpu_inventory(NodeFolder(folder).known_gpus)
    known_gpus = update_known_gpus(inventory.gpus, snapshot.devices, 0.0) if inventory.visible == probe.visible else ()
    cause = snapshot.trouble or describe_missing_gpus([gpu for gpu in known_gpus if gpu.missing_since is not None])
    return _query_nvidia_smi(command).model_copy(update={"cause": cause})


def _query_nvidia_smi(command: str) -> GpuFacts:
    path = shutil.which(command)
    if path is None:
        return GpuFacts()
    query = [path, "--query-gpu=name,memory.total,driver_version", "--format=csv,noheader"]
    try:
        process = run_child(query, DRIVER_S)
    except TimeoutError:
        return GpuFacts(driver=True, trouble=f"nvidia-smi has not responded within {DRIVER_S:g} s", timed_out=True)
    except OSError as error:
        return GpuFacts(driver=True, trouble=str(error))
    lines = [line.strip() for line in process.stdout.splitlines() if line.strip()]
    if process.returncode != 0:
        return GpuFacts(driver=True, trouble=(lines or process.stderr.splitlines() or ["no output"])[-1][:TAIL_CHARS])
    return GpuFacts(driver=True, devices=tuple(lines))


def probe_libraries() -> LibraryFacts:
    """Examine the libraries of jobs, in a child process."""
    python = (sys.version_info.major, sys.version_info.minor, sys.version_info.micro)
    return _probe_in_subprocess(LibraryFacts(python=python, ringrift="unknown"), ["learner"])


def probe_folder(folder: Path, *, held: bool) -> DataFolderFacts:
    """Examine a data folder in a child process. `held` says whether another process is using the folder."""
    default_facts = DataFolderFacts(used=False, held=held)
    arguments = ["folder", str(folder), "held" if held else "free"]
    return _probe_in_subprocess(default_facts, arguments) if folder.exists() else default_facts


def _probe_in_subprocess[F: FactModel](blank: F, arguments: list[str]) -> F:
    """Run `python -m p2p.doctor` and return the facts that it prints; if it fails, `blank` with the reason."""
    command = [sys.executable, "-P", "-m", "p2p.doctor", *arguments]
    try:
        process = run_child(command, CHILD_S)
    except TimeoutError:
        return blank.model_copy(update={"trouble": f"timed out after {CHILD_S:g} s", "timed_out": True})
    except OSError as error:
        return blank.model_copy(update={"trouble": f"did not start: {error.strerror}"})
    try:
        return type(blank).model_validate_json(process.stdout)
    except ValidationError:
        last = process.stderr.strip().splitlines()[-1:] or ["no output"]
        return blank.model_copy(update={"trouble": f"exited with code {process.returncode}: {last[0][:TAIL_CHARS]}"})
