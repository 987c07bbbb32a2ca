"""Everything that a checkpoint records about its net except the weights; readable without torch.

It is stored twice: with the weights, and as JSON in the ZIP comment.
"""

import json
import math
import struct
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from ringrift_core.config.net_sizes import SIZE_CHOICES, normalize_size
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules_digest import RULES_DIGEST

# The digest of the input features, by net version. Tests compare these with `input_features.encoder_digest`, which
# has to compute the planes.
ENCODER_DIGESTS = {1: "planes-d9e228a0d6ea", 2: "planes-3b74c330c539"}
FORMATS = {version: f"ringrift.checkpoint/{version}" for version in ENCODER_DIGESTS}  # by net version
DEPTH_MAX = 8  # levels of nested mappings and lists
ZIP_END = b"PK\x05\x06"  # begins the last record of a zip file, which ends with the comment's length and the comment
ZIP_END_BYTES = 22  # size of that record without the comment
COMMENT_MAX = 0xFFFF  # most bytes of a ZIP comment


@dataclass(frozen=True, slots=True)
class CheckpointMetadata:
    """Metadata of the net in a checkpoint; mappings hold plain values only."""

    version: int
    trained_at: str  # UTC, ISO 8601
    elo: float | None = None
    parent: str | None = None  # sha256 of the checkpoint it was trained from
    data: Mapping[str, Any] = field(default_factory=dict)
    train: Mapping[str, Any] = field(default_factory=dict)
    gauntlet: Mapping[str, Any] = field(default_factory=dict)


METADATA_FIELDS = tuple(CheckpointMetadata.__dataclass_fields__)
METADATA_TYPES: dict[str, tuple[type, ...]] = {
    "version": (int,),
    "trained_at": (str,),
    "elo": (float, int, type(None)),
    "parent": (str, type(None)),
    "data": (dict,),
    "train": (dict,),
    "gauntlet": (dict,),
}
FIELDS = ("format", *METADATA_FIELDS, "config_key", "arch", "encoder", "rules_digest")


@dataclass(frozen=True, slots=True)
class CheckpointDescription:
    """The game, size, version and metadata of the net in a checkpoint."""

    key: ConfigKey
    arch: str
    head: CheckpointMetadata
    net_version: int


def description_to_dict(description: CheckpointDescription) -> dict[str, Any]:
    """The fields of a checkpoint, without the weights."""
    return {
        "format": FORMATS[description.net_version],
        **{name: getattr(description.head, name) for name in METADATA_FIELDS},
        "config_key": str(description.key),
        "arch": description.arch,
        "encoder": ENCODER_DIGESTS[description.net_version],
        "rules_digest": RULES_DIGEST,
    }


def parse_description(path: Path, fields: Mapping[str, Any], key: ConfigKey | None = None) -> CheckpointDescription:
    """Parse a checkpoint's fields. Raises StorageError unless they describe a net for our rules, and for `key`."""
    for name in FIELDS:
        if name not in fields:
            raise StorageError(f"{name!r} is missing", path=path)
    for name, kinds in METADATA_TYPES.items():
        if type(fields[name]) not in kinds or not _is_json_value(fields[name], DEPTH_MAX):
            raise StorageError(
                f"{name!r} is of the wrong type or contains something other than plain values", path=path
            )
    version = find_format_version(FORMATS, fields["format"]) or max(FORMATS)
    _check_compatible(path, fields, key, version)
    metadata = CheckpointMetadata(**{name: fields[name] for name in METADATA_FIELDS})
    stored_key = ConfigKey.parse(fields["config_key"])
    return CheckpointDescription(stored_key, normalize_size(fields["arch"]), metadata, version)


def find_format_version(formats: Mapping[int, str], mark: object) -> int | None:
    """Return the net version whose format name is `mark`, or None if there is none."""
    return next((version for version, name in formats.items() if name == mark), None)


def add_zip_comment(content: bytes, fields: Mapping[str, Any]) -> bytes:
    """Store the fields as the comment of a ZIP archive, unless it has a comment or they are too long."""
    comment = json.dumps({name: fields[name] for name in FIELDS}).encode()
    if len(comment) > COMMENT_MAX or not content.endswith(b"\0\0") or content[-ZIP_END_BYTES:][:4] != ZIP_END:
        return content
    return content[:-2] + struct.pack("<H", len(comment)) + comment


def read_zip_comment(content: bytes) -> bytes | None:
    """Return the comment of a ZIP archive, which may be empty, or None if the archive's end is missing."""
    tail = content[-ZIP_END_BYTES - COMMENT_MAX :]
    record_start = tail.rfind(ZIP_END)
    if record_start < 0:
        return None
    comment_start = record_start + ZIP_END_BYTES
    comment = tail[comment_start:]
    stored_length = tail[comment_start - 2 : comment_start]
    return comment if stored_length == struct.pack("<H", len(comment)) else None


def parse_zip_comment(content: bytes) -> dict[str, Any] | None:
    """Return the unchecked fields in a ZIP archive's comment, or None if the comment is not a JSON object."""
    try:
        fields = json.loads(read_zip_comment(content) or b"")
    except ValueError, RecursionError:
        return None
    return fields if isinstance(fields, dict) else None


def _is_json_value(value: object, depth: int) -> bool:
    """True for values that JSON can hold, nested at most `depth` deep: no infinite numbers, no keys but strings."""
    if isinstance(value, float):
        return math.isfinite(value)
    if isinstance(value, list | tuple):
        return depth > 0 and all(_is_json_value(item, depth - 1) for item in value)
    if isinstance(value, dict):
        has_string_keys = all(type(name) is str for name in value)
        return has_string_keys and depth > 0 and all(_is_json_value(item, depth - 1) for item in value.values())
    return value is None or isinstance(value, str | int)


def _check_compatible(path: Path, fields: Mapping[str, Any], key: ConfigKey | None, version: int) -> None:
    expected = {"format": FORMATS[version], "encoder": ENCODER_DIGESTS[version], "rules_digest": RULES_DIGEST}
    if key is not None:
        expected["config_key"] = str(key)
    for name, value in expected.items():
        if fields[name] != value:
            raise StorageError(f"incompatible net: its {name} is {fields[name]!r}, but it must be {value!r}", path=path)
    try:
        normalize_size(fields["arch"])
    except ValueError, TypeError:
        raise StorageError(
            f"unknown net size: its arch is {fields['arch']!r}; the known sizes are {SIZE_CHOICES}", path=path
        ) from None
    try:
        ConfigKey.parse(fields["config_key"])
    except RulesError, TypeError:
        raise StorageError(f"its config_key {fields['config_key']!r} is not a known game", path=path) from None
