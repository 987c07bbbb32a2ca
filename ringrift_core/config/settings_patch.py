"""Parses, validates and compares changes of cluster-wide settings, as flat values by dotted key."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import cast

from ringrift_core.config import setting_scopes as scopes
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.loading import load_settings, read_file_with_profile
from ringrift_core.config.readers.strict_yaml import ConfigEntry, parse_yaml
from ringrift_core.config.schema import ALIASES, Settings
from ringrift_core.config.settings_catalog import all_sections, all_settings, format_yaml_value, get_setting
from ringrift_core.config.yaml_coercion import coerce_entry

DIFFERENCES_SHOWN_MAX = 3  # differences in one message
UNCHANGED = "nothing was changed"

Scalar = bool | int | float | str
Value = Scalar | tuple[Scalar, ...] | None
Values = Mapping[str, Value]


@dataclass(frozen=True, slots=True)
class SettingsPatch:
    """Values to set, and keys to return to their defaults."""

    values: Values = field(default_factory=dict)
    unset: tuple[str, ...] = ()


def parse_patch(current: Values, values: Values, unset: Iterable[str], *, prune: bool = False) -> SettingsPatch:
    """Resolve the keys of a request, and parse the values that are given as text.

    With `prune`, every current key that the request does not mention is unset. Raises ConfigError for an unknown,
    per-node or repeated key, or a value that cannot be parsed.
    """
    entries = [(_resolve_key(key), value) for key, value in values.items()]
    unset_keys = [key if key in current else _resolve_key(key) for key in unset]  # another release may have set it
    keys = [*(key for key, _ in entries), *unset_keys]
    if repeated := [key for key in keys if keys.count(key) > 1]:
        raise ConfigError(f"{repeated[0]} is given twice; keep one")
    if prune:
        unset_keys += [key for key in current if key not in keys]
    return SettingsPatch({key: _parse_value(key, value) for key, value in entries}, tuple(unset_keys))


def validate_patch(current: Values, patch: SettingsPatch) -> SettingsPatch:
    """Check the configuration that results from a patch, and return the patch with normalized values.

    Raises ConfigError if it is invalid. Current values that this release cannot use do not block a change of others.
    """
    valid_values, _ = scopes.split_valid_values(current)
    remaining = {key: value for key, value in valid_values.items() if key not in patch.unset}
    try:
        normalized = cluster_values(scopes.validate_cluster_values({**remaining, **patch.values}))
    except ConfigError as error:
        raise ConfigError(". ".join(str(error).splitlines())) from None
    return SettingsPatch({key: normalized[key] for key in patch.values}, patch.unset)


def reject_per_node_key(key: str) -> None:
    """Raise a ConfigError that says what to do instead, if the key names a per-node setting."""
    if key == "profile":
        raise ConfigError("profile is a per-node setting; to use its values, `config apply` a file that names it")
    if key in all_settings() and scopes.get_scope(key) is scopes.SettingScope.NODE:
        raise ConfigError(
            f"{key} is a per-node setting; restart that node with --set {key}=VALUE, or with the value in its file"
        )


def read_cluster_file(file: Path) -> tuple[Values, tuple[str, ...]]:
    """Return the cluster-wide values of a settings file and its profile, and warnings about its other entries.

    Raises ConfigError if the file is invalid or has no such values.
    """
    entries, migration = read_file_with_profile(file)
    values = {key: _entry_to_value(key, entry) for key, entry in entries.items() if key in scopes.cluster_keys()}
    if not values and "profile" not in entries:
        raise ConfigError(f"{file} has no cluster-wide settings; {UNCHANGED}")
    skipped = ", ".join(key for key in entries if key not in values and key != "profile")
    per_node = [f"skipping per-node settings, which apply at a node's start: {skipped}"] if skipped else []
    return values, (*migration.warnings, *per_node)


def cluster_values(settings: Settings) -> Values:
    """All cluster-wide values of some settings."""
    return {key: cast("Value", get_setting(settings, key)) for key in scopes.cluster_keys()}


def explicitly_set_values(settings: Settings) -> Values:
    """The cluster-wide values that any source has set."""
    return cast("Values", scopes.explicit_cluster_values(settings))


def drop_profile_defaults(values: Values, profile: str) -> Values:
    """Return the values that differ from a profile's. The others are defaults, so overriding them is no conflict."""
    defaults = _profile_defaults(profile)
    return {key: value for key, value in values.items() if (key, value) not in defaults.items()}


def effective_values(explicit: Values) -> Values:
    """Explicit values, and the defaults of all other cluster-wide settings."""
    return {**_cluster_defaults(), **explicit}


def flatten_cluster_values(tree: Mapping[str, object]) -> dict[str, object]:
    """The cluster-wide values in nested sections, unchecked."""
    keys = scopes.cluster_keys()
    return {key: value for key, value in scopes.flatten_sections(tree, "") if key in keys}


def find_differences(local: Values, in_force: Values) -> Values:
    """Return the local values that differ from the cluster's effective values, `in_force`."""
    return {key: value for key, value in local.items() if in_force.get(key, value) != value}


def find_overridden_values(explicit: Values, in_force: Values) -> Values:
    """Return the explicit values of a node that the cluster overrides, even for the node's own jobs."""
    differences = find_differences(explicit, in_force)
    return {key: value for key, value in differences.items() if key not in scopes.MACHINE_OVERRIDES}


def describe_differences(local: Values, in_force: Values, owner: str) -> str:
    """Describe the first few local values, each beside the value in force, which is labelled `owner`."""
    descriptions = [
        f"{key} is {format_yaml_value(value)} ({owner}: {format_yaml_value(in_force[key])})"
        for key, value in local.items()
    ]
    more = (
        f", and {len(descriptions) - DIFFERENCES_SHOWN_MAX} more" if len(descriptions) > DIFFERENCES_SHOWN_MAX else ""
    )
    return ", ".join(descriptions[:DIFFERENCES_SHOWN_MAX]) + more


@cache
def _cluster_defaults() -> Values:
    return cluster_values(scopes.validate_cluster_values({}))


@cache
def _profile_defaults(profile: str) -> Values:
    loaded = load_settings(profile=profile, overrides={"node.data_dir": "/"}, environment={})
    return explicitly_set_values(loaded.settings)


def _resolve_key(typed_key: str) -> str:
    key = ALIASES.get(typed_key, typed_key)
    if key in all_sections():
        raise ConfigError(f"{key} is a section; name one of its settings, which `ringrift config {key}` lists")
    if scopes.get_scope(key) is scopes.SettingScope.NODE:
        reject_per_node_key(key)
    return key


def _parse_value(key: str, value: Value) -> Value:
    entry = parse_yaml(value, f"the value of {key}") if isinstance(value, str) else ConfigEntry(value, UNCHANGED)
    if entry is None:
        raise ConfigError(f"{key} has no value; use {all_settings()[key].allowed}, or unset it")
    coerced = coerce_entry(ConfigEntry(entry.value, UNCHANGED, written=entry.written), all_settings()[key])
    return _entry_to_value(key, coerced)


def _entry_to_value(key: str, entry: ConfigEntry) -> Value:
    items = entry.value if isinstance(entry.value, tuple) else (entry.value,)
    if entry.value is not None and not all(isinstance(item, Scalar) for item in items):
        raise ConfigError(f"{entry.source}: {key} has an invalid value; use {all_settings()[key].allowed}")
    return cast("Value", entry.value)
