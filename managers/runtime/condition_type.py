"""ConditionType: the catalog of everything that can be wrong.

The values are public: they appear in `/health`, in events and as a metric label. Each has a row in
docs/guide/monitoring.md.
"""

from enum import StrEnum


class ConditionType(StrEnum):
    """What a condition is about. A name states the abnormal case, as `DiskPressure` does in Kubernetes."""

    # recurring duties
    BACKUP_STALLED = "BackupStalled"
    FOLLOWING_STALLED = "FollowingStalled"

    # membership and consensus
    NODE_DOWN = "NodeDown"
    QUORUM_AT_RISK = "QuorumAtRisk"
    QUORUM_LOST = "QuorumLost"
    NO_COMPUTE = "NoCompute"

    # backups and storage

    # certificates and tokens

    # serving moves
    CHAMPION_CACHE_FAILING = "ChampionCacheFailing"

    # addresses and names

    # this process
    SERVICE_DOWN = "ServiceDown"

    UNKNOWN = "Unknown"  # reported by a node of a later release

    @classmethod
    def _missing_(cls, value: object) -> "ConditionType | None":
        return cls.UNKNOWN if isinstance(value, str) else None
