"""StateManager: a node's local state, which survives restarts; async calls that never block the event loop.

    async with StateManager(folder.node_state, clock) as state:
        await state.save_state({"cluster_id": "3fa9c2"})  # on the disk when this returns
        await state.load_state()
        await state.get_cluster_epoch()

A separate thread owns the file. Writes that wait together share a transaction, and a new one begins at most every
BATCH_S, so even a flood of writes costs only twenty fsyncs a second. On a full disk writes raise StorageError, but
reads still work.
"""

import asyncio
import logging
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from managers.machine import node_store
from managers.runtime.circuit_breaker import StoredCircuit
from managers.state.ports import BusyError
from ringrift_core.errors import RingriftError, StorageError

WAITING_MAX = 2048  # at most this many calls wait for the thread
BATCH_MAX = 512  # at most this many calls share a transaction
BATCH_S = 0.05  # the least time between the starts of two transactions
CALL_TIMEOUT_S = 30.0  # a disk that takes longer for one call is considered broken
OPEN_S = 60.0
CLOSE_S = 10.0  # waiting calls get this long to finish when the file is closed

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class _StoreCall:
    """A read or write of the file, and the future that its caller awaits, which is resolved on the caller's loop."""

    loop: asyncio.AbstractEventLoop
    future: "asyncio.Future[Any]"
    action: node_store.StoreAction | None = None  # set for a write
    read: Callable[[node_store.NodeStore], object] | None = None

    def succeed(self, result: object) -> None:
        self._resolve_future(self.future.set_result, result)

    def fail(self, error: Exception) -> None:
        self._resolve_future(self.future.set_exception, error)

    def _resolve_future(self, settle: Callable[[Any], None], outcome: object) -> None:
        def on_loop() -> None:
            if not self.future.done():
                settle(outcome)

        with suppress(RuntimeError):  # the loop is closed: nobody is waiting
            self.loop.call_soon_threadsafe(on_loop)


