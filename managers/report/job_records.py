"""The record in which a node reports one job in detail. Clients import it too."""

from managers.events.records import EventRow
from managers.report.status_records import JobStatusRow
from managers.state.printable_line import Line


class JobDetail(JobStatusRow):
    """A job and its history."""

    priority: int
    cores: int
    attempts_max: int
    losses: int  # how often it lost the node that it was assigned to
    fence: int  # the fencing token of the latest assignment
    spec: dict[str, object]  # its task
    outcome: dict[str, object] | None
    history: tuple[EventRow, ...]  # the job's events that are still kept, the oldest first
    why: Line
    cause: str | None = None  # the machine-readable form of `reason`, a JobEndCause
