"""Reads the format and the size of a net from its file, without torch (docs/formats/checkpoint.md)."""

import json
import re
from pathlib import Path
from typing import Any

from ringrift_core.nn.architecture_presets import ARCHS
from ringrift_core.nn.formats.checkpoint_metadata import (
    COMMENT_MAX,
    FORMATS,
    ZIP_END_BYTES,
    parse_zip_comment,
)
from ringrift_core.storage import UnreadableError

EXPORT_FORMATS = {version: f"ringrift.export/{version}" for version in FORMATS}  # by net version
ZIP_MAGIC = b"PK\x03\x04"
LENGTH_BYTES = 8  # a safetensors file starts with the length of its JSON header
START_BYTES = 4 << 20  # both formats list the names of the weights at their start
WRAPPER_PREFIXES = ("module", "_orig_mod")  # DataParallel and torch.compile insert these into the names of weights
WRAPPED_NAME = re.compile(rb"(%s)\.[\w.]{0,200}weight" % "|".join(WRAPPER_PREFIXES).encode())
# The key `arch` and its value, in JSON or in a pickle, which has a few opcodes between them
SIZE_FIELD = re.compile(rb"(?s)arch.{1,10}?[\0\"]([0-9]+x[0-9]+|%s)" % "|".join(ARCHS).encode())


def parse_safetensors_header(content: bytes) -> tuple[dict[str, Any], int] | None:
    """Return the header of a safetensors file and the offset of its data, or None for any other file."""
    end = LENGTH_BYTES + int.from_bytes(content[:LENGTH_BYTES], "little")
    try:
        header = json.loads(content[LENGTH_BYTES:end]) if end <= START_BYTES else None
    except ValueError, RecursionError:
        return None
    return (header, end) if isinstance(header, dict) else None


def needs_conversion(path: Path) -> bool:
    """Whether a file looks like a net in a format that nodes do not exchange. Raises StorageError if unreadable."""
    start, tail = _read_start_and_tail(path)
    if start.startswith(ZIP_MAGIC):
        return parse_zip_comment(tail) is None and WRAPPED_NAME.search(start) is not None
    return parse_safetensors_header(start) is not None


def read_net_size(path: Path) -> str | None:
    """Return the size that a file declares, such as nano or 2x16, if any. Raises StorageError if it cannot be read."""
    start, tail = _read_start_and_tail(path)
    fields = parse_zip_comment(tail) or {}
    size = fields.get("arch")
    if isinstance(size, str):
        return size
    match = SIZE_FIELD.search(start)
    return None if match is None else match[1].decode()


def _read_start_and_tail(path: Path) -> tuple[bytes, bytes]:
    try:
        with path.open("rb") as file:
            start = file.read(START_BYTES)
            file.seek(max(0, path.stat().st_size - ZIP_END_BYTES - COMMENT_MAX))
            tail = file.read(ZIP_END_BYTES + COMMENT_MAX)
    except OSError as error:
        raise UnreadableError(f"cannot be read: {error.strerror}", path=path) from error
    return start, tail