class StateManager:
    """A node's local state in one file; `async with` opens and closes it.

    Calls raise StorageError when the file cannot be used, and BusyError when too many calls wait.
    """

    def __init__(
        self, path: Path, clock: Callable[[], float], *, monotonic: Callable[[], float] = time.monotonic
    ) -> None:
        """Prepare the store without opening it. `clock` returns unix seconds."""
        self._store = node_store.NodeStore(path)
        self._clock = clock
        self._monotonic = monotonic
        self._waiting: deque[_StoreCall] = deque()
        self._queue_changed = threading.Condition()
        self._open = False  # whether calls are accepted; guarded by `_queue_changed`, like `_waiting`
        self._closing = False
        self._ended = asyncio.Event()
        self.note = ""  # a warning for people from opening the file; "" for none

    async def save_state(self, facts: Mapping[str, node_store.Json]) -> None:
        """Store entries by name. A value of None deletes its entry.

        Raise InvalidArgumentError if a value is not JSON or is too large, and PreconditionError if there would be too
        many entries.
        """
        await self._write(node_store.put_metadata_action(facts))

    async def load_state(self) -> dict[str, node_store.Json]:
        """Load all stored entries."""
        return await self._read(node_store.NodeStore.read_metadata)

    async def get_cluster_epoch(self) -> int:
        """Return the highest leadership epoch that this node has seen, across restarts, or 0 if there is none."""
        return await self._read(node_store.NodeStore.read_highest_epoch)

    async def see_epoch(self, epoch: int) -> None:
        """Store an epoch as the highest one seen; a lower one changes nothing."""
        await self._write(node_store.put_metadata_action({node_store.EPOCH: epoch}))

    async def add_sample(self, sample: node_store.ResourceSample) -> None:
        """Store a resource sample for 48 hours; only the last one of each minute is kept."""
        await self._write(node_store.put_sample_action(sample))

    async def samples(self, since: float = 0.0) -> tuple[node_store.ResourceSample, ...]:
        """Load the samples since a time (unix seconds), the oldest first."""
        return await self._read(lambda store: store.read_resource_samples(since))

    async def count_refusal(self, code: str, count: int = 1) -> None:
        """Count refusals, by code and hour; the counts are kept for 7 days."""
        await self._write(node_store.count_refusals_action(code, count, self._clock()))

    async def refusals(self) -> tuple[node_store.RefusedRequestCount, ...]:
        """Load the refusals of the last 7 days, by hour and code."""
        return await self._read(node_store.NodeStore.read_refusals)

    async def save_breakers(self, rows: Iterable[StoredCircuit]) -> None:
        """Store circuits, replacing all stored ones."""
        await self._write(node_store.put_breakers_action(rows))

    async def breakers(self) -> tuple[StoredCircuit, ...]:
        """Load the stored circuits."""
        return await self._read(node_store.NodeStore.read_breakers)

    async def save_records(self, kind: str, records: Mapping[str, str | None]) -> None:
        """Store records of one kind by name; None deletes one."""
        await self._write(node_store.put_records_action(kind, records))

    async def load_records(self, kind: str) -> dict[str, str]:
        """Load the records of one kind by name, the oldest first."""
        return await self._read(lambda store: store.read_records(kind))

    async def __aenter__(self) -> Self:
        loop = asyncio.get_running_loop()
        opening = _StoreCall(loop, loop.create_future())
        threading.Thread(target=self._run_store_thread, args=(opening,), daemon=True, name="node-state").start()
        try:
            async with asyncio.timeout(OPEN_S):
                self.note = await opening.future
        except TimeoutError:
            self._request_close()
            raise StorageError(f"{self._store.path}: the disk has not responded for {OPEN_S:g} s; check it") from None
        except BaseException:
            self._request_close()
            raise
        if self.note:
            logger.warning("%s", self.note)
        return self

    async def __aexit__(
        self, _kind: type[BaseException] | None, _error: BaseException | None, _trace: TracebackType | None
    ) -> None:
        """Finish waiting calls, for up to CLOSE_S; the rest raise StorageError."""
        self._request_close()
        with suppress(TimeoutError):
            async with asyncio.timeout(CLOSE_S):
                await self._ended.wait()
        self._fail_pending_calls()

    # ---- on the loop's thread ----

    async def _write(self, action: node_store.StoreAction) -> None:
        await self._submit_and_wait(action=action, read=None)

    async def _read[T](self, read: Callable[[node_store.NodeStore], T]) -> T:
        result: T = await self._submit_and_wait(action=None, read=read)
        return result

    async def _submit_and_wait(
        self,
        action: node_store.StoreAction | None,
        read: Callable[[node_store.NodeStore], object] | None,
    ) -> Any:  # noqa: ANN401
        """Queue a call for the store's thread and await its result. A write that times out may still take effect."""
        loop = asyncio.get_running_loop()
        call = _StoreCall(loop, loop.create_future(), action, read)
        with self._queue_changed:  # only ever held briefly
            if not self._open:
                raise StorageError(f"{self._store.path} is closed")
            if len(self._waiting) >= WAITING_MAX:
                raise BusyError(f"{WAITING_MAX} calls are already waiting for {self._store.path}; try again")
            self._waiting.append(call)
            self._queue_changed.notify()
        try:
            async with asyncio.timeout(CALL_TIMEOUT_S):
                return await call.future
        except TimeoutError:
            raise StorageError(f"{self._store.path}: no response within {CALL_TIMEOUT_S:g} s; check the disk") from None

    def _request_close(self) -> None:
        with self._queue_changed:
            self._open = False
            self._closing = True
            self._queue_changed.notify()

    def _fail_pending_calls(self) -> None:
        with self._queue_changed:
            pending_calls = list(self._waiting)
            self._waiting.clear()
        for call in pending_calls:
            call.fail(StorageError(f"{self._store.path}: the store was closed before this call finished"))

    # ---- on the store's thread ----

    def _run_store_thread(self, opening: _StoreCall) -> None:
        batch = [opening]
        try:
            warning = self._store.open()
            with self._queue_changed:
                self._open = not self._closing
            opening.succeed(warning)
            while batch := self._next_batch():
                self._execute_batch(batch)
        except RingriftError as error:
            opening.fail(error)
        except Exception as error:
            for call in batch:  # calls that already have their result keep it
                call.fail(StorageError(f"{self._store.path}: internal error: {error!r}; restart the node"))
            raise
        finally:
            self._store.close()
            self._request_close()
            self._fail_pending_calls()
            with suppress(RuntimeError):  # the loop is closed: nobody is waiting
                opening.loop.call_soon_threadsafe(self._ended.set)

    def _next_batch(self) -> list[_StoreCall]:
        """Wait for the next calls. Return an empty list when the file is to be closed."""
        with self._queue_changed:
            self._queue_changed.wait_for(lambda: self._waiting or not self._open)
            return [self._waiting.popleft() for _ in range(min(BATCH_MAX, len(self._waiting)))]

    def _execute_batch(self, batch: list[_StoreCall]) -> None:
        started_at = self._monotonic()
        writes = [call for call in batch if call.action is not None]
        if writes:
            self._commit_writes(writes)
        for call in batch:
            if call.read is not None:
                try:
                    call.succeed(call.read(self._store))
                except RingriftError as error:
                    call.fail(error)

        # Pause, so that the next writes share a transaction.
        if writes:
            with self._queue_changed:
                self._queue_changed.wait_for(lambda: not self._open, started_at + BATCH_S - self._monotonic())

    def _commit_writes(self, writes: list[_StoreCall]) -> None:
        """Commit the writes in one transaction. If one of them is not allowed, retry each in its own."""
        try:
            self._store.run_transaction([call.action for call in writes if call.action is not None])
        except RingriftError as error:
            if len(writes) == 1 or isinstance(error, StorageError):
                for call in writes:
                    call.fail(error)
            else:
                for call in writes:
                    self._commit_writes([call])
            return
        for call in writes:
            call.succeed(None)
