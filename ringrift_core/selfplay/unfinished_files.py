"""Stores and lists the files of unfinished games in a folder, without decoding the games (unfinished_games.py)."""

from contextlib import suppress
from pathlib import Path

from ringrift_core.blob_digest import BlobRef
from ringrift_core.errors import StorageError
from ringrift_core.selfplay.shard_manifest import ShardManifest
from ringrift_core.storage import make_folder, write_atomic

SUFFIX = ".games"  # files are named CONFIG-DIGEST.games
BYTES_MAX = 1 << 27
FILES_MAX = 64  # files kept per configuration; a full GPU leaves up to sixteen at the end of its turn
FOLDER_BYTES_MAX = 8 << 30


def split_manifest_and_arrays(content: bytes) -> tuple[ShardManifest, bytes]:
    """Split a file into its manifest and its arrays. Raises StorageError if they do not belong together."""
    line, _, arrays = content.partition(b"\n")
    manifest = ShardManifest.parse(line)
    if BlobRef.from_bytes(arrays) != manifest.blob:
        raise StorageError("damaged: its digest does not match its manifest")
    return manifest, arrays


def store_unfinished_file(folder: Path, content: bytes) -> None:
    """Store a file of unfinished games, and delete the oldest files beyond FILES_MAX or FOLDER_BYTES_MAX.

    Raises StorageError if the content is invalid or cannot be written.
    """
    manifest, _ = split_manifest_and_arrays(content)
    make_folder(folder)
    write_atomic(folder / f"{manifest.header.config_key}-{manifest.stem}{SUFFIX}", content)
    for path in list_unfinished(folder, str(manifest.header.config_key))[FILES_MAX:]:
        path.unlink(missing_ok=True)

    total_bytes = 0
    for path in list_unfinished(folder):
        with suppress(FileNotFoundError):  # a job has claimed the file
            total_bytes += path.stat().st_size
            if total_bytes > FOLDER_BYTES_MAX:
                path.unlink()


def list_unfinished(folder: Path, game: str = "*") -> list[Path]:
    """The files in a folder, of one configuration or all, newest first."""
    return sorted(folder.glob(f"{game}-*{SUFFIX}"), key=modified_at, reverse=True)


def modified_at(path: Path) -> float:
    """Return a file's modification time in Unix seconds, or 0 if the file is gone."""
    try:
        return path.stat().st_mtime
    except OSError:
        return 0.0
