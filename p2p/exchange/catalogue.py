"""Catalogue: the files in this node's folders that other nodes may fetch, by SHA-256.

These are nets of the registry, shards (own and fetched), matches, gauntlets and, unlisted, parts of gauntlets; never a
`canonical_` file, which is a copy of a net. Nothing is copied or written. A folder is listed again only when its time
has changed, and a file is read again only when its size, time or inode has changed. Shards are not even looked at
again, since there may be 100,000 and nobody changes them. A shard is offered under the digest in its manifest, any
other file under its computed digest, if that agrees with its name.
"""

import asyncio
import hashlib
import os
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from managers.runtime.node_folder import NodeFolder
from p2p.exchange.manifest_changes import ManifestChanges
from p2p.exchange.refs import NET_CHUNK_BYTES, SIZE_MAX, ChunkList, Kind, Ref, root_of
from ringrift_core.blob import CHUNK_BYTES, BlobRef, chunk_digests
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.registry import ModelRegistry
from ringrift_core.selfplay.manifest import ARRAYS, MANIFEST, MANIFEST_BYTES_MAX, STEM, Manifest
from ringrift_core.storage import read_bounded

SCAN_S = 1.0  # shortest time between two scans of the folders
RECORD = ".json"  # suffix of matches, gauntlets and parts of them
LISTS_MAX = 32  # chunk lists that are kept in memory
UNLISTED_MAX = 100  # unlisted files that are served by digest; the oldest are dropped
Stamp = tuple[int, int, int]  # size, mtime_ns, inode
Found = tuple[Ref, Path]


@dataclass(frozen=True, slots=True)
class Contents:
    """The result of a scan."""

    refs: tuple[Ref, ...]  # newest first
    paths: Mapping[str, Path]  # by digest
    manifests: Mapping[str, Path]  # the shards by the digests of their manifests
    root: str

    def path(self, sha256: str) -> Path | None:
        """Return the path of a file or of a shard's manifest; None when it is not here."""
        shard = self.manifests.get(sha256)
        return self.paths.get(sha256) if shard is None else shard.with_suffix(MANIFEST)

    def of(self, kind: Kind | None, game: str | None) -> tuple[Ref, ...]:
        """Return the references of a kind and a configuration, None for any."""
        return tuple(ref for ref in self.refs if kind in {None, ref.kind} and game in {None, ref.game})


@dataclass(slots=True)
class _ScannedFolder:
    """A folder and the files found in it."""

    folder: Path
    read: Callable[[Path], Found | None]
    suffix: str  # of the files that `read` takes
    # Whether its files also need an entry in the registry, so that one may become valid without a change here.
    is_index: bool = False
    never_change: bool = False  # files that were read once are as they were
    changed_ns: int = -1
    settled: bool = False  # unchanged in two scans: any later change gives it a new time
    found: dict[str, tuple[Stamp, Found | None]] = field(default_factory=dict)  # by file name


