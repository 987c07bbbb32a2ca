"""ConsensusSwitch: the consensus of a node, whose implementation can change while the node works.

A single-node cluster uses its own log, a voter uses Raft, and every other node follows a voter. During a change the
visible state never goes backward, no listener gets a record twice, and proposals are refused so that they are retried.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from dataclasses import dataclass
from types import TracebackType
from typing import Protocol, Self

from managers.log.base import LISTENERS_MAX, Listener, RecordListener, SnapshotListener
from managers.runtime.cancellation import exit_task_group
from managers.state.ports import LeaderAwareConsensus
from ringrift_core.errors import PreconditionError, StorageError

STEP_S = 1.0  # longest wait before `changed` checks for a new engine
SWITCH_GRACE_S = 10.0  # only a change that takes longer is reported as a problem
CHANGING = "this node is switching consensus modes; try again"


class ConsensusEngine[S, R](LeaderAwareConsensus[S, R], AbstractAsyncContextManager[object], Protocol):
    """An implementation of the consensus; it runs inside `async with`."""

    def on_record(self, listener: RecordListener) -> None:
        """Call `listener` with the version and the payload of each record that is applied."""


@dataclass(frozen=True, slots=True)
class EngineSwitchRequest[S, R]:
    """A request for another engine."""

    make: Callable[[int, S], ConsensusEngine[S, R]]  # gets the version and state at which the present engine ended
    ready: Callable[[], Awaitable[None]]  # awaited once the new engine works, before anybody can write to it
    done: asyncio.Future[None]


class ConsensusSwitch[S, R]:
    """A `LeaderAwareConsensus` whose engine can be replaced; it runs inside `async with`.

    The block is cancelled, and the node stops, when an engine fails or a new one cannot start.
    """

    def __init__(self, engine: ConsensusEngine[S, R]) -> None:
        self._engine = engine
        self._serving: ConsensusEngine[S, R] | None = None
        self._changing_since = -math.inf  # when the latest change of engine began, on the event loop's clock
        # The floor is the state at which the previous engine ended. It stays visible until the new one has caught up.
        self._floor_version = engine.version
        self._floor_state = engine.state
        self._listeners: list[Listener[S, R]] = []
        self._record_listeners: list[RecordListener] = []
        self._snapshot_listeners: list[SnapshotListener[S]] = []
        self._changes: asyncio.Queue[EngineSwitchRequest[S, R] | None] = asyncio.Queue(1)
        self._tasks = asyncio.TaskGroup()
        self.problem_hint = ""  # an explanation that the owner of this object may add to `write_problem`

    # ---- status ----

    @property
    def engine(self) -> ConsensusEngine[S, R]:
        """The present engine, or the one that is starting."""
        return self._engine

    @property
    def state(self) -> S:
        """The latest state that was applied here."""
        return self._engine.state if self._engine.version >= self._floor_version else self._floor_state

    @property
    def version(self) -> int:
        """The version of `state`."""
        return max(self._floor_version, self._engine.version)

    @property
    def leader_term(self) -> int | None:
        """The term in which this node leads, or None while it does not."""
        return None if self._serving is None else self._serving.leader_term

    @property
    def write_problem(self) -> str:
        """Why the state cannot be written to, or "" if it can. A brief change of engine is not reported."""
        problem = self._describe_slow_switch() if self._serving is None else self._serving.write_problem
        return f"{problem}; {self.problem_hint}" if problem and self.problem_hint else problem

    def on_applied(self, listener: Listener[S, R]) -> None:
        """Call `listener` after each payload that is applied from now on. It must not raise."""
        if len(self._listeners) >= LISTENERS_MAX:
            raise PreconditionError(f"at most {LISTENERS_MAX} listeners are allowed")
        self._listeners.append(listener)

    def on_record(self, listener: RecordListener) -> None:
        """Call `listener` with the version and payload of each record. Versions may be skipped but never repeat."""
        if len(self._record_listeners) >= LISTENERS_MAX:
            raise PreconditionError(f"at most {LISTENERS_MAX} listeners are allowed")
        self._record_listeners.append(listener)

    def on_snapshot(self, listener: SnapshotListener[S]) -> None:
        """Call `listener` when a snapshot replaces the state.

        It gets the version and state before and the state after; the records in between are not reported.
        """
        if len(self._snapshot_listeners) >= LISTENERS_MAX:
            raise PreconditionError(f"at most {LISTENERS_MAX} listeners are allowed")
        self._snapshot_listeners.append(listener)

    # ---- requests ----

    async def propose(self, body: bytes, timeout_s: float) -> R:
        """Add a payload to the log (managers/state/ports.py).

        Raises StorageError while the engine is being changed.
        """
        if self._serving is None:
            raise StorageError(CHANGING)
        return await self._serving.propose(body, timeout_s)

    async def changed(self, version: int, timeout_s: float) -> int:
        """Wait at most `timeout_s` for a version above the given one, and return the current version."""
        loop = asyncio.get_running_loop()
        end_s = loop.time() + timeout_s
        while self.version <= version:
            left_s = end_s - loop.time()
            if left_s <= 0:
                break
            await self._engine.changed(version, min(left_s, STEP_S))
        return self.version

    async def switch_engine(
        self, make: Callable[[int, S], ConsensusEngine[S, R]], ready: Callable[[], Awaitable[None]]
    ) -> None:
        """Replace the engine, and wait until the new one works.

        `EngineSwitchRequest` describes the arguments. Only one change may be under way at a time.
        """
        self._serving = None
        self._changing_since = asyncio.get_running_loop().time()
        done = asyncio.get_running_loop().create_future()
        await self._changes.put(EngineSwitchRequest(make, ready, done))
        await done

    def _describe_slow_switch(self) -> str:
        since = self._changing_since
        is_recent = since > -math.inf and asyncio.get_running_loop().time() - since < SWITCH_GRACE_S
        return "" if is_recent else CHANGING

    # ---- start and end ----

    async def __aenter__(self) -> Self:
        await self._tasks.__aenter__()
        started = asyncio.get_running_loop().create_future()
        self._tasks.create_task(self._engine_lifecycle_loop(started), name="seat")
        try:
            await started
        except BaseException as error:
            await exit_task_group(self._tasks, error)
            raise
        return self

    async def __aexit__(
        self, _kind: type[BaseException] | None, error: BaseException | None, _trace: TracebackType | None
    ) -> None:
        if not self._changes.full():
            self._changes.put_nowait(None)
        await exit_task_group(self._tasks, error)

    async def _engine_lifecycle_loop(self, started: asyncio.Future[None]) -> None:
        """Run one engine after the other, until None arrives in place of a request for a change."""
        change: EngineSwitchRequest[S, R] | None = None
        while True:
            async with AsyncExitStack() as stack:
                try:
                    await self._start_engine(stack, change)
                except BaseException as error:
                    _fail_future(started if change is None else change.done, error)
                    if change is None and isinstance(error, Exception):
                        return  # `__aenter__` raises it
                    raise
                _resolve_future(started if change is None else change.done)

                change = await self._changes.get()
                self._serving = None
                self._raise_floor()

            if change is None:
                return
            if self._engine.version > self._floor_version:  # it applied more records while it stopped
                self._raise_floor()
            self._engine = change.make(self._floor_version, self._floor_state)

    def _raise_floor(self) -> None:
        """Move the floor up to the engine's state, unless the engine is still behind it."""
        if self._engine.version >= self._floor_version:
            self._floor_version = self._engine.version
            self._floor_state = self._engine.state

    async def _start_engine(self, stack: AsyncExitStack, change: EngineSwitchRequest[S, R] | None) -> None:
        engine = self._engine
        engine.on_record(self._notify_record)
        await stack.enter_async_context(engine)
        engine.on_applied(self._notify_applied)
        engine.on_snapshot(self._handle_snapshot)
        if change is not None:
            # The records that the engine applied at its start were not reported.
            self._notify_snapshot(self._floor_version, self._floor_state, engine.state)
            await change.ready()
        self._serving = engine

    def _notify_applied(self, before: S, after: S, result: R) -> None:
        """Report an applied record, unless the previous engine has reported it."""
        if self._engine.version > self._floor_version:
            for listener in self._listeners:
                listener(before, after, result)

    def _handle_snapshot(self, version: int, before: S, after: S) -> None:
        """Report that a snapshot has replaced the engine's state.

        Once the engine has caught up with the floor, a snapshot may also take it back to the state of the other nodes.
        The floor is then dropped, so that it does not hide that state.
        """
        if version >= self._floor_version:
            self._floor_version = 0
            self._floor_state = before
        self._notify_snapshot(version, before, after)

    def _notify_snapshot(self, version: int, before: S, after: S) -> None:
        """Tell the listeners of a snapshot that leads beyond the floor.

        A new engine may have begun empty, so the change is reported as starting no earlier than the floor.
        """
        if self._engine.version > self._floor_version:
            visible_state = before if version > self._floor_version else self._floor_state
            for listener in self._snapshot_listeners:
                listener(max(version, self._floor_version), visible_state, after)

    def _notify_record(self, version: int, body: bytes) -> None:
        if version > self._floor_version:
            for listener in self._record_listeners:
                listener(version, body)


def _resolve_future(done: asyncio.Future[None]) -> None:
    if not done.done():
        done.set_result(None)


def _fail_future(done: asyncio.Future[None], error: BaseException) -> None:
    if not done.done():
        done.set_exception(error if isinstance(error, Exception) else StorageError("the node is shutting down"))
