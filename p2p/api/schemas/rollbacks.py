"""The response with the rollback history. It is apart from the others because the registry is slow to import."""

from managers.state.records.base import StateRecord
from ringrift_core.registry import RollbackEvent


class RollbacksResponse(StateRecord):
    """Rollbacks, newest first."""

    rollbacks: tuple[RollbackEvent, ...]
