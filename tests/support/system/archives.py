"""Unpacks archives that belong to the tests."""

import tarfile
from pathlib import Path


def unpack(archive: Path, folder: Path) -> None:
    """Unpack with the modes of files and folders, which nodes insist on."""
    with tarfile.open(archive) as pack:
        if hasattr(tarfile, "tar_filter"):
            pack.extractall(folder, filter="tar")
        else:  # Python 3.11.2, which Debian 12 has
            pack.extractall(folder)
