"""The facts that probes collect and checks evaluate. None means unknown, or not applicable."""

from typing import Literal

from pydantic import BaseModel, ConfigDict

from managers.runtime.condition import Condition

PortState = Literal["free", "ours", "taken", "forbidden", "elsewhere"]


class FactModel(BaseModel):
    """The base of all facts."""

    model_config = ConfigDict(frozen=True, extra="forbid")


class SettingsFacts(FactModel):
    """Whether the settings can be read."""

    trouble: str = ""  # why they cannot be read
    remarks: tuple[str, ...] = ()  # warnings, such as settings that are ignored
    running_error: str = ""  # why the running node's settings are unknown


class ClockFacts(FactModel):
    """The clock of this machine."""

    synchronised: bool | None = None  # whether the kernel reports that it follows a time server
    ahead_of_node_s: float | None = None  # how far it is ahead of the running node's clock


class DiskFacts(FactModel):
    """The disk of the data folder."""

    folder: str
    exists: bool
    free_bytes: int
    floor_bytes: int  # no job is started with less free space
    inodes: int = 0  # 0: the file system does not count them
    inodes_free: int = 0
    write_trouble: str = ""  # why nothing can be written there
    sync_ms: float | None = None  # time to write one small file durably


class CpuCoreFacts(FactModel):
    """The cores for jobs."""

    usable: int  # cores that this process may use
    chosen: int | None = None  # the value of `node.cores`


class MemoryFacts(FactModel):
    """The memory of this machine, or of the container around this process."""

    total_bytes: int
    free_bytes: int
    limited: bool = False  # whether a container sets the limit
    refusal: str = ""  # why `safety.min_memory_gb` does not let a node compute here


class OpenFileLimitFacts(FactModel):
    """How many files and connections a process may have open."""

    soft: int
    hard: int


class LibraryFacts(FactModel):
    """The libraries of jobs, as a child process with this Python has loaded them."""

    python: tuple[int, int, int]
    ringrift: str
    torch: str | None = None
    torch_trouble: str = ""
    cuda: bool = False  # whether torch can use a GPU
    cuda_version: str | None = None  # the CUDA version that torch was built with
    unsupported_gpus: tuple[str, ...] = ()  # GPUs for which this build of torch has no code
    numba: str | None = None
    numba_trouble: str = ""
    rules_digest: str = ""
    kernels_folder: str = ""
    kernels_kept: bool = False  # whether compiled kernels can be stored there
    kernels_compiled: bool = False
    trouble: str = ""  # why the child process gave no facts
    timed_out: bool = False


class GpuFacts(FactModel):
    """The GPUs that the NVIDIA driver reports."""

    driver: bool = False  # whether there is a driver
    devices: tuple[str, ...] = ()
    trouble: str = ""
    timed_out: bool = False
    cause: str = ""  # why GPUs cannot be used, or are missing, and what to do; "" if that is not known


class PortFacts(FactModel):
    """A port that the settings name, and whether it is free."""

    setting: str
    host: str
    port: int
    state: PortState
    by: str = ""  # the process that listens there


class TokenFacts(FactModel):
    """Where a token comes from, how long it is and who can read its file; never its value."""

    name: Literal["admin", "cluster"]
    source: str = ""  # the variable or file that it comes from; "": no token is set
    chars: int = 0
    readable_by_others: bool = False
    conflict: str = ""  # how its variable and its file disagree
    trouble: str = ""  # why it cannot be read


class ListenHostAndTlsFacts(FactModel):
    """The address where a node with these settings listens, and whether its TLS files can be used."""

    host: str
    now: bool = False  # whether a node is running with these settings, and so has the tokens that it needs
    tls: bool = False
    tls_trouble: str = ""  # why certificate and key cannot be used
    valid_until: float | None = None  # when the first certificate of the chain expires
    conditions: tuple[Condition, ...] = ()  # warnings about expiring or invalid certificates


class RunningNodeFacts(FactModel):
    """What the node that runs in the data folder reports about itself."""

    pid: int | None = None
    node_id: str = ""
    health: str = ""
    reasons: tuple[str, ...] = ()
    cluster: str = ""  # the id of its cluster
    waits: str = ""  # what the node is waiting for, if it has not joined a cluster yet
    gpus: dict[str, tuple[str, ...]] = {}  # a line per GPU, by node; other nodes only if this one leads
    gpu_conditions: tuple[str, ...] = ()
    settings_conflicts: dict[str, str] = {}  # maps the description of each conflict to its remedy
    trouble: str = ""  # why it is not responding


class DataFolderFacts(FactModel):
    """The content of a data folder."""

    used: bool  # whether a node has run there
    held: bool = False  # whether a process uses it now
    records: int | None = None  # length of the log; None if it was not read
    log_trouble: str = ""  # why the log cannot be read
    damaged: tuple[str, ...] = ()  # damaged snapshots
    untrue: dict[str, str] = {}  # out-of-bounds values that members have written, by member
    faults: tuple[Condition, ...] = ()  # what is wrong with nets or their index
    not_installed: tuple[str, ...] = ()  # games whose canonical net is not the champion
    trouble: str = ""  # why the folder could not be examined
    timed_out: bool = False


class PeerFacts(FactModel):
    """Another node from `node.peers`: whether it responds, its health, clock and cluster."""

    address: str
    connects: bool = False
    health: str = ""
    ahead_s: float | None = None  # how far its clock is ahead of ours, to a second
    trouble: str = ""
    cluster: str = ""  # id of the cluster that the peer has joined or chosen to join; "" if unknown
    settings_conflict: str = ""  # how the settings of a new node on this machine differ from the peer's
    timed_out: bool = False  # whether the requests for its cluster and settings timed out


class DoctorFacts(FactModel):
    """All facts of one run of the doctor."""

    settings: SettingsFacts
    clock: ClockFacts
    disk: DiskFacts
    cores: CpuCoreFacts
    memory: MemoryFacts
    files: OpenFileLimitFacts
    learner: LibraryFacts
    gpus: GpuFacts
    listening: ListenHostAndTlsFacts
    ports: tuple[PortFacts, ...] = ()
    tokens: tuple[TokenFacts, ...] = ()
    running: RunningNodeFacts | None = None
    folder: DataFolderFacts
    peers: tuple[PeerFacts, ...] = ()
    slurm: str | None = None  # why Slurm cannot be used, "" if it can; None: jobs do not run through it
