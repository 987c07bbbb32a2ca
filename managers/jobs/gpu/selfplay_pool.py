"""SelfplayGpuPool: runs as many of a node's selfplay processes as its GPUs have use and memory for.

The leader assigns selfplay for every core, because only the node sees the load and memory of its GPUs. A process that
is not needed is on standby: its job counts as running, but nothing is launched. A process whose GPU is revoked saves
its games, exits and returns to standby. Where no GPU works, processes run on cores until one does.
"""

import asyncio
import logging
from collections import Counter
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from math import inf

from managers.jobs.gpu.allocator import POLL_S, GpuAllocator, cuda_visible_devices
from managers.jobs.multiprocess_selfplay import SUMMED_EVENTS
from managers.state import ports
from managers.state.reducers.apply_command import derive_seed
from ringrift_core.errors import StorageError
from ringrift_core.jobs.spec import SelfplaySpec

ROTATION_S = 120.0  # how often a process gives up its GPU for another configuration
REPORT_EVERY_S = 10.0  # interval of reports on standby, which let the job's measured speed fall to zero

logger = logging.getLogger(__name__)


class SelfplayGpuPool:
    """Divides the GPUs among the open-ended selfplay of one node."""

    def __init__(self, grants: GpuAllocator, launcher: ports.Launcher, stop_s: Callable[[], float]) -> None:
        """Create an empty pool. `stop_s()` is how long a process may take to save its games and exit."""
        self.grants = grants
        self.launcher = launcher
        self.stop_s = stop_s
        self._games: dict[str, str] = {}  # by process, in the order in which they began to wait
        self._scheduled_at = -inf
        self._rotated_at: float | None = None
        self._uses_cores = False

    async def start(self, request: ports.LaunchRequest, game: str) -> ports.JobProcess:
        """Start a process like `Launcher.start`, on a GPU that the pool chooses. It may begin on standby.

        The caller reads the child's reports to their end, and passes them to `GpuAllocator.check_device_report`.
        """
        self._games[request.name] = game
        self._scheduled_at = -inf
        process = PooledSelfplayProcess(self, request)
        try:
            await process.launch_if_placed()
        except BaseException:
            self.remove(request.name)
            raise
        return process

    def placement(self, process: str) -> str | None:
        """Return where a process should run: on the GPU with this name, on its core (""), or nowhere (None)."""
        now = asyncio.get_running_loop().time()
        if now - self._scheduled_at >= POLL_S:
            self._scheduled_at = now
            self._rebalance_gpus(now)
        if (grant := self.grants.get(process)) is None:
            return "" if self._uses_cores else None
        return None if grant.revoked else cuda_visible_devices(grant.gpus)

    def requeue_if_revoked(self, process: str) -> None:
        """Free the revoked GPU of a process that is not running."""
        grant = self.grants.get(process)
        if grant is not None and grant.revoked:
            self.grants.release(process)
            self._games[process] = self._games.pop(process)  # move it to the end of the queue

    def remove(self, process: str) -> None:
        """Forget a process that has ended for good."""
        if self._games.pop(process, None) is not None:
            self.grants.release(process)

    def _rebalance_gpus(self, now: float) -> None:
        """Grant GPUs so that all configurations have about the same share of their processes on one."""
        process_counts = Counter(self._games.values())
        granted_counts = Counter(game for name, game in self._games.items() if self.grants.get(name))

        def share(process: str) -> float:
            return granted_counts[self._games[process]] / process_counts[self._games[process]]

        waiting = [name for name in self._games if not self.grants.get(name)]
        while waiting:
            neediest = min(waiting, key=share)
            if not self.grants.try_allocate(neediest, "selfplay"):
                break
            waiting.remove(neediest)
            granted_counts[self._games[neediest]] += 1
        self._uses_cores = self.grants.should_spill_to_cpu

        # While processes wait, periodically take a GPU from the configuration with the largest share.
        if self._uses_cores or not waiting or self._rotated_at is None:
            self._rotated_at = now
        elif now - self._rotated_at >= ROTATION_S:
            self._rotated_at = now
            best_served = max((name for name in self._games if self.grants.get(name)), key=share, default="")
            grant = self.grants.get(best_served)
            if grant is not None and share(best_served) > min(map(share, waiting)):
                grant.revoked = True


