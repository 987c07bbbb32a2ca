"""The response with the rollback history. It has its own module because the registry is slow to import."""

from managers.state.records.base import StateRecord
from ringrift_core.registry import RollbackEvent


class RollbacksResponse(StateRecord):
    """Rollbacks, newest first."""

    rollbacks: tuple[RollbackEvent, ...]
