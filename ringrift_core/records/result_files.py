"""Reads and writes results: JSON files named by the first 16 hex digits of their SHA-256 (docs/formats/match.md).

Matches and gauntlets are such records. The name shows whether the content was changed. A file that an editor saved in
another layout or encoding is still accepted if `write_named_by_digest` would give its values the same name.
"""

import hashlib
from pathlib import Path
from typing import Annotated, ClassVar

from pydantic import AfterValidator, BaseModel, ConfigDict, Field, ValidationError

from ringrift_core.config.readers.text_decoding import decode_text
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.search.settings import NEWEST_SEARCH
from ringrift_core.storage import fsync_folder, make_folder, read_bounded, write_atomic

STEM_DIGITS = 16


def _check_config_key(value: str) -> str:
    try:
        ConfigKey.parse(value)
    except RulesError as error:
        raise ValueError(str(error)) from None  # read_record then adds the path of the file
    return value


Digest = Annotated[str, Field(pattern="^[0-9a-f]{64}$")]
Stem = Annotated[str, Field(pattern=f"^[0-9a-f]{{{STEM_DIGITS}}}$")]
Label = Annotated[str, Field(min_length=1, max_length=200)]
GameName = Annotated[str, AfterValidator(_check_config_key)]
# Version 1 is left out. A stored record is named by the digest of its bytes, so they must not change.
SearchVersion = Annotated[int, Field(ge=1, le=NEWEST_SEARCH, exclude_if=lambda version: version == 1)]


class FrozenRecordBase(BaseModel):
    """A part of a file; it is immutable, and unknown fields are rejected."""

    model_config = ConfigDict(frozen=True, extra="forbid", allow_inf_nan=False)


class ResultFileBase(FrozenRecordBase):
    """A whole file, with the configuration that was played and the digest of the rules."""

    INDENT: ClassVar[int | None] = None  # spaces per level in the file; None: all on one line
    form: str
    config_key: GameName
    rules_digest: Digest = RULES_DIGEST


def write_named_by_digest(folder: Path, record: ResultFileBase) -> Path:
    """Write a record under the name of its digest, complete or not at all. Return its path."""
    content = _serialize(record)
    make_folder(folder)
    path = folder / f"{_digest_stem(content)}.json"
    write_atomic(path, content)
    fsync_folder(folder)
    return path


def record_stem(record: ResultFileBase) -> str:
    """The name under which a record would be written."""
    return _digest_stem(_serialize(record))


def read_record[ResultT: ResultFileBase](path: Path, kind: type[ResultT], what: str, size_max: int) -> ResultT:
    """Read a record of the class `kind`, which error messages call `what`.

    Raises StorageError if the file is invalid, has been changed, or was played under other rules.
    """
    content = read_bounded(path, size_max)
    is_unchanged = path.stem == _digest_stem(content)
    try:
        record = kind.model_validate_json(content if is_unchanged else decode_text(content, str(path)))
    except ValidationError as error:
        first_error = error.errors()[0]
        location = ".".join(map(str, first_error["loc"]))
        detail = f"{location}: {first_error['msg']}" if location else first_error["msg"]
        raise StorageError(f"not a valid {what}: {replace_unprintable(detail)}", path=path) from None
    except ValueError as error:
        raise StorageError(str(error)) from None

    stem = path.stem if is_unchanged else record_stem(record)
    if stem != path.stem:
        raise StorageError(
            f"damaged or renamed: its content requires the name {stem}.json; copy the original again "
            "without renaming it",
            path=path,
        )
    if record.rules_digest != RULES_DIGEST:
        raise StorageError(
            f"played under rules {record.rules_digest[:16]}, but this version has {RULES_DIGEST[:16]}", path=path
        )
    return record


def replace_unprintable(label: str) -> str:
    """Replace unprintable characters of a label, which could control a terminal or break an SVG."""
    return "".join(letter if letter.isprintable() else "?" for letter in label)


def _serialize(record: ResultFileBase) -> bytes:
    return record.model_dump_json(indent=record.INDENT).encode()


def _digest_stem(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()[:STEM_DIGITS]
