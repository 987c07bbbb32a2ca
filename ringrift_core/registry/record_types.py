"""Records of the registry: versions of nets, their stages and metrics, and faults of its files."""

import json
import math
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import Enum, StrEnum
from pathlib import Path

from ringrift_core.errors import InvalidArgumentError, InvariantError
from ringrift_core.game.config_key import ConfigKey

DEPTH_MAX = 8  # deepest nesting of mappings and lists, as in a checkpoint
PLAIN_BYTES_MAX = 1 << 20  # size limit of one set of metrics as JSON


class Stage(StrEnum):
    """The stage of a version."""

    DEVELOPMENT = "development"
    STAGING = "staging"
    PRODUCTION = "production"
    ARCHIVED = "archived"
    REJECTED = "rejected"


# The steps that `transition` allows. Only `install` moves a version into production, and the old one out of it.
LEGAL_TRANSITIONS: Mapping[Stage, frozenset[Stage]] = {
    Stage.DEVELOPMENT: frozenset({Stage.STAGING, Stage.ARCHIVED, Stage.REJECTED}),
    Stage.STAGING: frozenset({Stage.DEVELOPMENT, Stage.ARCHIVED, Stage.REJECTED}),
    Stage.PRODUCTION: frozenset(),
    Stage.ARCHIVED: frozenset({Stage.STAGING, Stage.REJECTED}),
    Stage.REJECTED: frozenset({Stage.STAGING, Stage.ARCHIVED}),
}


@dataclass(frozen=True, slots=True)
class ModelVersion:
    """A registered net of one configuration; the mappings have plain values, taken from its checkpoint."""

    key: ConfigKey
    version: int  # 1, 2, 3 .. within the configuration
    sha256: str  # digest of the file, which identifies the net
    size_bytes: int
    stage: Stage
    arch: str
    rules_digest: str
    label: int  # the version number in the checkpoint
    trained_at: str
    elo: float | None  # as given in the checkpoint
    parent: str | None  # sha256 of the checkpoint it was trained from
    data: Mapping[str, object]
    train: Mapping[str, object]
    gauntlet: Mapping[str, object]
    registered_at: datetime


@dataclass(frozen=True, slots=True)
class Transition:
    """A change of a version's stage; `from_stage` is None when the version was registered."""

    sha256: str
    from_stage: Stage | None
    to_stage: Stage
    at: datetime
    reason: str


@dataclass(frozen=True, slots=True)
class Measured:
    """Metrics of a version from one measurement."""

    at: datetime
    values: Mapping[str, object]


@dataclass(frozen=True, slots=True)
class Lineage:
    """A version and its ancestors, the oldest known one last."""

    versions: tuple[ModelVersion, ...]
    missing: str | None  # the parent of the oldest one, when it is not registered here
    cycle: bool  # the chain of parents leads back to a version that is in it already


class Fault(Enum):
    """The kinds of faults that the files and the index can have."""

    UNEXPECTED_CANONICAL = "the canonical file is not the production version"
    MISSING_CANONICAL = "a version is in production, but the canonical file is missing"
    MISSING_BLOB = "a version's file is missing"
    DAMAGED_BLOB = "a version's file does not match the digest in its name"
    UNKNOWN_BLOB = "the versions folder has a file that is not in the index"
    DANGLING_LINK = "the link to the best net is broken or points to another file"
    UNFINISHED_INSTALL = "an install was interrupted"
    LEFTOVER = "an unfinished file left by a killed process"
    DAMAGED_INDEX = "the index contradicts itself"


@dataclass(frozen=True, slots=True)
class Finding:
    """A fault, its path, and what to do about it."""

    fault: Fault
    path: Path
    message: str


def format_utc(at: datetime) -> str:
    """Format a time as text that sorts chronologically. Raises InvariantError if it has no time zone."""
    if at.tzinfo is None:
        raise InvariantError("a time needs a time zone")
    return at.astimezone(UTC).isoformat(timespec="microseconds")


def encode_metrics(values: Mapping[str, object]) -> str:
    """Encode metrics as JSON. Raises InvalidArgumentError unless all values are plain and finite."""
    _require_plain_value("metrics", values, DEPTH_MAX)
    text = json.dumps(values, allow_nan=False, sort_keys=True)
    if len(text) > PLAIN_BYTES_MAX:
        raise InvalidArgumentError(f"metrics: more than {PLAIN_BYTES_MAX} bytes")
    return text


def _require_plain_value(name: str, value: object, depth: int) -> None:
    if isinstance(value, Mapping | list | tuple) and depth == 0:
        raise InvalidArgumentError(f"{name}: nested too deeply")
    if isinstance(value, Mapping):
        for key, item in value.items():
            if type(key) is not str:
                raise InvalidArgumentError(f"{name}: the key {key!r} is not a string")
            _require_plain_value(f"{name}.{key}", item, depth - 1)
    elif isinstance(value, list | tuple):
        for item in value:
            _require_plain_value(name, item, depth - 1)
    elif type(value) is float:
        if not math.isfinite(value):
            raise InvalidArgumentError(f"{name}: {value} is not a finite number")
    elif value is not None and type(value) not in {str, int, bool}:
        raise InvalidArgumentError(
            f"{name}: {type(value).__name__} cannot be stored; use a string, number, list or dict"
        )
