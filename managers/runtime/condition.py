"""Condition: the record for anything that is wrong, the catalog of its types, and the registry of a process.

The values of ConditionType are public: they appear in `/health`, in events and as a metric label. Each has a row in
docs/guide/monitoring.md.

As in Kubernetes, programs read `type` and `reason`, and people read `message` and `remedy`. A condition exists only
while it holds, so it has no status field. See "What is wrong" in docs/design/runtime.md.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import StrEnum
from typing import Annotated

from pydantic import ConfigDict, Field

from managers.runtime.every import periodic_service
from managers.runtime.service import Service
from managers.state.printable_line import Line
from managers.state.records.base import StateRecord, Time

POLL_S = 1.0  # the time between two polls of the sources
POLL_TIMEOUT_S = 30.0
Reason = Annotated[str, Field(pattern="^[A-Za-z0-9_]{0,64}$")]


class ConditionType(StrEnum):
    """What a condition is about. A name states the abnormal case, as `DiskPressure` does in Kubernetes."""

    # recurring duties
    SELFPLAY_STALLED = "SelfplayStalled"
    COUNTING_STALLED = "CountingStalled"
    REPLICATION_STALLED = "ReplicationStalled"
    VERIFICATION_STALLED = "VerificationStalled"
    TRAINING_STALLED = "TrainingStalled"
    EVALUATION_STALLED = "EvaluationStalled"
    PROMOTION_STALLED = "PromotionStalled"
    DISTRIBUTION_STALLED = "DistributionStalled"
    CLEANUP_STALLED = "CleanupStalled"
    RENTAL_STALLED = "RentalStalled"
    BACKUP_STALLED = "BackupStalled"
    FOLLOWING_STALLED = "FollowingStalled"

    # outages, and their reporting
    NODE_DOWN = "NodeDown"
    QUORUM_AT_RISK = "QuorumAtRisk"
    QUORUM_LOST = "QuorumLost"
    NO_COMPUTE = "NoCompute"
    NOTIFICATION_FAILING = "NotificationFailing"

    # backups and storage
    BACKUP_DRIVE_MISSING = "BackupDriveMissing"
    FILES_INACCESSIBLE = "FilesInaccessible"

    # certificates and tokens
    CERTIFICATE_EXPIRING = "CertificateExpiring"
    CERTIFICATE_INVALID = "CertificateInvalid"
    RELOAD_FAILED = "ReloadFailed"
    TOKEN_EXPIRING = "TokenExpiring"  # noqa: S105 - not a token

    # serving moves
    CHAMPION_CACHE_FAILING = "ChampionCacheFailing"
    NO_CHAMPION = "NoChampion"
    CHAMPION_WEAKER = "ChampionWeaker"
    CHAMPION_UNMEASURED = "ChampionUnmeasured"
    SEARCHES_CUT_SHORT = "SearchesCutShort"

    # this process
    SERVICE_DOWN = "ServiceDown"
    DOCTOR_CHECK = "DoctorCheck"
    NODE_FAILING = "NodeFailing"
    PORT_UNAVAILABLE = "PortUnavailable"
    LOCAL_STATE_FAILING = "LocalStateFailing"
    CHAMPION_NOT_INSTALLED = "ChampionNotInstalled"

    # machines
    NODE_UNSCHEDULABLE = "NodeUnschedulable"
    NODE_SLOW = "NodeSlow"
    NODE_IDLE = "NodeIdle"
    NODE_DUPLICATED = "NodeDuplicated"
    OVERHEATING = "Overheating"
    CPU_THROTTLED = "CpuThrottled"
    DISK_FILLING = "DiskFilling"
    CLOCK_SKEW = "ClockSkew"
    GPU_DEGRADED = "GpuDegraded"
    GPU_FALLBACK = "GpuFallback"

    # network
    NETWORK_DEGRADED = "NetworkDegraded"
    NODE_UNREACHABLE = "NodeUnreachable"
    NODE_ISOLATED = "NodeIsolated"
    PEER_MISCONFIGURED = "PeerMisconfigured"
    LEADER_UNREACHABLE = "LeaderUnreachable"

    # the replicated state, settings and upgrades
    STATE_NOT_REPLICATED = "StateNotReplicated"
    STATE_DIVERGED = "StateDiverged"
    VOTERS_PREEMPTIBLE = "VotersPreemptible"
    MEMBER_LIMIT_NEAR = "MemberLimitNear"
    COUNT_LIMIT_NEAR = "CountLimitNear"
    SETTINGS_CONFLICT = "SettingsConflict"
    SETTINGS_UNUSABLE = "SettingsUnusable"
    SETTINGS_NOT_APPLIED = "SettingsNotApplied"

    # learning
    HALTED = "Halted"
    WORK_WAITING = "WorkWaiting"
    WORK_STUCK = "WorkStuck"
    GAMES_UNAVAILABLE = "GamesUnavailable"
    NET_UNAVAILABLE = "NetUnavailable"
    CANDIDATES_REJECTED = "CandidatesRejected"
    NO_IMPROVEMENT = "NoImprovement"
    CHAMPION_REGRESSED = "ChampionRegressed"
    CHAMPION_FAILS_BASELINE = "ChampionFailsBaseline"
    CHAMPION_ROLLED_BACK = "ChampionRolledBack"
    ROLLBACKS_PAUSED = "RollbacksPaused"
    SHARED_TRAINING_DEGRADED = "SharedTrainingDegraded"

    # guests and rented machines
    RESULTS_REJECTED = "ResultsRejected"
    GAMES_UNVERIFIED = "GamesUnverified"
    IMPLAUSIBLE_DATA = "ImplausibleData"
    PROVIDER_UNAVAILABLE = "ProviderUnavailable"
    RENTAL_BLOCKED = "RentalBlocked"
    GPU_TIME_WASTED = "GpuTimeWasted"

    UNKNOWN = "Unknown"  # a type that this program does not know

    @classmethod
    def _missing_(cls, value: object) -> "ConditionType | None":
        return cls.UNKNOWN if isinstance(value, str) else None


OUTAGE_TYPES = frozenset(
    {ConditionType.NODE_DOWN, ConditionType.QUORUM_AT_RISK, ConditionType.QUORUM_LOST, ConditionType.NO_COMPUTE}
)

# The message of these types names the affected node.
NODE_NAMING_TYPES = frozenset(
    {
        ConditionType.NODE_DOWN,
        ConditionType.NODE_FAILING,
        ConditionType.NODE_UNSCHEDULABLE,
        ConditionType.GPU_DEGRADED,
        ConditionType.IMPLAUSIBLE_DATA,
    }
)

ConditionKey = tuple[ConditionType, str, str, str]  # type, node, game, subject


class Severity(StrEnum):
    """How urgent a condition is."""

    INFO = "info"  # no action is needed yet; it degrades no health and alerts nobody
    WARNING = "warning"  # slower or less safe than it should be
    CRITICAL = "critical"  # something important has stopped


class Condition(StateRecord):
    """Something that is wrong now, and what to do about it."""

    model_config = ConfigDict(extra="ignore")

    type: ConditionType
    reason: Reason = ""  # the cause in CamelCase, such as Overdue
    severity: Severity = Severity.WARNING
    message: Line  # what is wrong, with the measurement that shows it
    detail: Line = ""  # the cause, if the message does not give it
    remedy: Line = ""  # what to do
    node: Line = ""  # the affected node; "": the whole cluster
    game: Line = ""  # the affected game, if any
    subject: Line = ""  # what else distinguishes it from others of its type: a file, a service, a duty
    since: Time | None = None  # when it began; the registry sets it unless the source knows
    value: float | None = None  # the figure in the message, for programs
    forwarded: bool = False  # True if the leader received it in a heartbeat of `node`

    @property
    def key(self) -> ConditionKey:
        """The identity of the condition, which stays the same while its reason and wording change."""
        return self.type, self.node, self.game, self.subject

    @property
    def summary(self) -> str:
        """The message, its detail and the remedy in one line."""
        return join_clauses(self.message, self.detail, self.remedy)

    @property
    def message_with_node(self) -> str:
        """The message of a condition about a node, with that node's name. Forwarded text always follows its sender."""
        if self.forwarded and self.type is ConditionType.NODE_FAILING:
            return f"{self.node}: it is failing."
        is_named = self.type in NODE_NAMING_TYPES and not self.forwarded
        return self.message if is_named else f"{self.node}: {self.message}"

    @property
    def needs_attention(self) -> bool:
        """Whether it is more than informational."""
        return self.severity is not Severity.INFO


