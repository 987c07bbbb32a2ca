"""StateManager: a node's local state, which survives restarts; async calls that never block the event loop.

    async with StateManager(folder.node_state, clock) as state:
        await state.save_state({"cluster_id": "3fa9c2"})  # on the disk when this returns
        await state.load_state()
        await state.get_cluster_epoch()

A separate thread owns the file. On a full disk writes raise StorageError, but reads still work.
"""

import asyncio
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Self

from managers.machine import node_store
from managers.runtime.circuit_breaker import StoredCircuit
from managers.state.ports import BusyError
from ringrift_core.errors import StorageError

WAITING_MAX = 2048  # at most this many calls wait for the thread
CALL_TIMEOUT_S = 30.0  # a disk that takes longer for one call is considered broken
OPEN_S = 60.0
CLOSE_S = 10.0  # waiting calls get this long to finish when the file is closed


class StateManager:
    """A node's local state in one file; `async with` opens and closes it.

    Calls raise StorageError when the file cannot be used, and BusyError when too many calls wait.
    """

    def __init__(self, path: Path, clock: Callable[[], float]) -> None:
        """Prepare the store without opening it. `clock` returns unix seconds."""
        self._store = node_store.NodeStore(path)
        self._clock = clock
        self._thread = ThreadPoolExecutor(1, "node-state")
        self._is_open = False
        self._waiting = 0
        self.note = ""  # a warning for people from opening the file; "" for none

    async def save_state(self, facts: Mapping[str, node_store.Json]) -> None:
        """Store entries by name. A value of None deletes its entry.

        Raise InvalidArgumentError if a value is not JSON or is too large, and PreconditionError if there would be too
        many entries.
        """
        await self._call(self._store.write_metadata, facts)

    async def load_state(self) -> dict[str, node_store.Json]:
        """Load all stored entries."""
        return await self._call(self._store.read_metadata)

    async def get_cluster_epoch(self) -> int:
        """Return the highest leadership epoch that this node has seen, across restarts, or 0 if there is none."""
        return await self._call(self._store.read_highest_epoch)

    async def see_epoch(self, epoch: int) -> None:
        """Store an epoch as the highest one seen; a lower one changes nothing."""
        await self.save_state({node_store.EPOCH: epoch})

    async def add_sample(self, sample: node_store.ResourceSample) -> None:
        """Store a resource sample for 48 hours; only the last one of each minute is kept."""
        await self._call(self._store.write_sample, sample)

    async def samples(self, since: float = 0.0) -> tuple[node_store.ResourceSample, ...]:
        """Load the samples since a time (unix seconds), the oldest first."""
        return await self._call(self._store.read_resource_samples, since)

    async def count_refusal(self, code: str, count: int = 1) -> None:
        """Count refusals, by code and hour; the counts are kept for 7 days."""
        await self._call(self._store.count_refusals, code, count, self._clock())

    async def refusals(self) -> tuple[node_store.RefusedRequestCount, ...]:
        """Load the refusals of the last 7 days, by hour and code."""
        return await self._call(self._store.read_refusals)

    async def save_breakers(self, rows: Iterable[StoredCircuit]) -> None:
        """Store circuits, replacing all stored ones."""
        await self._call(self._store.write_breakers, tuple(rows))

    async def breakers(self) -> tuple[StoredCircuit, ...]:
        """Load the stored circuits."""
        return await self._call(self._store.read_breakers)

    async def save_records(self, kind: str, records: Mapping[str, str | None]) -> None:
        """Store records of one kind by name; None deletes one."""
        await self._call(self._store.write_records, kind, records)

    async def load_records(self, kind: str) -> dict[str, str]:
        """Load the records of one kind by name, the oldest first."""
        return await self._call(self._store.read_records, kind)

    async def __aenter__(self) -> Self:
        try:
            self.note = await self._await_result(self._thread.submit(self._store.open), OPEN_S)
        except BaseException:
            self._close()
            raise
        self._is_open = True
        return self

    async def __aexit__(self, *_: object) -> None:
        """Let the waiting calls finish, but wait for them only CLOSE_S."""
        await asyncio.wait([asyncio.wrap_future(self._close())], timeout=CLOSE_S)

    def _close(self) -> Future[None]:
        self._is_open = False
        closing = self._thread.submit(self._store.close)
        self._thread.shutdown(wait=False)
        return closing

    async def _call[*Args, T](self, method: Callable[[*Args], T], *arguments: *Args) -> T:
        """Call a method of the store on its thread. A write that times out or is cancelled may still take effect."""
        if not self._is_open:
            raise StorageError(f"{self._store.path} is closed")
        if self._waiting >= WAITING_MAX:
            raise BusyError(f"{WAITING_MAX} calls are already waiting for {self._store.path}; try again")
        self._waiting += 1
        try:
            return await self._await_result(self._thread.submit(method, *arguments), CALL_TIMEOUT_S)
        finally:
            self._waiting -= 1

    async def _await_result[T](self, call: Future[T], timeout_s: float) -> T:
        try:
            return await asyncio.wait_for(asyncio.wrap_future(call), timeout_s)
        except TimeoutError:
            raise StorageError(f"no response within {timeout_s:g} s; check the disk", path=self._store.path) from None
