"""ShardTable: all that a node knows of its shards. The exchange, the count of games and a training's inputs read it.

It has a row, a `FileRef`, for each shard in the node's folders, and nothing else there scans them. An own shard is
*announced* once enough nodes hold it. Then it enters the index, which remembers it after a restart and after it is
deleted. Only what is in the index counts, so a kill at any moment neither loses a count nor repeats one.

Methods that are not async may be called by any thread; those that say so block on the disk.
"""

import asyncio
import hashlib
import re
import time
from bisect import bisect_left, insort
from collections.abc import Callable, Collection, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from operator import attrgetter
from pathlib import Path
from threading import Lock

from managers.files.file_ref import FileRef
from managers.files.guest_shards import GuestShardLog
from managers.files.old_shards import set_shard_aside
from managers.files.records import MissingShards
from managers.files.scanned_folder import SCAN_S, ScannedFolder, file_stamp
from managers.machine.node_folder import NodeFolder
from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.selfplay import shard_manifest
from ringrift_core.selfplay.shard_index import ShardIndex, ShardTotals
from ringrift_core.storage import UnreadableError, list_folder, read_bounded, walk_files

# These two limits keep each count short, since a count that takes minutes would be reported as hanging.
INDEXED_MAX = 1000  # shards that enter the index in one count
WAIT_S = 10.0  # how long a count waits for a scan; the first scan reads every manifest
DELETE_ERROR_S = 900.0  # how long a failed deletion is reported; longer than the time between two attempts
NEWEST_FIRST = attrgetter("newest_first_key")
# Finds the shards in a run's window.json
WINDOW_STEMS = re.compile(f'"sha256": *"([0-9a-f]{{{shard_manifest.STEM_DIGITS}}})')


@dataclass(frozen=True, slots=True)
class OwnShardCounts:
    """The counts of the shards that this node has played for one configuration."""

    total: ShardTotals  # sums over all shards that were ever announced
    pending: int  # shards that are not announced yet
    is_complete: bool = True  # False: further announced shards enter the index with the next count


