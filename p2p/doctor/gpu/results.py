"""What was measured on the GPUs of a machine. These records are also the JSON of `doctor --gpu --json`."""

from pathlib import Path
from typing import Literal

from pydantic import Field

from p2p.doctor.facts import FactModel

JobLimit = Literal["gpu_memory", "load"]


class NetBenchmarkSpec(FactModel):
    """The input of bare_net.py, passed as a JSON file."""

    game: str
    size: str
    net: Path  # the checkpoint
    shards: Path  # games to learn from
    batch: int = 256  # samples in a step
    sims: int = 16
    search_version: int = 1
    threads: int = 1  # for a search on the cores
    only_make: bool = False  # write the net, and measure nothing


class SearchResult(FactModel):
    """Selfplay as `ringrift bench selfplay` measures it."""

    trouble: str = ""  # why the CUDA kernels have failed; nothing is measured then
    search_on: str = ""  # cuda or cores
    samples_per_s: float = 0.0
    positions_per_s: float = 0.0
    share: float = 0.0  # of the speed of the net alone


class NetBenchmarkResult(FactModel):
    """The accuracy and speed, by precision, of a net that runs alone on a GPU with prepared inputs."""

    trouble: str = ""  # why the net cannot run, and what to do
    computed_on: str = ""  # UUID of the device
    differences: dict[str, float] = Field(default_factory=dict)  # largest error of a probability, against the CPU
    precision: str = ""  # the precision in which jobs evaluate positions
    positions_per_s: dict[str, float] = Field(default_factory=dict)
    samples_per_s: dict[str, float] = Field(default_factory=dict)  # training speed
    search: SearchResult = SearchResult()

    @property
    def best_positions_per_s(self) -> float:
        """The speed in the faster precision; 0 if it was not measured."""
        return max(self.positions_per_s.values(), default=0.0)

    @property
    def best_samples_per_s(self) -> float:
        """The training speed in the fastest precision; 0 if it was not measured."""
        return max(self.samples_per_s.values(), default=0.0)


class AllReduceSpec(FactModel):
    """The input of all_reduce.py, passed as a JSON file."""

    ranks: int
    device: Literal["cuda", "cpu"] = "cuda"


class AllReduceResult(FactModel):
    """Whether the GPUs of a machine can sum a tensor together, as training on several of them does."""

    gpus: int
    error: str = ""  # the whole message; "" if every GPU got the right sum


class JobThroughput(FactModel):
    """The speed and load of the jobs of one kind on one GPU."""

    jobs: int = 0
    per_s: float = 0.0  # positions that selfplay evaluated, or samples that training learned
    games_per_h: float | None = None  # selfplay only
    busy_share: float | None = None  # GPU utilization from 0 to 1; None if the driver does not report it
    cores_busy: float = 0.0  # cores that the jobs used on average
    machine_busy_share: float = 0.0  # utilization of all cores, by any program
    limit: JobLimit | None = None  # selfplay only; gpu_memory if its job could not start, else load
    search_on: str = ""  # selfplay only: cuda or cores
    fallback: str = ""  # the job's warning, if it does without CUDA kernels or graphs
    trouble: str = ""  # why nothing was measured, or where the net computed instead


class ThermalStats(FactModel):
    """The temperature of a GPU during the measurement."""

    celsius: int | None = None  # highest
    slowed_share: float = 0.0  # share of the time in which heat throttled the GPU


class ForeignGpuProcess(FactModel):
    """A process that is not part of the measurement and uses the GPU."""

    pid: int
    name: str = ""
    memory_bytes: int | None = None


class GpuMeasurement(FactModel):
    """Everything that was measured on one GPU."""

    index: int
    name: str
    uuid: str
    memory_bytes: int | None = None
    memory_free_bytes: int | None = None  # before the measurement
    load_before: float | None = None  # share of the time in which it computed before the measurement
    programs: tuple[ForeignGpuProcess, ...] = ()
    net: NetBenchmarkResult = NetBenchmarkResult()
    selfplay: JobThroughput = JobThroughput()
    training: JobThroughput = JobThroughput()
    net_changes: int = 0  # how often selfplay switched nets while its memory was measured
    growth_per_net_bytes: int | None = None  # None if not measured
    heat: ThermalStats = ThermalStats()


class GpuBenchmarkReport(FactModel):
    """The measurements of a machine's GPUs, and the settings under which they were taken."""

    trouble: str = ""  # why no GPU can be used, and what to do
    game: str = ""
    size: str = ""  # net size
    cores: int = 1  # cores available to jobs
    batch: int = 256  # samples in a training step
    threads: int = 1  # threads of a training run, which replay its samples
    precision: str = "auto"  # the value of `training.precision`
    choices: str = ""  # folder in which autotuning stores the fastest settings for each net
    gpus: tuple[GpuMeasurement, ...] = ()
    all_reduce: AllReduceResult | None = None  # None with fewer than two whole GPUs
