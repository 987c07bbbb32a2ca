"""Reads and writes checkpoints, files with one net each (docs/formats/checkpoint.md).

A checkpoint is a PyTorch file of plain values and tensors. It is read with `weights_only=True`, so no code in it runs,
and a file with other Python objects is rejected. So is a file for another game, encoder or version of the rules. The
SHA-256 of the file identifies the checkpoint.
"""

import hashlib
import io
import json
import struct
import zipfile
import zlib
from dataclasses import dataclass
from pathlib import Path
from pickle import UnpicklingError  # noqa: TID251 - what torch raises for a file that holds objects
from typing import Any

import torch

from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.checkpoint_head import (
    FIELDS,
    FORMAT,
    CheckpointHead,
    NetDescription,
    comment_of,
    describe,
    form_of,
    raw_comment,
    with_comment,
)
from ringrift_core.nn.net import Net
from ringrift_core.storage import make_folder, read_bounded, sync_folder, write_whole

SIZE_MAX = 1 << 30


@dataclass(frozen=True, slots=True)
class Checkpoint:
    """A net with its metadata, as read from a file."""

    net: Net
    head: CheckpointHead
    sha256: str  # of the file


# what torch raises for a damaged file, or for one with values of unexpected types
DAMAGE = (
    RuntimeError,
    EOFError,
    ValueError,
    LookupError,
    OSError,
    TypeError,
    AttributeError,
    AssertionError,
    ArithmeticError,
    MemoryError,
    ImportError,
    struct.error,
)


def save_checkpoint(path: Path, net: Net, head: CheckpointHead) -> str:
    """Write a checkpoint, completely or not at all, and return its SHA-256.

    StorageError when `load_checkpoint` would reject the file or it cannot be written.
    """
    content = io.BytesIO()
    form = form_of(NetDescription(net.key, net.arch.name, head))
    describe(path, form)
    _refuse_infinite(path, net)
    weights = {name: tensor.detach().float().cpu() for name, tensor in net.state_dict().items()}
    torch.save({**form, "state_dict": weights}, content)
    whole = with_comment(content.getvalue(), form)
    make_folder(path.parent)
    write_whole(path, whole)
    sync_folder(path.parent)
    return hashlib.sha256(whole).hexdigest()


def load_checkpoint(path: Path, key: ConfigKey | None = None) -> Checkpoint:
    """Read a checkpoint; StorageError says why it is rejected, including when it is not for `key`, if that is given."""
    return parse_checkpoint(path, read_bounded(path, SIZE_MAX), key)


def parse_checkpoint(path: Path, content: bytes, key: ConfigKey | None = None) -> Checkpoint:
    """The checkpoint in the content of a file; errors as `load_checkpoint`, and they name `path`."""
    form = parse_container(path, content, FORMAT)
    found = describe(path, form, key)
    _refuse_other_comment(path, form, content)
    with torch.random.fork_rng(devices=[]):  # the new net draws random weights; the caller's generator stays as it is
        net = Net(found.key, found.arch)
    _refuse_weights(path, form)
    try:
        net.load_state_dict(form["state_dict"])
    except (RuntimeError, TypeError, AttributeError) as error:
        raise StorageError(f"{path}: its weights are invalid: {str(error).splitlines()[0]}") from None
    _refuse_infinite(path, net)
    return Checkpoint(net.eval(), found.head, hashlib.sha256(content).hexdigest())


def parse_container(path: Path, content: bytes, name: str) -> dict[str, Any]:
    """Read a file of tensors and plain values; StorageError if it is damaged or its `format` is not `name`."""
    try:
        with zipfile.ZipFile(io.BytesIO(content)) as container:
            packed = any(part.compress_type != zipfile.ZIP_STORED for part in container.infolist())
            spoiled = "it is compressed" if packed else container.testzip()
    except (zipfile.BadZipFile, zlib.error, NotImplementedError, *DAMAGE) as error:
        spoiled = str(error) or type(error).__name__
    if spoiled is not None:
        raise StorageError(f"{path}: damaged, or not a file in the format {name} ({spoiled})")
    try:
        form = torch.load(io.BytesIO(content), map_location="cpu", weights_only=True)
    except UnpicklingError:
        raise StorageError(
            f"{path}: not loaded: it contains Python objects other than tensors and plain values"
        ) from None
    except DAMAGE as error:
        reason = str(error).splitlines()[0] if str(error) else type(error).__name__
        raise StorageError(f"{path}: damaged, or not a file in the format {name} ({reason})") from None
    if not isinstance(form, dict) or form.get("format") != name:
        raise StorageError(f"{path}: not a file in the format {name}")
    return form


def _refuse_other_comment(path: Path, form: dict[str, Any], content: bytes) -> None:
    """Once a node has read the file whole, others believe its comment."""
    if raw_comment(content) is None:
        raise StorageError(f"{path}: damaged: the end of the ZIP archive is missing")
    comment = comment_of(content)
    if comment is not None and comment != json.loads(json.dumps({name: form[name] for name in FIELDS})):
        raise StorageError(f"{path}: damaged: its ZIP comment describes a different net")


def _refuse_weights(path: Path, form: dict[str, Any]) -> None:
    if "state_dict" not in form:
        raise StorageError(f"{path}: 'state_dict' is missing")
    weights = form["state_dict"]
    if not isinstance(weights, dict):
        raise StorageError(f"{path}: its weights are invalid: they are not a mapping")
    for name, weight in weights.items():
        dense = isinstance(weight, torch.Tensor) and weight.layout is torch.strided and weight.device.type == "cpu"
        if type(name) is not str or not dense or weight.dtype is not torch.float32:
            raise StorageError(f"{path}: its weights are invalid: {name!r} is not a dense float32 tensor")


def _refuse_infinite(path: Path, net: Net) -> None:
    for name, weight in net.state_dict().items():
        if not bool(torch.isfinite(weight).all()):
            raise StorageError(f"{path}: its weights are invalid: {name!r} contains NaN or infinite numbers")
