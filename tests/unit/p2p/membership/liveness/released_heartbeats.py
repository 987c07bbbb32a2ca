"""Heartbeats as the released version reads them: copies of its records, which refuse every field that they lack."""

from pydantic import BaseModel, ConfigDict


class ReleasedRecord(BaseModel):
    """A record of that version."""

    model_config = ConfigDict(frozen=True, extra="forbid", allow_inf_nan=False)


class Versions(ReleasedRecord):
    ringrift: str
    protocol: int
    rules: str
    python: str


class Resources(ReleasedRecord):
    cpu_percent: float
    memory_free_bytes: int
    memory_bytes: int
    disk_free_bytes: int
    disk_bytes: int
    gpus: int
    unfit: str = ""


class ReleasedProgress(ReleasedRecord):
    progress: str = ""
    silent_s: float | None = None


class Chunk(ReleasedRecord):
    row: int
    first: int
    last: int


class RunningJob(ReleasedRecord):
    job: str
    fence: int
    ahead: tuple[Chunk, ...] = ()
    word: ReleasedProgress = ReleasedProgress()


class ReleasedReport(ReleasedRecord):
    """What a released leader reads."""

    session: int
    versions: Versions
    resources: Resources | None = None
    jobs: tuple[RunningJob, ...] = ()
    manifest: str = ""
    champions: dict[str, str] = {}
    round_trip_s: float | None = None
    clock_ahead_s: float | None = None


class ReleasedLeaderInfo(ReleasedRecord):
    silent_s: dict[str, float] = {}
    unfit: dict[str, str] = {}
    jobs: dict[str, ReleasedProgress] = {}


class ReleasedResponse(ReleasedRecord):
    """What a released node reads."""

    epoch: int
    wall: float
    known: bool
    word: ReleasedLeaderInfo = ReleasedLeaderInfo()
