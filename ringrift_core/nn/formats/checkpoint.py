"""Reads and writes checkpoints, files with one net each (docs/formats/checkpoint.md).

A checkpoint is a PyTorch file of plain values and tensors. It is read with `weights_only=True`, so no code in it runs,
and a file with other Python objects is rejected. So is a file for another game, encoder or version of the rules. The
SHA-256 of the file identifies the checkpoint. Our safetensors exports and the checkpoints of wrapped nets are read too.
"""

import hashlib
import io
import json
import struct
import zipfile
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from pickle import UnpicklingError  # noqa: TID251 - what torch raises for a file that holds objects
from typing import Any

import numpy as np
import torch

from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.formats import checkpoint_metadata, file_types
from ringrift_core.nn.net import Net
from ringrift_core.nn.net_cost import WEIGHT_BYTES, count_parameters
from ringrift_core.original_data import is_original_checkpoint
from ringrift_core.storage import fsync_folder, make_folder, read_bounded, write_atomic

CHECKPOINT_BYTES_MAX = 1 << 30
# The most by which the declared size of a net's weights may exceed the size of its file. This keeps a small file from
# making its reader allocate a huge net.
MISSING_BYTES_MAX = 1 << 28
UNKNOWN_TIME = "1970-01-01T00:00:00+00:00"  # exports do not record when the net was trained
ALLOCATION_FAILURES = ("can't allocate memory", "bad_alloc")  # texts of torch's RuntimeError when memory runs out
NAMES_MAX = 2  # most weight names that an error message lists
QUOTED_CHARS_MAX = 80  # most characters of a name from the file that an error message quotes

# what torch raises for a damaged file, or for one with values of unexpected types
CORRUPTION_ERRORS = (
    RuntimeError,
    EOFError,
    ValueError,
    LookupError,
    OSError,
    TypeError,
    AttributeError,
    AssertionError,
    ArithmeticError,
    ImportError,
    struct.error,
)


@dataclass(frozen=True, slots=True)
class Checkpoint:
    """A net with its metadata, as read from a file."""

    net: Net
    head: checkpoint_metadata.CheckpointMetadata
    sha256: str  # digest of the file
    is_standard: bool = True  # False: the file must be converted before other nodes get it


def save_checkpoint(path: Path, net: Net, head: checkpoint_metadata.CheckpointMetadata) -> str:
    """Write a checkpoint, completely or not at all, and return its SHA-256.

    Raises StorageError if `load_checkpoint` would reject the file, or if it cannot be written.
    """
    content = encode_checkpoint(path, net, head)
    if len(content) > CHECKPOINT_BYTES_MAX:
        raise StorageError(f"not saved, because a net's file may have at most {CHECKPOINT_BYTES_MAX} bytes", path=path)
    try:
        parse_checkpoint(path, content)
    except StorageError as error:
        raise StorageError(
            f"not saved, because the net could not be loaded again: {error.problem}", path=path
        ) from None
    make_folder(path.parent)
    write_atomic(path, content)
    fsync_folder(path.parent)
    return hashlib.sha256(content).hexdigest()


def encode_checkpoint(path: Path, net: Net, head: checkpoint_metadata.CheckpointMetadata) -> bytes:
    """Serialise a checkpoint to bytes. `path` is used only in error messages."""
    content = io.BytesIO()
    description = checkpoint_metadata.CheckpointDescription(net.key, net.arch.name, head, net.arch.version)
    stored = checkpoint_metadata.description_to_dict(description)
    checkpoint_metadata.parse_description(path, stored)  # only to validate it
    weights = {name: tensor.detach().float().cpu() for name, tensor in net.state_dict().items()}
    torch.save({**stored, "state_dict": weights}, content)
    return checkpoint_metadata.add_zip_comment(content.getvalue(), stored)


def load_checkpoint(path: Path, key: ConfigKey | None = None) -> Checkpoint:
    """Read a checkpoint, which must be for the game `key` if that is given.

    Raises a StorageError that says why a file is rejected. A MemoryError does not mean that the file is damaged.
    """
    return parse_checkpoint(path, read_bounded(path, CHECKPOINT_BYTES_MAX), key)