class ShardTable:
    """The shards of one node."""

    def __init__(
        self,
        folder: NodeFolder,
        monotonic: Callable[[], float] = time.monotonic,
        has_job_ended: Callable[[str], bool] = lambda _job: False,
    ) -> None:
        self._folder = folder
        self._monotonic = monotonic
        self._has_job_ended = has_job_ended
        self._index = ShardIndex(folder.shard_index, is_only_writer=True)
        self._own = {game: self._new_scanner(game, own=True) for game in map(str, CONFIG_KEYS)}
        self._copied = [self._new_scanner(game, own=False) for game in self._own]
        # A separate thread, so that callers who wait for a scan do not fill the shared pool
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="shards")
        self._scanned_at: float | None = None
        self._refs: tuple[FileRef, ...] = ()
        self._by_name: dict[str, FileRef] = {}  # by the file name of the manifest
        self._by_digest: dict[str, FileRef] = {}  # also by the digests of the manifests
        self._lock = Lock()  # guards changes of `announced`
        # The inputs and the result of each configuration's last count
        self._counted: dict[str, tuple[object, OwnShardCounts]] = {}
        self._delete_error = "", 0.0  # the latest deletion's error and monotonic time
        self.announced = frozenset[str]()  # names of own shards
        self.guests = GuestShardLog(folder.guest_games)
        # Merged shards that lack some games of the shards that they claim to replace.
        self.false_merges: set[str] = set()
        self.rejected: dict[str, None] = {}  # digests of guests' shards that cannot be verified, the oldest first
        self.deleted_until: dict[str, int] = {}  # `at` of the newest shard that retention has deleted, by configuration
        self.missing: tuple[MissingShards, ...] = ()

    async def list_shards(self, *, at_once: bool = False) -> tuple[FileRef, ...]:
        """Return this node's valid shards, newest first. The tuple stays the same object until they change.

        The list is at most SCAN_S old. `at_once` forces a new scan.
        """
        return await asyncio.wrap_future(self._thread.submit(self._scan, at_once=at_once))

    def list_shards_blocking(self) -> tuple[FileRef, ...]:
        """Return what `list_shards` returns, blocking the calling thread."""
        return self._thread.submit(self._scan).result()

    def find_path(self, sha256: str) -> Path | None:
        """Return the path of a shard, or of a manifest, as of the last scan, or None when it is not here."""
        ref = self._by_digest.get(sha256)
        if ref is None:
            return None
        suffix = shard_manifest.ARRAYS_SUFFIX if sha256 == ref.sha256 else shard_manifest.MANIFEST_SUFFIX
        return self._shard_folder(ref.game, own=ref.own) / f"{ref.stem}{suffix}"

    def mark_replicated(self, stems: Iterable[str]) -> None:
        """Announce own shards, so that their games count. This lasts as long as they are listed."""
        new_stems = frozenset(stems)
        with self._lock:
            if not new_stems <= self.announced:  # else it stays the same object, which is quick to compare
                self.announced |= new_stems

    def index_and_count(self, game: str, *, is_alone: bool) -> OwnShardCounts | None:
        """Add a game's announced shards to the index and return its counts, or None while a long scan is running.

        A node that `is_alone` announces its shards without waiting for copies. Blocks, and is for one thread at a time.
        Raises StorageError or OSError if the folder or the index cannot be used.
        """
        scan = self._thread.submit(self._scan, at_once=True)
        folder = self._folder.shards(game)
        if not wait([scan], WAIT_S).done:
            return None
        refs = scan.result()
        if self._own[game].problem:
            raise StorageError(self._own[game].problem)

        if game in self._counted:
            last_inputs, last_counts = self._counted[game]
            if last_inputs == (refs, self.announced, is_alone):
                return last_counts
        else:
            # This is the first count since the start, so only the index knows what was announced.
            self.mark_replicated(self._index.names_in(folder))

        own_stems = {ref.stem for _, ref in self._own[game]}
        if is_alone:
            self.mark_replicated(own_stems)
        announced = self.announced  # read once, because other threads may replace it
        index_scan = self._index.scan(folder, INDEXED_MAX, own_stems & announced)
        total = index_scan.of(ConfigKey.parse(game))
        counts = OwnShardCounts(total, pending=len(own_stems - announced), is_complete=index_scan.is_complete)

        # An incomplete count must continue next time, even if nothing has changed.
        inputs = (refs, announced, is_alone) if counts.is_complete else None
        self._counted[game] = (inputs, counts)
        return counts

    def delete(self, refs: Iterable[FileRef]) -> int:
        """Delete shards, and return the number of bytes that this frees.

        Blocks on the disk. Those in the window of a training run stay until its job has ended, because a stopped run
        resumes with them.
        """
        return self._remove_unused(list(refs), remove_shard)

    def set_aside(self, refs: Collection[FileRef]) -> None:
        """Like `delete`, but the files stay on the disk (old_shards.py). Own shards stay listed until they count."""
        games = {ref.game for ref in refs if ref.own}
        counted = {stem for game in games for stem in self._index.names_in(self._folder.shards(game))}
        refs = [ref for ref in refs if not ref.own or ref.stem in counted]
        self._remove_unused(refs, set_shard_aside)
        listed = {ref.stem for ref in self._thread.submit(self._scan, at_once=True).result()}
        with self._lock:
            self.announced -= {ref.stem for ref in refs} - listed

    def _remove_unused(self, refs: list[FileRef], remove: Callable[[Path], None]) -> int:
        freed_bytes = 0
        errors = list[Exception]()
        try:
            stems_in_use = self._shards_in_replay_windows() if refs else set()
        # An unreadable replay window may contain any shard, so delete nothing.
        except (UnreadableError, OSError) as error:
            refs = []
            stems_in_use = set()
            errors = [error]

        for ref in refs:
            if ref.stem not in stems_in_use:
                try:
                    remove(shard_path(self._folder, ref.game, ref.stem))
                    freed_bytes += ref.size_bytes
                except OSError as error:  # a later pass tries again
                    errors.append(error)

        if refs or errors:
            message = f"old games cannot be deleted: {errors[0]}" if errors else ""
            self._delete_error = (message, self._monotonic())
        return freed_bytes

    @property
    def io_errors(self) -> list[str]:
        """What failed in the latest scan and in a recent deletion. Does not read the disk."""
        errors = [folder.problem or folder.read_error for folder in (*self._own.values(), *self._copied)]
        error, at = self._delete_error
        if error and self._monotonic() - at < DELETE_ERROR_S:
            errors.append(error)
        return [error for error in errors if error]

    def _shards_in_replay_windows(self) -> set[str]:
        stems = set[str]()
        for job in list_folder(self._folder.jobs):
            if self._has_job_ended(job.name):  # its folder stays for a while, but nothing reads its shards again
                continue
            for path in walk_files(self._folder.run(job.name)):
                if path.name == "window.json":
                    with suppress(FileNotFoundError):  # its job was removed since the listing
                        stems.update(WINDOW_STEMS.findall(path.read_text("utf-8", "replace")))
        return stems

    def _scan(self, *, at_once: bool = False) -> tuple[FileRef, ...]:
        now = self._monotonic()
        is_first = self._scanned_at is None
        if self._scanned_at is not None and now - self._scanned_at < SCAN_S and not at_once:
            return self._refs

        folders = [*self._own.values(), *self._copied]  # own shards come first, so that they override fetched copies
        if names := {name for scanned in folders for name in scanned.scan(now)}:
            self._update_refs(names, folders)

        # If the index is lost, announce all own shards: old ones may have no copies any more.
        if is_first and not self._folder.shard_index.exists():
            self.mark_replicated(ref.stem for ref in self._refs if ref.own)
        self._scanned_at = self._monotonic()
        return self._refs

    def _update_refs(self, names: Iterable[str], folders: Sequence[ScannedFolder]) -> None:
        """Replace the rows of the manifests that have changed, without sorting the others again."""
        refs = list(self._refs)
        by_digest = dict(self._by_digest)  # other threads are reading the present one
        new_refs = []
        for name in names:
            if old := self._by_name.pop(name, None):
                del refs[bisect_left(refs, old.newest_first_key, key=NEWEST_FIRST)]
                by_digest.pop(old.sha256, None)
                by_digest.pop(old.manifest or "", None)
            if new := next(filter(None, (scanned.get(name) for scanned in folders)), None):
                self._by_name[name] = new
                new_refs.append(new)

        for ref in sorted(new_refs, key=NEWEST_FIRST):  # in this order, the first scan only appends
            insort(refs, ref, key=NEWEST_FIRST)
            by_digest |= dict.fromkeys(filter(None, (ref.sha256, ref.manifest)), ref)
        self._by_digest = by_digest
        self._refs = tuple(refs)

    def _shard_folder(self, game: str, *, own: bool) -> Path:
        return self._folder.shards(game) if own else self._folder.fetched_shards(game)

    def _new_scanner(self, game: str, *, own: bool) -> ScannedFolder:
        read = partial(self._read_manifest, game, own=own)
        return ScannedFolder(self._shard_folder(game, own=own), read, shard_manifest.MANIFEST_SUFFIX, never_change=True)

    def _read_manifest(self, game: str, path: Path, *, own: bool) -> FileRef | None:
        """Return a shard as its manifest at `path` describes it, or None when it is invalid."""
        if not shard_manifest.STEM.fullmatch(path.stem):
            return None
        try:
            content = read_bounded(path, shard_manifest.MANIFEST_BYTES_MAX)
            manifest = shard_manifest.ShardManifest.parse(content)
        except UnreadableError:
            raise
        except StorageError:
            return None

        blob = manifest.blob
        stamp = file_stamp(path.with_suffix(shard_manifest.ARRAYS_SUFFIX))
        identity = manifest.stem, str(manifest.header.config_key), manifest.rules_digest
        if identity != (path.stem, game, RULES_DIGEST) or stamp is None or stamp[0] != blob.size_bytes:
            return None

        return FileRef(
            kind="shard",
            game=game,
            sha256=blob.sha256,
            size_bytes=blob.size_bytes,
            chunks=blob.chunks,
            at=max(0, int(manifest.header.created_at.timestamp())),
            own=own,
            rows=manifest.counts.samples,
            games=manifest.counts.games,
            manifest=hashlib.sha256(content).hexdigest(),
            parts=tuple(part.stem for part in manifest.parts),
            guest=None if own else self.guests.find_producer(game, path.stem),
        )


def shard_path(folder: NodeFolder, game: str, stem: str) -> Path:
    """Return the path of a shard's arrays, or the path for a fetched copy if the shard is not here. Reads the disk."""
    own = folder.shards(game) / f"{stem}{shard_manifest.ARRAYS_SUFFIX}"
    return own if own.with_suffix(shard_manifest.MANIFEST_SUFFIX).exists() else folder.fetched_shards(game) / own.name


def remove_shard(arrays: Path) -> None:
    """Remove both files of a shard, the manifest first: without it the rest is no longer a shard."""
    for path in (arrays.with_suffix(shard_manifest.MANIFEST_SUFFIX), arrays):
        path.unlink(missing_ok=True)
