"""RollbackManager: a client that rolls back champions, at the node in this process or at one over HTTP.

    manager = RollbackManager(ModelRegistry())
    should, reason = manager.should_rollback("square8_2p")

On the thread of a node, call all methods except `should_rollback` with asyncio.to_thread.
"""

from collections.abc import Mapping
from dataclasses import asdict

from managers.promotion.records import RollbackResult
from p2p.api.schemas.responses import RollbackBaselineResponse, ShouldRollbackResponse
from p2p.api.schemas.rollbacks import RollbacksResponse
from p2p.client.attached import node_on_this_thread
from p2p.client.node_http import node_http
from p2p.transport.client.errors import NodeRefusal
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry import ModelRegistry, RollbackEvent, RollbackThresholds

ROUTE = "/admin/rollback"
DEFAULT_REASON = "asked for by p2p.client"


class RollbackManager:
    """Rolls champions back. A model id is a configuration, such as square8_2p."""

    def __init__(self, registry: ModelRegistry | None = None, thresholds: RollbackThresholds | None = None) -> None:
        """Create a manager whose `should_rollback` applies `thresholds`.

        Automatic rollbacks still follow the `rollback` settings. `registry` is ignored, because the node uses its own.
        """
        del registry
        self._thresholds = thresholds

    def should_rollback(self, model_id: str) -> tuple[bool, str]:
        """Whether the champion should be rolled back, and why or why not."""
        key = str(ConfigKey.parse(model_id))
        pipeline = node_on_this_thread()
        if pipeline is not None:
            return pipeline.rollback.should_rollback(key, self._thresholds)
        query = {} if self._thresholds is None else asdict(self._thresholds)
        response = node_http().get(f"{ROUTE}/{key}", ShouldRollbackResponse, query)
        return response.should_rollback, response.reason

    def rollback_model(
        self, model_id: str, to_version: int | None = None, reason: str = DEFAULT_REASON, to_sha256: str | None = None
    ) -> RollbackResult:
        """Restore a former champion, by default the previous one, and block the net that it replaces.

        Raises InvalidArgumentError if `to_version` is unknown or may mean two nets; `to_sha256` selects one by its
        digest.
        """
        key = str(ConfigKey.parse(model_id))
        body = {"model_id": key, "to_version": to_version, "reason": reason}
        if to_sha256 is not None:
            body["to_sha256"] = to_sha256
        try:
            return node_http().post(ROUTE, RollbackResult, body)
        except NodeRefusal as refusal:
            if refusal.status != 409:
                raise
            return RollbackResult(model_id=key, success=False, reason=reason, failure_reason=str(refusal))

    def get_rollback_history(self, model_id: str | None = None, limit: int | None = None) -> tuple[RollbackEvent, ...]:
        """Return the rollbacks of one game or of all, newest first. Only the cluster's latest hundred are searched."""
        key = None if model_id is None else str(ConfigKey.parse(model_id))
        events = node_http().get(ROUTE, RollbacksResponse).rollbacks
        return tuple(event for event in events if key in {None, event.model_id})[:limit]

    def set_baseline(self, model_id: str, metrics: Mapping[str, object]) -> None:
        """Record metrics of the production net at the time of its promotion. `elo` counts on every node."""
        key = str(ConfigKey.parse(model_id))
        node_http().post(f"{ROUTE}/{key}/baseline", RollbackBaselineResponse, {"metrics": dict(metrics)})