@dataclass(frozen=True, slots=True)
class ConditionChange:
    """A condition began or changed its severity (`is_active`), or it ended."""

    condition: Condition
    is_active: bool
    at: float  # unix seconds


ConditionSource = Callable[[], Iterable[Condition]]
TransitionListener = Callable[[ConditionChange], None]


class ConditionRegistry:
    """The active conditions of one process. Use it from the event loop only."""

    def __init__(self, clock: Callable[[], float]) -> None:
        """Create an empty registry. `clock` returns unix seconds."""
        self._clock = clock
        self._sources: list[ConditionSource] = []
        self._listeners: list[TransitionListener] = []
        self._active: dict[ConditionKey, Condition] = {}
        self._observed: tuple[Condition, ...] = ()
        self._derived: tuple[Condition, ...] = ()

    def add_source(self, source: ConditionSource) -> None:
        """Add a function that returns the conditions that hold now. It must be quick, do no I/O and not raise."""
        self._sources.append(source)

    def add_listener(self, listener: TransitionListener) -> None:
        """Add a function that is called with every change. It must be quick and not raise."""
        self._listeners.append(listener)

    def set_derived(self, conditions: Iterable[Condition]) -> None:
        """Replace the conditions that were derived while building the status, and refresh."""
        self._derived = tuple(conditions)
        self.refresh()

    @property
    def observed(self) -> tuple[Condition, ...]:
        """The conditions that the sources reported at the latest `refresh`. They are an input of the status."""
        return self._observed

    @property
    def active(self) -> tuple[Condition, ...]:
        """The observed and derived conditions as of the latest `refresh`, the most severe first."""
        return tuple(self._active.values())

    @property
    def service(self) -> Service:
        """The service that calls `refresh` at regular intervals."""

        async def poll() -> None:
            self.refresh()

        return periodic_service("CONDITIONS", POLL_S, poll, timeout_s=POLL_TIMEOUT_S)

    def refresh(self) -> tuple[Condition, ...]:
        """Poll the sources, call the listeners with what changed, and return the active conditions."""
        now = self._clock()
        previous = self._active

        def with_start_time(condition: Condition) -> Condition:
            since = previous.get(condition.key, condition).since
            return condition.model_copy(update={"since": now if since is None else min(since, now)})

        polled = dedupe_conditions(condition for source in self._sources for condition in source())
        self._observed = tuple(map(with_start_time, polled))
        derived = map(with_start_time, self._derived)
        current = {condition.key: condition for condition in dedupe_conditions((*derived, *self._observed))}
        self._active = current

        changes = [ConditionChange(old, is_active=False, at=now) for key, old in previous.items() if key not in current]
        changes += [
            ConditionChange(new, is_active=True, at=now)
            for key, new in current.items()
            if key not in previous or previous[key].severity is not new.severity
        ]
        for change in changes:
            for listener in self._listeners:
                listener(change)
        return self.active


