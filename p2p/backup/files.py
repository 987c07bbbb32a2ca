"""The files that a cluster keeps permanently: nets, results and games. Lists them in a data folder, and copies them.

They are named after their content and never change, so a file that already exists need not be copied again.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from managers.runtime.node_folder import NodeFolder
from ringrift_core.errors import StorageError
from ringrift_core.evaluation.gauntlet_result import read_gauntlet
from ringrift_core.evaluation.stored_match import read_match
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.registry.model_files import digest_of
from ringrift_core.selfplay.manifest import ARRAYS, MANIFEST
from ringrift_core.selfplay.shard import read_manifest
from ringrift_core.storage import copy_whole, make_folder, sync_folder


@dataclass(frozen=True, slots=True)
class LastingFile:
    """A file in a data folder, and its place in another one. A shard stands for its manifest, too."""

    kind: Literal["net", "match", "gauntlet", "shard"]
    source: Path
    target: Path
    size_bytes: int

    @property
    def is_copied(self) -> bool:
        """Whether the whole file is at its target."""
        try:
            complete = self.target.stat().st_size == self.size_bytes
        except OSError:
            return False
        return complete and (self.kind != "shard" or self.target.with_suffix(MANIFEST).exists())

    def check(self) -> None:
        """Compare the content with the name; StorageError if it is damaged."""
        match self.kind:
            case "match":
                read_match(self.source)
            case "gauntlet":
                read_gauntlet(self.source)
            case "net" | "shard":
                wanted = self.source.stem if self.kind == "net" else read_manifest(self.source).blob.sha256
                if digest_of(self.source) != wanted:
                    raise StorageError(f"{self.source}: damaged: its content does not match the digest in its name")

    def copy(self) -> bool:
        """Copy the file; False if it has been deleted since it was listed."""
        if not copy_whole(self.source, self.target):
            return False
        # last: a shard counts as complete once it has a manifest
        return self.kind != "shard" or copy_whole(self.source.with_suffix(MANIFEST), self.target.with_suffix(MANIFEST))


def lasting_files(folder: NodeFolder, to: NodeFolder, games_bytes: int | None = None) -> Iterator[LastingFile]:
    """The files of a data folder and their places in another one, where all shards count as fetched.

    `games_bytes`: only the newest shards, up to this total size; None: all. StorageError if a folder cannot be read.
    """
    for path, size in _listed(folder.net("any").parent, ".pth"):
        yield LastingFile("net", path, to.net(path.stem), size)
    for game in map(str, CONFIG_KEYS):
        for path, size in _listed(folder.results(game), ".json"):
            yield LastingFile("match", path, to.results(game) / path.name, size)
        for path, size in _listed(folder.gauntlets(game), ".json"):
            yield LastingFile("gauntlet", path, to.gauntlet(game, path.stem), size)
    shards = [
        (path.stat().st_mtime_ns, LastingFile("shard", path, to.fetched_shards(game) / path.name, size))
        for game in map(str, CONFIG_KEYS)
        for place in (folder.shards(game), folder.fetched_shards(game))
        for path, size in _listed(place, ARRAYS)
        if path.with_suffix(MANIFEST).exists()
    ]
    left = games_bytes
    for _, shard in sorted(shards, key=lambda it: it[0], reverse=True):
        if left is not None and (left := left - shard.size_bytes) < 0:
            break
        yield shard


def copy_files(files: Iterable[LastingFile]) -> int:
    """Copy files, so that they survive a power cut; returns how many there were. StorageError if a disk fails."""
    count, places = 0, set[Path]()
    for file in files:
        if file.target.parent not in places:
            make_folder(file.target.parent)
            places.add(file.target.parent)
        count += file.copy()
    for place in places:
        sync_folder(place)
    return count


def _listed(place: Path, suffix: str) -> list[tuple[Path, int]]:
    """The finished files of a folder with their sizes; a folder that does not exist has none."""
    try:
        found = [path for path in place.iterdir() if path.suffix == suffix and not path.name.startswith(".")]
        return [(path, path.stat().st_size) for path in found]
    except FileNotFoundError:
        return []
    except OSError as error:
        raise StorageError(f"{place}: cannot be read: {error.strerror}") from error
