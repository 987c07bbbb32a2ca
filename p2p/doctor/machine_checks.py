"""Checks of the machine: clock, disk, cores, memory, open files, versions, kernels, GPUs. Pure functions."""

import sys

from managers.runtime.condition import Condition
from p2p.doctor import facts as probed
from p2p.doctor.check_result import fail, ok, warn
from ringrift_core.units import GB

CLOCK_WARN_S = 5.0
CLOCK_FAIL_S = 60.0  # nodes reject each other's calls if their clocks differ by more than this
INODES_WARN = 0.05  # share of the inodes that are free
INODES_FAIL = 0.01
SYNC_WARN_MS = 100.0  # every decision of the cluster waits for a durable write
MEMORY_WARN = 0.10  # share of the memory that is free
MEMORY_FAIL = 0.03  # below it no job is started (managers/machine/resource_monitor.py)
FILES_WARN = 1024
FILES_FAIL = 256  # a node may need this many for its connections alone
PYTHON_MIN = (3, 14)
PYTHON_MAX = (3, 14)
TORCH_MIN = (2, 14)  # as in pyproject.toml
INSTALL_TORCH = f"pip install 'torch>={TORCH_MIN[0]}.{TORCH_MIN[1]}'"
REINSTALL = "install RingRift in a new environment with the PyTorch build for this machine (docs/guide/install.md)"
DRIVER_MIN = {12: 525, 13: 580}  # by major version of CUDA
RETRY = "the machine or its disk may be busy: run the doctor again later"


def report_probe_failure(check: str, facts: probed.LibraryFacts | probed.DataFolderFacts) -> Condition:
    """The result of a check whose child process returned no facts."""
    advice = RETRY if facts.timed_out else "fix the failure of the python check first"
    return warn(check, f"could not be checked: the test process {facts.trouble}", advice)


def check_clock(facts: probed.ClockFacts) -> Condition:
    """Compare this machine's clock with the running node's, and check that it follows a time server."""
    ahead = facts.ahead_of_node_s
    if ahead is not None and abs(ahead) >= CLOCK_WARN_S:
        text = f"this machine's clock is {abs(ahead):.0f} s {'ahead of' if ahead > 0 else 'behind'} the node's"
        advice = "the clock was changed manually: synchronize it with a time server (chrony, systemd-timesyncd)"
        report = fail if abs(ahead) >= CLOCK_FAIL_S else warn
        return report("clock", text, advice)
    if facts.synchronised is None:
        return ok("clock", "cannot check clock synchronization on this machine")
    if not facts.synchronised:
        advice = "start chrony or systemd-timesyncd; nodes reject each other if their clocks differ by more than 60 s"
        return warn("clock", "the clock is not synchronized (NTP is off)", advice)
    return ok("clock", "synchronized with a time server")


def check_disk(facts: probed.DiskFacts) -> Condition:
    """Whether the data folder can be written to, quickly, with space for jobs."""
    if facts.write_trouble:
        return fail("disk", facts.write_trouble, "make the folder writable, or choose another --data-dir")
    free = facts.free_bytes
    floor = facts.floor_bytes
    text = f"{facts.folder}: {free / GB:.1f} GB free"
    if free < floor:
        return fail("disk", f"{text}, but jobs need at least {floor / GB:g}", "free some space")
    free_inode_share = facts.inodes_free / facts.inodes if facts.inodes else 1.0
    if free_inode_share < INODES_FAIL:
        advice = "the disk is out of inodes, so no new files can be created: delete some small files"
        return fail("disk", f"{text}, but only {facts.inodes_free} inodes", advice)

    if facts.sync_ms is not None and facts.sync_ms > SYNC_WARN_MS:
        text = f"{text}; a disk sync takes {facts.sync_ms:.0f} ms"
        return warn("disk", text, "use a local disk: every state change waits for a disk sync")
    if free < 2 * floor:
        return warn("disk", f"{text}, but jobs need at least {floor / GB:g}", "free some space soon")
    if free_inode_share < INODES_WARN:
        return warn("disk", f"{text}, but only {facts.inodes_free} inodes", "remove small files soon")
    if not facts.exists:
        return ok("disk", f"{text}; the folder will be created")
    return ok("disk", text if facts.sync_ms is None else f"{text}, a disk sync takes {facts.sync_ms:.0f} ms")


def check_cores(facts: probed.CpuCoreFacts) -> Condition:
    """Whether `node.cores` fits the machine or the container."""
    if facts.chosen is not None and facts.chosen > facts.usable:
        text = f"node.cores is {facts.chosen}, but this process may use {facts.usable}"
        return warn("cores", text, "lower or remove node.cores: jobs that share a core run slower")
    return ok("cores", f"{facts.chosen or facts.usable} for jobs")


def check_memory(facts: probed.MemoryFacts) -> Condition:
    """Whether the memory is enough for the profile, and enough of it is free now."""
    text = f"{facts.free_bytes / GB:.1f} of {facts.total_bytes / GB:.1f} GB free"
    if facts.limited:
        text = f"{text} in this container"
    if facts.refusal:
        return fail("memory", facts.refusal, "use the local profile, or another machine")
    free_share = facts.free_bytes / facts.total_bytes if facts.total_bytes else 0.0
    if free_share < MEMORY_FAIL:
        return fail("memory", text, "close other programs: there is not enough free memory to start jobs")
    if free_share < MEMORY_WARN:
        return warn("memory", text, "close other programs, or use fewer cores (node.cores)")
    return ok("memory", text)


