"""SelfplayNetUpdater: gives running selfplay jobs the next net of their configuration, so that none has to end for it.

A job follows a link in its folder to its net (ringrift_core/jobs/runtime/net_reloader.py).
Jobs that run on another machine through Slurm share this folder, too.
"""

import asyncio
import logging
import secrets
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path

from managers.machine.node_folder import NodeFolder
from managers.state.cluster_state import ClusterState
from managers.state.ports import JobInputs
from managers.state.records.jobs import Job
from managers.state.records.tasks import NET_FREE_EVALUATORS, SelfplayTask
from ringrift_core.backoff import backoff_s
from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.storage import TEMP_PREFIX

LINK_FILE = "player.pth"  # in the folder of a job
FETCH_S = 600.0  # timeout for fetching one net
FIRST_RETRY_S = 2.0  # delay before retrying a net that could not be fetched; it doubles with each failure
RETRY_S = 60.0  # the longest such delay

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class NetSymlink:
    """The net that a selfplay job was given."""

    game: str
    link: Path  # where the job looks for it
    net: str  # its digest


@dataclass(frozen=True, slots=True)
class FailedFetch:
    """A net that could not be fetched, and when to try it again."""

    net: str
    failures: int
    retry_at: float


def initial_net_symlink(job: Job, folder: NodeFolder) -> NetSymlink | None:
    """Return the link to a job's first net, or None. Only open-ended selfplay with a net can switch nets."""
    task = job.task
    if not isinstance(task, SelfplayTask) or task.games or task.model in NET_FREE_EVALUATORS:
        return None
    return NetSymlink(job.game, folder.job(job.id) / LINK_FILE, task.model)


def repoint_symlink(link: Path, net: Path) -> None:
    """Atomically point a link at a net's file. Raises StorageError if the file is missing or linking fails."""
    staging = link.with_name(f"{TEMP_PREFIX}{link.name}-{secrets.token_hex(4)}")
    try:
        net.stat()
        staging.symlink_to(net.absolute())
        staging.replace(link)
    except OSError as error:
        raise StorageError(f"cannot be linked to {net} ({error.strerror})", path=link) from error


class SelfplayNetUpdater:
    """Follows the nets that selfplay should play with; call `update` with every new state and `close` at the end."""

    def __init__(self, folder: NodeFolder) -> None:
        self._folder = folder
        self._tasks: dict[str, asyncio.Task[None]] = {}  # by configuration
        self._failed: dict[str, FailedFetch] = {}  # by configuration

    def update(
        self, state: ClusterState, links: Collection[NetSymlink], group: asyncio.TaskGroup, inputs: JobInputs
    ) -> None:
        """Begin to give running jobs the nets that are current now. Returns at once."""
        now = asyncio.get_running_loop().time()
        for game in {link.game for link in links}:
            net = state.learner(game).player
            outdated_links = [link for link in links if link.game == game and link.net != net]
            failure = self._failed.get(game)
            is_due = failure is None or failure.net != net or now >= failure.retry_at
            if net is not None and outdated_links and game not in self._tasks and is_due:
                relink = self._fetch_and_relink(game, net, outdated_links, inputs)
                self._tasks[game] = group.create_task(relink, name=f"next net of {game}")

    def close(self) -> None:
        """Stop fetching nets."""
        for task in self._tasks.values():
            task.cancel()

    async def _fetch_and_relink(self, game: str, net: str, links: Collection[NetSymlink], inputs: JobInputs) -> None:
        try:
            async with asyncio.timeout(FETCH_S):
                await inputs.fetch_net(game, net)
            for entry in links:
                await asyncio.to_thread(repoint_symlink, entry.link, self._folder.net(net))
                entry.net = net
            self._failed.pop(game, None)
        except (RingriftError, TimeoutError) as error:
            previous = self._failed.get(game)
            earlier_failures = previous.failures if previous is not None and previous.net == net else 0
            if not earlier_failures:
                reason = str(error) or f"it did not arrive within {FETCH_S:g} s"
                logger.warning("selfplay of %s cannot continue with net %s yet: %s", game, net[:16], reason)
            retry_at = asyncio.get_running_loop().time() + backoff_s(FIRST_RETRY_S, earlier_failures, RETRY_S)
            self._failed[game] = FailedFetch(net, earlier_failures + 1, retry_at)
        finally:
            del self._tasks[game]