class Catalogue:
    """The files that this node offers. It reads the disk: for any number of threads, but not the event loop's."""

    def __init__(
        self,
        folder: NodeFolder,
        monotonic: Callable[[], float],
        guest_of: Callable[[str, str], str | None] = lambda _game, _stem: None,
    ) -> None:
        """`guest_of` gives the guest that made a fetched shard, by configuration and name."""
        self._guest_of = guest_of
        self._folder = folder
        self._monotonic = monotonic
        self._registry = ModelRegistry(folder.models)
        self._folders = tuple(self._all_folders())
        self._lock = threading.Lock()
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="catalogue")
        self._scanned_at = -SCAN_S
        self._contents = Contents((), {}, {}, root_of(()))
        self._lists: dict[tuple[Path, int], tuple[Stamp, tuple[str, ...]]] = {}
        self._verified: dict[str, ChunkList] = {}  # of nets that came from other nodes, until they are found here
        self.changes = ManifestChanges()
        self.unlisted: dict[str, Path] = {}  # files that are served by digest but not listed

    @property
    def latest(self) -> Contents:
        """The result of the last scan; does not read the disk."""
        return self._contents

    def read_contents(self) -> Contents:
        """Return the current files, as of a scan at most SCAN_S old. Files that cannot be read are left out."""
        with self._lock:
            if self._monotonic() - self._scanned_at >= SCAN_S:
                if self._scan_folders():
                    before, self._contents = self._contents, _contents(self._folders)
                    self.changes.add(before.root, before.refs, self._contents.refs)
                self._scanned_at = self._monotonic()
            return self._contents

    async def contents(self) -> Contents:
        """`read_contents` for the event loop; it has a thread of its own, because the first scan may take long."""
        return await asyncio.get_running_loop().run_in_executor(self._thread, self.read_contents)

    def serve_unlisted(self, sha256: str, path: Path) -> None:
        """Serve a file by its digest without listing it."""
        with self._lock:
            self.unlisted[sha256] = path
            while len(self.unlisted) > UNLISTED_MAX:
                del self.unlisted[next(iter(self.unlisted))]

    def note_download(self, sha256: str, content: ChunkList) -> None:
        """Remember the verified chunks of a net that is about to be registered, so that it is not read for them."""
        self._verified[sha256] = content
        while len(self._verified) > LISTS_MAX:
            self._verified.pop(next(iter(self._verified)), None)  # the thread that scans takes them, too

    def path(self, sha256: str) -> Path | None:
        """Return the path of a file that other nodes may fetch; None when it is not here."""
        return self.latest.path(sha256) or self.read_contents().path(sha256) or self.unlisted.get(sha256)

    def chunks(self, sha256: str, chunk_bytes: int = CHUNK_BYTES) -> tuple[int, tuple[str, ...]] | None:
        """Return the size of a file and the digests of its chunks; None when it is missing or damaged."""
        self.read_contents()
        path = self.path(sha256)
        stamp = None if path is None else _stamp(path)
        if path is None or stamp is None:
            return None
        with self._lock:
            known = self._lists.get((path, chunk_bytes))
        if known is None or known[0] != stamp:
            try:
                ref, chunks = chunk_digests(path, chunk_bytes)
            except StorageError:
                return None
            if ref.sha256 != sha256:
                return None
            with self._lock:
                self._remember(path, chunk_bytes, stamp, chunks)
            return stamp[0], chunks
        return stamp[0], known[1]

    def _remember(self, path: Path, chunk_bytes: int, stamp: Stamp, chunks: tuple[str, ...]) -> None:
        """Remember the digests of a file's chunks. The caller holds the lock."""
        self._lists[path, chunk_bytes] = stamp, chunks
        while len(self._lists) > LISTS_MAX:
            del self._lists[next(iter(self._lists))]

    def _scan_folders(self) -> bool:
        """Scan all folders; return whether anything has changed."""
        changed = [self._read(scanned) for scanned in self._folders]
        return any(changed)

    def _read(self, scanned: _ScannedFolder) -> bool:
        """Scan one folder; return whether it has changed."""
        try:
            changed_ns = scanned.folder.stat().st_mtime_ns
            if changed_ns == scanned.changed_ns and scanned.settled:
                return False
            names = os.listdir(scanned.folder)
        except OSError:  # the folder is missing or cannot be read
            gone, scanned.found, scanned.changed_ns = bool(scanned.found), {}, -1
            return gone
        scanned.settled, scanned.changed_ns = changed_ns == scanned.changed_ns and not scanned.is_index, changed_ns
        found: dict[str, tuple[Stamp, Found | None]] = {}
        for name in names:
            if not name.endswith(scanned.suffix):
                continue
            if scanned.never_change and (read := scanned.found.get(name)) is not None and read[1] is not None:
                found[name] = read
                continue
            path = scanned.folder / name
            stamp = _stamp(path)
            if stamp is None:
                continue
            known = scanned.found.get(name)
            if known is None or known[0] != stamp or (known[1] is None and scanned.is_index):
                known = (stamp, scanned.read(path))
            found[name] = known
        changed, scanned.found = found != scanned.found, found
        return changed

    def _all_folders(self) -> Iterator[_ScannedFolder]:
        folder = self._folder
        for game in map(str, CONFIG_KEYS):
            yield _ScannedFolder(folder.shards(game), partial(_shard, game=game, own=True), MANIFEST, never_change=True)
            yield _ScannedFolder(folder.fetched_shards(game), partial(self._copy, game), MANIFEST, never_change=True)
            yield _ScannedFolder(folder.results(game), partial(_record, game=game, kind="match"), RECORD)
            yield _ScannedFolder(folder.gauntlets(game), partial(_record, game=game, kind="gauntlet"), RECORD)
            yield _ScannedFolder(folder.parts(game), partial(_record, game=game, kind="part"), RECORD)
        yield _ScannedFolder(self._registry.files.versions, self._net, "", is_index=True)

    def _copy(self, game: str, path: Path) -> Found | None:
        found = _shard(path, game, own=False)
        guest = None if found is None else self._guest_of(game, path.stem)
        return found if found is None or guest is None else (found[0].model_copy(update={"guest": guest}), found[1])

    def _net(self, path: Path) -> Found | None:
        try:
            game = str(self._registry.find(path.stem).key) if len(path.stem) == 64 else None
        except (RulesError, StorageError):
            return None
        if game is None:
            return None
        known = self._verified.pop(path.stem, None)
        measured = _known(path, game, known) or _measured(path, "net", game, NET_CHUNK_BYTES)
        if measured is None:
            return None
        ref, stamp, chunks = measured
        self._remember(path, NET_CHUNK_BYTES, stamp, chunks)  # all nodes ask for them as soon as it is champion
        return ref, path


