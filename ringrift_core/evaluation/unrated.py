"""Reads and writes the list of the matches in a folder that do not count for ratings (docs/formats/match.md)."""

from collections.abc import Mapping
from pathlib import Path

from ringrift_core.errors import StorageError
from ringrift_core.storage import exists, make_folder, read_bounded, write_atomic

UNRATED_FILE = "unrated.txt"
UNRATED_FORMAT = (
    "ringrift.unrated/1"  # in the first line, after "# ", which earlier releases read as the name of no match
)
UNRATED_BYTES_MAX = 1 << 24


def read_unrated(folder: Path) -> dict[str, str]:
    """Why each listed match does not count, by its stem; StorageError if the list exists but cannot be read."""
    path = folder / UNRATED_FILE
    lines = read_bounded(path, UNRATED_BYTES_MAX).decode("ascii", "replace").splitlines() if exists(path) else []
    if lines and lines[0].startswith("# ringrift.") and lines[0] != f"# {UNRATED_FORMAT}":
        raise StorageError(f"{path} has the unknown format {lines[0][2:42]}: upgrade RingRift")
    return {stem: reason for stem, _, reason in (line.partition(" ") for line in lines) if stem != "#"}


def write_unrated(folder: Path, unrated: Mapping[str, str]) -> None:
    """Replace the list; StorageError if it cannot be written."""
    make_folder(folder)
    entries = "".join(f"{stem} {reason}\n" for stem, reason in unrated.items())
    write_atomic(folder / UNRATED_FILE, f"# {UNRATED_FORMAT}\n{entries}".encode())