class PooledSelfplayProcess:
    """A JobProcess that is launched and stopped as its placement changes; totals span launches."""

    def __init__(self, pool: SelfplayGpuPool, request: ports.LaunchRequest) -> None:
        self._pool = pool
        self._request = request
        self._child: ports.JobProcess | None = None
        self._gpu = ""  # the placement of the latest launch
        self._launches = 0
        self._launching = asyncio.Lock()
        self._is_moving = False  # the child was signalled to exit because its placement has changed
        self._is_stopped = False
        self._exit = ports.JobExit(ports.ExitCause.STOPPED, 0, None, "", 0.0)  # with the CPU time of past launches
        self._totals = {"games": 0}

    @property
    def name(self) -> str:
        """The name of the process."""
        return self._request.name

    @property
    def pid(self) -> int:
        """The process id. Raises ProcessLookupError on standby."""
        if self._child is None:
            raise ProcessLookupError(f"{self.name} is on standby")
        return self._child.pid

    async def launch_if_placed(self) -> None:
        """Launch the process if it has a placement. Raises as `Launcher.start` does."""
        async with self._launching:
            self._pool.requeue_if_revoked(self.name)
            gpu = None if self._is_stopped else self._pool.placement(self.name)
            if gpu is None:
                return
            request = replace(self._request, gpu=gpu or None)
            if self._launches:  # the same seed would play the same openings again
                spec = SelfplaySpec.model_validate_json(request.spec)
                spec = spec.model_copy(update={"seed": derive_seed(str(spec.seed), self._launches)})
                request = replace(request, spec=spec.model_dump_json().encode())

            self._gpu = gpu
            self._launches += 1
            self._is_moving = False
            self._child = await self._pool.launcher.start(request)

    async def reports(self) -> AsyncIterator[ports.JobMessage]:
        """Yield the reports of each launch, and progress with `standby` 1 in between."""
        reported_at = -inf
        clock = asyncio.get_running_loop().time
        try:
            while self._child is not None or not self._is_stopped:
                if (child := self._child) is not None:
                    async for report in self._relay_reports(child):
                        yield report
                    child_exit = await self.wait()
                    if not self._is_moving:
                        return

                    # The process has exited only to change its placement, so it returns to standby.
                    self._child = None
                    self._exit = replace(self._exit, cpu_s=child_exit.cpu_s)
                    reported_at = -inf
                    self._pool.requeue_if_revoked(self.name)

                if clock() - reported_at >= REPORT_EVERY_S:
                    reported_at = clock()
                    yield {"event": "progress", **self._totals, "standby": 1}
                await asyncio.sleep(POLL_S)
                await self.launch_if_placed()
        except (ports.LaunchError, StorageError) as error:
            self._exit = replace(self._exit, cause=ports.ExitCause.FAILED, code=None, error=str(error))
        finally:
            self._pool.remove(self.name)

    async def wait(self) -> ports.JobExit:
        """Return how the process has ended. Call this after the last report."""
        if self._child is None:
            return self._exit
        child_exit = await self._child.wait()
        return replace(child_exit, cpu_s=child_exit.cpu_s + self._exit.cpu_s)

    async def stop(self, grace_s: float) -> None:
        """Stop the process for good."""
        self._is_stopped = True
        async with self._launching:
            child = self._child
        if child is None:
            self._pool.remove(self.name)
        else:
            await child.stop(grace_s)

    def usage(self) -> ports.JobUsage:
        """Return the resources that it uses. Standby does not count as silence."""
        usage = ports.JobUsage(0, 0.0, 0.0) if self._child is None else self._child.usage()
        return replace(usage, cpu_s=usage.cpu_s + self._exit.cpu_s)

    async def _relay_reports(self, child: ports.JobProcess) -> AsyncIterator[ports.JobMessage]:
        """Yield the reports of one launch, with the counts of earlier launches added."""
        earlier_totals = self._totals
        watcher = asyncio.ensure_future(self._stop_when_reassigned(child))
        try:
            async for report in child.reports():
                if (event := report.get("event")) in SUMMED_EVENTS:
                    counts = {
                        key: value + earlier_totals.get(key, 0) for key, value in report.items() if type(value) is int
                    }
                    self._totals = earlier_totals | counts
                    yield {**report, **counts, "event": "progress" if self._is_moving else event, "standby": 0}
                elif event != "device" or self._has_same_placement():
                    # A `device` report of an outdated placement is dropped, or it would be compared with the next
                    # grant.
                    yield report
        finally:
            watcher.cancel()

    def _has_same_placement(self) -> bool:
        return self._pool.placement(self.name) == self._gpu

    async def _stop_when_reassigned(self, child: ports.JobProcess) -> None:
        while self._has_same_placement():  # noqa: ASYNC110 - probes and the clock have no event to wait for
            await asyncio.sleep(POLL_S)
        if not self._is_stopped:
            logger.info("job %s is saving its games to %s", self.name, "free its GPU" if self._gpu else "move to a GPU")
            self._is_moving = True
            await child.stop(self._pool.stop_s())