def parse_checkpoint(path: Path, content: bytes, key: ConfigKey | None = None) -> Checkpoint:
    """Parse the bytes of a checkpoint. Raises the errors of `load_checkpoint`, with `path` in their messages."""
    if is_original_checkpoint(content):
        raise StorageError(
            "this is a checkpoint of the original AI service, which RingRift cannot use; use the included "
            "`expert` net, or train one with `ringrift loop`",
            path=path,
        )
    with _reraise_as_memory_error(path):
        header = file_types.parse_safetensors_header(content)
        formats = checkpoint_metadata.FORMATS.values()
        stored = _parse_safetensors(path, content, *header) if header else parse_torch_file(path, content, *formats)

        # Validate everything possible before allocating the net.
        description = checkpoint_metadata.parse_description(path, stored, key)
        if header is None:
            _check_zip_comment(path, stored, content)
        _check_weight_types(path, stored)
        weight_bytes = WEIGHT_BYTES * count_parameters(str(description.key), description.arch)
        if weight_bytes > len(content) + MISSING_BYTES_MAX:
            raise StorageError(f"its weights are invalid: too few for a net of size {description.arch}", path=path)

        with torch.random.fork_rng(devices=[]):  # the new net draws random weights; the caller's generator is unchanged
            net = Net(description.key, description.arch, description.net_version)
        _load_weights(path, net, stored["state_dict"])
        _check_weights_finite(path, net)
    is_standard = header is None and stored["state_dict"].keys() == net.state_dict().keys()
    return Checkpoint(net.eval(), description.head, hashlib.sha256(content).hexdigest(), is_standard)


def parse_torch_file(path: Path, content: bytes, *formats: str) -> dict[str, Any]:
    """Parse a file of tensors and plain values. Raises StorageError if it is damaged or has none of these formats."""
    name = " or ".join(formats)
    _check_zip_archive(path, content, name)
    try:
        with _reraise_as_memory_error(path):
            stored = torch.load(io.BytesIO(content), map_location="cpu", weights_only=True)
    except UnpicklingError:
        raise StorageError(
            "not loaded: it contains Python objects other than tensors and plain values, such as a whole model",
            path=path,
        ) from None
    except CORRUPTION_ERRORS as error:
        reason = str(error).splitlines()[0] if str(error) else type(error).__name__
        raise StorageError(f"damaged, or not a file in the format {name} ({reason})", path=path) from None
    if not isinstance(stored, dict) or stored.get("format") not in formats:
        raise StorageError(f"not a file in the format {name}: {_describe_wrong_content(stored)}", path=path)
    return stored


@contextmanager
def _reraise_as_memory_error(path: Path) -> Iterator[None]:
    """Raise every failed allocation as a MemoryError, so that no caller discards an intact file as damaged."""
    try:
        yield
    except (MemoryError, RuntimeError) as error:
        if isinstance(error, MemoryError) or any(text in str(error) for text in ALLOCATION_FAILURES):
            raise MemoryError(f"{path}: not enough memory to load this file") from error
        raise


def _check_zip_archive(path: Path, content: bytes, name: str) -> None:
    """Raise StorageError unless the content is an intact, uncompressed PyTorch archive. `name` is the format."""
    try:
        with zipfile.ZipFile(io.BytesIO(content)) as container:
            is_compressed = any(part.compress_type != zipfile.ZIP_STORED for part in container.infolist())
            damage = "it is compressed" if is_compressed else container.testzip()
    except (zipfile.BadZipFile, zlib.error, NotImplementedError, *CORRUPTION_ERRORS) as error:
        damage = f"{str(error) or type(error).__name__}; it has {len(content):,} bytes"
    if damage is not None:
        raise StorageError(f"damaged, or not a file in the format {name} ({damage})", path=path)


def _describe_wrong_content(stored: object) -> str:
    if not isinstance(stored, dict):
        return f"it contains a value of type {type(stored).__name__}"
    format_name = stored.get("format")
    if isinstance(format_name, str):
        hint = ", the state of a training run; use the run's candidate.pth" if "train-state" in format_name else ""
        return f"its format is {format_name[:QUOTED_CHARS_MAX]!r}{hint}"
    for weights in (stored, *stored.values()):
        if isinstance(weights, dict) and weights and all(map(torch.is_tensor, weights.values())):
            return (
                "it has bare weights (a state_dict) without the fields that name the game and the size; "
                "save them as the 'state_dict' of the checkpoint that they started from"
            )
    return "'format' is missing"


