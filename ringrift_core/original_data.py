"""Recognizes the nets and training files of the original AI service, so that they are never replaced or deleted.

They have the same names as ours (docs/guide/migration.md). Files are read as bytes: unpickling a net may run code.
"""

import re
import zipfile
from pathlib import Path

START_BYTES = 1 << 20  # enough to hold the keys of a checkpoint
# Keys specific to the original service; other programs also write `model_state_dict`.
NET_KEYS = re.compile(rb"board_type|architecture_version|accumulator\.weight")


def is_original_checkpoint(content: bytes) -> bool:
    """Whether a file that starts with these bytes is a checkpoint of the original service."""
    start = content[:START_BYTES]
    # A checkpoint is a ZIP archive ("PK") or a bare pickle (0x80). Ours contain the name of their format.
    if not start.startswith((b"PK", b"\x80")) or b"ringrift.checkpoint/" in start:
        return False
    return b"_versioning_metadata" in start or (b"model_state_dict" in start and NET_KEYS.search(start) is not None)


def is_original_net(path: Path) -> bool:
    """Whether a file exists, can be read, and is a checkpoint of the original service."""
    try:
        with path.open("rb") as file:
            return is_original_checkpoint(file.read(START_BYTES))
    except OSError:
        return False


def is_original_samples(path: Path) -> bool:
    """Whether a file exists, can be read, and is an NPZ training file of the original service."""
    try:
        with zipfile.ZipFile(path) as archive:
            return {"features.npy", "values.npy"} <= set(archive.namelist())
    except OSError, EOFError, ValueError, NotImplementedError, zipfile.BadZipFile:
        return False
