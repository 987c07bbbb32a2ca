"""Reads and writes the list of the matches in a folder that do not count for ratings (docs/formats/match.md)."""

from collections.abc import Mapping
from pathlib import Path

from ringrift_core.storage import make_folder, read_bounded, write_whole

UNRATED = "unrated.txt"
BYTES_MAX = 1 << 24


def read_unrated(folder: Path) -> dict[str, str]:
    """Why each listed match does not count, by its stem; StorageError if the list exists but cannot be read."""
    path = folder / UNRATED
    lines = read_bounded(path, BYTES_MAX).decode("ascii", "replace").splitlines() if path.exists() else []
    return {stem: why for stem, _, why in (line.partition(" ") for line in lines)}


def write_unrated(folder: Path, unrated: Mapping[str, str]) -> None:
    """Replace the list; StorageError if it cannot be written."""
    make_folder(folder)
    write_whole(folder / UNRATED, "".join(f"{stem} {why}\n" for stem, why in unrated.items()).encode())
