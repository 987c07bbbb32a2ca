"""The Supervisor: runs all long-running services in one task group, restarts failed ones and stops all in order.

Restarts have a backoff and a budget; a service that exceeds its budget is marked as failed and escalated. Time is that
of the running event loop (tests use a loop with virtual time). States and guarantees: docs/design/runtime.md.
"""

import asyncio
import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from types import TracebackType
from typing import Self

import numpy as np

from managers.runtime.cancellation import exit_task_group
from managers.runtime.every import every
from managers.runtime.service import STALLED_AFTER, Service, ServiceState, ServiceStatus, group_into_start_layers
from ringrift_core.errors import InvalidArgumentError, PreconditionError, RingriftError

ERROR_CHARS_MAX = 500  # of an error's text in a status
READY = {ServiceState.RUNNING, ServiceState.DONE}
DOWN = {ServiceState.STOPPED, ServiceState.ABANDONED}

logger = logging.getLogger(__name__)

StatusListener = Callable[[ServiceStatus], None]


class ServiceFailedError(RingriftError):
    """A critical service was given up; the message names it and its last error."""


@dataclass(slots=True)
class _ServiceRecord:
    """The Supervisor's record of one service; times are those of the event loop."""

    service: Service
    state: ServiceState = ServiceState.STOPPED
    since: float = 0.0
    began: float = 0.0
    last_beat: float | None = None
    last_error: str | None = None
    restarts: int = 0
    stalled: bool = False
    restarted_at: list[float] = field(default_factory=list)
    retry: asyncio.Event = field(default_factory=asyncio.Event)
    task: asyncio.Task[None] | None = None  # the present or last run
    restart_task: asyncio.Task[None] | None = None  # runs `_run_with_restarts`, which restarts the service


