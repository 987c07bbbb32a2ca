"""Loads the settings from all sources, and records where each value comes from.

    defaults  <  profile  <  file  <  node.conf  <  environment  <  command line

Each source overrides those to its left. A profile is a file in this package, named on the command line or in the file.
One ConfigError lists all problems, each with where it is and which values are accepted.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from types import MappingProxyType

from pydantic import ValidationError
from pydantic_core import ErrorDetails

from ringrift_core.config import environment as env
from ringrift_core.config import settings_catalog as catalog
from ringrift_core.config.address_parsing import NODE_PORT
from ringrift_core.config.compat.migration_report import MigrationReport
from ringrift_core.config.compat.yaml_translation import translate_settings
from ringrift_core.config.environment import ConfigError, format_for_message
from ringrift_core.config.input_coercion import coerce_fields
from ringrift_core.config.readers.env_file import EMPTY_CONF, parse_node_conf
from ringrift_core.config.readers.strict_yaml import ConfigEntry, Plain, parse_yaml, read_yaml
from ringrift_core.config.schema import ALIASES, CONFIGURATIONS, GameConfigEntry, Settings
from ringrift_core.config.section_base import parse_list
from ringrift_core.config.settings_catalog import all_settings
from ringrift_core.config.yaml_coercion import coerce_entry

PROFILES = Path(__file__).parents[2] / "config" / "profiles"
COMMAND_LINE = "command line"
DEFAULT = "default"


@dataclass(frozen=True, slots=True)
class LoadedSettings:
    """Settings, and where each value comes from."""

    settings: Settings
    provenance: Mapping[str, str]  # dotted path of every setting -> "default", "FILE:LINE", a variable, ...
    remarks: tuple[str, ...] = ()  # warnings for the user, one line each
    file_keys: tuple[str, ...] = ()  # the settings whose values come from the file, or from the profile that it names

    def explain(self, path: str) -> str:
        """Describe the value, source and meaning of each setting at or below a path, one per line.

        Raises ConfigError if there is no such setting.
        """
        lines = [self._explain_setting(name) for name in all_settings() if name == path or name.startswith(f"{path}.")]
        if not lines:
            raise catalog.unknown_setting_error(path)
        return "\n".join(lines)

    def _explain_setting(self, path: str) -> str:
        setting = all_settings()[path]
        source = self.provenance[path]
        if source != DEFAULT and setting.default:
            source = f"{source}; default {setting.default}"
        value = catalog.format_yaml_value(catalog.get_setting(self.settings, path))
        return f"{path}: {value} ({source}): {setting.meaning}"


def load_settings(
    file: Path | None = None,
    *,
    profile: str | None = None,
    overrides: Mapping[str, Plain] | None = None,
    environment: Mapping[str, str] | None = None,
    node_conf: Path | None = None,
) -> LoadedSettings:
    """Load the settings of a node; ConfigError when a source cannot be read or has an invalid value.

    `overrides` and `profile` come from the command line; `overrides` has dotted paths. `environment` replaces that of
    this process. `node_conf` is the file with this machine's variables, such as NODE_CONF (readers/env_file.py).
    """
    variables = env.copy_environment() if environment is None else environment
    errors: list[str] = []

    # Read each source. Errors are collected, so that the user sees all of them at once.
    cli_pairs = ((path, ConfigEntry(value, COMMAND_LINE)) for path, value in (overrides or {}).items())
    cli_entries = _resolve_setting_keys(cli_pairs, errors)
    if profile is not None:
        cli_entries["profile"] = coerce_entry(ConfigEntry(profile, COMMAND_LINE), all_settings()["profile"])
    file_entries, migration = ({}, MigrationReport()) if file is None else read_settings_file(file, variables, errors)
    conf = EMPTY_CONF if node_conf is None else parse_node_conf(node_conf, errors)
    variable_entries = dict(conf.settings)
    with env.catch_config_error(errors):
        variable_entries |= {path: ConfigEntry(value, name) for name, path, value in env.iter_env_overrides(variables)}

    # Merge the sources in order of precedence, and validate the result.
    port = (file_entries | variable_entries | cli_entries).get("node.port")
    entries = _merge_over_profile(
        file_entries | _complete_advertised_address(variable_entries, port) | cli_entries, errors
    )
    with env.catch_config_error(errors):
        settings = build_settings(entries)
    env.raise_collected_errors(errors)
    env.mark_as_secret(settings.notify.webhook_urls.values())  # `${NAME}` can take a URL from any variable

    # Record where each value comes from, and warn about values that have no effect.
    sources = {path: entries[path].source if path in entries else DEFAULT for path in all_settings()}
    old_names = {*conf.migration.mapped, *conf.migration.ignored}  # systemd also puts these into the environment
    warnings = (
        *migration.warnings,
        *conf.migration.warnings,
        *conf.env_only_warnings(variables),
        *_override_warnings(file_entries, variable_entries),
        *_override_warnings(conf.settings, variable_entries),
        *env.environment_warnings({name: text for name, text in variables.items() if name not in old_names}),
    )
    file_paths = entries if "profile" in file_entries and "profile" not in cli_entries else file_entries
    file_keys = tuple(path for path in file_paths if path not in variable_entries and path not in cli_entries)
    return LoadedSettings(settings, MappingProxyType(sources), warnings, file_keys)


def read_file_with_profile(file: Path) -> tuple[dict[str, ConfigEntry], MigrationReport]:
    """Return a file's entries merged over those of its profile, by path.

    Raises ConfigError for an unreadable file or unknown names. The values are not validated.
    """
    errors: list[str] = []
    entries, migration = read_settings_file(file, env.copy_environment(), errors)
    entries = _merge_over_profile(entries, errors)
    env.raise_collected_errors(errors)
    return entries, migration


def read_settings_file(
    file: Path, environment: Mapping[str, str], errors: list[str]
) -> tuple[dict[str, ConfigEntry], MigrationReport]:
    """The entries of a file by path; invalid names are added to `errors`. ConfigError if the file cannot be parsed."""
    name = str(file) if str(file).isprintable() else repr(str(file))
    leaves, migration = translate_settings(list(_flatten_entries(read_yaml(file, name), "")), name, environment)
    return _resolve_setting_keys(leaves, errors), migration


def parse_override(text: str) -> tuple[str, Plain]:
    """Split a string such as `training.steps=1500` into path and YAML value; ConfigError when it has another format."""
    path, equals, value = text.partition("=")
    if not equals or not path.strip():
        raise ConfigError(
            f"{format_for_message(text)} is not a valid setting; use PATH=VALUE, for example training.steps=1500"
        )

    path = path.strip()
    entry = parse_yaml(value, COMMAND_LINE)
    setting = all_settings().get(ALIASES.get(path, path))
    if entry is None or setting is None:
        return path, None if entry is None else entry.value
    if "string" in setting.types and isinstance(entry.value, bool | int | float):
        return path, entry.written or entry.value  # as typed, because the shell has removed the quotes
    return path, coerce_entry(entry, setting).value


def _override_warnings(
    file_entries: Mapping[str, ConfigEntry], variable_entries: Mapping[str, ConfigEntry]
) -> Iterator[str]:
    """Warn about each line of a file that a variable overrides. Unlike a flag, a variable is easily forgotten."""
    for path, entry in file_entries.items():
        winner = variable_entries.get(path, entry)
        if parse_list(winner.value) != parse_list(entry.value):
            yield f"{entry.source}: {path} is ignored, because {winner.source} has another value; remove one of them"


def _complete_advertised_address(
    variable_entries: dict[str, ConfigEntry], port: ConfigEntry | None
) -> dict[str, ConfigEntry]:
    """Complete an advertised host with the node's port, which may come from any source."""
    host = variable_entries.get("node.advertise")
    if host is None or ":" in str(host.value).rpartition("]")[2]:
        return variable_entries
    return variable_entries | {
        "node.advertise": replace(host, value=f"{host.value}:{port.value if port else NODE_PORT}")
    }


