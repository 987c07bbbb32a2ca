"""FileCatalogue: the files in this node's folders that other nodes may fetch, by SHA-256.

These are the shards of the node's table, nets of the registry, matches, gauntlets and, unlisted, parts of gauntlets;
never a `canonical_` file, which is a copy of a net. Nothing is copied or written. A shard is offered under the digest
in its manifest, any other file under its computed digest, if that agrees with its name.
"""

import asyncio
import os
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from managers.files.corrupt_shards import verify_or_set_aside
from managers.files.file_ref import SIZE_MAX, FileKind, FileRef
from managers.files.scanned_folder import SCAN_S, FileStamp, ScannedFolder, file_stamp
from managers.files.shard_table import ShardTable
from managers.machine.node_folder import NodeFolder
from managers.runtime.condition import Condition, ConditionType, Severity
from p2p.exchange.manifests import NET_CHUNK_BYTES, ChunkDigestList, ManifestChangeLog, compute_root_digest
from ringrift_core.blob_digest import CHUNK_BYTES, BlobRef, hash_file_chunks
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.registry import ModelRegistry
from ringrift_core.selfplay.shard_manifest import ARRAYS_SUFFIX, STEM, STEM_DIGITS
from ringrift_core.storage import UnreadableError

RECORD = ".json"  # suffix of matches, gauntlets and parts of them
LISTS_MAX = 32  # chunk lists that are kept in memory
UNLISTED_MAX = 100  # unlisted files that are served by digest; the oldest are dropped


@dataclass(frozen=True, slots=True)
class CatalogueSnapshot:
    """The result of a scan."""

    refs: tuple[FileRef, ...]  # newest first
    paths: Mapping[str, Path]  # by digest, except for shards, whose paths are in the table of shards
    root: str

    def filter_refs(self, kind: FileKind | None, game: str | None) -> tuple[FileRef, ...]:
        """Return the references of a kind and a configuration, None for any."""
        return tuple(ref for ref in self.refs if kind in {None, ref.kind} and game in {None, ref.game})


