"""BandwidthCoordinatedRsync: runs rsync so that concurrent transfers share the bandwidth.

    result = await BandwidthCoordinatedRsync().sync("/data/games/", "ubuntu@gpu-node-1:/data/games/", "gpu-node-1")

All transfers of a process share one manager, `get_bandwidth_manager()`. Nodes need none of this: they exchange their
files automatically, and `exchange.bandwidth_mbit` limits that.
"""

import asyncio
import shutil
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from enum import IntEnum
from functools import cache

from managers.runtime.child_processes import start_child_async
from ringrift_core.errors import InvalidArgumentError, MissingProgramError

TRANSFERS_MAX = 4  # transfers that may run at the same time
PER_HOST_MAX = 2
EXPIRY_S = 3600.0  # after this a transfer loses its slot, whatever it is doing
POLL_S = 0.1  # pause between two checks for a free slot
KIB_PER_MBIT = 1e6 / 8 / 1024
TAIL_CHARS = 500  # this much of the end of rsync's error output is reported


class TransferPriority(IntEnum):
    """Determines a transfer's place in the queue and its share of the bandwidth."""

    LOW = 1
    NORMAL = 2
    HIGH = 4
    CRITICAL = 8


@dataclass(frozen=True, slots=True)
class TransferSlot:
    """The slot of a transfer."""

    number: int
    host: str
    priority: TransferPriority
    expires_at: float  # monotonic seconds
    mbit: float  # its guaranteed share; 0: no limit


@dataclass(frozen=True, slots=True)
class SyncResult:
    """The result of one run of rsync."""

    success: bool
    duration_seconds: float
    error: str | None


class BandwidthManager:
    """Allocates slots to transfers in order of priority, with a limit in total and a limit per host."""

    def __init__(self, total_mbit: float = 0.0, monotonic: Callable[[], float] = time.monotonic) -> None:
        """Create a manager that divides `total_mbit` among its transfers. 0 means no limit."""
        self.total_mbit = total_mbit
        self._monotonic = monotonic
        self._held: dict[int, TransferSlot] = {}
        self._waiting: dict[int, tuple[str, TransferPriority]] = {}
        self._number = 0

    def get_status(self) -> dict[str, object]:
        """Return the transfers that run and those that wait."""
        now = self._monotonic()
        self._drop_expired_allocations(now)
        return {
            "total_mbit": self.total_mbit,
            "transfers_max": TRANSFERS_MAX,
            "per_host_max": PER_HOST_MAX,
            "active": [
                {
                    "host": slot.host,
                    "priority": slot.priority.name,
                    "mbit": slot.mbit,
                    "expires_in_s": round(slot.expires_at - now),
                }
                for slot in self._held.values()
            ],
            "waiting": [{"host": host, "priority": priority.name} for host, priority in self._waiting.values()],
        }

    @asynccontextmanager
    async def allocate(
        self, host: str, priority: TransferPriority = TransferPriority.NORMAL
    ) -> AsyncIterator[TransferSlot]:
        """Wait for a slot, and hold it within the block."""
        self._number += 1
        number = self._number
        self._waiting[number] = host, priority
        try:
            while not self._can_take_slot(number):  # noqa: ASYNC110 - an event would belong to one event loop
                await asyncio.sleep(POLL_S)
            expires_at = self._monotonic() + EXPIRY_S
            slot = TransferSlot(number, host, priority, expires_at, self._compute_share_mbit(priority))
            self._held[number] = slot
        finally:
            del self._waiting[number]
        try:
            yield slot
        finally:
            self._held.pop(number, None)

    def limit_mbit(self, allocation: TransferSlot) -> float:
        """Return the bandwidth that a transfer may use now.

        That is the total while it is alone, its share while others run, and 0 once its slot has expired.
        """
        self._drop_expired_allocations(self._monotonic())
        if allocation.number not in self._held:
            return 0.0
        return self.total_mbit if len(self._held) == 1 else allocation.mbit

    def _compute_share_mbit(self, priority: TransferPriority) -> float:
        """Compute the guaranteed bandwidth of a new transfer."""
        if not self.total_mbit:
            return 0.0
        # A share never shrinks, so it must leave enough for a normal transfer in each of the other free slots.
        other_free_slots = TRANSFERS_MAX - len(self._held) - 1
        return self._free_mbit * priority / (priority + other_free_slots * TransferPriority.NORMAL)

    @property
    def _free_mbit(self) -> float:
        return self.total_mbit - sum(allocation.mbit for allocation in self._held.values())

    def _drop_expired_allocations(self, now: float) -> None:
        self._held = {number: slot for number, slot in self._held.items() if slot.expires_at > now}

    def _can_take_slot(self, number: int) -> bool:
        """Whether there is a slot for a transfer, and none before it in the queue could take it."""
        self._drop_expired_allocations(self._monotonic())
        # The free bandwidth can run out, because `total_mbit` may be lowered while transfers are running.
        if len(self._held) >= TRANSFERS_MAX or (self.total_mbit and self._free_mbit <= 0):
            return False
        transfers_by_host = Counter(slot.host for slot in self._held.values())
        eligible_transfers = [
            (-rank, other) for other, (host, rank) in self._waiting.items() if transfers_by_host[host] < PER_HOST_MAX
        ]
        return bool(eligible_transfers) and min(eligible_transfers)[1] == number


