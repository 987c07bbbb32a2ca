"""Lists every setting by its dotted path, with allowed values, default and meaning, all taken from the schema."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from dataclasses import field as dataclass_field
from difflib import get_close_matches
from functools import cache
from types import MappingProxyType
from typing import Any

from pydantic_core import PydanticUndefined

from ringrift_core.config.compat.retired_sections import RETIRED_SECTIONS
from ringrift_core.config.environment import ConfigError, format_for_message
from ringrift_core.config.schema import ALIASES, CONFIGURATIONS, Settings
from ringrift_core.config.section_base import SettingsSection

SIMILARITY_MIN = 0.75  # an unknown path at least this similar counts as misspelt; 1 is equality
NUMBER_TYPE_NAMES = {"integer": "a whole number", "number": "a number"}


@dataclass(frozen=True, slots=True)
class SettingInfo:
    """The description of one setting."""

    path: str
    allowed: str  # the allowed values in words; completes "use ..." in error messages
    default: str  # as written in YAML; empty when it is determined at run time, as `meaning` says
    meaning: str
    types: frozenset[str]  # JSON Schema names: integer, number, boolean, string, array, null
    choices: tuple[str, ...]  # the allowed words, if the setting is one of a few
    schema: Mapping[str, Any] = dataclass_field(default_factory=dict, compare=False, repr=False)  # JSON Schema


@cache
def all_settings() -> Mapping[str, SettingInfo]:
    """All settings in the order of the schema."""
    return MappingProxyType({setting.path: setting for setting in _walk_settings(Settings, "")})


@cache
def all_sections() -> Mapping[str, str]:
    """The paths of all sections, with their descriptions."""
    return MappingProxyType(dict(_walk_sections(Settings, "")))


def format_yaml_value(value: object) -> str:
    """A value as written in YAML."""
    if value is None:
        return "null"
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, float):
        return f"{value:.15g}"
    if isinstance(value, tuple | list):
        return f"[{', '.join(map(format_yaml_value, value))}]"
    return str(value)


def get_setting(settings: Settings, path: str) -> object:
    """The value of a setting, by its dotted path."""
    value: object = settings
    for name in path.split("."):
        value = getattr(value, name)
    return value


def unknown_setting_error(path: str) -> ConfigError:
    """The error for a path that is not a setting; the caller adds where the path was found."""
    top_section = path.split(".", maxsplit=1)[0]
    if top_section in RETIRED_SECTIONS:
        return ConfigError(f"remove {top_section}: {RETIRED_SECTIONS[top_section]}")
    if suggestion := suggest_setting(path):
        return ConfigError(f"unknown setting {format_for_message(path)}; did you mean {suggestion}?")
    section, _, _ = path.rpartition(".")
    known_paths = (*all_sections(), *all_settings())
    names = [name.rpartition(".")[2] for name in known_paths if name.rpartition(".")[0] == section]
    introduction = f"{section} has" if names and section else "the sections are"
    return ConfigError(
        f"unknown setting {format_for_message(path)}; {introduction} {', '.join(names or all_sections())}"
    )


def suggest_setting(path: str) -> str | None:
    """Guess which setting an unknown path means, or return None.

    This tries the same name in another section, then a similar name in the same section, then a similar path.
    """
    section, _, name = path.rpartition(".")
    known_paths = [*all_settings(), *all_sections(), *ALIASES, CONFIGURATIONS]
    namesakes = [other for other in known_paths if other.rpartition(".")[2] == name]
    if namesakes:
        return namesakes[0]

    siblings = {other.rpartition(".")[2]: other for other in known_paths if other.rpartition(".")[0] == section}
    matches = get_close_matches(name, siblings, n=1)
    if matches:
        return siblings[matches[0]]

    return next(iter(get_close_matches(path, all_settings(), n=1, cutoff=SIMILARITY_MIN)), None)


def _walk_settings(model: type[SettingsSection], prefix: str) -> Iterator[SettingInfo]:
    schema: dict[str, Any] = model.model_json_schema()
    for name, field in model.model_fields.items():
        field_type = field.annotation
        if isinstance(field_type, type) and issubclass(field_type, SettingsSection):
            yield from _walk_settings(field_type, f"{prefix}{name}.")
            continue

        spec = schema["properties"][name]
        default = "" if field.default is PydanticUndefined else format_yaml_value(field.default)
        variants = spec.get("anyOf", [spec])
        types = set()
        choices: list[str] = []
        for variant in variants:
            if "enum" in variant:
                choices += variant["enum"]
            elif "const" in variant:
                choices.append(variant["const"])
            else:
                types.add(str(variant.get("type")))
        yield SettingInfo(
            path=f"{prefix}{name}",
            allowed=_describe_allowed(spec),
            default=default,
            meaning=field.description or "",
            types=frozenset(types),
            choices=tuple(choices),
            schema={**spec, "$defs": schema.get("$defs", {})},
        )


def _walk_sections(model: type[SettingsSection], prefix: str) -> Iterator[tuple[str, str]]:
    for name, field in model.model_fields.items():
        field_type = field.annotation
        if isinstance(field_type, type) and issubclass(field_type, SettingsSection):
            yield f"{prefix}{name}", (field_type.__doc__ or "").strip()
            yield from _walk_sections(field_type, f"{prefix}{name}.")


def _describe_allowed(spec: dict[str, Any]) -> str:
    if "allowed" in spec:
        return str(spec["allowed"])
    if "anyOf" in spec:
        return " or ".join(
            "null" if variant.get("type") == "null" else _describe_allowed(variant) for variant in spec["anyOf"]
        )
    if "const" in spec:
        return str(spec["const"])
    if "enum" in spec:
        *others, last = spec["enum"]
        return f"{', '.join(others)} or {last}"
    if spec["type"] in NUMBER_TYPE_NAMES:
        return f"{NUMBER_TYPE_NAMES[spec['type']]}{_describe_range(spec)}"
    if spec["type"] == "boolean":
        return "true or false"
    assert spec.get("format") == "path", spec
    return "a folder"


def _describe_range(spec: dict[str, Any]) -> str:
    low = spec.get("minimum")
    high = spec.get("maximum")
    if low is not None and high is not None:
        return f" from {format_yaml_value(low)} to {format_yaml_value(high)}"
    start = (
        f"above {format_yaml_value(spec['exclusiveMinimum'])}"
        if low is None
        else f"of at least {format_yaml_value(low)}"
    )
    end = (
        f"below {format_yaml_value(spec['exclusiveMaximum'])}" if high is None else f"at most {format_yaml_value(high)}"
    )
    return f" {start} and {end}"
