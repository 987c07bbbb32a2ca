"""Writes a checkpoint for other programs, as ONNX or as safetensors (docs/formats/exported-net.md).

Both libraries belong to the extra `export`, so that nodes need not install them.
"""

from pathlib import Path

from ringrift_core.errors import StorageError
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.nn.formats.checkpoint import Checkpoint
from ringrift_core.nn.formats.checkpoint_metadata import ENCODER_DIGESTS
from ringrift_core.nn.formats.file_types import EXPORT_FORMATS
from ringrift_core.storage import make_folder, write_atomic


def export_net(checkpoint: Checkpoint, path: Path) -> None:
    """Write the net in the format that the suffix of `path` names. Raises StorageError if that is not possible."""
    writer = {".onnx": _serialize_onnx, ".safetensors": _serialize_safetensors}.get(path.suffix.lower())
    if writer is None:
        raise StorageError("unknown format; use a name that ends in .onnx or .safetensors", path=path)
    try:
        content = writer(checkpoint)
    except ModuleNotFoundError as error:
        raise StorageError(
            f"exporting needs the package {error.name}; install it with `pip install '.[export]'` in RingRift's folder"
        ) from error
    make_folder(path.parent)
    write_atomic(path, content)


def build_export_metadata(checkpoint: Checkpoint) -> dict[str, str]:
    """The metadata that both formats store with the net."""
    return {
        "ringrift_format": EXPORT_FORMATS[checkpoint.net.arch.version],
        "config_key": str(checkpoint.net.key),
        "arch": checkpoint.net.arch.name,
        "version": str(checkpoint.head.version),
        "sha256": checkpoint.sha256,
        "encoder": ENCODER_DIGESTS[checkpoint.net.arch.version],
        "rules_digest": RULES_DIGEST,
    }


def _serialize_onnx(checkpoint: Checkpoint) -> bytes:
    from ringrift_core.nn.formats.onnx_graph import build_onnx_model  # noqa: PLC0415 - its library is optional

    content: bytes = build_onnx_model(checkpoint.net, build_export_metadata(checkpoint)).SerializeToString()
    return content


def _serialize_safetensors(checkpoint: Checkpoint) -> bytes:
    from safetensors.numpy import save  # noqa: PLC0415 - optional

    weights = {name: tensor.numpy() for name, tensor in checkpoint.net.state_dict().items()}
    return save(weights, build_export_metadata(checkpoint))
