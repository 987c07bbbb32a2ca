"""ConditionType: the catalog of everything that can be wrong.

The values are public: they appear in `/health`, in events and as a metric label. Each has a row in
docs/guide/monitoring.md.
"""

from enum import StrEnum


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

    # addresses and names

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
    PATH_MTU_TOO_SMALL = "PathMtuTooSmall"
    PEER_MISCONFIGURED = "PeerMisconfigured"
    LEADER_UNREACHABLE = "LeaderUnreachable"

    # the replicated state, settings and upgrades
    STATE_NOT_REPLICATED = "StateNotReplicated"
    VOTERS_PREEMPTIBLE = "VotersPreemptible"
    MEMBER_LIMIT_NEAR = "MemberLimitNear"
    COUNT_LIMIT_NEAR = "CountLimitNear"
    SETTINGS_CONFLICT = "SettingsConflict"
    SETTINGS_UNUSABLE = "SettingsUnusable"
    SETTINGS_NOT_APPLIED = "SettingsNotApplied"
    NODE_OUTDATED = "NodeOutdated"
    UPGRADE_PENDING = "UpgradePending"

    # learning
    HALTED = "Halted"
    WORK_WAITING = "WorkWaiting"
    WORK_STUCK = "WorkStuck"
    GAMES_UNAVAILABLE = "GamesUnavailable"
    NET_UNAVAILABLE = "NetUnavailable"
    CANDIDATES_REJECTED = "CandidatesRejected"
    NO_IMPROVEMENT = "NoImprovement"
    CHAMPION_REGRESSED = "ChampionRegressed"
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

    UNKNOWN = "Unknown"  # reported by a node of a later release

    @classmethod
    def _missing_(cls, value: object) -> "ConditionType | None":
        return cls.UNKNOWN if isinstance(value, str) else None


OUTAGE_TYPES = frozenset(
    {ConditionType.NODE_DOWN, ConditionType.QUORUM_AT_RISK, ConditionType.QUORUM_LOST, ConditionType.NO_COMPUTE}
)
