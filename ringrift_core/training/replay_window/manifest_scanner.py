"""Finds the shards of one configuration in several folders, and reads no more manifests than the selection needs.

Folders may hold 100,000 shards after months, and reading a manifest takes longer than replaying 40 samples. The names
of the files determine which shards are drawn, and their modification times the reading order: a manifest is written
after the games in its shard, so it is newer than they are.
"""

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from heapq import heapify, heappop, heappush
from pathlib import Path

from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.selfplay.shard_errors import ShardError
from ringrift_core.selfplay.shard_io import read_manifest
from ringrift_core.selfplay.shard_manifest import ARRAYS_SUFFIX, MANIFEST_SUFFIX, STEM, ShardManifest
from ringrift_core.training.replay_window.shard_selector import ShardSelector, newest_first_key


@dataclass(slots=True)
class ScannedShard:
    """A shard and the paths of its copies; its manifest is kept without the parts, since there may be very many."""

    manifest: ShardManifest
    parts: frozenset[str]  # names of those parts that are still in the folders
    paths: list[Path] = field(default_factory=list)

    @property
    def sha256(self) -> str:
        """The digest of its content."""
        return self.manifest.blob.sha256

    @property
    def at(self) -> int:
        """When it was made, in unix seconds."""
        return int(self.manifest.header.created_at.timestamp())

    @property
    def rows(self) -> int:
        """Its number of samples."""
        return self.manifest.counts.samples


class ShardScanner:
    """The shards of a configuration; StorageError when a folder cannot be listed.

    Shards of other configurations are skipped. Those with a manifest that cannot be used are `refused`.
    """

    def __init__(self, folders: Iterable[Path], key: ConfigKey) -> None:
        self._key = key
        self.refused: dict[Path, str] = {}  # with the reason
        self._unread: dict[str, list[Path]] = {}  # the folders that have a shard, by its name
        self._scanned: dict[str, ScannedShard] = {}
        for folder in folders:
            for stem in _list_shard_names(folder):
                self._unread.setdefault(stem, []).append(folder)
        self._names = frozenset(self._unread)
        for stem in [stem for stem in self._unread if not STEM.fullmatch(stem)]:
            self._scan_shard(stem)  # it is refused: the names of the others are their digests

    @property
    def scanned_shards(self) -> list[ScannedShard]:
        """The shards that were read, without those that a merged one of them has replaced."""
        merged = {stem for it in self._scanned.values() for stem in it.parts}
        return [it for stem, it in self._scanned.items() if stem not in merged]

    def read_all_manifests(self) -> None:
        """Read every manifest."""
        for stem in list(self._unread):
            self._scan_shard(stem)

    def iter_by_priority(self, selector: ShardSelector) -> Iterator[ScannedShard]:
        """Yield what `ShardSelector.order_by_priority` would for all shards, and read manifests as they are needed."""
        for drawn in (True, False):
            scanned = (it for stem, it in self._scanned.items() if selector.is_shard_sampled(stem) is drawn)
            ready = [(newest_first_key(it), it) for it in scanned]
            heapify(ready)
            stems = [stem for stem in self._unread if selector.is_shard_sampled(stem) is drawn]
            unread = sorted((self._manifest_mtime(stem), stem) for stem in stems)
            while ready or unread:
                while unread and (not ready or ready[0][1].at <= unread[-1][0]):
                    it = self._scan_shard(unread.pop()[1])
                    if it is not None:
                        heappush(ready, (newest_first_key(it), it))
                if ready:
                    yield heappop(ready)[1]

    def _manifest_mtime(self, stem: str) -> float:
        """When the newest manifest of a shard was written, in unix seconds."""
        times = [0.0]
        for folder in self._unread[stem]:
            with suppress(OSError):  # deleted since it was listed
                times.append((folder / f"{stem}{MANIFEST_SUFFIX}").stat().st_mtime)
        return max(times)

    def _scan_shard(self, stem: str) -> ScannedShard | None:
        """Read the manifests of a shard's copies; None when none of them can be used."""
        for folder in self._unread.pop(stem):
            path = folder / f"{stem}{ARRAYS_SUFFIX}"
            manifest = self._read_usable_manifest(path)
            if manifest is None:
                continue
            parts = self._names.intersection(part.stem for part in manifest.parts)
            manifest = replace(manifest, parts=())
            it = self._scanned.setdefault(stem, ScannedShard(manifest, parts))
            if it.paths:
                it.manifest = min(it.manifest, manifest, key=lambda it: (it.header.created_at, it.to_json()))
            it.paths.append(path)
        return self._scanned.get(stem)

    def _read_usable_manifest(self, path: Path) -> ShardManifest | None:
        """The manifest of a shard of our configuration, None when it has another one or is refused."""
        try:
            manifest = read_manifest(path)
        except ShardError as error:
            self.refused[path] = error_without_path(path, error)
            return None
        if manifest.header.config_key != self._key:
            return None
        if manifest.rules_digest != RULES_DIGEST:
            theirs = manifest.rules_digest[:16]
            ours = RULES_DIGEST[:16]
            self.refused[path] = f"played under rules {theirs}, but this version has {ours}"
        elif manifest.counts.samples == 0:
            self.refused[path] = "none of its rows has a policy target"
        elif path.stem != manifest.stem:
            self.refused[path] = f"its name does not match its content; expected {manifest.stem}"
        else:
            return manifest
        return None


def error_without_path(path: Path, error: StorageError) -> str:
    """The error in a shard without its folder, because the digest of a window covers this text."""
    text = str(error)
    for ending in (ARRAYS_SUFFIX, MANIFEST_SUFFIX):
        text = text.removeprefix(f"{path.with_suffix(ending)}: ")
    return text


def _list_shard_names(folder: Path) -> Iterator[str]:
    """The names of the shards in a folder: other JSON files are neither named like one nor have arrays next to them."""
    try:
        names = frozenset(os.listdir(folder))
    except OSError as error:
        raise StorageError(f"{folder}: cannot be listed: {error.strerror}") from error
    for name in names:
        stem = name.removesuffix(MANIFEST_SUFFIX)
        if stem != name and (STEM.fullmatch(stem) or f"{stem}{ARRAYS_SUFFIX}" in names):
            yield stem