def check_open_file_limit(facts: probed.OpenFileLimitFacts) -> Condition:
    """Whether a node may have enough files and connections open."""
    text = f"the limit on open files is only {facts.soft} per process"
    advice = "raise the limit: ulimit -n 4096, or LimitNOFILE=4096 in the systemd unit"
    if facts.soft < FILES_FAIL:
        return fail("open files", text, advice)
    if facts.soft < FILES_WARN:
        return warn("open files", text, advice)
    return ok("open files", "no limit" if facts.soft == sys.maxsize else f"up to {facts.soft} per process")


def check_python(facts: probed.LibraryFacts) -> Condition:
    """Whether Python is supported and can load the libraries of jobs."""
    version = ".".join(map(str, facts.python))
    text = f"Python {version}, RingRift {facts.ringrift}"
    advice = "install Python {}.{}".format(*PYTHON_MAX)
    if facts.python[:2] < PYTHON_MIN:
        return fail("python", text, advice)
    if facts.timed_out:
        return report_probe_failure("python", facts)
    if facts.trouble:
        return fail("python", f"{text}; a test process {facts.trouble}", "reinstall RingRift in its own environment")
    if facts.python[:2] > PYTHON_MAX:
        return warn("python", f"{text}; this Python is not supported yet", advice)
    return ok("python", f"{text}, rules {facts.rules_digest[:16]}")


def check_torch(facts: probed.LibraryFacts) -> Condition:
    """Whether torch, which trains the nets, is installed and new enough."""
    if facts.trouble:
        return report_probe_failure("torch", facts)
    if facts.torch is None:
        text = f"torch cannot be loaded: {facts.torch_trouble or 'it is not installed'}"
        return fail("torch", text, f"install it: {INSTALL_TORCH}; nets cannot be trained without it")
    if parse_major_minor(facts.torch) < TORCH_MIN:
        return fail("torch", f"torch {facts.torch} is too old", f"upgrade it: {INSTALL_TORCH}")
    return ok("torch", f"torch {facts.torch}{', with CUDA' if facts.cuda else ''}")


def check_numba_kernels(facts: probed.LibraryFacts) -> Condition:
    """Whether numba, which compiles the rules, works, and whether they are compiled already."""
    if facts.trouble:
        return report_probe_failure("kernels", facts)
    if facts.numba is None:
        text = f"numba cannot be loaded: {facts.numba_trouble or 'it is not installed'}"
        return fail("kernels", text, "reinstall RingRift: games cannot be played without numba")
    if not facts.kernels_kept:
        text = f"cannot cache compiled kernels in {facts.kernels_folder}"
        return warn("kernels", text, "choose another RINGRIFT_CACHE_DIR; otherwise every job spends minutes compiling")
    if not facts.kernels_compiled:
        text = f"numba {facts.numba}; the rules are not compiled for this machine and version"
        return warn("kernels", text, "the first job compiles them (1 to 4 minutes); run `ringrift warmup` to do it now")
    return ok("kernels", f"compiled, numba {facts.numba}")


def check_torch_can_use_gpus(gpus: probed.GpuFacts, learner: probed.LibraryFacts) -> Condition:
    """Whether torch can use the GPUs of the machine."""
    if gpus.cause:
        return warn("gpu", gpus.cause)
    if gpus.trouble:
        verdict = "the check timed out" if gpus.timed_out else "the NVIDIA driver is failing"
        return warn("gpu", f"{verdict}: {gpus.trouble}", "run nvidia-smi; restart the machine if it hangs")
    if not gpus.driver:
        return ok("gpu", "no NVIDIA driver: jobs run on CPU cores")
    if not gpus.devices:
        return warn("gpu", "the NVIDIA driver reports no GPU", "check nvidia-smi and CUDA_VISIBLE_DEVICES")
    return _check_torch_build(", ".join(gpus.devices), learner)


def _check_torch_build(devices: str, learner: probed.LibraryFacts) -> Condition:
    """Whether the installed build of torch fits the GPUs and their driver."""
    if learner.trouble:
        return report_probe_failure("gpu", learner)
    if learner.unsupported_gpus:
        return warn("gpu", f"torch {learner.torch} has no code for {', '.join(learner.unsupported_gpus)}", REINSTALL)
    if learner.torch is None or learner.cuda:
        return ok("gpu", devices)
    if learner.cuda_version is None:
        return warn("gpu", f"{devices}; torch cannot use it: this build has no CUDA", REINSTALL)
    driver = DRIVER_MIN.get(parse_major_minor(learner.cuda_version)[0])
    needs = f"driver {driver} or newer" if driver else "a driver that supports it"
    text = f"{devices}; torch cannot use it: CUDA {learner.cuda_version} does not start, and needs {needs}"
    return warn("gpu", text, f"check the driver and CUDA_VISIBLE_DEVICES, or {REINSTALL}")


def report_cluster_gpu_use(facts: probed.RunningNodeFacts | None) -> list[Condition]:
    """Return one result on GPU use per node that the running node knows, followed by any warnings."""
    if facts is None:
        return []
    results = [ok(f"gpus of {node}", "; ".join(devices)) for node, devices in facts.gpus.items()]
    return [*results, *(warn("gpu use", text) for text in facts.gpu_conditions)]


def check_slurm(problem: str | None) -> list[Condition]:
    """Whether jobs can be submitted to Slurm; no result if they do not run through it."""
    if problem is None:
        return []
    return [fail("slurm", problem) if problem else ok("slurm", "its controller responds")]


def parse_major_minor(text: str) -> tuple[int, int]:
    """The first two numbers of a version; (0, 0) if the text does not begin with two."""
    parts = text.split(".")
    if len(parts) < 2 or not (parts[0].isdecimal() and parts[1].isdecimal()):
        return (0, 0)
    return int(parts[0]), int(parts[1])
