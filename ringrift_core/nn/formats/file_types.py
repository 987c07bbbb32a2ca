"""Recognizes the files that people offer as nets, without torch (docs/formats/checkpoint.md)."""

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
SIGNATURES = {
    rb"version https://git-lfs": "a Git LFS pointer; run `git lfs pull` to get the net",
    rb"(\.\./)*(\.git)?/annex/objects/": "a git-annex pointer; run `git annex get` to get the net",
    rb"(?i)\s*<(!doctype|!--|html|head|body|\?xml)": "an HTML or XML page; download the raw file instead",
    rb"(?s).{4}\0{4}\{": "a safetensors file with a damaged header; copy or export the net again",
    rb"(?s)\x08[\x01-\x20][\x12\x1a\x22\x28\x32\x3a\x42]": "an ONNX model; use the .pth file that it was exported from",
    rb"\x1f\x8b": "compressed with gzip; unpack it first",
    rb"BZh|\xfd7zXZ|\x28\xb5\x2f\xfd|7z\xbc\xaf|Rar!": "a compressed archive; unpack it first",
    rb"(?s).{257}ustar": "a tar archive; unpack it first",
    rb"\x80[\x02-\x05]": "a Python pickle or a legacy PyTorch file; save it again with the defaults of torch.save",
    rb"\x93NUMPY": "a NumPy array",
    rb"\x89HDF": "an HDF5 file, such as a Keras model",
    rb"GGUF": "a GGUF model",
    rb"\s*[{\[]\s*[\"{]": "a JSON file",
}
DAMAGE_SIGNATURES = {  # content that may also be a damaged net, rather than another type of file
    rb"\Z": "an empty file; copy or download the net again",
    rb"\0+\Z": "filled with zero bytes; copy or download the net again",
    rb"[^\0-\x08]+\Z": "a text file",
}


def describe_wrong_file_type(content: bytes) -> str | None:
    """Name the type of a file that is not a ZIP archive, as in "a NumPy array". Return None for ZIP or unknown."""
    start = content[:1024].removeprefix(b"\xef\xbb\xbf")
    if start.startswith(ZIP_MAGIC):
        return None
    signatures = SIGNATURES | DAMAGE_SIGNATURES
    return next((kind for signature, kind in signatures.items() if re.match(signature, start)), None)


def describe_wrong_zip_type(names: list[str]) -> str | None:
    """Name the type of a ZIP archive with these members. Return None if it may be a checkpoint."""
    if any(name.endswith("/constants.pkl") for name in names):
        return "a TorchScript model; use the checkpoint that it was made from"
    if any(name.endswith("data.pkl") for name in names):
        return None
    if names and all(name.endswith(".npy") for name in names):
        return "a NumPy archive (.npz)"
    return "a ZIP archive (a compressed folder); unpack it first"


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
        raise UnreadableError(f"{path}: cannot be read: {error.strerror}") from error
    return start, tail
