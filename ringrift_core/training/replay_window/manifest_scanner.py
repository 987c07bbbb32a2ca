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
    """A shard and the paths of its copies. To save memory, its manifest is kept without the list of parts."""

    manifest: ShardManifest
    parts: frozenset[str]  # for a merged shard, the names of its parts that are still in the folders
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
    """Finds the shards of one configuration. Raises StorageError if a folder cannot be listed.

    Shards of other configurations are skipped. Those with an unusable manifest are listed in `refused`.
    """

    def __init__(self, folders: Iterable[Path], key: ConfigKey, sought: Iterable[str] = ()) -> None:
        """List the folders. `sought` has the names of shards to look out for."""
        self._key = key
        self._sought = frozenset(sought)
        self.found: set[str] = set()  # the sought shards read so far, also as parts of a merged shard
        self.refused: dict[Path, str] = {}  # the reason for each refused shard
        self._unread: dict[str, list[Path]] = {}  # the folders that have a shard, by its name
        self._scanned: dict[str, ScannedShard] = {}
        for folder in folders:
            for stem in _list_shard_names(folder):
                self._unread.setdefault(stem, []).append(folder)
        self._names = frozenset(self._unread)
        for stem in [stem for stem in self._unread if not STEM.fullmatch(stem)]:
            self._scan_shard(stem)  # refuse it now, because the selector needs names that are digests

    @property
    def scanned_shards(self) -> list[ScannedShard]:
        """The shards read so far, except the parts of a merged shard that is among them."""
        merged_stems = {stem for shard in self._scanned.values() for stem in shard.parts}
        return [shard for stem, shard in self._scanned.items() if stem not in merged_stems]

    def read_all_manifests(self) -> None:
        """Read every manifest."""
        for stem in list(self._unread):
            self._scan_shard(stem)

    def iter_by_priority(self, selector: ShardSelector) -> Iterator[ScannedShard]:
        """Yield all shards in the order of `ShardSelector.order_by_priority`, reading manifests only as needed."""
        for is_sampled in (True, False):
            ready = [
                (newest_first_key(shard), shard)
                for stem, shard in self._scanned.items()
                if selector.is_shard_sampled(stem) is is_sampled
            ]
            heapify(ready)
            stems = [stem for stem in self._unread if selector.is_shard_sampled(stem) is is_sampled]
            unread = sorted((self._manifest_mtime(stem), stem) for stem in stems)

            while ready or unread:
                # A shard is no newer than its manifest's file. Read on until no unread shard can be the newest.
                while unread and (not ready or ready[0][1].at <= unread[-1][0]):
                    _, stem = unread.pop()
                    shard = self._scan_shard(stem)
                    if shard is not None:
                        heappush(ready, (newest_first_key(shard), shard))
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
        """Read the manifests of a shard's copies. Return None when none of them can be used."""
        for folder in self._unread.pop(stem):
            path = folder / f"{stem}{ARRAYS_SUFFIX}"
            manifest = self._read_usable_manifest(path)
            if manifest is None:
                continue
            part_names = [part.stem for part in manifest.parts]
            self.found |= self._sought.intersection([stem, *part_names])
            parts = self._names.intersection(part_names)
            manifest = replace(manifest, parts=())
            shard = self._scanned.setdefault(stem, ScannedShard(manifest, parts))
            if shard.paths:  # copies may have different manifests; keep the oldest, whatever the order of the folders
                shard.manifest = min(
                    shard.manifest, manifest, key=lambda copy: (copy.header.created_at, copy.to_json())
                )
            shard.paths.append(path)
        return self._scanned.get(stem)

    def _read_usable_manifest(self, path: Path) -> ShardManifest | None:
        """Read a shard's manifest. Return None if it is refused or belongs to another configuration."""
        try:
            manifest = read_manifest(path)
        except ShardError as error:
            self.refused[path] = error.problem  # a path would affect the digest of the window
            return None
        if manifest.header.config_key != self._key:
            return None
        if manifest.rules_digest != RULES_DIGEST:
            shard_rules = manifest.rules_digest[:16]
            own_rules = RULES_DIGEST[:16]
            self.refused[path] = f"played under rules {shard_rules}, but this version has {own_rules}"
        elif manifest.counts.samples == 0:
            self.refused[path] = "none of its rows has a policy target"
        elif path.stem != manifest.stem:
            self.refused[path] = f"its name does not match its content; expected {manifest.stem}"
        else:
            return manifest
        return None


def _list_shard_names(folder: Path) -> Iterator[str]:
    """Yield the names of a folder's shards: the JSON files that are named like a shard or have arrays."""
    try:
        names = frozenset(os.listdir(folder))
    except OSError as error:
        raise StorageError(f"cannot be listed: {error.strerror}", path=folder) from error
    for name in names:
        stem = name.removesuffix(MANIFEST_SUFFIX)
        if stem != name and (STEM.fullmatch(stem) or f"{stem}{ARRAYS_SUFFIX}" in names):
            yield stem
