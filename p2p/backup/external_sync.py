"""EXTERNAL_SYNC: backs this node up to a folder on a drive that is not always connected, such as a USB disk or a share.

Nothing is written unless the folder exists: without its drive, the path would lead to the machine's own disk. A child
process copies the files, so a slow drive delays neither the node nor its shutdown.
"""

import asyncio
import logging
import sys
from collections.abc import Sequence
from pathlib import Path

from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from managers.state.cluster_role import ClusterRole
from managers.state.proposer import Clock
from p2p.backup.head import HEAD

COMMAND = (sys.executable, "-P", "-m", "p2p.backup")
LOOK_S = 30.0  # between two looks for the drive
BEAT_S = 10.0  # while files are copied
COPY_MAX_S = 7 * 86_400.0  # the first backup of a large node to a slow drive
HOUR_S = 3600.0
RETRY_S = 600.0  # after a backup that failed
MISSED_MAX = 24  # intervals without a backup before a warning is shown

logger = logging.getLogger(__name__)


class ExternalSync:
    """Backs up one node at intervals."""

    def __init__(
        self,
        data_dir: Path,
        target: Path,
        hours: float,
        role: ClusterRole,
        clock: Clock,
        command: Sequence[str] = COMMAND,
    ) -> None:
        """`hours` lie between two backups; `command` starts the child process, with its arguments appended.

        Who holds `role` writes, since several nodes may have the same shared folder.
        """
        self._target = target
        self._interval_s = HOUR_S * hours
        self._role = role
        self._clock = clock
        self._command = (*command, str(data_dir), str(target))
        self._began_at = clock()
        self._tried_at = 0.0
        self._done_at = 0.0
        self._problem = ""  # of the latest backup

    @property
    def service(self) -> Service:
        """The service that looks for the drive."""
        return Service(name="EXTERNAL_SYNC", run=self._run, progress_s=10 * LOOK_S)

    @property
    def remarks(self) -> tuple[str, ...]:
        """What a person should do so that there are backups again."""
        if self._problem:
            return (f"the backup in {self._target} failed: {self._problem}",)
        since_s = self._clock() - max(self._began_at, self._done_at)
        if since_s < MISSED_MAX * self._interval_s:
            return ()
        return (f"no backup in {self._target} for {since_s / HOUR_S:.0f} hours: connect its drive",)

    async def _run(self, beat: Beat) -> None:
        async def look() -> None:
            if await asyncio.to_thread(self._is_due) and await self._may_write():
                self._tried_at = self._clock()
                self._problem = await self._back_up(beat)
                if self._problem:
                    logger.warning("EXTERNAL_SYNC: %s: %s", self._target, self._problem)
                else:
                    self._done_at = self._clock()
                await self._role.give_back()

        await every(LOOK_S, look, timeout_s=COPY_MAX_S, beat=beat)

    def _is_due(self) -> bool:
        """Whether the drive is connected and its backup, perhaps from an earlier run of the node, is too old."""
        if not self._target.is_dir():
            return False
        if self._problem:
            return self._clock() - self._tried_at >= RETRY_S
        head = self._target / HEAD
        self._done_at = head.stat().st_mtime if head.exists() else 0.0
        return self._clock() - self._done_at >= self._interval_s

    async def _may_write(self) -> bool:
        """Take the role or renew its lease; False if another node has it. Without a majority a backup matters most."""
        await self._role.take()
        return self._role.other is None

    async def _back_up(self, beat: Beat) -> str:
        """Run the child process; returns why it failed, "" if it did not."""
        process = await asyncio.create_subprocess_exec(
            *self._command, stdin=asyncio.subprocess.DEVNULL, stdout=asyncio.subprocess.DEVNULL,
            stderr=asyncio.subprocess.PIPE,
        )  # fmt: skip
        ended = asyncio.ensure_future(process.communicate())
        try:
            while not ended.done():
                await asyncio.wait({ended}, timeout=BEAT_S)
                beat()
                await self._may_write()
        finally:
            if process.returncode is None:
                process.kill()
        _, errors = await ended
        lines = errors.decode(errors="replace").strip().splitlines() or [f"exit code {process.returncode}"]
        return lines[-1] if process.returncode else ""
