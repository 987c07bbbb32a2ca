"""Admits a net from a file that a user provides: checks its game and rules, registers it, and describes it.

Reading a net in full needs torch, so the node does it in a child process: `python -m ringrift_core.registry`. A net
that another node has read is registered from its file's own metadata.
"""

from collections.abc import Callable, Mapping
from datetime import datetime
from pathlib import Path
from typing import Annotated

from pydantic import BaseModel, ConfigDict, Field

from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.formats.checkpoint_metadata import CheckpointMetadata
from ringrift_core.registry.model_registry import DIGEST_PREFIX, ModelRegistry
from ringrift_core.registry.record_types import ModelVersion

ADAPT = "adapt"  # makes the child process run `adapt_and_register`
RECHECK = "recheck"  # makes the child process run `recheck_and_register`
COUNT_MAX = 1 << 62  # the limit of counts in the replicated state


class AdmittedNet(BaseModel):
    """A net in the registry; values from its checkpoint that make no sense are replaced by 0 or None."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    sha256: Annotated[str, Field(pattern="^[0-9a-f]{64}$")]
    size_bytes: Annotated[int, Field(ge=1)]
    arch: str
    version: Annotated[int, Field(ge=0)]  # the version number in the checkpoint
    parent: Annotated[str, Field(pattern="^[0-9a-f]{64}$")] | None
    evaluations: Annotated[int, Field(ge=0)]
    samples_total: Annotated[int, Field(ge=0)]
    rules_digest: str


def admit_net(models: Path, path: Path, key: ConfigKey | None, now: datetime) -> AdmittedNet:
    """Register a checkpoint. Raises StorageError if it is for another game or other rules."""
    return to_admitted_net(ModelRegistry(models).register(path, now, key=key))


def recheck_and_register(models: Path, path: Path, key: ConfigKey, now: datetime) -> AdmittedNet:
    """Like `admit_net`, but check the outputs even if the net is already registered.

    A stored registry may hold nets that have never had that check.
    """
    from ringrift_core.nn.formats.checkpoint import load_checkpoint  # noqa: PLC0415 - torch takes seconds to import
    from ringrift_core.nn.overflow_check import require_finite_outputs  # noqa: PLC0415

    require_finite_outputs(path, load_checkpoint(path, key).net)
    return admit_net(models, path, key, now)


def adapt_and_register(models: Path, path: Path, key: ConfigKey, now: datetime) -> AdmittedNet:
    """Adapt a net for a related game to the game `key`, and register the result.

    The same file always gives the same net. Raises StorageError or RulesError if it cannot be read or adapted.
    """
    from ringrift_core.nn.formats.checkpoint import load_checkpoint, save_checkpoint  # noqa: PLC0415
    from ringrift_core.nn.weight_transfer import adapt_net_to_game  # noqa: PLC0415 - torch takes seconds to import

    source = load_checkpoint(path)
    header = CheckpointMetadata(version=0, trained_at=source.head.trained_at, parent=source.sha256, train={"steps": 0})
    adapted_path = models / "incoming" / f"{source.sha256}-{key}.pth"
    try:
        save_checkpoint(adapted_path, adapt_net_to_game(source.net, key), header)
        return admit_net(models, adapted_path, key, now)
    finally:
        adapted_path.unlink(missing_ok=True)


def register_verified_net(
    models: Path,
    path: Path,
    key: ConfigKey,
    now: datetime,
    is_read: Callable[[str], bool] = lambda _: False,
    *,
    moves: bool = False,
) -> AdmittedNet | None:
    """Register a checkpoint without torch, if `is_read` says that its digest was already fully verified.

    Return None if the file must be read by `admit_net` instead, which is never so for a registered net. With `moves`,
    the file is moved into the registry instead of copied. A registered net of another game raises InvalidArgumentError.
    """
    version = ModelRegistry(models).register_read(path, now, key, is_read, moves=moves)
    return None if version is None else to_admitted_net(version)


def to_admitted_net(version: ModelVersion) -> AdmittedNet:
    """Convert a version to the record that the replicated state accepts."""
    parent = version.parent
    has_valid_parent = parent is not None and len(parent) == 64 and DIGEST_PREFIX.fullmatch(parent) is not None
    return AdmittedNet(
        sha256=version.sha256,
        size_bytes=version.size_bytes,
        arch=version.arch,
        version=min(max(0, version.label), COUNT_MAX - 1),
        parent=parent if has_valid_parent else None,
        evaluations=_count_or_zero(version.data, "evaluations"),
        samples_total=_count_or_zero(version.train, "samples_total"),
        rules_digest=version.rules_digest,
    )


def _count_or_zero(data: Mapping[str, object], name: str) -> int:
    value = data.get(name)
    return value if type(value) is int and 0 <= value < COUNT_MAX else 0
