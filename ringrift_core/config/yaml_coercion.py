"""Converts the value of a setting to the form that its schema expects, by the rules of input_coercion.py.

It first refuses what would be misread unnoticed. The schema checks the rest.
"""

from dataclasses import replace

from ringrift_core.config import input_coercion
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.readers.strict_yaml import ConfigEntry
from ringrift_core.config.settings_catalog import SettingInfo


def coerce_entry(entry: ConfigEntry, setting: SettingInfo) -> ConfigEntry:
    """Convert an entry's value to the form that its setting needs. Raises ConfigError if it is ambiguous."""
    if entry.value is None and setting.default == "[]":
        return replace(entry, value=())
    coerced = input_coercion.coerce_value(entry.value, setting.schema, setting.path)
    _reject_empty_fields(entry, coerced, setting)
    if coerced not in setting.choices:
        _reject_ambiguous_scalar(entry, setting)
    return replace(entry, value=coerced)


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


def _reject_ambiguous_scalar(entry: ConfigEntry, setting: SettingInfo) -> None:
    """Refuse a name or folder that YAML reads as another type, and a whole number such as 1.000."""
    text = entry.written
    is_home = text == "~" and "null" not in setting.types
    if "string" in setting.types and text and (is_home or isinstance(entry.value, bool | int | float)):
        advice = f'YAML does not read that as text, so put it in quotes: "{text}"'
    elif "integer" in setting.types and input_coercion.THOUSANDS.fullmatch(text):
        advice = f"use {text.replace('.', '')}, or {text.partition('.')[0]} if you meant a decimal point"
    else:
        return
    raise ConfigError(f"{entry.source}: {setting.path} is {text}; {advice}")
