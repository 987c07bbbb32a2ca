"""What is recorded about a run, and its folder. Times that end in `_s` are cluster seconds since the first job."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

import msgspec

from benchmarks.speedup.slow_clock import SlowClock
from ringrift_core.evaluation.ratings.estimates import EloBound
from ringrift_core.storage import write_atomic

GAME = "hex8_2p"
MISSED = "missed"  # stands beside the activities, for CPU time that the host did not deliver
MISSED_SHARE_MAX = 0.03  # a run is flagged if any node has missed more of its time
RECORD_FILE = "run.json"


@dataclass(frozen=True, slots=True)
class RunSpec:
    """The choices that cannot change when a run is resumed."""

    nodes: tuple[int, ...]  # the cores of each node
    seed: int
    settings: dict[str, str]
    checkout: str | None  # None for the benchmark's own


@dataclass(slots=True)
class Sitting:
    """An uninterrupted part of a run."""

    clock: SlowClock
    commit: str
    cpu: str
    start_s: float
    last_at: float  # the latest known time on the clock
    first_job_at: float | None = None  # the time on the clock that corresponds to `start_s`
    benchmark_cpu_s: float = 0.0  # the cost of limiting and recording
    # A Python loop is timed throughout, because the speed of a shared host varies from minute to minute.
    probe_iterations: int = 0
    probe_cpu_s: float = 0.0


@dataclass(slots=True)
class TrainedNet:
    """A net and the training run that made it."""

    sha256: str
    trained_s: float
    size: str
    steps: int
    batch: int
    samples_made: int  # by all selfplay, when its training run was queued
    samples_trained: int  # including those of its ancestors
    sims: int  # of the latest selfplay job when the net appeared
    current_s: float | None = None
    champion_s: float | None = None


@dataclass(slots=True)
class JobAttempt:
    """One assignment of a job to a node."""

    kind: str
    node: str
    cores: int
    queued_s: float
    started_s: float
    ended_s: float | None = None
    status: str = "running"
    reason: str = ""


@dataclass(slots=True)
class SeenCondition:
    """A condition that the leader has reported, with its latest message."""

    first_s: float
    last_s: float
    message: str


@dataclass(frozen=True, slots=True)
class Progress:
    """The totals of the whole cluster at one time."""

    at_s: float
    samples_made: int
    evaluations: int
    samples_trained: int
    cpu_s: dict[str, float]  # by activity


@dataclass(frozen=True, slots=True)
class NetRating:
    """A net's Elo on the ladder."""

    minutes: float  # when it became the current net
    elo: float
    margin: float  # the 95 % margin from the games alone; all runs share the errors of the rungs
    bound: EloBound | None = None
    blocks: dict[str, list[int]] = field(default_factory=dict)  # by rung: the blocks with 0, 1 and 2 wins


@dataclass(slots=True)
class RunRecord:
    """Everything that is known about a run, except its ratings."""

    spec: RunSpec
    port: int
    elapsed_s: float = 0.0
    sittings: list[Sitting] = field(default_factory=list)
    nets: dict[str, TrainedNet] = field(default_factory=dict)  # by digest, the oldest first
    jobs: dict[str, JobAttempt] = field(default_factory=dict)  # by job id and fencing token
    conditions: dict[str, SeenCondition] = field(default_factory=dict)
    cpu_s: dict[str, dict[str, float]] = field(default_factory=dict)  # by node, in order, and activity
    progress: list[Progress] = field(default_factory=list)

    @property
    def current_minutes(self) -> dict[str, float]:
        """The minute in which each net became the current one, by digest."""
        return {sha256: net.current_s / 60 for sha256, net in self.nets.items() if net.current_s is not None}

    @property
    def time_shares(self) -> dict[str, dict[str, float]]:
        """The share of each node's core time that went into each activity."""
        shares = {}
        for (node, used_s), cores in zip(self.cpu_s.items(), self.spec.nodes, strict=False):
            shares[node] = {activity: cpu_s / (cores * self.elapsed_s) for activity, cpu_s in used_s.items()}
            shares[node]["idle"] = 1 - sum(shares[node].values())
        return shares

    @property
    def is_starved(self) -> bool:
        """Whether other load on the host has taken a material part of any node's time."""
        return any(shares[MISSED] > MISSED_SHARE_MAX for shares in self.time_shares.values())

    def to_cluster_s(self, clock_at: float) -> float:
        """Convert a time on the nodes' clock. Cluster time does not advance between two sittings."""
        end_s = float("inf")
        for sitting in reversed(self.sittings):
            if sitting.first_job_at is not None and clock_at >= sitting.first_job_at:
                return round(min(end_s, sitting.start_s + clock_at - sitting.first_job_at), 2)
            end_s = sitting.start_s
        return 0.0


@dataclass(frozen=True, slots=True)
class RunFolder:
    """The files of a run. Rating it and reporting on it do not need the subfolder `nodes`."""

    root: Path

    @property
    def nodes(self) -> Path:
        """The folder with the nodes' data, caches and output."""
        return self.root / "nodes"

    def net(self, sha256: str) -> Path:
        """Return the path of the benchmark's copy of a net."""
        return self.root / "nets" / f"{sha256}.pth"

    def read(self) -> RunRecord:
        """Read the record."""
        return msgspec.json.decode((self.root / RECORD_FILE).read_bytes(), type=RunRecord)

    def write(self, record: RunRecord) -> None:
        """Replace the record."""
        write_atomic(self.root / RECORD_FILE, msgspec.json.encode(record))

    def read_ratings(self) -> dict[str, NetRating]:
        """Read the ratings, by the digest of the net."""
        paths = self.root.glob("nets/*.json")
        return {path.stem: msgspec.json.decode(path.read_bytes(), type=NetRating) for path in paths}

    def write_rating(self, sha256: str, rating: NetRating) -> None:
        """Store a rating beside its net."""
        write_atomic(self.net(sha256).with_suffix(".json"), msgspec.json.encode(rating))


def host_speed(sittings: Sequence[Sitting]) -> float:
    """Return the millions of probe iterations per CPU second in some sittings, or NaN before the first probe."""
    cpu_s = sum(sitting.probe_cpu_s for sitting in sittings)
    return sum(sitting.probe_iterations for sitting in sittings) / cpu_s / 1e6 if cpu_s else float("nan")


def find_runs(group: Path) -> list[RunFolder]:
    """List the runs in the folder of a group, which differ only in their seeds."""
    return [RunFolder(path.parent) for path in sorted(group.glob(f"*/{RECORD_FILE}"))]
