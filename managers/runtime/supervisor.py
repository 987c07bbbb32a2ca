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

ERROR_CHARS_MAX = 500  # a status shows at most this much of an error's text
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
    started_at: float = 0.0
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
        """Plan the starting order. Raise InvalidArgumentError for duplicate names, unknown dependencies and cycles."""
        self._layers = group_into_start_layers(services)
        self._records = {service.name: _ServiceRecord(service) for service in services}
        self._rng = rng
        self._on_change = on_change
        self._on_escalation = on_escalation
        self._group = asyncio.TaskGroup()
        self._changed = asyncio.Event()  # replaced at every change, so that no waiter misses one
        self._stop_requested = asyncio.Event()
        self._ended = asyncio.Event()
        self._fatal: ServiceStatus | None = None
        self._closer: asyncio.Task[None] | None = None
        self._stall_checker: asyncio.Task[None] | None = None

    async def __aenter__(self) -> Self:
        await self._group.__aenter__()
        self._closer = self._group.create_task(self._stop_all_on_request(), name="closer of the supervisor")
        intervals_s = [record.service.progress_s for record in self._records.values() if record.service.progress_s]
        if intervals_s:
            checks = every(min(intervals_s), self._check_stalls, timeout_s=min(intervals_s))
            self._stall_checker = self._group.create_task(checks, name="watch over progress")
        for layer in self._layers:
            for name in layer:
                self._launch(self._records[name])
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._stop_requested.set()
        try:
            assert self._closer is not None
            await asyncio.wait({self._closer})  # bounded: each service has its stop_timeout_s
        except asyncio.CancelledError as cancellation:
            error = cancellation
            raise
        finally:
            await exit_task_group(self._group, error)
        if error is None:
            self._raise_fatal()

    async def ended(self) -> None:
        """Wait until everything has stopped. Raise ServiceFailedError if a critical service was given up."""
        await self._ended.wait()
        self._raise_fatal()

    def beat(self, name: str) -> None:
        """Report progress of a service; the same as calling the Beat that its `run` received."""
        self._get_record(name).last_beat = self._now()

    def status(self) -> dict[str, ServiceStatus]:
        """The status of every service, in starting order."""
        return {name: self._status(self._records[name]) for layer in self._layers for name in layer}

    async def stop(self, name: str) -> None:
        """Stop a service, after those that depend on it; all of them stay down until they are started."""
        self._get_record(name)  # raises for an unknown name
        await self._stop_services(self._with_dependents(name))

    def start(self, name: str) -> None:
        """Start a service that is down, done or failed, with a fresh budget; dependencies that are down start first."""
        record = self._get_record(name)
        if self._stop_requested.is_set():
            raise PreconditionError(f"cannot start {name}: shutdown is in progress")
        for dependency in record.service.depends_on:
            if self._records[dependency].state in DOWN:
                self.start(dependency)
        if record.restart_task is None or record.restart_task.done():
            if record.task is not None and not record.task.done():
                raise PreconditionError(f"{name} is still running although it was stopped; restart the node")
            self._launch(record)
        elif record.state is ServiceState.FAILED:
            record.retry.set()

    def _launch(self, record: _ServiceRecord) -> None:
        record.restarted_at.clear()
        self._set_state(record, ServiceState.WAITING)
        record.restart_task = self._group.create_task(
            self._run_with_restarts(record), name=f"keeper of {record.service.name}"
        )

    async def _run_with_restarts(self, record: _ServiceRecord) -> None:
        """Run one service until it is stopped, done or given up: wait for its dependencies, run it, pause, repeat."""
        try:
            while True:
                await self._await_dependencies(record)
                failed = await self._run_attempt(record)
                if not failed and record.service.once:
                    self._set_state(record, ServiceState.DONE)
                    return
                if not await self._wait_before_restart(record):
                    return
                record.restarts += 1
        except asyncio.CancelledError:
            if record.state is not ServiceState.ABANDONED:
                self._set_state(record, ServiceState.STOPPED)
            raise

    async def _await_dependencies(self, record: _ServiceRecord) -> None:
        while self._unready_dependencies(record):
            if record.state is not ServiceState.WAITING:
                self._set_state(record, ServiceState.WAITING)
            await self._changed.wait()

    async def _run_attempt(self, record: _ServiceRecord) -> bool:
        """Run a service once, from start to end; return whether it failed."""
        record.last_beat = None
        record.started_at = self._now()
        task = asyncio.create_task(self._run_service(record), name=record.service.name)
        record.task = task
        self._set_state(record, ServiceState.RUNNING)
        try:
            await asyncio.wait({task})
        except asyncio.CancelledError:
            self._set_state(record, ServiceState.STOPPING)
            await self._cancel_attempt(record, task)
            raise
        return _record_run_result(record, task)

    async def _run_service(self, record: _ServiceRecord) -> None:
        """Call `run` inside the task, so that an error in the call itself also counts as a failed run."""
        await record.service.run(lambda: self.beat(record.service.name))

    async def _cancel_attempt(self, record: _ServiceRecord, task: asyncio.Task[None]) -> None:
        """Cancel a run and wait for its end; if it still runs after `stop_timeout_s`, it is abandoned."""
        task.cancel()
        await asyncio.wait({task}, timeout=record.service.stop_timeout_s)
        if task.done():
            _record_run_result(record, task)
        else:
            record.last_error = f"was still running {record.service.stop_timeout_s:g} s after it was cancelled"
            self._set_state(record, ServiceState.ABANDONED)
            self._escalate_failure(record)

    async def _wait_before_restart(self, record: _ServiceRecord) -> bool:
        """Wait before the next attempt. Return False if there will be none."""
        budget = record.service.budget
        now = self._now()
        record.restarted_at = budget.recent_restarts(record.restarted_at, now)
        restarts = len(record.restarted_at)
        if not record.service.once and restarts < budget.restarts_max:
            record.restarted_at.append(now)
            self._set_state(record, ServiceState.BACKOFF)
            await asyncio.sleep(budget.delay_s(restarts, float(self._rng.random())))
            return True

        # No restart is left. A recurring service is tried again after the cooldown, or when someone starts it.
        record.retry.clear()
        self._set_state(record, ServiceState.FAILED)
        self._escalate_failure(record)
        if record.service.once:
            return False
        with suppress(TimeoutError):
            async with asyncio.timeout(budget.cooldown_s):
                await record.retry.wait()
        record.restarted_at.clear()
        return True

    def _escalate_failure(self, record: _ServiceRecord) -> None:
        """Report a service that is given up, and stop everything if it is critical."""
        status = self._status(record)
        logger.error(
            "service %s failed too often and was stopped (%s): %s", status.name, status.state, status.last_error
        )
        if status.critical and not self._stop_requested.is_set():
            self._fatal = status
            self._stop_requested.set()
        self._call_observer(self._on_escalation, status)

    async def _stop_all_on_request(self) -> None:
        await self._stop_requested.wait()
        if self._stall_checker is not None:
            self._stall_checker.cancel()
        await self._stop_services(set(self._records))
        self._ended.set()

    async def _stop_services(self, names: set[str]) -> None:
        """Stop these services, dependents before their dependencies."""
        for layer in reversed(self._layers):
            tasks = [self._records[name].restart_task for name in layer if name in names]
            alive = [task for task in tasks if task is not None and not task.done()]
            for task in alive:
                task.cancel()
            if alive:
                await asyncio.wait(alive)  # each ends within its stop_timeout_s

    async def _check_stalls(self) -> None:
        """Report services that have stalled or recovered since the last check."""
        for record in self._records.values():
            status = self._status(record)
            if status.stalled is not record.stalled:
                record.stalled = status.stalled
                logger.warning("service %s %s", status.name, "is stalled" if status.stalled else "is running again")
                self._call_observer(self._on_change, status)

    def _set_state(self, record: _ServiceRecord, state: ServiceState) -> None:
        record.state = state
        record.since = self._now()
        record.stalled = False
        self._changed.set()
        self._changed = asyncio.Event()
        self._call_observer(self._on_change, self._status(record))

    def _call_observer(self, observer: StatusListener | None, status: ServiceStatus) -> None:
        if observer is None:
            return
        try:
            observer(status)
        except Exception:  # a failing observer must not stop the Supervisor
            logger.exception("a supervisor observer failed while handling %s", status.name)

    def _status(self, record: _ServiceRecord) -> ServiceStatus:
        now = self._now()
        every_s = record.service.progress_s
        quiet_s = now - (record.started_at if record.last_beat is None else record.last_beat)
        return ServiceStatus(
            name=record.service.name,
            state=record.state,
            critical=record.service.critical,
            restarts=record.restarts,
            last_error=record.last_error,
            state_age_s=now - record.since,
            progress_age_s=None if record.last_beat is None else now - record.last_beat,
            stalled=record.state is ServiceState.RUNNING and every_s is not None and quiet_s > STALLED_AFTER * every_s,
            waits_for=self._unready_dependencies(record) if record.state is ServiceState.WAITING else (),
        )

    def _unready_dependencies(self, record: _ServiceRecord) -> tuple[str, ...]:
        return tuple(name for name in record.service.depends_on if self._records[name].state not in READY)

    def _with_dependents(self, name: str) -> set[str]:
        """Return a service and all services that depend on it, directly or indirectly."""
        names = {name}
        for layer in self._layers:  # dependents are in later layers than their dependencies
            names |= {other for other in layer if names & set(self._records[other].service.depends_on)}
        return names

    def _get_record(self, name: str) -> _ServiceRecord:
        if name not in self._records:
            raise InvalidArgumentError(f"unknown service {name!r}; choose one of {', '.join(self._records)}")
        return self._records[name]

    def _raise_fatal(self) -> None:
        if self._fatal is not None:
            raise ServiceFailedError(f"{self._fatal.name} failed too often and was stopped: {self._fatal.last_error}")

    @staticmethod
    def _now() -> float:
        return asyncio.get_running_loop().time()


def _record_run_result(record: _ServiceRecord, task: asyncio.Task[None]) -> bool:
    """Return whether an ended run failed; its error is kept for the status and logged once."""
    if task.cancelled():
        if record.state is ServiceState.RUNNING:
            record.last_error = "cancelled itself"
        return True
    error = task.exception()
    if error is not None:
        record.last_error = f"{type(error).__name__}: {error}"[:ERROR_CHARS_MAX]
        logger.error("service %s failed", record.service.name, exc_info=error)
    return error is not None
