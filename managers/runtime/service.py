"""Describes the services that a Supervisor runs, their restart limits and their status (docs/design/runtime.md)."""

from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from graphlib import CycleError, TopologicalSorter
from typing import Any

from ringrift_core.backoff import backoff_s
from ringrift_core.errors import InvalidArgumentError

STALLED_AFTER = 3  # a service is stalled after this many intervals without a beat

Beat = Callable[[], None]  # a service calls it to report progress


class ServiceState(StrEnum):
    """The states of a service."""

    WAITING = "waiting"  # the services that it depends on are not ready
    RUNNING = "running"
    BACKOFF = "backoff"  # ended, waits before its next start
    DONE = "done"  # it runs only once, and has finished successfully
    FAILED = "failed"  # not restarted until the cooldown has passed
    STOPPING = "stopping"
    STOPPED = "stopped"
    ABANDONED = "abandoned"  # still ran stop_timeout_s after it was cancelled


@dataclass(frozen=True, slots=True)
class RestartBudget:
    """How often a service may be restarted before it is given up, and how long to wait before each restart."""

    restarts_max: int = 5  # the limit on restarts within `window_s`
    window_s: float = 300.0
    first_s: float = 0.5  # the wait before the first restart; it doubles with each restart in the window
    delay_max_s: float = 60.0
    jitter: float = 0.5  # the wait is shortened by a random share, up to this
    cooldown_s: float = 600.0  # a service that was given up is tried again after this

    def recent_restarts(self, restarts: Sequence[float], now: float) -> list[float]:
        """Return the times of restarts that are still within the window."""
        return [at for at in restarts if now - at < self.window_s]

    def delay_s(self, restarts: int, draw: float) -> float:
        """Return the wait before a restart, after `restarts` recent ones. `draw` is a random number in [0, 1)."""
        return backoff_s(self.first_s, restarts, self.delay_max_s) * (1 - self.jitter * draw)


@dataclass(frozen=True, slots=True)
class Service:
    """A long-running part of a node, under a public name such as JOB_REAPER."""

    name: str
    run: Callable[[Beat], Coroutine[Any, Any, None]]
    once: bool = False  # it is not started again when it ends
    depends_on: tuple[str, ...] = ()  # each must be running, or done, before every start of this one
    critical: bool = False  # when it is given up, the supervisor stops everything
    progress_s: float | None = None  # a beat is expected this often; None: progress is not watched
    stop_timeout_s: float = 5.0
    budget: RestartBudget = field(default_factory=RestartBudget)


@dataclass(frozen=True, slots=True)
class ServiceStatus:
    """The status of a service at one moment."""

    name: str
    state: ServiceState
    critical: bool
    restarts: int  # since it was first started
    last_error: str | None
    state_age_s: float  # how long it has been in this state
    progress_age_s: float | None  # the time since the last beat of this run; None before the first
    stalled: bool  # running without a beat for STALLED_AFTER intervals
    waits_for: tuple[str, ...]


def group_into_start_layers(services: Sequence[Service]) -> list[list[str]]:
    """Sort services into layers, in starting order: each layer depends only on earlier ones.

    Raise InvalidArgumentError for duplicate or unknown names and for cycles.
    """
    names = {service.name for service in services}
    if len(names) < len(services):
        raise InvalidArgumentError("two services have the same name")
    for service in services:
        if missing := set(service.depends_on) - names:
            raise InvalidArgumentError(
                f"service {service.name} depends on {', '.join(sorted(missing))}, which is not a service of this node"
            )

    sorter = TopologicalSorter({service.name: service.depends_on for service in services})
    try:
        sorter.prepare()
    except CycleError as error:
        raise InvalidArgumentError(f"services have a circular dependency: {' -> '.join(error.args[1])}") from None
    layers = []
    while sorter.is_active():
        ready = sorter.get_ready()
        layers.append(list(ready))
        sorter.done(*ready)
    return layers
