"""ShardWriter: writes the finished games of a selfplay job to shards, on threads beside the play."""

from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from pathlib import Path
from time import monotonic

import numpy as np

from ringrift_core.jobs.runtime.lifecycle import EmitReport
from ringrift_core.jobs.spec import SelfplaySpec
from ringrift_core.selfplay.merge_policy import MERGED_SAMPLES_MAX
from ringrift_core.selfplay.shard_arrays import FASTEST_LEVEL, IntArray, ShardColumns
from ringrift_core.selfplay.shard_io import read_manifest, require_replay, write_shard_columns
from ringrift_core.selfplay.shard_manifest import ShardHeader, ShardManifest
from ringrift_core.selfplay.slots.records import GameRecords
from ringrift_core.selfplay.spool import PACK_S, lock_spool, pack_spool

GAMES_PER_SHARD = 256
FIRST_SHARD_AGE_S = 1.0  # an empty folder gets its first shard this early, so that a new user soon sees games
THREADS = 2  # one can replay games while the other packs the spool
QUEUE_MAX = 16  # with more shards waiting for the disk, the play waits too; a killed job loses them
# The spool is packed early once the job has put this many samples there. No shard can be written during packing, and
# this many take about two seconds.
PACK_SAMPLES = 4 * MERGED_SAMPLES_MAX


@dataclass(frozen=True, slots=True)
class WriteResult:
    """What a thread has done."""

    written: ShardManifest | None  # the shard of the games that it was given
    published: list[tuple[Path, ShardManifest]]  # new shards in the job's `out` folder


class ShardWriter:
    """Collects finished games. Errors of its threads are raised by a later call."""

    def __init__(self, spec: SelfplaySpec, take_header: Callable[[], ShardHeader], emit: EmitReport) -> None:
        """`take_header` is called once for each shard."""
        self._spec = spec
        self._take_header = take_header
        self._emit = emit
        self._threads = ThreadPoolExecutor(THREADS, "writer")
        self._queue = deque[Future[WriteResult]]()
        self._pending: list[tuple[ShardColumns, IntArray]] = []  # games and their takeovers
        self._pending_games = 0
        self._spooled_samples = 0  # since the last early packing
        self._written_at = monotonic()  # when the last shard was queued
        self._age_s = spec.shard_seconds if any(spec.out.glob("*")) else min(FIRST_SHARD_AGE_S, spec.shard_seconds)

        # Totals of the written shards.
        self.shards = 0
        self.games = 0
        self.samples = 0
        self.size_bytes = 0

    def add(self, games: GameRecords | None) -> None:
        """Add the finished games of a tick. Queues a shard when it is due, and reports those that are written."""
        if games:
            self._pending.append((games.columns, games.takeovers))
            self._pending_games += len(games)
        while self._pending_games >= GAMES_PER_SHARD:
            self._queue_shard(GAMES_PER_SHARD)
        if not self._spec.deterministic and monotonic() - self._written_at >= self._age_s:
            self.flush()
        self._report_results(QUEUE_MAX)

    def flush(self) -> None:
        """Queue the pending games."""
        if self._pending_games:
            self._queue_shard(self._pending_games)

    def pack_spool_if_due(self) -> None:
        """Queue the packing of the spool, if there is one and it is due."""
        is_early = self._spooled_samples >= PACK_SAMPLES
        if is_early:
            self._spooled_samples = 0
        if self._spec.spool is not None and (is_early or len(self._queue) < THREADS):
            self._queue.append(self._threads.submit(self._pack_spool, self._spec.spool, force=is_early))

    def close(self) -> None:
        """Write all games, and pack the spool."""
        with self._threads:  # also after an error, no thread outlives the writer
            self.flush()
            self._report_results(0)
            if self._spec.spool is not None:
                self._queue.append(self._threads.submit(self._pack_spool, self._spec.spool, force=True))
            self._report_results(0)

    def _queue_shard(self, games: int) -> None:
        columns = ShardColumns.concatenate([columns for columns, _ in self._pending])
        takeovers = np.concatenate([takeovers for _, takeovers in self._pending])
        self._pending = [(columns.slice_games(games, self._pending_games), takeovers[games:])]
        self._pending_games -= games

        shard = columns.slice_games(0, games)
        self._queue.append(self._threads.submit(self._write_shard, shard, takeovers[:games], self._take_header()))
        self._spooled_samples += len(shard.policy_counts)
        self._age_s = self._spec.shard_seconds
        self._written_at = monotonic()

    def _report_results(self, queue_max: int) -> None:
        """Report what is done, and wait until at most `queue_max` tasks are left."""
        while self._queue and (self._queue[0].done() or len(self._queue) > queue_max):
            result = self._queue.popleft().result()
            if result.written is not None:
                self.shards += 1
                self.games += result.written.counts.games
                self.samples += result.written.counts.samples
                self.size_bytes += result.written.blob.size_bytes
            for path, manifest in result.published:
                self._emit({"event": "shard", "name": path.name, **asdict(manifest.counts)})

    # ---- on the threads ----

    def _write_shard(self, columns: ShardColumns, takeovers: IntArray, header: ShardHeader) -> WriteResult:
        require_replay(columns, header)
        spool = self._spec.spool
        if spool is None:
            path = write_shard_columns(self._spec.out, columns, header, (), tuple(takeovers.tolist()))
            manifest = read_manifest(path)
            return WriteResult(manifest, [(path, manifest)])
        with lock_spool(spool):  # packing compresses the games again
            path = write_shard_columns(spool, columns, header, (), tuple(takeovers.tolist()), FASTEST_LEVEL)
            return WriteResult(read_manifest(path), [])

    def _pack_spool(self, spool: Path, *, force: bool) -> WriteResult:
        now = datetime.now(UTC).timestamp()
        paths = pack_spool(spool, self._spec.out, now, force=force, interval_s=self._spec.pack_seconds or PACK_S)
        return WriteResult(None, [(path, read_manifest(path)) for path in paths])
