"""WatchFeed: sends the state of a voter to the nodes that follow it; equal requests share one encoded response.

The latest records are kept. A non-voter that is further behind gets a snapshot in parts and the records after it. A
long poll waits in its own HTTP request, on the replica: no task or copy is needed per non-voter.
"""

import asyncio
from collections import OrderedDict, deque
from collections.abc import Callable
from dataclasses import dataclass
from itertools import islice
from typing import Protocol

from managers.log.base import RecordListener
from managers.state.ports import BusyError
from p2p.consensus.nonvoter.codec import RecordBatch, WatchSnapshotChunk, encode_response

FRAMES_MAX = 16  # encoded responses kept for equal requests; a new version discards all
SNAPSHOTS_MAX = 2  # snapshots kept for non-voters that have begun to fetch them


class WatchedReplica[S](Protocol):
    """The replica that is followed."""

    @property
    def state(self) -> S:
        """The latest state."""

    @property
    def version(self) -> int:
        """The version of the latest state."""

    async def changed(self, version: int, timeout_s: float) -> int:
        """Wait until the version exceeds the given one, at most `timeout_s`."""

    def on_record(self, listener: RecordListener) -> None:
        """Call `listener` with each record."""

    def on_snapshot(self, listener: Callable[[int, S, S], None]) -> None:
        """Call `listener` with the old version, the old state and the new state when a snapshot is installed."""


@dataclass(frozen=True, slots=True)
class WatchFeedLimits:
    """How much is kept, and for how many non-voters."""

    records_max: int = 8192
    bytes_max: int = 16 << 20
    # A single voter serves all non-voters, some of which still have a poll pending on a lost connection.
    waiters_max: int = 2000
    response_bytes_max: int = 1 << 20  # takes 8 s at 1 Mbit/s; a starting non-voter waits 15 s for it


@dataclass(frozen=True, slots=True)
class WatchRequest:
    """A non-voter's request: the records after a version, or the next part of a snapshot."""

    since: int
    wait_s: float = 0.0
    snapshot: tuple[int, int] | None = None  # the version of a snapshot that is being fetched, and the next offset


class WatchFeed[S]:
    """Serves the records of one replica from now on, and snapshots of its state."""

    def __init__(
        self, replica: WatchedReplica[S], dump: Callable[[S], bytes], settings: WatchFeedLimits | None = None
    ) -> None:
        """Begin to collect the replica's records.

        `dump` makes a snapshot of a state; it runs in a thread.
        """
        self._replica = replica
        self._serialize = dump
        self._settings = settings or WatchFeedLimits()
        self._records: deque[bytes] = deque()
        self._bytes = 0
        self._last_version = replica.version  # version of the last record that is kept, or of the replica when none is
        self._frames: OrderedDict[int, bytes] = OrderedDict()
        self._frames_version = -1  # the version that `_frames` belongs to
        self._snapshots: OrderedDict[int, bytes] = OrderedDict()
        self._snapshot_lock = asyncio.Lock()
        self.waiters = 0
        replica.on_record(self._append_record)
        replica.on_snapshot(self._clear_on_rollback)

    async def answer(self, wanted: WatchRequest) -> bytes:
        """Respond to a non-voter.

        Raises BusyError when too many wait already.
        """
        if wanted.snapshot is not None:
            version, offset = wanted.snapshot
            if version in self._snapshots:
                return self._encode_chunk(version, self._snapshots[version], offset)

        if self.waiters >= self._settings.waiters_max:
            raise BusyError(f"{self.waiters} nodes are already following this voter; ask another voter")
        self.waiters += 1
        try:
            if wanted.since and wanted.since >= self._replica.version:
                # A non-voter that comes from another voter may be ahead of this one, which gets time to catch up.
                is_ahead = wanted.since > self._replica.version
                version_to_exceed = wanted.since - 1 if is_ahead else wanted.since
                await self._replica.changed(version_to_exceed, wanted.wait_s)

            # Send the missing records if all of them are still kept, and otherwise a snapshot.
            self._clear_records_on_gap()
            if (
                wanted.since
                and self._oldest_retained_version <= wanted.since + 1
                and wanted.since <= self._last_version
            ):
                return self._encode_records_since(wanted.since)
            version, snapshot = await self._get_snapshot()
            return self._encode_chunk(version, snapshot, offset=0)
        finally:
            self.waiters -= 1

    @property
    def _oldest_retained_version(self) -> int:
        """The version of the first record that is kept, or of the next one when none is."""
        return self._last_version - len(self._records) + 1

    def _clear_records_on_gap(self, version: int | None = None) -> None:
        """Drop the kept records if they do not lead up to the replica's state: a snapshot was installed since."""
        if version is None:
            version = self._replica.version
        if version != self._last_version:
            self._clear_records(version)

    def _clear_on_rollback(self, old_version: int, _before: S, _after: S) -> None:
        """Drop everything unless an installed snapshot is newer, because the same versions may get other contents."""
        if self._replica.version <= old_version:
            self._snapshots = OrderedDict()
            self._frames.clear()
            self._clear_records(self._replica.version)

    def _clear_records(self, version: int) -> None:
        self._records.clear()
        self._bytes = 0
        self._last_version = version

    def _append_record(self, version: int, payload: bytes) -> None:
        self._clear_records_on_gap(version - 1)
        self._records.append(payload)
        self._last_version = version
        self._bytes += len(payload)
        while len(self._records) > self._settings.records_max or self._bytes > self._settings.bytes_max:
            self._bytes -= len(self._records.popleft())

    def _encode_records_since(self, since: int) -> bytes:
        """Return the records after a version, as many as fit. The encoded response is kept for equal requests."""
        if self._frames_version != self._last_version:
            self._frames.clear()
            self._frames_version = self._last_version
        if (cached_frame := self._frames.get(since)) is not None:
            return cached_frame

        payloads: list[bytes] = []
        size = 0
        for payload in islice(self._records, since + 1 - self._oldest_retained_version, None):
            size += len(payload)
            if payloads and size > self._settings.response_bytes_max:
                break
            payloads.append(payload)

        frame = encode_response(RecordBatch(since + 1, tuple(payloads)))
        self._frames[since] = frame
        while len(self._frames) > FRAMES_MAX:
            self._frames.popitem(last=False)
        return frame

    async def _get_snapshot(self) -> tuple[int, bytes]:
        """Return the version and content of a snapshot that the kept records continue. Only one is made at a time."""
        async with self._snapshot_lock:
            if self._snapshots:
                version = next(reversed(self._snapshots))
                if self._oldest_retained_version <= version + 1 and version <= self._replica.version:
                    return version, self._snapshots[version]

            version = self._replica.version
            state = self._replica.state
            snapshots = self._snapshots  # a rollback during serialization discards this cache, and the result with it
            content = await asyncio.to_thread(self._serialize, state)
            snapshots[version] = content
            while len(snapshots) > SNAPSHOTS_MAX:
                snapshots.popitem(last=False)
            return version, content

    def _encode_chunk(self, version: int, content: bytes, offset: int) -> bytes:
        part = content[offset : offset + self._settings.response_bytes_max]
        return encode_response(WatchSnapshotChunk(version, len(content), min(offset, len(content)), part))
