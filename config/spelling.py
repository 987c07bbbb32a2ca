"""Normalizes setting values that are written in a different form than the schema expects.

lenient.py accepts the unambiguous forms; this file adds what is particular to YAML. A name that YAML reads as a number,
and a number that people and YAML read differently, are errors that say what to write. The schema checks the rest.
"""

import re
from dataclasses import replace
from unicodedata import normalize

from config import lenient
from config.catalog import Setting
from config.environment import ConfigError, for_message
from config.yaml_file import NUMBER_CHARS_MAX, Entry, Plain, parse_yaml

KINDS = {bool: "true or false", int: "a number", float: "a number"}  # names of types in error messages
LEADING_ZERO = re.compile("[-+]?0[0-9_]+")  # octal in YAML, decimal for people
WITH_COMMA = re.compile("[-+]?[0-9][0-9.]*,[0-9.,]+")


def corrected(entry: Entry, setting: Setting) -> Entry:
    """The entry with its value in the form that the setting needs; ConfigError when the value is ambiguous."""
    if entry.value is None and setting.default == "[]":
        return replace(entry, value=())
    chosen = lenient.normalize(entry.value, setting.schema, setting.path)
    if chosen in setting.choices or (setting.choices and not setting.types):
        return replace(entry, value=chosen)
    if "string" in setting.types:
        _refuse_unquoted(entry, setting)
        return entry
    if not setting.types & {"integer", "number", "boolean"}:
        return replace(entry, value=chosen)
    is_text = isinstance(entry.value, str)
    written = normalize("NFKC", str(entry.value)[: NUMBER_CHARS_MAX + 1]).strip() if is_text else entry.written
    _refuse_unclear(written, entry, setting)
    value = _without_quotes(written, entry) if is_text else entry.value
    return replace(entry, value=lenient.normalize(value, setting.schema, setting.path))


def _refuse_unquoted(entry: Entry, setting: Setting) -> None:
    """ConfigError when a string has no quotes and YAML reads it as another type."""
    is_home = entry.written == "~" and "null" not in setting.types
    kind = "null" if is_home else KINDS.get(type(entry.value))
    if kind is not None and entry.written:
        raise ConfigError(
            f"{entry.source}: {setting.path} is {entry.written}, which YAML reads as {kind}; put it in quotes: "
            f'"{entry.written}"'
        )


def _refuse_unclear(written: str, entry: Entry, setting: Setting) -> None:
    """ConfigError for a number that people and YAML may read differently."""
    if LEADING_ZERO.fullmatch(written):
        advice = f"use {written.lstrip('-+0_') or '0'}, without a leading 0"
    elif WITH_COMMA.fullmatch(written):
        advice = "use a decimal point and no thousands separator"
    elif "number" not in setting.types and lenient.THOUSANDS.fullmatch(written):
        advice = f"use {written.replace('.', '')}, or {written.partition('.')[0]} if you meant a decimal point"
    else:
        return
    raise ConfigError(f"{entry.source}: {setting.path} is {for_message(written)}; {advice}")


def _without_quotes(written: str, entry: Entry) -> Plain:
    """Parse a string in quotes as a number or boolean; if it is neither, return it unchanged."""
    try:
        read = parse_yaml(written, entry.source)
    except ConfigError:
        return entry.value
    return read.value if read is not None and isinstance(read.value, bool | int | float) else entry.value