def _flatten_entries(tree: Mapping[str, ConfigEntry], prefix: str) -> Iterator[tuple[str, ConfigEntry]]:
    """The entries of a file by dotted path; empty sections are skipped."""
    for name, entry in tree.items():
        path = f"{prefix}{name}"
        if path not in catalog.all_sections() or (entry.below is None and entry.value is not None):
            yield path, entry
        else:
            yield from _flatten_entries(entry.below or {}, f"{path}.")


def _resolve_setting_keys(pairs: Iterable[tuple[str, ConfigEntry]], errors: list[str]) -> dict[str, ConfigEntry]:
    """Key entries by their setting's canonical path. Unknown and repeated paths are added to `errors`."""
    entries: dict[str, ConfigEntry] = {}
    for path, entry in pairs:
        canonical = "games" if path == CONFIGURATIONS else ALIASES.get(path, path)
        if canonical in catalog.all_sections():
            errors.append(f"{entry.source}: {path} is a section; put its settings under it, each as NAME: VALUE")
        elif canonical not in all_settings():
            errors.append(f"{entry.source}: {catalog.unknown_setting_error(path)}")
        elif canonical in entries:
            errors.append(f"{entry.source}: {path} is already set in {entries[canonical].source}; keep one of them")
        else:
            with env.catch_config_error(errors):
                if path == CONFIGURATIONS:
                    entries[canonical] = _configurations_to_games(entry)
                    continue
                setting = all_settings()[canonical]
                entries[canonical] = coerce_entry(entry, setting)
                if _is_null_for_default(entry, setting):
                    del entries[canonical]
    return entries


def _is_null_for_default(entry: ConfigEntry, setting: catalog.SettingInfo) -> bool:
    """Whether an entry is an explicit `null` for a setting that is not nullable. This selects the default.

    An empty value may have been forgotten, so it remains an error.
    """
    return entry.value is None and bool(entry.written) and "null" not in setting.types and setting.default != "[]"


