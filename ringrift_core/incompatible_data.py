"""Recognizes the games and nets of the original AI service, which RingRift cannot use (docs/guide/migration.md).

Files are only read as bytes: opening a database may change its write-ahead log, and unpickling a net may run code.
"""

import gzip
import re
import zipfile
import zlib
from collections.abc import Iterable, Mapping
from contextlib import suppress
from itertools import islice
from pathlib import Path

from ringrift_core.errors import StorageError

START_BYTES = 1 << 20  # enough to hold the schema of a database, or the keys of a checkpoint
FILES_MAX = 200  # files examined per folder
SUFFIXES = (".db", ".db.gz", ".jsonl", ".jsonl.gz", ".npz")
NEW_GAMES = "create new games with `ringrift selfplay`"
DATABASE = "a SQLite game database"
GAMES = "a JSONL game file"
SAMPLES = "an NPZ training file"
CHECKPOINT = "a checkpoint"
ADVICE = {
    DATABASE: f"keep it unchanged, together with any -wal file, and {NEW_GAMES}",
    GAMES: f"keep it unchanged, and {NEW_GAMES}",
    SAMPLES: f"keep it unchanged, and {NEW_GAMES}",
    CHECKPOINT: "keep it unchanged, and use the included `expert` net or train one with `ringrift loop`",
}
# Keys specific to the original service; other programs also write `model_state_dict`.
NET_KEYS = re.compile(rb"board_type|architecture_version|accumulator\.weight")


def format_rejection_message(path: Path, kind: str) -> str:
    """Explain that a file of the original service cannot be used. `kind` is a key of ADVICE."""
    return f"{path}: this is {kind} of the original AI service, which RingRift cannot use; {ADVICE[kind]}"


def reject_original_data(paths: Iterable[Path]) -> None:
    """Raise StorageError if one of these files, or a file in one of these folders, is from the original service."""
    for path in paths:
        files = (file for file in path.glob("*") if file.name.endswith(SUFFIXES)) if path.is_dir() else [path]
        for file in sorted(islice(files, FILES_MAX)):
            if (kind := identify_original_data(file)) is not None:
                raise StorageError(format_rejection_message(file, kind))


def identify_original_data(path: Path) -> str | None:
    """The kind of a file of the original service; None for other files, and for those that cannot be read."""
    with suppress(OSError, EOFError, ValueError, NotImplementedError, zlib.error, zipfile.BadZipFile):
        if not path.is_file():  # reading a pipe would consume it
            return None
        with path.open("rb") as file:
            is_gzip = file.peek(2).startswith(b"\x1f\x8b")
            stream = gzip.GzipFile(fileobj=file) if is_gzip else file
            start = stream.read(START_BYTES)

        if start.startswith(b"SQLite format 3\0"):
            return DATABASE if b"game_moves" in start or _has_schema_in_wal(path) else None
        if start.startswith(b"{"):
            keys = re.findall(r'"(\w+)"\s*:', start.partition(b"\n")[0].decode(errors="replace"))
            return GAMES if is_original_game(dict.fromkeys(keys)) else None
        if is_original_checkpoint(start):
            return CHECKPOINT
        with zipfile.ZipFile(path) as archive:
            return SAMPLES if {"features.npy", "values.npy"} <= set(archive.namelist()) else None
    return None


def is_original_game(record: Mapping[str, object]) -> bool:
    """Whether a JSON object is a game of the original service."""
    # Our own records have the key "bd" (board type).
    return "bd" not in record and "board_type" in record and ("moves" in record or "game_id" in record)


def is_original_checkpoint(content: bytes) -> bool:
    """Whether a file that starts with these bytes is a checkpoint of the original service."""
    start = content[:START_BYTES]
    # A checkpoint is a ZIP archive ("PK") or a bare pickle (0x80). Ours contain the name of their format.
    if not start.startswith((b"PK", b"\x80")) or b"ringrift.checkpoint/" in start:
        return False
    return b"_versioning_metadata" in start or (b"model_state_dict" in start and NET_KEYS.search(start) is not None)


def _has_schema_in_wal(path: Path) -> bool:
    """Whether a database's write-ahead log mentions the table of moves. Raises OSError if there is no log.

    Until its first checkpoint, a database has its tables only there.
    """
    with Path(f"{path}-wal").open("rb") as file:
        return b"game_moves" in file.read(START_BYTES)
