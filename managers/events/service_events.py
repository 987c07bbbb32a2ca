"""Publishes the Supervisor's status changes of services as events."""

from managers.events.event_router import EventRouter
from managers.events.events import DaemonStarted, DaemonStatusChanged, DaemonStopped
from managers.runtime.service import ServiceState, ServiceStatus

TRANSIENT_STATES = {ServiceState.WAITING, ServiceState.STOPPING}  # not published: another state follows soon


class ServiceEventPublisher:
    """A Supervisor's `on_change` that publishes DAEMON_STARTED, DAEMON_STOPPED and DAEMON_STATUS_CHANGED."""

    def __init__(self, router: EventRouter, node_id: str) -> None:
        self._router = router
        self._node_id = node_id
        self._last: dict[str, ServiceState] = {}  # one entry per service

    def __call__(self, status: ServiceStatus) -> None:
        """Publish the new state of a service."""
        before, self._last[status.name] = self._last.get(status.name), status.state
        if status.state in TRANSIENT_STATES:
            return
        payload: dict[str, object] = {"daemon": status.name, "node_id": self._node_id}
        if status.state is ServiceState.RUNNING and before is not ServiceState.RUNNING:
            self._router.publish_here(DaemonStarted, {**payload, "restarts": status.restarts})
        elif status.state in {ServiceState.STOPPED, ServiceState.DONE}:
            self._router.publish_here(DaemonStopped, {**payload, "reason": status.state.value})
        else:
            reason = None if status.state is ServiceState.RUNNING else status.last_error
            more = {"status": status.state.value, "stalled": status.stalled, "reason": reason}
            self._router.publish_here(DaemonStatusChanged, {**payload, **more})