class FileCatalogue:
    """The files that this node offers. Thread-safe, but methods that read the disk must not run on the event loop."""

    def __init__(
        self,
        folder: NodeFolder,
        shards: ShardTable,
        monotonic: Callable[[], float],
        lists_copies: Callable[[], bool] = lambda: True,
    ) -> None:
        """Create a catalogue. Copied shards are always served, but are listed only while `lists_copies()` is true."""
        self._lists_copies = lists_copies
        self.folder = folder
        self.shards = shards
        self._listed_shards: tuple[FileRef, ...] = ()
        self._monotonic = monotonic
        self._registry = ModelRegistry(folder.models)
        self._folders = tuple(self._build_folder_scanners(folder))
        self._lock = threading.Lock()
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="catalogue")
        self._scanned_at = -SCAN_S
        self._contents = CatalogueSnapshot((), {}, compute_root_digest(()))
        self._lists: dict[tuple[Path, int], tuple[FileStamp, tuple[str, ...]]] = {}
        self._verified: dict[str, ChunkDigestList] = {}  # chunks of downloaded nets, kept until a scan finds the nets
        self.changes = ManifestChangeLog()
        self.unlisted: dict[str, Path] = {}  # files that are served by digest but not listed
        self._unlisted_lock = threading.Lock()  # separate, so that the event loop never waits for a scan

    @property
    def last_scan(self) -> CatalogueSnapshot:
        """The result of the last scan. Does not read the disk."""
        return self._contents

    def disk_error_conditions(self, node: str) -> Iterator[Condition]:
        """Yield one condition if files cannot be listed, read or deleted. Does not read the disk."""
        errors = [*self.shards.io_errors, *(folder.problem or folder.read_error for folder in self._folders)]
        if error := next(filter(None, errors), ""):
            yield Condition(
                type=ConditionType.FILES_INACCESSIBLE,
                reason="IoError",
                severity=Severity.WARNING,
                message=f"Some files of this node are not accessible: {error}.",
                remedy="Check the disk, and the owner and permissions of the data folder.",
                node=node,
            )

    def scan_if_stale(self) -> CatalogueSnapshot:
        """Return the current files, as of a scan at most SCAN_S old. Files that cannot be read are left out."""
        with self._lock:
            shards = self.shards.list_shards_blocking()
            if self._scan_folders() or shards is not self._listed_shards:
                listed = shards if self._lists_copies() else [ref for ref in shards if ref.own]
                previous = self._contents
                self._contents = _build_snapshot(self._folders, listed)
                self._listed_shards = shards
                self.changes.add(previous.root, previous.refs, self._contents.refs)
            return self._contents

    async def current_snapshot(self) -> CatalogueSnapshot:
        """Run `scan_if_stale` without blocking. It has its own thread, because the first scan may take long."""
        return await asyncio.get_running_loop().run_in_executor(self._thread, self.scan_if_stale)

    def add_unlisted_file(self, sha256: str, path: Path) -> None:
        """Serve a file by its digest without listing it. This replaces any earlier entry for the same path."""
        with self._unlisted_lock:
            self.unlisted = {digest: other_path for digest, other_path in self.unlisted.items() if other_path != path}
            self.unlisted[sha256] = path
            while len(self.unlisted) > UNLISTED_MAX:
                del self.unlisted[next(iter(self.unlisted))]

    def cache_verified_chunks(self, sha256: str, content: ChunkDigestList) -> None:
        """Remember the verified chunks of a downloaded net, so that the next scan need not hash it again."""
        self._verified[sha256] = content
        while len(self._verified) > LISTS_MAX:
            self._verified.pop(next(iter(self._verified)), None)  # the scanning thread may just have removed it

    def find_path(self, sha256: str) -> Path | None:
        """Return the path of a file that other nodes may fetch, or None when it is not here."""
        path = self.shards.find_path(sha256) or self.last_scan.paths.get(sha256) or self.unlisted.get(sha256)
        if path is not None:
            return path
        if self._is_on_disk(sha256):  # the state may name a file that is newer than the last scan
            with self._lock:
                self._scanned_at = -SCAN_S  # forces a scan
        return self.scan_if_stale().paths.get(sha256) or self.shards.find_path(sha256)

    def read_chunk_digests(self, sha256: str, chunk_bytes: int = CHUNK_BYTES) -> tuple[int, tuple[str, ...]] | None:
        """Return the size of a file and the digests of its chunks, or None when it is missing or damaged."""
        self.scan_if_stale()
        path = self.find_path(sha256)
        stamp = None if path is None else file_stamp(path)
        if path is None or stamp is None:
            return None

        size_bytes, _, _ = stamp
        with self._lock:
            cached_stamp, cached_chunks = self._lists.get((path, chunk_bytes), (None, ()))
        if cached_stamp == stamp:
            return size_bytes, cached_chunks

        try:
            ref, chunks = hash_file_chunks(path, chunk_bytes)
        except StorageError:
            return None
        if ref.sha256 != sha256:
            if path == self.shards.find_path(sha256):  # a corrupt shard must not keep counting as a copy
                verify_or_set_aside(path.with_suffix(ARRAYS_SUFFIX))
            return None
        with self._lock:
            self._cache_chunk_digests(path, chunk_bytes, stamp, chunks)
        return size_bytes, chunks

    def _is_on_disk(self, sha256: str) -> bool:
        """Return whether a net or a result is stored under this digest's name. This is far cheaper than a scan."""
        records = (scanned.folder / f"{sha256[:STEM_DIGITS]}{RECORD}" for scanned in self._folders)
        return any(map(os.path.exists, (self.folder.net(sha256), *records)))

    def _cache_chunk_digests(self, path: Path, chunk_bytes: int, stamp: FileStamp, chunks: tuple[str, ...]) -> None:
        """Cache a file's chunk digests. The caller must hold the lock."""
        self._lists[path, chunk_bytes] = stamp, chunks
        while len(self._lists) > LISTS_MAX:
            del self._lists[next(iter(self._lists))]

    def _scan_folders(self) -> bool:
        """Scan all folders, if that is due, and return whether anything has changed."""
        now = self._monotonic()
        if now - self._scanned_at < SCAN_S:
            return False
        changed = [scanned.scan(now) for scanned in self._folders]
        self._scanned_at = self._monotonic()
        return any(changed)

    def _build_folder_scanners(self, folder: NodeFolder) -> Iterator[ScannedFolder]:
        for game in map(str, CONFIG_KEYS):
            yield ScannedFolder(folder.results(game), partial(self._build_result_file_ref, "match", game), RECORD)
            yield ScannedFolder(folder.gauntlets(game), partial(self._build_result_file_ref, "gauntlet", game), RECORD)
            yield ScannedFolder(folder.parts(game), partial(self._build_result_file_ref, "part", game), RECORD)
        yield ScannedFolder(self._registry.files.versions, self._build_net_file_ref, "", is_index=True)

    def _build_net_file_ref(self, path: Path) -> FileRef | None:
        try:
            game = str(self._registry.find(path.stem).key) if len(path.stem) == 64 else None
        except RulesError, StorageError:
            return None
        return None if game is None else self._compute_ref("net", game, path, NET_CHUNK_BYTES)

    def _build_result_file_ref(self, kind: FileKind, game: str, path: Path) -> FileRef | None:
        return self._compute_ref(kind, game, path, CHUNK_BYTES) if STEM.fullmatch(path.stem) else None

    def _compute_ref(self, kind: FileKind, game: str, path: Path, chunk_bytes: int) -> FileRef | None:
        """Return the reference of a file, or None when it is missing, or its digest does not begin with its name."""
        stamp = file_stamp(path)
        chunk_list = self._verified.pop(path.stem, None)
        if stamp is None:
            return None
        size_bytes, mtime_ns, _ = stamp
        if not 0 < size_bytes <= SIZE_MAX:
            return None

        if chunk_list is not None and (chunk_list.size_bytes, chunk_list.chunk_bytes) == (size_bytes, chunk_bytes):
            blob = BlobRef(path.stem, size_bytes, chunk_list.digest)
            chunks = chunk_list.chunks
        else:
            try:
                blob, chunks = hash_file_chunks(path, chunk_bytes)
            except UnreadableError:
                raise
            except StorageError:
                return None

        if not blob.sha256.startswith(path.stem):
            return None
        if kind == "net":  # all nodes request its chunks as soon as it is champion
            self._cache_chunk_digests(path, chunk_bytes, stamp, chunks)
        at = max(0, mtime_ns // 10**9)
        return FileRef(
            kind=kind, game=game, sha256=blob.sha256, size_bytes=blob.size_bytes, chunks=blob.chunks, at=at, own=True
        )


def _build_snapshot(folders: Iterable[ScannedFolder], shards: Iterable[FileRef]) -> CatalogueSnapshot:
    """Combine the scanned files and the shards into a snapshot with one reference per digest."""
    files = {ref.sha256: (ref, scanned.folder / name) for scanned in folders for name, ref in scanned}
    listed = (ref for ref, _ in files.values() if ref.kind != "part")  # the state names the nodes that have parts
    refs = tuple(sorted((*shards, *listed), key=lambda ref: ref.newest_first_key))
    return CatalogueSnapshot(refs, {sha256: path for sha256, (_, path) in files.items()}, compute_root_digest(refs))