class BandwidthCoordinatedRsync:
    """Runs rsync in the slots that a BandwidthManager allocates."""

    def __init__(self, manager: BandwidthManager | None = None, rsync: str = "rsync") -> None:
        self._manager = manager or get_bandwidth_manager()
        self._rsync = rsync

    async def sync(
        self, source: str, dest: str, host: str, priority: TransferPriority = TransferPriority.NORMAL
    ) -> SyncResult:
        """Copy `source` to `dest` as `rsync --archive --partial` does. `host` is the other machine.

        Raises MissingProgramError if rsync is not installed, InvalidArgumentError if a path could be mistaken for an
        option.
        """
        if shutil.which(self._rsync) is None:
            raise MissingProgramError("rsync is not installed (apt-get install rsync)")
        if any(not path or path.startswith("-") for path in (source, dest)):
            raise InvalidArgumentError(
                "source and dest must not be empty or begin with a dash; write a path such as -name as ./-name"
            )

        started_at = None
        duration_s = 0.0
        outcome = None
        while outcome is None:  # a limited transfer whose allocation has expired queues again
            async with self._manager.allocate(host, priority) as allocation:
                started_at = started_at or time.monotonic()
                # A running rsync cannot change its limit. A transfer that began with the whole bandwidth is therefore
                # restarted at its guaranteed share when others arrive.
                outcome = await self._run_rsync(source, dest, allocation, self._manager.limit_mbit(allocation))
                if outcome is None and self._manager.limit_mbit(allocation):
                    outcome = await self._run_rsync(source, dest, allocation, allocation.mbit)
                duration_s = time.monotonic() - started_at

        exit_code, error = outcome
        if exit_code:
            return SyncResult(success=False, duration_seconds=duration_s, error=error or f"exit code {exit_code}")
        return SyncResult(success=True, duration_seconds=duration_s, error=None)

    async def _run_rsync(self, source: str, dest: str, allocation: TransferSlot, mbit: float) -> tuple[int, str] | None:
        """Run rsync and return its exit code and errors.

        Returns None if rsync was stopped because the transfer's limit fell below `mbit`.
        """
        limit = [f"--bwlimit={max(1, int(mbit * KIB_PER_MBIT))}"] if mbit else []
        process = await start_child_async(
            [self._rsync, "--archive", "--partial", *limit, "--", source, dest],
            stdin=asyncio.subprocess.DEVNULL, stdout=asyncio.subprocess.DEVNULL, stderr=asyncio.subprocess.PIPE,
        )  # fmt: skip
        output_task = asyncio.ensure_future(process.communicate())
        try:
            while not (await asyncio.wait({output_task}, timeout=POLL_S))[0]:
                if self._manager.limit_mbit(allocation) < mbit:
                    return None
        finally:
            if process.returncode is None:
                process.terminate()
            await asyncio.wait({output_task})
        _stdout, stderr = output_task.result()
        return await process.wait(), stderr.decode("utf-8", "replace").strip()[-TAIL_CHARS:]


@cache
def get_bandwidth_manager() -> BandwidthManager:
    """Return the manager that all transfers of this process share."""
    return BandwidthManager()
