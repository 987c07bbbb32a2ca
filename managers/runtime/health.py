"""Computes the response of `/health`. It must be quick, because the caller may restart a node that does not respond."""

from collections.abc import Iterable
from typing import Literal

from managers.runtime.condition import Condition, ConditionType
from managers.runtime.service import ServiceState, ServiceStatus
from managers.state.printable_line import Line, LongLine
from managers.state.records.base import StateRecord

HEALTHY_STATES = frozenset({ServiceState.RUNNING, ServiceState.DONE})
STATE_TEXTS = {"failed": "has failed", "backoff": "is waiting to restart", "abandoned": "did not stop in time"}


class Health(StateRecord):
    """The response of `/health`."""

    status: Literal["ok", "halted", "failing"]
    reasons: tuple[Line, ...] = ()  # why it fails
    degraded: tuple[LongLine, ...] = ()  # non-critical services that are down, and conditions; never a failure
    nodes: tuple[Line, ...] = ()  # what is wrong with nodes of the cluster, and what to do

    @property
    def summary(self) -> str:
        """The health in one line."""
        causes = "; ".join(self.reasons or self.degraded)
        label = "degraded" if self.degraded and self.status != "failing" else self.status
        return f"{label}: {causes}" if causes else label


def compute_health(
    services: Iterable[ServiceStatus],
    write_problem: str,
    warnings: Iterable[str] = (),
    *,
    halted: bool,
    nodes: tuple[str, ...] = (),
) -> Health:
    """Compute the health of this node.

    It is failing if a critical service is down or stalled, or if the state cannot be written (`write_problem`). `nodes`
    says what is wrong with nodes of the cluster, which does not affect this node's status.
    """
    unhealthy_services = [service for service in services if service.state not in HEALTHY_STATES or service.stalled]
    reasons = [
        f"{service.name} {_describe_service_problem(service)}" for service in unhealthy_services if service.critical
    ]
    if write_problem:
        reasons.append(f"the cluster's state cannot be saved: {write_problem}")
    degraded = [
        f"{service.name} {_describe_service_problem(service)}" for service in unhealthy_services if not service.critical
    ]

    status: Literal["ok", "halted", "failing"] = "ok"
    if reasons:
        status = "failing"
    elif halted:
        status = "halted"
    return Health(status=status, reasons=tuple(reasons), degraded=(*degraded, *warnings), nodes=nodes)


def degrades_health(condition: Condition) -> bool:
    """Whether a condition counts against this node's health. The absence of other machines does not."""
    return condition.needs_attention and condition.type not in {ConditionType.NODE_DOWN, ConditionType.NO_COMPUTE}


def describe_service_state(state: str, *, is_stalled: bool) -> str:
    """Describe a service's state in words that follow its name."""
    return "is stalled" if is_stalled else STATE_TEXTS.get(state, f"is {state}")


def _describe_service_problem(service: ServiceStatus) -> str:
    problem = describe_service_state(service.state.value, is_stalled=service.stalled)
    return f"{problem}: {service.last_error}" if service.last_error else problem
