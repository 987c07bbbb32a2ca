"""SelfplayGpuPool: runs one of a node's selfplay processes on each GPU, and lets the configurations take turns.

The leader assigns selfplay for every core. One process fills a GPU, so it gets the cores and the memory of the others,
which are on standby: their jobs count as running, but nothing is launched. A process whose GPU is revoked saves its
games, exits and returns to standby. Where no GPU works, processes run on cores until one does.
"""

import asyncio
import logging
from collections import Counter
from collections.abc import AsyncIterator, Callable, Collection
from dataclasses import replace
from math import inf

from managers.jobs.gpu.allocator import POLL_S, GpuAllocator, cuda_visible_devices
from managers.jobs.multiprocess_selfplay import SUMMED_EVENTS
from managers.state import ports
from managers.state.reducers.apply_command import derive_seed
from ringrift_core.errors import StorageError
from ringrift_core.jobs.spec import SelfplaySpec

TURN_S = 300.0  # how long a configuration keeps a GPU that others wait for; each change costs 10 to 20 s
REPORT_EVERY_S = 10.0  # interval of reports on standby, which let the job's measured speed fall to zero

logger = logging.getLogger(__name__)


class SelfplayGpuPool:
    """Divides the GPUs among the open-ended selfplay of one node."""

    def __init__(self, grants: GpuAllocator, launcher: ports.Launcher, stop_s: Callable[[], float]) -> None:
        """Create an empty pool. `stop_s()` is how long a process may take to save its games and exit."""
        self.grants = grants
        self.launcher = launcher
        self.stop_s = stop_s
        self._games: dict[str, str] = {}  # by process, oldest first
        self._turn_at: dict[str, float] = {}  # when its latest turn began, by process
        self._game_turn_at: dict[str, float] = {}  # the same by configuration
        self._scheduled_at = -inf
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

    def remove(self, process: str) -> None:
        """Forget a process that has ended for good."""
        game = self._games.pop(process, None)
        if game is None:
            return
        self.grants.release(process)
        if asyncio.get_running_loop().time() - self._turn_at.pop(process, -inf) < TURN_S / 2:
            self._game_turn_at.pop(game, None)  # its turn was cut short, so the configuration is next again

    def _rebalance_gpus(self, now: float) -> None:
        """Grant the free GPUs, and revoke one whose turn is over if another configuration is next."""
        playing = {name for name in self._games if self.grants.get(name)}
        while len(playing) < len(self._games):
            process = self._choose_next(playing, now)
            if not self.grants.try_allocate(process, "selfplay"):
                break
            playing.add(process)
            self._begin_turn(process, now)
        self._uses_cores = self.grants.should_spill_to_cpu

        # One GPU changes at a time, so that two do not make room for the same configuration.
        grants = {name: grant for name in self._games if (grant := self.grants.get(name))}
        if self._uses_cores or any(grant.revoked for grant in grants.values()):
            return
        process = min(grants, key=self._turn_at.__getitem__, default="")
        if process and now - self._turn_at[process] >= TURN_S:
            if self._games[self._choose_next(playing - {process}, now)] == self._games[process]:
                self._begin_turn(process, now)
            else:
                grants[process].revoked = True

    def _choose_next(self, playing: Collection[str], now: float) -> str:
        """Choose the process for a free GPU, so that a configuration's time follows its number of processes."""
        process_counts = Counter(self._games.values())
        playing_counts = Counter(self._games[name] for name in playing)

        def priority(process: str) -> tuple[float, float]:
            game = self._games[process]
            waited_s = now - self._game_turn_at.get(game, -inf)
            return -playing_counts[game] / process_counts[game], process_counts[game] * waited_s

        # Of equal ones the newest wins: it has the latest settings, and the leader cancels it last.
        return max((name for name in reversed(self._games) if name not in playing), key=priority)

    def _begin_turn(self, process: str, now: float) -> None:
        self._turn_at[process] = now
        self._game_turn_at[self._games[process]] = now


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
            request = self._build_request(gpu)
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

    def _build_request(self, gpu: str) -> ports.LaunchRequest:
        """Adapt the request to the next launch. On a GPU, the process gets that GPU's share of the machine."""
        request = replace(self._request, gpu=gpu or None)
        spec = SelfplaySpec.model_validate_json(request.spec)
        if self._launches:  # the same seed would play the same openings again
            spec = spec.model_copy(update={"seed": derive_seed(str(spec.seed), self._launches)})
        if gpu:
            spec = spec.model_copy(update={"gpu_memory_bytes_max": self._pool.grants.games_bytes_max(self.name)})
            if (share := self._pool.grants.host_share()) is not None:
                spec = spec.model_copy(
                    update={"threads": share.threads, "memory_bytes_max": share.memory.planned_bytes}
                )
                request = replace(request, memory_bytes_max=share.memory.bytes_max)
        return replace(request, spec=spec.model_dump_json().encode())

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
