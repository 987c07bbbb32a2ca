"""RunRestorer: resumes a training run from the newest checkpoint that any node has.

A copy comes from another node, so a child process reads it. An unusable copy is logged and skipped.
"""

import asyncio
import logging
import shutil
import sys
from pathlib import Path

from pydantic import ValidationError

from managers.jobs.spec_builder import build_job_spec
from managers.runtime.child_processes import run_child_async
from managers.state.records.jobs import Job
from p2p.exchange.context import RESPONSE_BYTES_MAX, FileExchangeContext
from p2p.exchange.manifests import RunCopyRef
from p2p.exchange.transfer.parallel_download import FetchError
from p2p.training.run_copies import RunCopyStore
from p2p.transport.client.signed_calls import CallError
from ringrift_core.errors import StorageError
from ringrift_core.training.run_files.run_folder import read_saved_step

COMMAND = (sys.executable, "-P", "-m", "ringrift_core.jobs.moved_training")
REQUEST_S = 20.0  # allows for a node that has just stopped the run, and must first pack its copy
REQUESTS_AT_ONCE = 32
READ_S = 180.0  # importing torch takes most of it on a busy machine
REFUSED = 2  # the child's exit code for a copy from which the job cannot continue
TEXT_CHARS_MAX = 500

logger = logging.getLogger(__name__)


class RunRestorer:
    """Finds the newest copy of a run and puts it into the folder of the job."""

    def __init__(self, files: FileExchangeContext, store: RunCopyStore) -> None:
        self._files = files
        self._node = files.node
        self._store = store

    async def restore_newest(self, job: Job) -> None:
        """Replace the job's local run with the newest usable copy, if that copy has reached a later step."""
        local_step = await asyncio.to_thread(read_saved_step, self._node.folder.run(job.id))
        for ref, holders in await self._find_copies(job):
            if ref.step <= local_step:
                return
            try:
                copy = await self._files.fetcher.fetch(ref.sha256, "run", job.game, holders)
                await self._install_copy(job, copy)
            except (FetchError, StorageError) as error:
                logger.warning("%s cannot continue from step %d: %s", job.id, ref.step, error)
            else:
                source = ", ".join(holders) or "this node"
                logger.info("%s is resuming at step %d, from the copy on %s", job.id, ref.step, source)
                return

    async def discard_run(self, job: Job) -> None:
        """Remove the run of a training that cannot continue, and the copies of it."""
        await asyncio.to_thread(shutil.rmtree, self._node.folder.run(job.id), ignore_errors=True)
        await asyncio.to_thread(self._store.delete_other_copies, job.id, None)

    async def _find_copies(self, job: Job) -> list[tuple[RunCopyRef, list[str]]]:
        """Return the copies of a run, the newest first, each with the other nodes that have it."""
        holders: dict[RunCopyRef, list[str]] = {}
        if (local_copy := await asyncio.to_thread(self._store.find_copy, job.id)) is not None:
            holders[local_copy] = []
        slots = asyncio.Semaphore(REQUESTS_AT_ONCE)

        async def query(node: str) -> None:
            async with slots:
                try:
                    response = await self._files.calls.request(
                        node, "GET", f"/cluster/runs/{job.id}", timeout_s=REQUEST_S, bytes_max=RESPONSE_BYTES_MAX
                    )
                    ref = RunCopyRef.model_validate_json(response)
                except CallError, ValidationError:  # the node has no copy, or is unreachable
                    return
            holders.setdefault(ref, []).append(node)

        async with asyncio.TaskGroup() as group:
            for node in self._files.live_peers():
                group.create_task(query(node))
        return sorted(holders.items(), key=lambda entry: entry[0].step, reverse=True)

    async def _install_copy(self, job: Job, copy: Path) -> None:
        """Have a child process check a copy and put it into the folder of the job.

        Raises StorageError if that fails; a copy from which the job cannot continue is deleted.
        """
        spec = build_job_spec(job, self._node.folder, cores=1, seed=0).model_dump_json()
        try:
            process = await run_child_async([*COMMAND, spec, str(copy)], READ_S, is_worker=True)
        except TimeoutError:
            raise StorageError(f"reading the copy took more than {READ_S:g} s") from None
        except OSError as error:
            raise StorageError(f"cannot start a process to read the copy: {error.strerror}") from error
        if process.returncode == REFUSED:
            await asyncio.to_thread(self._store.delete, copy.stem)
        if process.returncode:
            lines = process.stderr.strip().splitlines() or ["the reader process failed"]
            raise StorageError(lines[-1].removeprefix("error: ")[:TEXT_CHARS_MAX])
