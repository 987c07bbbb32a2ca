"""Finds the files that are named on a command line."""

from pathlib import Path

from ringrift_core.errors import StorageError
from ringrift_core.storage import walk_files


def find_input_files(paths: list[Path], suffixes: tuple[str, ...]) -> list[Path]:
    """Expand each folder among the paths to the files below it that have one of the suffixes.

    Raises StorageError if a path does not exist or no file is found.
    """
    files: list[Path] = []
    for path in paths:
        if path.is_dir():
            files += [file for file in walk_files(path) if file.name.lower().endswith(suffixes)]
        elif path.exists():
            files.append(path)
        else:
            raise StorageError("this file or folder does not exist", path=path)
    if not files:
        raise StorageError(f"no files ending in {' or '.join(suffixes)} under {', '.join(map(str, paths))}")
    return files
