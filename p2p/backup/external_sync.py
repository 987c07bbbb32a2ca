"""EXTERNAL_SYNC: backs this node up to a folder on a drive that is not always connected, such as a USB disk or a share.

Nothing is written unless the folder exists: without its drive, the path would lead to the machine's own disk. A child
process copies the files, so a slow drive delays neither the node nor its shutdown.
"""

import asyncio
import logging
import os
import sys
from collections import deque
from collections.abc import Iterator, Sequence
from pathlib import Path
from subprocess import DEVNULL, PIPE

from managers.machine.node_folder import NodeFolder
from managers.runtime.child_processes import start_child_async
from managers.runtime.condition import Condition, ConditionType, Severity
from managers.runtime.duties import DutyRegistry, DutySpec
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from managers.state.exclusive_role import ExclusiveRole
from managers.state.proposer import Clock
from p2p.backup.header import HEADER
from p2p.backup.mount_check import describe_unmounted_drive
from ringrift_core.errors import StorageError
from ringrift_core.storage import exists, stat_if_exists
from ringrift_core.units import HOUR_S

COMMAND = (sys.executable, "-P", "-m", "p2p.backup")
POLL_S = 30.0  # interval between checks for the drive
BEAT_S = 10.0  # interval of the service's heartbeat while files are copied, or while the drive is slow to respond
# The child is killed after this many beats without progress. Beats are counted, not seconds, because the machine may
# sleep.
SILENT_BEATS_MAX = 180
COPY_MAX_S = 7 * 86_400.0  # long enough for the first backup of a large node to a slow drive
RETRY_S = 600.0  # delay after a failed backup, unless the backup interval is shorter
POSTPONED_MAX = 10  # a temporary cause counts as a failure once it has postponed this many attempts in a row
# The drive may be absent without a warning for this many backup intervals, each counted as at most an hour.
MISSED_MAX = 24
LINES_MAX = 5  # how many last lines of the child's output are logged
BACKUP = DutySpec(
    "backup",
    ConditionType.BACKUP_STALLED,
    "The backup",
    "Fix the reported error, or check that the drive of exchange.backup_folder is connected, writable and not full.",
    failures_max=1,
)

logger = logging.getLogger(__name__)