def join_clauses(*clauses: str) -> str:
    """Join the non-empty texts: by a space after a full sentence, otherwise by a colon."""
    line = ""
    for clause in filter(None, clauses):
        if line:
            line += " " if line.endswith(".") else ": "
        line += clause
    return line


def dedupe_conditions(conditions: Iterable[Condition]) -> list[Condition]:
    """Sort conditions by severity, the most severe first, and keep only the first with each key."""
    unique: dict[ConditionKey, Condition] = {}
    for condition in sort_by_severity(conditions):
        unique.setdefault(condition.key, condition)
    return list(unique.values())


def pick_top_conditions(conditions: Iterable[Condition], count: int) -> tuple[Condition, ...]:
    """Pick at most `count` conditions, the most severe first.

    They are picked from each type in turn, so that a frequent type does not crowd out the others.
    """
    ordered = sort_by_severity(conditions)
    type_counts = Counter[ConditionType]()
    turns = []  # the n-th condition of a type gets turn n
    for index, condition in enumerate(ordered):
        type_counts[condition.type] += 1
        turns.append((type_counts[condition.type], index))
    picked_indices = [index for _, index in sorted(turns)[:count]]
    return tuple(ordered[index] for index in sorted(picked_indices))


def sort_by_severity(conditions: Iterable[Condition]) -> list[Condition]:
    """Sort conditions with the most severe first. Equally severe conditions keep their order."""
    return sorted(conditions, key=lambda condition: -tuple(Severity).index(condition.severity))
