"""Normalizes setting values that are written in a different form than the schema expects.

input_coercion.py accepts the unambiguous spellings; this file adds what is specific to YAML. It rejects, with advice,
unquoted strings that YAML reads as another type, and ambiguous numbers such as `050` or `1,5`. The schema checks the
rest.
"""

import re
from dataclasses import replace
from unicodedata import normalize

from ringrift_core.config import input_coercion
from ringrift_core.config.environment import ConfigError, format_for_message
from ringrift_core.config.readers.strict_yaml import NUMBER_CHARS_MAX, ConfigEntry, Plain, parse_yaml
from ringrift_core.config.settings_catalog import SettingInfo

TYPE_NAMES = {bool: "true or false", int: "a number", float: "a number"}  # names of types in error messages
LEADING_ZERO = re.compile("[-+]?0[0-9_]+")  # octal for other YAML readers, decimal for people
WITH_COMMA = re.compile("[-+]?[0-9][0-9.]*,[0-9.,]+")
# Times in base 60, by the unit in a setting's name. The last part has that unit, so nobody means this for hours.
CLOCK_TIMES = {
    "seconds": re.compile(r"[0-9]+(:[0-5]?[0-9]){1,2}(\.[0-9]+)?"),
    "minutes": re.compile(r"[0-9]+:[0-5]?[0-9](\.[0-9]+)?"),
}


def coerce_entry(entry: ConfigEntry, setting: SettingInfo) -> ConfigEntry:
    """Convert an entry's value to the form that its setting needs. Raises ConfigError if it is ambiguous."""
    if entry.value is None and setting.default == "[]":
        return replace(entry, value=())
    coerced = input_coercion.coerce_value(entry.value, setting.schema, setting.path)
    _reject_empty_fields(entry, coerced, setting)
    if coerced in setting.choices or (setting.choices and not setting.types):
        return replace(entry, value=coerced)
    if "string" in setting.types:
        _reject_unquoted_string(entry, setting)
        return entry
    if not setting.types & {"integer", "number", "boolean"}:
        return replace(entry, value=coerced)

    # Numbers and booleans are checked as they were written, with or without quotes.
    is_text = isinstance(entry.value, str)
    written = normalize("NFKC", str(entry.value)[: NUMBER_CHARS_MAX + 1]).strip() if is_text else entry.written
    _reject_ambiguous_number(written, entry, setting)
    value = _parse_clock_time(written, setting)
    if value is None:
        value = _parse_quoted_scalar(written, entry) if is_text else entry.value
    return replace(entry, value=input_coercion.coerce_value(value, setting.schema, setting.path))


def _reject_empty_fields(entry: ConfigEntry, coerced: object, setting: SettingInfo) -> None:
    """Refuse a forgotten value in an entry of a list, such as a price limit. Its default would apply unnoticed."""
    if not isinstance(entry.value, tuple) or not isinstance(coerced, tuple):
        return
    for item, coerced_item in zip(entry.value, coerced, strict=True):
        if isinstance(item, dict) and (empty_fields := item.keys() - coerced_item.keys()):
            raise ConfigError(
                f"{entry.source}: an entry of {setting.path} has no value for {min(empty_fields)}; add one, or remove "
                "the field"
            )


def _reject_unquoted_string(entry: ConfigEntry, setting: SettingInfo) -> None:
    is_home = entry.written == "~" and "null" not in setting.types
    kind = "null" if is_home else TYPE_NAMES.get(type(entry.value))
    if kind is not None and entry.written:
        raise ConfigError(
            f"{entry.source}: {setting.path} is {entry.written}, which YAML reads as {kind}; put it in quotes: "
            f'"{entry.written}"'
        )


def _reject_ambiguous_number(written: str, entry: ConfigEntry, setting: SettingInfo) -> None:
    if LEADING_ZERO.fullmatch(written):
        advice = f"use {written.lstrip('-+0_') or '0'}, without a leading 0"
    elif WITH_COMMA.fullmatch(written):
        advice = "use a decimal point and no thousands separator"
    elif "number" not in setting.types and input_coercion.THOUSANDS.fullmatch(written):
        advice = f"use {written.replace('.', '')}, or {written.partition('.')[0]} if you meant a decimal point"
    else:
        return
    raise ConfigError(f"{entry.source}: {setting.path} is {format_for_message(written)}; {advice}")


def _parse_clock_time(written: str, setting: SettingInfo) -> Plain:
    """Convert a time such as `5:00` to the unit of a setting. Return None for any other text or setting."""
    words = re.split("[._]", setting.path)
    if not any(unit in words and pattern.fullmatch(written) for unit, pattern in CLOCK_TIMES.items()):
        return None
    return sum(float(part) * 60.0**place for place, part in enumerate(reversed(written.split(":"))))


def _parse_quoted_scalar(written: str, entry: ConfigEntry) -> Plain:
    """Parse a string in quotes as a number or boolean; if it is neither, return it unchanged."""
    try:
        parsed = parse_yaml(written, entry.source)
    except ConfigError:
        return entry.value
    return parsed.value if parsed is not None and isinstance(parsed.value, bool | int | float) else entry.value