def _contents(folders: Iterable[_ScannedFolder]) -> Contents:
    """Keep one reference for each digest: an own file rather than a fetched copy of it."""
    found: dict[str, Found] = {}
    manifests: dict[str, Path] = {}
    for ref, path in _found(folders):
        if ref.sha256 not in found or ref.own:
            found[ref.sha256] = ref, path
        if ref.manifest is not None:
            manifests[ref.manifest] = path
    paths = {sha256: path for sha256, (_, path) in found.items()}
    listed = (ref for ref, _ in found.values() if ref.kind != "part")  # the state names the nodes that have parts
    refs = tuple(sorted(listed, key=lambda ref: ref.order))
    return Contents(refs, paths, manifests, root_of(refs))


def _found(folders: Iterable[_ScannedFolder]) -> Iterator[Found]:
    for scanned in folders:
        for _, found in scanned.found.values():
            if found is not None:
                yield found


def _shard(path: Path, game: str, *, own: bool) -> Found | None:
    ref = shard_ref(path, game, own=own)
    return None if ref is None else (ref, path.with_suffix(ARRAYS))


def shard_ref(path: Path, game: str, *, own: bool) -> Ref | None:
    """Return a shard as its manifest at `path` describes it; None when it is invalid."""
    if not STEM.fullmatch(path.stem):
        return None
    try:
        content = read_bounded(path, MANIFEST_BYTES_MAX)
        manifest = Manifest.parse(content)
    except StorageError:
        return None
    blob, stamp = manifest.blob, _stamp(path.with_suffix(ARRAYS))
    right = (manifest.stem, str(manifest.head.config_key), manifest.rules_digest) == (path.stem, game, RULES_DIGEST)
    if not right or stamp is None or stamp[0] != blob.size_bytes:
        return None
    return Ref(
        kind="shard",
        game=game,
        sha256=blob.sha256,
        size_bytes=blob.size_bytes,
        chunks=blob.chunks,
        at=max(0, int(manifest.head.created_at.timestamp())),
        own=own,
        rows=manifest.counts.samples,
        games=manifest.counts.games,
        manifest=hashlib.sha256(content).hexdigest(),
        parts=tuple(part.stem for part in manifest.parts),
    )


def _record(path: Path, game: str, kind: Kind) -> Found | None:
    """Return a match, a gauntlet or a part of one; None when it is invalid."""
    measured = _measured(path, kind, game) if STEM.fullmatch(path.stem) else None
    return None if measured is None else (measured[0], path)


def _known(path: Path, game: str, content: ChunkList | None) -> tuple[Ref, Stamp, tuple[str, ...]] | None:
    """Return for a net whose chunks were verified as they came what `_measured` would; None where that does not fit."""
    stamp = _stamp(path)
    if content is None or stamp is None or (stamp[0], NET_CHUNK_BYTES) != (content.size_bytes, content.chunk_bytes):
        return None
    return _ref("net", game, BlobRef(path.stem, stamp[0], content.digest), stamp), stamp, content.chunks


def _measured(
    path: Path, kind: Kind, game: str, chunk_bytes: int = CHUNK_BYTES
) -> tuple[Ref, Stamp, tuple[str, ...]] | None:
    """Return the reference of a file and the digests of its chunks.

    None when its own digest does not begin with its name.
    """
    stamp = _stamp(path)
    if stamp is None or not 0 < stamp[0] <= SIZE_MAX:
        return None
    try:
        blob, chunks = chunk_digests(path, chunk_bytes)
    except StorageError:
        return None
    if not blob.sha256.startswith(path.stem):
        return None
    return _ref(kind, game, blob, stamp), stamp, chunks


def _ref(kind: Kind, game: str, blob: BlobRef, stamp: Stamp) -> Ref:
    """The reference of a file of this node that is not a shard."""
    return Ref(
        kind=kind,
        game=game,
        sha256=blob.sha256,
        size_bytes=blob.size_bytes,
        chunks=blob.chunks,
        at=max(0, stamp[1] // 10**9),
        own=True,
    )


def _stamp(path: Path) -> Stamp | None:
    try:
        state = path.stat()
    except OSError:
        return None
    return state.st_size, state.st_mtime_ns, state.st_ino
