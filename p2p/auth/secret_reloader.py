"""SecretReloader: reloads certificates and token files when they change, and keeps the last good ones if that fails.

Polling follows symbolic links, so it notices when Kubernetes or certbot swaps a link. A change must last for two polls
before it is loaded. This avoids loading a half-written file, or a new certificate whose key has not arrived yet.
"""

import asyncio
import logging
import math
import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import numpy as np

from managers.runtime.condition import Condition, ConditionType
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from managers.runtime.supervisor import Supervisor
from p2p.auth.token_credentials import Credentials
from ringrift_core.config.environment import ConfigError

POLL_S = 1.0
STALLED_S = 60.0  # a poll that takes longer is reported, because a mount may hang

FileStamp = tuple[int, ...]  # differs whenever the content or mode of a file does; empty for an inaccessible file

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class _WatchedFiles:
    subject: str
    paths: Sequence[Path]
    load: Callable[[], None]
    polled: list[FileStamp]  # the stamps at the latest poll
    loaded: list[FileStamp] | None  # the stamps of the files in use; None after a failed load
    error: str = ""


class SecretReloader:
    """The reloadable files of one process."""

    def __init__(self, monotonic: Callable[[], float] = time.monotonic) -> None:
        self._monotonic = monotonic
        self._watches: list[_WatchedFiles] = []
        self._is_requested = False
        self._wake = asyncio.Event()
        self._poll_started_s = math.inf
        self.listeners: list[Callable[[], None]] = []  # called in a worker thread after each successful reload

    def watch_files(
        self, subject: str, paths: Sequence[Path], load: Callable[[], None], *, required: bool = True
    ) -> None:
        """Call `load` now, and in a worker thread whenever a file has changed. `subject` names the files for people.

        `load` takes effect completely, or raises ConfigError and changes nothing. The error of this first call is
        raised if the files are `required`.
        """
        stamps = [_read_file_stamp(path) for path in paths]
        watch = _WatchedFiles(subject, paths, load, stamps, stamps)
        try:
            load()
        except ConfigError:
            if required:
                raise
            watch.loaded = None  # the first poll reports it
        if paths:
            self._watches.append(watch)

    def request_reload(self) -> None:
        """Reload all files at once, changed or not."""
        self._is_requested = True
        self._wake.set()

    @asynccontextmanager
    async def poll_in_background(self) -> AsyncIterator[None]:
        """Poll until the block ends."""
        services = [Service(name="RELOAD", run=self._poll_loop)] if self._watches else []
        async with Supervisor(services, np.random.default_rng()):
            yield

    async def _poll_loop(self, _beat: Beat) -> None:
        async def poll() -> None:
            force = self._is_requested
            self._is_requested = False
            await asyncio.to_thread(self.reload_changed, force=force)

        # A timeout would leave one more blocked thread behind each time; `failure_conditions` reports a hang instead.
        await every(POLL_S, poll, timeout_s=math.inf, wake=self._wake)

    def reload_changed(self, *, force: bool = False) -> None:
        """Reload what has changed, and retry what has failed. Reads the disk."""
        self._poll_started_s = min(self._poll_started_s, self._monotonic())
        for watch in self._watches:
            previous_stamps = watch.polled
            watch.polled = [_read_file_stamp(path) for path in watch.paths]
            is_stable = watch.polled == previous_stamps
            if force or (is_stable and watch.polled != watch.loaded):
                self._reload(watch)
        self._poll_started_s = math.inf

    def _reload(self, watch: _WatchedFiles) -> None:
        try:
            watch.load()
        except ConfigError as error:
            if str(error) != watch.error:
                logger.warning("cannot reload the %s, so the previous one still applies: %s", watch.subject, error)
            watch.loaded = None
            watch.error = str(error)
            return

        watch.loaded = watch.polled
        watch.error = ""
        for listener in self.listeners:
            listener()
        logger.info("reloaded the %s", watch.subject)

    def failure_conditions(self, node: str = "") -> Iterator[Condition]:
        """Yield a condition for each reload that fails or hangs.

        Paths and details stay in the log, because anyone may read `/health`.
        """
        for watch in self._watches:
            if watch.error:
                yield Condition(
                    type=ConditionType.RELOAD_FAILED,
                    reason="InvalidFile",
                    message=f"the {watch.subject} is invalid or unreadable, so the previous one still applies",
                    remedy="fix the file that the log names; it is then loaded without a restart",
                    node=node,
                    subject=watch.subject,
                )
        if self._monotonic() - self._poll_started_s > STALLED_S:
            yield Condition(
                type=ConditionType.RELOAD_FAILED,
                reason="TimedOut",
                message=f"reading the certificate and token files has taken more than {STALLED_S:g} s",
                remedy="check the disk or mount that holds them",
                node=node,
            )


def ignored_file_conditions(credentials: Credentials, node: str = "") -> Iterator[Condition]:
    """Yield a condition if a variable overrides a token file, because editing that file then revokes nothing."""
    if credentials.conflicts:
        yield Condition(
            type=ConditionType.SETTINGS_CONFLICT,
            reason="TokenFileIgnored",
            message=". ".join(credentials.conflicts),
            node=node,
            subject="token file",
        )


def _read_file_stamp(path: Path) -> FileStamp:
    try:
        status = path.stat()
    except OSError:
        return ()
    return status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns
