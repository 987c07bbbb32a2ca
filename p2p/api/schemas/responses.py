"""Response bodies of the HTTP API, except for records of the managers, which are returned unchanged."""

from pydantic import BaseModel, ConfigDict, Field

from managers.cluster.usage_records import MachineUsage, UsageSeries
from managers.events.records import EventRow
from managers.files.records import PlannedDownload
from managers.jobs.log_tails import LogTail
from managers.promotion.records import DryRunGauntletPlan, PromotionResult, PromotionTicket
from managers.report.job_records import JobDetail
from managers.report.learning.records import EloRow, GateReport, ModelRow, NetAncestor
from managers.report.status_records import DaemonRow, JobStatusRow, NetInstallStatus, NodeRow
from managers.runtime.condition import Condition
from managers.runtime.health import Health
from managers.state.printable_line import Line
from managers.state.records.base import StateRecord


class HealthResponse(Health):
    """The health of the node."""

    node_id: str
    uptime_s: float
    conditions: tuple[Condition, ...] = ()  # only the most important conditions; `/status` has more


class CommandResponse(StateRecord):
    """The result of a command; a command that changes nothing is not an error."""

    changed: bool
    seq: int
    reason: str
    reason_code: str = Field(default="", exclude_if=lambda code: not code)  # names a refusal, such as already_halted


class EventsResponse(StateRecord):
    """Events in order. `next` is the `since` for the next request; `gap`: events before these are missing."""

    events: tuple[EventRow, ...]
    next: str
    gap: bool


class PublishEventResponse(StateRecord):
    """The event that was published."""

    type: str
    event_id: str


class JobsResponse(StateRecord):
    """Jobs; `total` also counts those beyond `limit`."""

    jobs: tuple[JobStatusRow, ...]
    total: int


class JobResponse(JobDetail):
    """One job."""


class ModelsResponse(StateRecord):
    """Nets of all configurations, the latest first."""

    models: tuple[ModelRow, ...]
    total: int = 0  # matching nets, including those beyond the limit


class NodesResponse(StateRecord):
    """The members of the cluster; the figures after `total` are those of all members, whatever was asked for."""

    nodes: tuple[NodeRow, ...]
    next: str | None = None  # the cursor of the next page
    total: int = 0  # matching nodes, on all pages
    causes: dict[str, int] = Field(default_factory=dict)  # how many machines each kind of cause slows down
    expected_per_h: float | None = None  # new games per hour; None: unknown for some machine
    games_per_h: float | None = None


# ---- machines, jobs and models ----


class JobLogResponse(StateRecord):
    """Lines that a job has printed."""

    lines: tuple[str, ...]
    next: int  # pass this as `from` to get the following lines
    ended: bool  # no more lines will come
    node: str  # the node that has the log; if it changes, a new log starts at byte 0
    note: Line = Field(default="", exclude_if=lambda note: not note)  # set if the lines come from a saved tail


class LogTailsResponse(StateRecord):
    """The saved ends of the logs of a job's latest attempts, the oldest first."""

    tails: tuple[LogTail, ...]
    unavailable: tuple[Line, ...] = ()  # nodes that may have more, but did not respond


class NodeLogResponse(StateRecord):
    """The last lines of a node's own log."""

    node: str
    lines: tuple[str, ...]


class NodeUsageRow(StateRecord):
    """What a member is, and what it is doing."""

    role: str  # leader, voter, worker, guest or rented
    jobs: dict[str, int]  # assigned jobs, by kind
    now: MachineUsage
    recent: dict[str, list[int | None]]  # by resource, a percentage for each minute up to now


class ClusterUsageResponse(StateRecord):
    """The use of all machines."""

    nodes: dict[str, NodeUsageRow]
    recent_minutes: int  # the longest `recent` that a row can have
    mean: UsageSeries  # the mean over the machines that were reporting
    note: Line = ""  # why figures are missing


class NodeUsageResponse(UsageSeries):
    """The use of one machine over time."""

    note: Line = ""  # set if the samples do not come from the machine itself


class LossCurvePoint(StateRecord):
    """Means since the point before; the losses of the validation at the end are named `validation_...`."""

    step: int
    at: float | None
    loss: dict[str, float]
    rows_per_s: float | None


class LossCurveResponse(StateRecord):
    """The curve of a training run."""

    points: tuple[LossCurvePoint, ...]
    steps: int  # length of the whole run


class GauntletReportResponse(GateReport):
    """The latest gauntlet of a net."""


class LineageResponse(StateRecord):
    """A net and its ancestors, the net first."""

    nets: tuple[NetAncestor, ...]


# ---- ratings, settings, admin requests ----


class EloResponse(StateRecord):
    """Ratings by configuration, best first."""

    games: dict[str, tuple[EloRow, ...]]


class LoginResponse(StateRecord):
    """Whose permissions the session has."""

    principal: str


class WhoAmIResponse(StateRecord):
    """Who the caller is, and what it may do: `look`, `play`, `change`."""

    principal: str  # `nobody` without any permission
    may: tuple[str, ...]
    signed_in: bool = False  # whether the request has the cookie of a valid session


class LogoutResponse(StateRecord):
    """Whether there was a session."""

    ended: bool


class DaemonsResponse(StateRecord):
    """The services of the node."""

    daemons: dict[str, DaemonRow]


class DaemonResponse(DaemonRow):
    """The state of a service after a command."""

    name: str


class GauntletPlanResponse(StateRecord):
    """The gauntlet that a net would play."""

    dry_run: bool
    plan: DryRunGauntletPlan


class PromotionsResponse(StateRecord):
    """Requests to promote, the latest first."""

    requests: tuple[PromotionTicket, ...]
    last_evaluation: PromotionResult | None


class ShouldRollbackResponse(StateRecord):
    """Whether the champion should be rolled back, and why or why not."""

    should_rollback: bool
    reason: str
    # The thresholds that were applied, if the query has set any.
    thresholds: dict[str, float] | None = Field(default=None, exclude_if=lambda value: value is None)


class RollbackBaselineResponse(StateRecord):
    """The baseline that was recorded."""

    model_id: str
    metrics: dict[str, object]


class ChampionInstallsResponse(NetInstallStatus):
    """Which nodes have installed the champion's net."""

    game: str
    sha256: str


class QueuedJobResponse(StateRecord):
    """The job that was queued."""

    job: str


class SyncPlanResponse(StateRecord):
    """What a node will fetch from other nodes."""

    files: tuple[PlannedDownload, ...]  # at most 1000
    total: int


class SyncResponse(StateRecord):
    """The result of a sync; `done` is false if it is still running."""

    done: bool
    files: int
    nodes: tuple[str, ...]  # the nodes from which files can be fetched
    problems: tuple[str, ...]

    @property
    def success(self) -> bool:
        """Whether the sync has finished without problems."""
        return self.done and not self.problems


class OpenApiResponse(BaseModel):
    """This description, OpenAPI 3.1."""

    model_config = ConfigDict(extra="allow")
