"""Stores and lists the files of unfinished games in a folder, without decoding the games (unfinished_games.py)."""

from pathlib import Path

from ringrift_core.blob_digest import BlobRef
from ringrift_core.errors import StorageError
from ringrift_core.selfplay.shard_manifest import ShardManifest
from ringrift_core.storage import make_folder, write_atomic

SUFFIX = ".games"  # files are named CONFIG-DIGEST.games
BYTES_MAX = 1 << 27
FILES_MAX = 64  # files kept per folder, enough for all processes that leave a GPU at once


def split_manifest_and_arrays(content: bytes) -> tuple[ShardManifest, bytes]:
    """Split a file into its manifest and its arrays. Raises StorageError if they do not belong together."""
    line, _, arrays = content.partition(b"\n")
    manifest = ShardManifest.parse(line)
    if BlobRef.from_bytes(arrays) != manifest.blob:
        raise StorageError("damaged: its digest does not match its manifest")
    return manifest, arrays


def store_unfinished_file(folder: Path, content: bytes) -> None:
    """Store a file of unfinished games, and delete the oldest files beyond FILES_MAX.

    Raises StorageError if the content is invalid or cannot be written.
    """
    manifest, _ = split_manifest_and_arrays(content)
    make_folder(folder)
    write_atomic(folder / f"{manifest.header.config_key}-{manifest.stem}{SUFFIX}", content)
    for path in list_unfinished(folder)[FILES_MAX:]:
        path.unlink(missing_ok=True)


def list_unfinished(folder: Path, game: str = "*") -> list[Path]:
    """The files in a folder, of one configuration or all, newest first."""
    return sorted(folder.glob(f"{game}-*{SUFFIX}"), key=modified_at, reverse=True)


def modified_at(path: Path) -> float:
    """Return a file's modification time in Unix seconds, or 0 if the file is gone."""
    try:
        return path.stat().st_mtime
    except OSError:
        return 0.0
