"""The files that a cluster keeps permanently: nets, results and games. Lists, checks and copies them.

They are named after their content and never change, but a running node may delete one at any moment.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from managers.files.old_shards import OLD_FOLDER
from managers.machine.node_folder import NodeFolder
from ringrift_core.errors import StorageError
from ringrift_core.evaluation.gate.gauntlet_result import read_gauntlet
from ringrift_core.evaluation.matches.match_file import read_match
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.registry.model_files import file_sha256
from ringrift_core.selfplay.shard_errors import ShardError
from ringrift_core.selfplay.shard_io import read_manifest
from ringrift_core.selfplay.shard_manifest import ARRAYS_SUFFIX, MANIFEST_SUFFIX
from ringrift_core.storage import copy_atomic, is_read_error, list_folder, make_folder, stat_if_exists

Kind = Literal["net", "match", "gauntlet", "shard"]
LAYOUT = NodeFolder(Path())  # gives relative paths


@dataclass(frozen=True, slots=True)
class DataFile:
    """A file in a data folder or in a backup. For a shard, it also includes the manifest."""

    kind: Kind
    path: Path
    name: str  # its relative path in a backup or a restored folder, where all shards count as fetched

    @property
    def paths(self) -> tuple[Path, ...]:
        """The paths to copy, in order. A shard's manifest is last, because it marks the shard as complete."""
        return (self.path, self.path.with_suffix(MANIFEST_SUFFIX)) if self.kind == "shard" else (self.path,)

    def rebase_to_root(self, root: Path) -> "DataFile":
        """Return the copy of this file in a backup or a restored folder, which need not exist."""
        return DataFile(self.kind, root / self.name, self.name)

    def read_sizes(self) -> list[int]:
        """Return the size of each of its paths in bytes, or an empty result if one does not exist."""
        statuses = [stat_if_exists(path) for path in self.paths]
        return [status.st_size for status in statuses if status] if all(statuses) else []

    def shard_manifest_digest(self) -> str:
        """Return the digest of a shard's manifest, whose name does not contain it. Other kinds of files return ""."""
        return (file_sha256(self.paths[-1]) or "") if self.kind == "shard" else ""

    def find_damage(self, checksum: str = "") -> str:
        """Check the file against its name and an earlier `checksum`. Return what is wrong, or ""."""
        try:
            self._verify_content()
            if checksum and checksum != self.shard_manifest_digest():
                return f"{self.paths[-1]}: damaged: it has changed since it was backed up"
        except StorageError as error:
            return str(error)
        return ""

    def copy_to(self, root: Path) -> bool:
        """Copy the file into a backup or a restored folder.

        Returns False if it has been deleted since it was listed.
        """
        copy = self.rebase_to_root(root)
        make_folder(copy.path.parent)
        return all(map(copy_atomic, self.paths, copy.paths, strict=True))

    def _verify_content(self) -> None:
        match self.kind:
            case "match":
                read_match(self.path)
            case "gauntlet":
                read_gauntlet(self.path)
            case "net" | "shard":
                expected = self.path.stem if self.kind == "net" else read_manifest(self.path).blob.sha256
                if (digest := file_sha256(self.path)) is None:
                    raise StorageError("this file does not exist", path=self.path)
                if digest != expected:
                    raise StorageError("damaged: its content does not match the digest in its name", path=self.path)


def list_files(folder: NodeFolder) -> Iterator[DataFile]:
    """Yield the files of a data folder or a backup, nets first. Raises StorageError if a folder cannot be listed."""
    for kind, suffix, source, target in _backed_up_folders():
        for path in list_folder(folder.root / source):
            if path.suffix == suffix and not path.name.startswith("."):
                content = path.with_suffix(ARRAYS_SUFFIX) if kind == "shard" else path
                yield DataFile(kind, content, f"{target}/{content.name}")


def list_backup_subfolders(root: Path) -> list[Path]:
    """Return the existing folders of a backup or a restored folder that hold copies or lead to them."""
    names = {name for *_, target in _backed_up_folders() for name in (target, *target.parents[:-1])}
    return [root / name for name in sorted(names) if stat_if_exists(root / name)]


def select_newest_shards(shards: Iterable[DataFile], size_bytes: int) -> Iterator[DataFile]:
    """Yield the newest shards up to a total size, leaving out those that a chosen merged shard contains."""
    # Rank the shards by creation time. At equal times, a merged shard comes before its parts.
    ranked = []
    for shard in shards:
        if status := stat_if_exists(shard.path):
            try:
                manifest = read_manifest(shard.path)
            except ShardError as error:  # ranked last; the backup reports the damage if it includes the shard
                if is_read_error(error):
                    raise
                rank = (0.0, status.st_mtime_ns, shard.name)
                parts = []
            else:
                parts = [part.stem for part in manifest.parts]
                rank = (manifest.header.created_at.timestamp(), len(parts), shard.name)
            ranked.append((rank, shard, status.st_size, parts))
    ranked.sort(key=lambda entry: entry[0], reverse=True)

    included_stems = set[str]()
    for _, shard, shard_bytes, parts in ranked:
        if shard.path.stem not in included_stems:
            size_bytes -= shard_bytes
            if size_bytes < 0:
                return
            included_stems.update((shard.path.stem, *parts))
            yield shard


def _backed_up_folders() -> Iterator[tuple[Kind, str, Path, Path]]:
    """Yield each kind of file, the suffix that marks it complete, its folder on a node, and its folder in a backup."""
    nets = LAYOUT.net("any").parent
    yield "net", ".pth", nets, nets
    for game in map(str, CONFIG_KEYS):
        yield "match", ".json", LAYOUT.results(game), LAYOUT.results(game)
        yield "gauntlet", ".json", LAYOUT.gauntlets(game), LAYOUT.gauntlets(game)
        for source in (LAYOUT.shards(game), LAYOUT.fetched_shards(game)):
            yield "shard", MANIFEST_SUFFIX, source, LAYOUT.fetched_shards(game)
            yield "shard", MANIFEST_SUFFIX, source / OLD_FOLDER, LAYOUT.fetched_shards(game)
