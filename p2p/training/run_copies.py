"""RunCopyStore: the copies of training runs on the disk of one node. Everything here blocks, so it runs in threads."""

import hashlib
import threading
from collections.abc import Iterator
from pathlib import Path

from managers.files.file_ref import SIZE_MAX
from managers.machine.node_folder import NodeFolder
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import Job
from p2p.exchange.manifests import RunCopyRef
from p2p.exchange.transfer.download_installer import RUN_COPY, destination_path
from ringrift_core.errors import StorageError
from ringrift_core.storage import TEMP_PREFIX, make_folder, move_atomic
from ringrift_core.training.run_files.migration_archive import (
    RunArchiveHeader,
    estimate_archive_bytes_max,
    pack_run,
    read_archive_header,
)
from ringrift_core.training.run_files.run_folder import read_saved_step

UNKNOWN_S = 86_400.0  # how long to keep a copy of a job that the state lacks; the state may be stale, as after a start


class RunCopyStore:
    """Copies of runs by job; one per job is kept. Any number of threads may use it."""

    def __init__(self, folder: NodeFolder) -> None:
        self._folder = folder
        self._lock = threading.RLock()

    def path(self, sha256: str) -> Path:
        """Return the path of a copy, present or not."""
        return destination_path(self._folder, sha256, "run", "")

    def find_copy(self, job: str) -> RunCopyRef | None:
        """Return the copy of a run that is here."""
        with self._lock:
            copies = (
                RunCopyRef(sha256=path.stem, size_bytes=path.stat().st_size, step=header.step)
                for path, header in self._list_copies()
                if header.job == job
            )
            return max(copies, key=lambda copy: copy.step, default=None)

    def pack_run_if_newer(self, job: Job) -> RunCopyRef | None:
        """Return the copy of a run, made now if the run's folder has a newer state, or None when neither exists.

        Raises StorageError when the disk fails.
        """
        run = self._folder.run(job.id)
        with self._lock:
            old_copy = self.find_copy(job.id)
            step = read_saved_step(run)
            if step > (0 if old_copy is None else old_copy.step) and estimate_archive_bytes_max(run) <= SIZE_MAX:
                self._pack_copy(run, RunArchiveHeader(job=job.id, game=job.game, step=step))
                return self.find_copy(job.id)
            return old_copy

    def delete_other_copies(self, job: str, sha256: str | None) -> None:
        """Delete all copies of a job except the one with this digest, if one is given."""
        with self._lock:
            for path, header in [*self._list_copies()]:
                if header.job == job and path.stem != sha256:
                    path.unlink(missing_ok=True)

    def delete(self, sha256: str) -> None:
        """Delete a copy."""
        with self._lock:
            self.path(sha256).unlink(missing_ok=True)

    def discard_ended(self, state: ClusterState) -> None:
        """Delete the copies of jobs that have ended."""
        with self._lock:
            for path, header in [*self._list_copies()]:
                is_old = state.now - path.stat().st_mtime > UNKNOWN_S
                if header.job in state.jobs.finished or (header.job not in state.jobs.active and is_old):
                    path.unlink(missing_ok=True)

    def _pack_copy(self, run: Path, header: RunArchiveHeader) -> None:
        """Make a copy of a run, in the place of older ones."""
        make_folder(self._folder.run_copies)
        staged = self._folder.run_copies / f"{TEMP_PREFIX}{header.job}"
        try:
            pack_run(run, staged, header)
            with staged.open("rb") as file:
                sha256 = hashlib.file_digest(file, "sha256").hexdigest()
            move_atomic(staged, self.path(sha256))
        except OSError as error:
            raise StorageError(f"cannot be read ({error.strerror})", path=staged) from error
        finally:
            staged.unlink(missing_ok=True)
        self.delete_other_copies(header.job, sha256)

    def _list_copies(self) -> Iterator[tuple[Path, RunArchiveHeader]]:
        for path in self._folder.run_copies.glob(f"*{RUN_COPY}"):
            try:
                yield path, read_archive_header(path)
            except StorageError:  # skip a copy that is damaged or unreadable
                continue