class Supervisor:
    """Starts services in the order of their dependencies and stops them in reverse order (`async with`).

    `on_change` is called with every new state and when a service stalls or recovers, `on_escalation` with services that
    are given up. Both are called on the event loop and must be quick; their exceptions are logged.
    """

    def __init__(
        self,
        services: Sequence[Service],
        rng: np.random.Generator,
        *,
        on_change: StatusListener | None = None,
        on_escalation: StatusListener | None = None,
    ) -> None:
        """InvalidArgumentError for duplicate names, unknown dependencies and dependency cycles."""
        self._layers = group_into_start_layers(services)
        self._units = {service.name: _ServiceRecord(service) for service in services}
        self._rng = rng
        self._on_change = on_change
        self._on_escalation = on_escalation
        self._group = asyncio.TaskGroup()
        self._changed = asyncio.Event()  # replaced at every change, so that no waiter misses one
        self._ending = asyncio.Event()
        self._ended = asyncio.Event()
        self._fatal: ServiceStatus | None = None
        self._closer: asyncio.Task[None] | None = None
        self._stall_checker: asyncio.Task[None] | None = None

    async def __aenter__(self) -> Self:
        await self._group.__aenter__()
        self._closer = self._group.create_task(self._stop_all_on_request(), name="closer of the supervisor")
        if watched := [unit.service.progress_s for unit in self._units.values() if unit.service.progress_s]:
            checks = every(min(watched), self._check_stalls, timeout_s=min(watched))
            self._stall_checker = self._group.create_task(checks, name="watch over progress")
        for layer in self._layers:
            for name in layer:
                self._launch(self._units[name])
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._ending.set()
        try:
            assert self._closer is not None
            await asyncio.wait({self._closer})  # bounded: each service has its stop_timeout_s
        except asyncio.CancelledError as again:
            error = again
            raise
        finally:
            await exit_task_group(self._group, error)
        if error is None:
            self._raise_fatal()

    def request_stop(self) -> None:
        """Begin to stop everything; `ended` waits until that is done."""
        self._ending.set()

    async def ended(self) -> None:
        """Wait until everything has stopped. ServiceFailedError when a critical service was given up."""
        await self._ended.wait()
        self._raise_fatal()

    def beat(self, name: str) -> None:
        """Report progress of a service; the same as calling the Beat that its `run` received."""
        self._get_record(name).last_beat = self._now()

    def status(self) -> dict[str, ServiceStatus]:
        """The status of every service, in starting order."""
        return {name: self._status(self._units[name]) for layer in self._layers for name in layer}

    async def stop(self, name: str) -> None:
        """Stop a service, after those that depend on it; all of them stay down until they are started."""
        self._get_record(name)
        await self._stop_services(self._with_dependents(name))

    def start(self, name: str) -> None:
        """Start a service that is down, done or failed, with a fresh budget; dependencies that are down start first."""
        unit = self._get_record(name)
        if self._ending.is_set():
            raise PreconditionError(f"cannot start {name}: shutdown is in progress")
        for dependency in unit.service.depends_on:
            if self._units[dependency].state in DOWN:
                self.start(dependency)
        if unit.restart_task is None or unit.restart_task.done():
            if unit.task is not None and not unit.task.done():
                raise PreconditionError(f"{name} is still running although it was stopped; restart the node")
            self._launch(unit)
        elif unit.state is ServiceState.FAILED:
            unit.retry.set()

    def _launch(self, unit: _ServiceRecord) -> None:
        unit.restarted_at.clear()
        self._set_state(unit, ServiceState.WAITING)
        unit.restart_task = self._group.create_task(
            self._run_with_restarts(unit), name=f"keeper of {unit.service.name}"
        )

    async def _run_with_restarts(self, unit: _ServiceRecord) -> None:
        """Run one service until it is stopped, done or given up: wait for its dependencies, run it, pause, repeat."""
        try:
            while True:
                await self._await_dependencies(unit)
                failed = await self._run_attempt(unit)
                if not failed and unit.service.once:
                    self._set_state(unit, ServiceState.DONE)
                    return
                if not await self._wait_before_restart(unit):
                    return
                unit.restarts += 1
        except asyncio.CancelledError:
            if unit.state is not ServiceState.ABANDONED:
                self._set_state(unit, ServiceState.STOPPED)
            raise

    async def _await_dependencies(self, unit: _ServiceRecord) -> None:
        while self._unready_dependencies(unit):
            if unit.state is not ServiceState.WAITING:
                self._set_state(unit, ServiceState.WAITING)
            await self._changed.wait()

    async def _run_attempt(self, unit: _ServiceRecord) -> bool:
        """Run a service once, from start to end; return whether it failed."""
        unit.last_beat, unit.began = None, self._now()
        unit.task = task = asyncio.create_task(self._run_service(unit), name=unit.service.name)
        self._set_state(unit, ServiceState.RUNNING)
        try:
            await asyncio.wait({task})
        except asyncio.CancelledError:
            self._set_state(unit, ServiceState.STOPPING)
            await self._cancel_attempt(unit, task)
            raise
        return _record_run_result(unit, task)

    async def _run_service(self, unit: _ServiceRecord) -> None:
        """Run the service; a separate coroutine, so that an error in calling `run` also counts as a failed run."""
        await unit.service.run(lambda: self.beat(unit.service.name))

    async def _cancel_attempt(self, unit: _ServiceRecord, task: asyncio.Task[None]) -> None:
        """Cancel a run and wait for its end; if it still runs after `stop_timeout_s`, it is abandoned."""
        task.cancel()
        await asyncio.wait({task}, timeout=unit.service.stop_timeout_s)
        if task.done():
            _record_run_result(unit, task)
        else:
            unit.last_error = f"was still running {unit.service.stop_timeout_s:g} s after it was cancelled"
            self._set_state(unit, ServiceState.ABANDONED)
            self._escalate_failure(unit)

    async def _wait_before_restart(self, unit: _ServiceRecord) -> bool:
        """Wait before the next attempt; False when there will be none."""
        budget = unit.service.budget
        now = self._now()
        unit.restarted_at = budget.recent_restarts(unit.restarted_at, now)
        restarts = len(unit.restarted_at)
        if not unit.service.once and restarts < budget.restarts_max:
            unit.restarted_at.append(now)
            self._set_state(unit, ServiceState.BACKOFF)
            await asyncio.sleep(budget.delay_s(restarts, float(self._rng.random())))
            return True
        unit.retry.clear()
        self._set_state(unit, ServiceState.FAILED)
        self._escalate_failure(unit)
        if unit.service.once:
            return False
        with suppress(TimeoutError):
            async with asyncio.timeout(budget.cooldown_s):
                await unit.retry.wait()
        unit.restarted_at.clear()
        return True

    def _escalate_failure(self, unit: _ServiceRecord) -> None:
        """Report a service that is given up, and stop everything if it is critical."""
        status = self._status(unit)
        logger.error(
            "service %s failed too often and was stopped (%s): %s", status.name, status.state, status.last_error
        )
        if status.critical and not self._ending.is_set():
            self._fatal = status
            self._ending.set()
        self._call_observer(self._on_escalation, status)

    async def _stop_all_on_request(self) -> None:
        await self._ending.wait()
        if self._stall_checker is not None:
            self._stall_checker.cancel()
        await self._stop_services(set(self._units))
        self._ended.set()

    async def _stop_services(self, names: set[str]) -> None:
        """Stop these services, dependents before their dependencies."""
        for layer in reversed(self._layers):
            tasks = [self._units[name].restart_task for name in layer if name in names]
            alive = [task for task in tasks if task is not None and not task.done()]
            for task in alive:
                task.cancel()
            if alive:
                await asyncio.wait(alive)  # each ends within its stop_timeout_s

    async def _check_stalls(self) -> None:
        """Report services that have stalled or recovered since the last check."""
        for unit in self._units.values():
            status = self._status(unit)
            if status.stalled is not unit.stalled:
                unit.stalled = status.stalled
                logger.warning("service %s %s", status.name, "is stalled" if status.stalled else "is running again")
                self._call_observer(self._on_change, status)

    def _set_state(self, unit: _ServiceRecord, state: ServiceState) -> None:
        unit.state, unit.since, unit.stalled = state, self._now(), False
        self._changed.set()
        self._changed = asyncio.Event()
        self._call_observer(self._on_change, self._status(unit))

    def _call_observer(self, observer: StatusListener | None, status: ServiceStatus) -> None:
        if observer is None:
            return
        try:
            observer(status)
        except Exception:  # a failing observer must not stop the Supervisor
            logger.exception("a supervisor observer failed while handling %s", status.name)

    def _status(self, unit: _ServiceRecord) -> ServiceStatus:
        now = self._now()
        every_s = unit.service.progress_s
        quiet_s = now - (unit.began if unit.last_beat is None else unit.last_beat)
        return ServiceStatus(
            name=unit.service.name,
            state=unit.state,
            critical=unit.service.critical,
            restarts=unit.restarts,
            last_error=unit.last_error,
            state_age_s=now - unit.since,
            progress_age_s=None if unit.last_beat is None else now - unit.last_beat,
            stalled=unit.state is ServiceState.RUNNING and every_s is not None and quiet_s > STALLED_AFTER * every_s,
            waits_for=self._unready_dependencies(unit) if unit.state is ServiceState.WAITING else (),
        )

    def _unready_dependencies(self, unit: _ServiceRecord) -> tuple[str, ...]:
        return tuple(name for name in unit.service.depends_on if self._units[name].state not in READY)

    def _with_dependents(self, name: str) -> set[str]:
        """A service and all services that depend on it, directly or indirectly."""
        names = {name}
        for layer in self._layers:  # dependents are in later layers than their dependencies
            names |= {other for other in layer if names & set(self._units[other].service.depends_on)}
        return names

    def _get_record(self, name: str) -> _ServiceRecord:
        if name not in self._units:
            raise InvalidArgumentError(f"unknown service {name!r}; choose one of {', '.join(self._units)}")
        return self._units[name]

    def _raise_fatal(self) -> None:
        if self._fatal is not None:
            raise ServiceFailedError(f"{self._fatal.name} failed too often and was stopped: {self._fatal.last_error}")

    @staticmethod
    def _now() -> float:
        return asyncio.get_running_loop().time()


def _record_run_result(unit: _ServiceRecord, task: asyncio.Task[None]) -> bool:
    """Return whether an ended run failed; its error is kept for the status and logged once."""
    if task.cancelled():
        if unit.state is ServiceState.RUNNING:
            unit.last_error = "cancelled itself"
        return True
    error = task.exception()
    if error is not None:
        unit.last_error = f"{type(error).__name__}: {error}"[:ERROR_CHARS_MAX]
        logger.error("service %s failed", unit.service.name, exc_info=error)
    return error is not None
