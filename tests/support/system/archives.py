"""Unpacks archives that belong to the tests."""

import tarfile
from pathlib import Path


def unpack(archive: Path, folder: Path) -> None:
    """Unpack with the modes of files and folders, which nodes insist on."""
    with tarfile.open(archive) as pack:
        pack.extractall(folder, filter="tar")