def _configurations_to_games(entry: ConfigEntry) -> ConfigEntry:
    games: list[Plain] = []
    for item in entry.value if isinstance(entry.value, tuple) else (None,):
        try:
            config = GameConfigEntry.model_validate(coerce_fields(item, GameConfigEntry))
        except ValidationError:
            raise ConfigError(
                f"{entry.source}: {CONFIGURATIONS} is not a list of games; "
                "use entries such as `- {board_type: hex8, num_players: [2, 3]}`"
            ) from None
        games += [f"{config.board_type}_{players}p" for players in config.num_players]
    return ConfigEntry(tuple(games), entry.source)


def _merge_over_profile(entries: dict[str, ConfigEntry], errors: list[str]) -> dict[str, ConfigEntry]:
    """Add the values of the chosen profile as defaults to the entries. An unknown profile is added to `errors`."""
    profile_entry = entries.get("profile")
    name = "local" if profile_entry is None else profile_entry.value
    profile_names = sorted(path.stem for path in PROFILES.glob("*.yaml"))
    if not isinstance(name, str) or name not in profile_names:
        source = DEFAULT if profile_entry is None else profile_entry.source
        text = "null" if name is None else format_for_message(name)
        errors.append(f"{source}: unknown profile {text}; use {all_settings()['profile'].allowed}")
        return {path: entry for path, entry in entries.items() if path != "profile"}

    profile_tree = read_yaml(PROFILES / f"{name}.yaml", f"profile {name}")
    defaults = _resolve_setting_keys(_flatten_entries(profile_tree, ""), errors)
    return {path: ConfigEntry(entry.value, f"profile {name}") for path, entry in defaults.items()} | entries


def build_settings(entries: Mapping[str, ConfigEntry]) -> Settings:
    """Build the settings from these entries and the defaults; ConfigError lists the invalid values."""
    try:
        # pydantic reports the path of an invalid default only if its section exists here
        return Settings.model_validate({"node": {}, **nest_entries(entries)})
    except ValidationError as error:
        messages: dict[tuple[int | str, ...], str] = {}
        for detail in error.errors():  # pydantic reports one error for each member of a union type
            path, field = _error_setting_path(detail)
            is_already_reported = not field and any(key[0] == path for key in messages)
            if not is_already_reported:
                messages.setdefault((path, *field), _describe_error(detail, entries))
        raise ConfigError("\n".join(messages.values())) from None


def nest_entries(entries: Mapping[str, ConfigEntry]) -> dict[str, object]:
    """Convert entries with dotted paths to nested dicts of their values."""
    tree: dict[str, object] = {}
    for path, entry in entries.items():
        *section_names, name = path.split(".")
        section = tree
        for key in section_names:
            subsection = section.setdefault(key, {})
            assert isinstance(subsection, dict)
            section = subsection
        section[name] = entry.value
    return tree


def _error_setting_path(detail: ErrorDetails) -> tuple[str, tuple[int | str, ...]]:
    """Return the path of the setting or section that an error is about, and the location within it.

    The location is (index, field) for a list of records, and empty otherwise.
    """
    names = [str(name) for name in detail["loc"]]
    prefixes = (".".join(names[:end]) for end in range(len(names), -1, -1))
    path = next(prefix for prefix in prefixes if prefix in all_settings() or prefix in catalog.all_sections())
    location = detail["loc"][path.count(".") + 1 :]
    is_record_field = len(location) > 1 and isinstance(location[0], int)
    return path, location[:2] if is_record_field else ()


def _describe_error(detail: ErrorDetails, entries: Mapping[str, ConfigEntry]) -> str:
    validator_message = str(detail["ctx"]["error"]) if detail["type"] == "value_error" else None
    reason = validator_message or detail["msg"]
    path, field = _error_setting_path(detail)
    if path in catalog.all_sections():
        sources = dict.fromkeys(entry.source for name, entry in entries.items() if name.startswith(f"{path}."))
        return _name_source(", ".join(sources), f"{path}: {reason}")
    if path not in entries:  # an invalid default: the name of the current folder is not UTF-8
        return f"{path}: {reason}"
    source = entries[path].source
    if field:
        return _name_source(source, f"{path}, entry {int(field[0]) + 1}: {format_for_message(field[1])}: {reason}")

    value = entries[path].value
    if path.startswith("notify."):  # the URLs are secrets
        text = "not valid"
    elif value is None or isinstance(value, bool):
        text = catalog.format_yaml_value(value)
    else:
        text = format_for_message(list(value) if isinstance(value, tuple) else value)
    advice = validator_message or f"use {all_settings()[path].allowed}"
    return _name_source(source, f"{path} is {text}; {advice}")


def _name_source(source: str, problem: str) -> str:
    return f"{source}: {problem}" if source else problem