def _parse_safetensors(path: Path, content: bytes, header: dict[str, Any], offset: int) -> dict[str, Any]:
    """Read a checkpoint's fields from a safetensors file, without the library, which nodes do not install."""
    metadata: Any = header.pop("__metadata__", None)
    format_name = metadata.get("ringrift_format") if isinstance(metadata, dict) else None
    version = checkpoint_metadata.find_format_version(file_types.EXPORT_FORMATS, format_name)
    if not version:
        raise StorageError("this safetensors file lacks the metadata that `ringrift net export` writes", path=path)

    data = np.frombuffer(content, np.uint8, offset=offset).copy()
    weights = {}
    try:
        for name, entry in header.items():
            if entry["dtype"] != "F32":
                raise StorageError(
                    f"its weights are invalid: {name[:QUOTED_CHARS_MAX]!r} is not a float32 tensor", path=path
                )
            begin, end = entry["data_offsets"]
            weights[name] = torch.from_numpy(data[begin:end].view("<f4").reshape(entry["shape"]))
        head = checkpoint_metadata.CheckpointMetadata(int(metadata["version"]), UNKNOWN_TIME, parent=metadata["sha256"])
    except CORRUPTION_ERRORS:
        raise StorageError(
            "this safetensors file is truncated or damaged; copy or export it again", path=path
        ) from None
    return {**metadata, **asdict(head), "format": checkpoint_metadata.FORMATS[version], "state_dict": weights}


def _check_zip_comment(path: Path, stored: dict[str, Any], content: bytes) -> None:
    """Raise StorageError if the ZIP comment contradicts the fields. Other nodes later trust the comment alone."""
    if checkpoint_metadata.read_zip_comment(content) is None:
        raise StorageError("damaged: the end of the ZIP archive is missing", path=path)
    comment = checkpoint_metadata.parse_zip_comment(content)
    fields = checkpoint_metadata.FIELDS
    if comment is not None and comment != json.loads(json.dumps({name: stored[name] for name in fields})):
        raise StorageError("damaged: its ZIP comment describes a different net", path=path)


def _check_weight_types(path: Path, stored: dict[str, Any]) -> None:
    if "state_dict" not in stored:
        raise StorageError("'state_dict' is missing", path=path)
    weights = stored["state_dict"]
    if not isinstance(weights, dict):
        raise StorageError("its weights are invalid: they are not a mapping", path=path)
    for name, weight in weights.items():
        is_dense = isinstance(weight, torch.Tensor) and weight.layout is torch.strided and not weight.is_nested
        if type(name) is not str or not is_dense or weight.device.type != "cpu" or weight.dtype is not torch.float32:
            raise StorageError(f"its weights are invalid: {name!r} is not a dense float32 tensor", path=path)


def _load_weights(path: Path, net: Net, saved: dict[str, torch.Tensor]) -> None:
    """Copy weights into a net. Raises a StorageError that names those that do not fit."""
    prefixes = file_types.WRAPPER_PREFIXES
    weights = {".".join(part for part in name.split(".") if part not in prefixes): saved[name] for name in saved}
    expected = net.state_dict()
    faults = {
        "wrong shape": [
            f"{name} is {list(weights[name].shape)} instead of {list(tensor.shape)}"
            for name, tensor in expected.items()
            if name in weights and weights[name].shape != tensor.shape
        ],
        "missing": [name for name in expected if name not in weights],
        "unexpected": [repr(name[:QUOTED_CHARS_MAX]) for name in weights if name not in expected],
    }
    if len(weights) < len(saved):
        raise StorageError("its weights are invalid: some are stored both with and without a prefix", path=path)
    summary = "; ".join(f"{fault}: {_abbreviate_names(names)}" for fault, names in faults.items() if names)
    if summary:
        raise StorageError(f"its weights are invalid for a {net.key} net of size {net.arch.name}: {summary}", path=path)
    net.load_state_dict(weights)


def _abbreviate_names(names: list[str]) -> str:
    return ", ".join(names[:NAMES_MAX]) + (f" and {len(names) - NAMES_MAX} more" if len(names) > NAMES_MAX else "")


def _check_weights_finite(path: Path, net: Net) -> None:
    for name, weight in net.state_dict().items():
        if not bool(torch.isfinite(weight).all()):
            raise StorageError(f"its weights are invalid: {name!r} contains NaN or infinite numbers", path=path)


@torch.no_grad()
def round_to_bfloat16(net: Net) -> None:
    """Round in place to bfloat16, in which GPUs compute anyway, so that the net's file compresses to a third.

    The tensors remain float32. Biases stay exact, because they are few.
    """
    for weight in net.parameters():
        if weight.ndim > 1:
            weight.copy_(weight.bfloat16())
