"""What was measured on the GPUs of a machine. These records are also the JSON of `doctor --gpu --json`."""

from pathlib import Path
from typing import Literal

from pydantic import Field

from p2p.doctor.facts import FactModel

JobLimit = Literal["exclusive", "gpu_memory", "host_memory", "load"]


class NetBenchmarkSpec(FactModel):
    """What bare_net.py is to do, as JSON in the file that it gets."""

    game: str
    size: str
    net: Path  # the checkpoint
    shards: Path  # games to learn from
    batch: int = 256  # samples in a step
    only_make: bool = False  # write the net, and measure nothing


class NetBenchmarkResult(FactModel):
    """A net that computes alone on a GPU, on positions and samples that are ready; figures are by precision."""

    trouble: str = ""  # why it cannot, and what to do
    computed_on: str = ""  # UUID of the device
    differences: dict[str, float] = Field(default_factory=dict)  # largest error of a probability, against the CPU
    precision: str = ""  # in which jobs evaluate positions
    positions_per_s: dict[str, float] = Field(default_factory=dict)
    samples_per_s: dict[str, float] = Field(default_factory=dict)  # that training learns

    @property
    def best_positions_per_s(self) -> float:
        """The speed in the faster precision; 0 if it was not measured."""
        return max(self.positions_per_s.values(), default=0.0)

    @property
    def best_samples_per_s(self) -> float:
        """The same for training."""
        return max(self.samples_per_s.values(), default=0.0)


class JobThroughput(FactModel):
    """Jobs of one kind that shared a GPU for some seconds."""

    jobs: int = 0
    per_s: float = 0.0  # positions that selfplay evaluated, or samples that training learned
    games_per_h: float | None = None  # of selfplay
    busy_share: float | None = None  # of the time in which the GPU computed; None: the driver does not report it
    cores_busy: float = 0.0  # cores that the jobs used on average
    machine_busy_share: float = 0.0  # of all cores, by any program
    limit: JobLimit | None = None  # of the number of selfplay jobs, if cores and settings allow more
    trouble: str = ""  # why nothing was measured, or where the net computed instead


class GpuSharingResult(FactModel):
    """Selfplay and training on one GPU at the same time, and the memory that changes of net take."""

    selfplay: JobThroughput = JobThroughput()
    training: JobThroughput = JobThroughput()
    training_share: float | None = None  # of its speed alone; None: that was not measured
    net_changes: int = 0
    growth_per_net_bytes: int | None = None  # of all processes; None: not measured


class ThermalStats(FactModel):
    """The temperature of a GPU during the measurement."""

    celsius: int | None = None  # highest
    slowed_share: float = 0.0  # of the time in which heat slowed it down


class ForeignGpuProcess(FactModel):
    """A process that is not part of the measurement and uses the GPU."""

    pid: int
    name: str = ""
    memory_bytes: int | None = None


class GpuMeasurement(FactModel):
    """One GPU."""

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
    sharing: GpuSharingResult | None = None
    heat: ThermalStats = ThermalStats()


class GpuBenchmarkReport(FactModel):
    """The GPUs of a machine, and with what they were measured."""

    trouble: str = ""  # why no GPU can be used, and what to do
    game: str = ""
    size: str = ""  # of the net
    cores: int = 1  # for jobs
    slots: int | None = None  # jobs that may share a GPU, by the settings; None: one per core
    batch: int = 256  # samples in a training step
    threads: int = 1  # processes of a training run, which prepare its samples
    precision: str = "auto"  # of training, by the settings
    choices: str = ""  # folder with the settings that were fastest for each net, which jobs use
    gpus: tuple[GpuMeasurement, ...] = ()