class BackupScheduler:
    """Backs up one node at intervals."""

    def __init__(
        self, data_dir: Path, target: Path, hours: float, role: ExclusiveRole, clock: Clock, duties: DutyRegistry
    ) -> None:
        """Schedule a backup every `hours`. Only the holder of `role` writes, since nodes may share the folder."""
        self._folder = NodeFolder(data_dir)
        self._target = target
        self._interval_s = HOUR_S * hours
        self._role = role
        self._clock = clock
        self._duty = duties.register(BACKUP, self._overdue_after_s)
        # This node keeps its own schedule: other nodes may keep a shared backup recent, but without this node's games.
        self._due_at = clock() + self._interval_s
        self._has_tried = False
        self._attempts = 0  # failed attempts since the last success
        self._disconnected = ""  # why the folder is not available
        # Only a drive that has been seen gets the long grace period, because an unknown folder may be mistyped.
        self._is_drive_known = False

    @property
    def service(self) -> Service:
        """The service that checks for the drive."""
        return Service(name="EXTERNAL_SYNC", run=self._run, progress_s=10 * POLL_S)

    def missing_drive_conditions(self, node: str) -> Iterator[Condition]:
        """Yield a notice while the drive is disconnected. The duty warns if that lasts."""
        if self._disconnected:
            yield Condition(
                type=ConditionType.BACKUP_DRIVE_MISSING,
                reason="Disconnected",
                severity=Severity.INFO,
                message=f"Backups are paused: {self._disconnected}.",
                remedy="Connect the drive, or correct exchange.backup_folder.",
                node=node,
            )

    async def back_up_if_due(self, beat: Beat) -> None:
        """Make a backup if one is due and the drive is connected."""
        try:
            if await self._is_due(beat) and await self._acquire_writer_role():
                result = await self._run_backup_process(beat)
                self._record_result(*result)
                await self._role.release()
        except (StorageError, OSError) as error:
            if not self._attempts or self._clock() >= self._due_at:
                self._record_result(1, [str(error)])

    async def _run(self, beat: Beat) -> None:
        await every(POLL_S, lambda: self.back_up_if_due(beat), timeout_s=COPY_MAX_S, beat=beat)

    def _overdue_after_s(self) -> float:
        grace_periods = MISSED_MAX - 1 if self._disconnected and self._is_drive_known else 1
        grace_s = min(self._interval_s, HOUR_S) * grace_periods
        return self._interval_s + grace_s + 2 * POLL_S

    async def _is_due(self, beat: Beat) -> bool:
        # A dead network share blocks the thread forever. Keep sending beats, because restarting this service would only
        # leak threads. The duty reports the stall.
        inspection = asyncio.ensure_future(asyncio.to_thread(self._inspect_drive))
        while not (await asyncio.wait({inspection}, timeout=BEAT_S))[0]:
            beat()

        was_disconnected = bool(self._disconnected)
        self._disconnected, written_at = inspection.result()
        if self._disconnected:
            return False

        if was_disconnected:
            self._duty.record_progress()  # the shorter deadline starts now
        if written_at is not None and not self._has_tried:
            self._duty.record_success(at=written_at)
        is_old = written_at is None or self._clock() - written_at >= self._interval_s
        return self._clock() >= self._due_at or (is_old and not self._has_tried)

    def _inspect_drive(self) -> tuple[str, float | None]:
        """Return why the folder is unavailable ("" if it is available), and when its backup was written (or None)."""
        is_present = exists(self._target)
        unmounted = describe_unmounted_drive(self._folder, self._target)
        self._is_drive_known |= is_present or bool(unmounted)
        if not is_present:
            return f"{self._target} does not exist", None
        header_stat = stat_if_exists(self._target / HEADER)
        return unmounted, header_stat.st_mtime if header_stat else None

    async def _acquire_writer_role(self) -> bool:
        """Take the writer's role or renew its lease. Return False only if another node has it.

        Failing to get the role for lack of a majority does not stop the backup, which matters most then.
        """
        await self._role.acquire()
        return self._role.other_holder is None

    def _record_result(self, exit_code: int, lines: Sequence[str]) -> None:
        self._has_tried = True
        self._attempts = self._attempts + 1 if exit_code else 0
        if exit_code == os.EX_TEMPFAIL and self._attempts <= POSTPONED_MAX:
            self._due_at = self._clock()
            logger.info("EXTERNAL_SYNC: postponing the backup: %s", "; ".join(lines))
            return

        if exit_code:
            lines = lines or [f"its process ended with exit code {exit_code}"]
            self._duty.record_failure(lines[-1])
        else:
            self._duty.record_success()
        self._due_at = self._clock() + (min(RETRY_S, self._interval_s) if exit_code else self._interval_s)
        for line in lines:
            logger.warning("EXTERNAL_SYNC: %s", line)

    async def _run_backup_process(self, beat: Beat) -> tuple[int, Sequence[str]]:
        """Run the child process, and return its exit code and its last lines."""
        command = [*COMMAND, str(self._folder.root), str(self._target)]
        try:
            process = await start_child_async(command, is_worker=True, stdin=DEVNULL, stdout=DEVNULL, stderr=PIPE)
        except OSError as error:
            return 1, [f"its process could not be started: {error}"]

        lines = deque[str](maxlen=LINES_MAX)
        silent_beats = 0

        async def read_output() -> int:
            nonlocal silent_beats
            assert process.stderr is not None
            async for line in process.stderr:
                if text := line.decode(errors="replace").strip():
                    lines.append(text)
                else:
                    # An empty line is the child's sign of progress.
                    silent_beats = 0
                    self._duty.record_progress()
            return await process.wait()

        reader = asyncio.ensure_future(read_output())
        try:
            while silent_beats < SILENT_BEATS_MAX:
                if (await asyncio.wait({reader}, timeout=BEAT_S))[0]:
                    return reader.result(), lines
                silent_beats += 1
                beat()
                await self._acquire_writer_role()
        finally:
            if process.returncode is None:
                process.kill()
                await asyncio.wait({reader}, timeout=1.0)  # a process that waits for a dead drive cannot end
            reader.cancel()
        return 1, [f"copying to {self._target} made no progress and was stopped"]
