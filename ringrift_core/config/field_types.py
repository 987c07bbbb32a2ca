"""Validated field types for settings and records: folders, files, net sizes and net versions."""

import os
from pathlib import Path
from typing import Annotated, Literal
from unicodedata import normalize

from pydantic import AfterValidator, BeforeValidator, Field

from ringrift_core.config.address_parsing import refuse_remote_path
from ringrift_core.config.net_sizes import CUSTOM_SIZES, normalize_size

CustomSize = Annotated[str, AfterValidator(normalize_size), Field(json_schema_extra={"allowed": CUSTOM_SIZES})]
NetSize = Literal["nano", "micro", "small", "base", "large", "huge"] | CustomSize
PATH_CHARS_MAX = 4096  # the longest path on Linux
TYPOGRAPHIC_QUOTES = "\u2018\u2019\u201c\u201d\u201e\u00ab\u00bb"


def parse_folder(value: object) -> object:
    """Convert a string to the path of a folder; other values are returned unchanged, for pydantic to refuse."""
    return _parse_path(value, "a folder")


def parse_file_path(value: object) -> object:
    """Convert a string to the path of a file; other values are returned unchanged, for pydantic to refuse."""
    return _parse_path(value, "a file")


def require_utf8_path(path: Path) -> Path:
    """Return the path. Raises ValueError unless its absolute name is UTF-8, which records and messages need."""
    try:
        str(path.absolute()).encode()
    except UnicodeEncodeError:
        raise ValueError(f"the name {str(path.absolute())!a} is not UTF-8; rename it, or use another name") from None
    except FileNotFoundError:  # the current folder was deleted; opening the path will report it
        pass
    return path


def _parse_path(value: object, kind: str) -> object:
    if not isinstance(value, str):
        return value
    if not value.strip() or "\0" in value or len(value) > PATH_CHARS_MAX:
        raise ValueError(f"use {kind}")
    if value[0] in TYPOGRAPHIC_QUOTES:
        raise ValueError(
            f"typographic quotes would become part of the name; put {kind} in straight quotes, or use none"
        )
    if value[0] == "$":
        raise ValueError("variables are not expanded in settings; use ~ for the home folder, or a full path")
    refuse_remote_path(Path(value))
    try:
        return _compose_accents(Path(value).expanduser())
    except RuntimeError:
        raise ValueError("the home folder that ~ refers to does not exist; use a full path") from None


def _compose_accents(path: Path) -> Path:
    """Compose the accents (Unicode NFC) in the part of a path that does not exist yet.

    Texts from macOS may have accents as separate characters, which would name another folder that looks the same.
    """
    if str(path).isascii():
        return path
    existing = next((ancestor for ancestor in (path, *path.parents) if os.path.lexists(ancestor)), path)
    return existing / normalize("NFC", str(path.relative_to(existing)))


Folder = Annotated[Path, BeforeValidator(parse_folder), AfterValidator(require_utf8_path)]
File = Annotated[Path, BeforeValidator(parse_file_path), AfterValidator(require_utf8_path)]
