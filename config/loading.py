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

from config.addresses import NODE_PORT
from config.catalog import Setting, catalog, sections, unknown, value_at, yaml_text
from config.environment import (
    ConfigError,
    collect_error,
    environment_warnings,
    for_message,
    overridden,
    process_environment,
    raise_errors,
)
from config.lenient import normalize_fields
from config.migration import Migration
from config.node_conf import NOTHING, parse_node_conf
from config.older_settings import translate_settings
from config.schema import ALIASES, CONFIGURATIONS, Configuration, Settings
from config.spelling import corrected
from config.yaml_file import Entry, Plain, parse_yaml, read_yaml

PROFILES = Path(__file__).parent / "profiles"
COMMAND_LINE = "command line"
DEFAULT = "default"
FIND_WINS_IGNORED = "selfplay.find_wins is ignored, because it slowed learning; remove it from your settings"


@dataclass(frozen=True, slots=True)
class Loaded:
    """Settings, and where each value comes from."""

    settings: Settings
    provenance: Mapping[str, str]  # dotted path of every setting -> "default", "FILE:LINE", a variable, ...
    remarks: tuple[str, ...] = ()  # warnings for the user, one line each

    def explain(self, path: str) -> str:
        """A line with value, source and meaning for each setting at or below a path; ConfigError when there is none."""
        lines = [self._line(name) for name in catalog() if name == path or name.startswith(f"{path}.")]
        if not lines:
            raise unknown(path)
        return "\n".join(lines)

    def _line(self, path: str) -> str:
        setting, source = catalog()[path], self.provenance[path]
        if source != DEFAULT and setting.default:
            source = f"{source}; default {setting.default}"
        return f"{path}: {yaml_text(value_at(self.settings, path))} ({source}): {setting.meaning}"


def load(
    file: Path | None = None,
    *,
    profile: str | None = None,
    overrides: Mapping[str, Plain] | None = None,
    environment: Mapping[str, str] | None = None,
    node_conf: Path | None = None,
) -> Loaded:
    """Load the settings of a node; ConfigError when a source cannot be read or has an invalid value.

    `overrides` and `profile` come from the command line; `overrides` has dotted paths. `environment` replaces that of
    this process. `node_conf` is the file with this machine's variables, such as NODE_CONF (config/node_conf.py).
    """
    variables = process_environment() if environment is None else environment
    errors: list[str] = []
    from_cli = _named(((path, Entry(value, COMMAND_LINE)) for path, value in (overrides or {}).items()), errors)
    if profile is not None:
        from_cli["profile"] = corrected(Entry(profile, COMMAND_LINE), catalog()["profile"])
    in_file, migration = ({}, Migration()) if file is None else read_file(file, variables, errors)
    machine = NOTHING if node_conf is None else parse_node_conf(node_conf, errors)
    by_variable = dict(machine.settings)
    with collect_error(errors):
        by_variable |= {path: Entry(value, name) for name, path, value in overridden(variables)}
    port = (in_file | by_variable | from_cli).get("node.port")
    entries = _add_profile(in_file | _add_advertised_port(by_variable, port) | from_cli, errors)
    with collect_error(errors):
        settings = build_settings(entries)
    raise_errors(errors)
    sources = {path: entries[path].source if path in entries else DEFAULT for path in catalog()}
    reported = {*machine.migration.mapped, *machine.migration.ignored}  # systemd also puts these into the environment
    warnings = (
        *migration.warnings,
        *machine.migration.warnings,
        *machine.env_only_warnings(variables),
        *environment_warnings({name: text for name, text in variables.items() if name not in reported}),
        *([FIND_WINS_IGNORED] if settings.selfplay.find_wins else []),
    )
    return Loaded(settings, MappingProxyType(sources), warnings)


def read_entries(file: Path) -> tuple[dict[str, Entry], Migration]:
    """The entries of a settings file over those of its profile, by path; ConfigError. Values are not validated."""
    errors: list[str] = []
    entries, migration = read_file(file, process_environment(), errors)
    entries = _add_profile(entries, errors)
    raise_errors(errors)
    return entries, migration


def read_file(file: Path, environment: Mapping[str, str], errors: list[str]) -> tuple[dict[str, Entry], Migration]:
    """The entries of a file by path; invalid names are added to `errors`. ConfigError if the file cannot be parsed."""
    name = str(file) if str(file).isprintable() else repr(str(file))
    leaves, migration = translate_settings(list(_leaves(read_yaml(file, name), "")), name, environment)
    return _named(leaves, errors), migration


def parse_override(text: str) -> tuple[str, Plain]:
    """Split a string such as `training.steps=1500` into path and YAML value; ConfigError when it has another form."""
    path, equals, value = text.partition("=")
    if not equals or not path.strip():
        raise ConfigError(
            f"{for_message(text)} is not a valid setting; use PATH=VALUE, for example training.steps=1500"
        )
    path, entry = path.strip(), parse_yaml(value, COMMAND_LINE)
    setting = catalog().get(ALIASES.get(path, path))
    if entry is None or setting is None:
        return path, None if entry is None else entry.value
    if "string" in setting.types and isinstance(entry.value, bool | int | float):
        return path, entry.written or entry.value  # as typed, because the shell has removed the quotes
    return path, corrected(entry, setting).value


def _add_advertised_port(by_variable: dict[str, Entry], port: Entry | None) -> dict[str, Entry]:
    """Complete an advertised host with the node's port, which may come from any source."""
    host = by_variable.get("node.advertise")
    if host is None or ":" in str(host.value).rpartition("]")[2]:
        return by_variable
    return by_variable | {"node.advertise": replace(host, value=f"{host.value}:{port.value if port else NODE_PORT}")}


def _leaves(tree: Mapping[str, Entry], prefix: str) -> Iterator[tuple[str, Entry]]:
    """The entries of a file by dotted path; empty sections are skipped."""
    for name, entry in tree.items():
        path = f"{prefix}{name}"
        if path not in sections() or (entry.below is None and entry.value is not None):
            yield path, entry
        else:
            yield from _leaves(entry.below or {}, f"{path}.")


def _named(pairs: Iterable[tuple[str, Entry]], errors: list[str]) -> dict[str, Entry]:
    """Entries by the path of their setting; resolves ALIASES, and adds unknown and repeated paths to `errors`."""
    entries: dict[str, Entry] = {}
    for path, entry in pairs:
        ours = "games" if path == CONFIGURATIONS else ALIASES.get(path, path)
        if ours in sections():
            errors.append(f"{entry.source}: {path} is a section; put its settings under it, each as NAME: VALUE")
        elif ours not in catalog():
            errors.append(f"{entry.source}: {unknown(path)}")
        elif ours in entries:
            errors.append(f"{entry.source}: {path} is already set in {entries[ours].source}; keep one of them")
        else:
            with collect_error(errors):
                entries[ours] = _games_of(entry) if path == CONFIGURATIONS else corrected(entry, catalog()[ours])
                if path != CONFIGURATIONS and _is_omitted(entry, catalog()[ours]):
                    del entries[ours]
    return entries


def _is_omitted(entry: Entry, setting: Setting) -> bool:
    """Whether a file says `null` where that is not a value. A blank may be a forgotten value, and stays an error."""
    return entry.value is None and bool(entry.written) and "null" not in setting.types and setting.default != "[]"


def _games_of(entry: Entry) -> Entry:
    """Convert the value of `configurations` to that of `games`."""
    games: list[Plain] = []
    for item in entry.value if isinstance(entry.value, tuple) else (None,):
        try:
            one = Configuration.model_validate(normalize_fields(item, Configuration))
        except ValidationError:
            raise ConfigError(
                f"{entry.source}: {CONFIGURATIONS} is not a list of games; "
                "use entries such as `- {board_type: hex8, num_players: [2, 3]}`"
            ) from None
        games += [f"{one.board_type}_{players}p" for players in one.num_players]
    return Entry(tuple(games), entry.source)


def _add_profile(entries: dict[str, Entry], errors: list[str]) -> dict[str, Entry]:
    """The entries over those of their profile; an unknown profile is added to `errors`."""
    chosen = entries.get("profile")
    name = "local" if chosen is None else chosen.value
    known = sorted(path.stem for path in PROFILES.glob("*.yaml"))
    if not isinstance(name, str) or name not in known:
        source = DEFAULT if chosen is None else chosen.source
        text = "null" if name is None else for_message(name)
        errors.append(f"{source}: unknown profile {text}; use {catalog()['profile'].allowed}")
        return {path: entry for path, entry in entries.items() if path != "profile"}
    defaults = _named(_leaves(read_yaml(PROFILES / f"{name}.yaml", f"profile {name}"), ""), errors)
    return {path: Entry(entry.value, f"profile {name}") for path, entry in defaults.items()} | entries


def build_settings(entries: Mapping[str, Entry]) -> Settings:
    """Build the settings from these entries and the defaults; ConfigError lists the invalid values."""
    try:
        # pydantic reports the path of an invalid default only if its section exists here
        return Settings.model_validate({"node": {}, **nest_entries(entries)})
    except ValidationError as error:
        messages: dict[tuple[int | str, ...], str] = {}
        for fault in error.errors():  # a value has one fault for each type that it may have
            path, field = _locate(fault)
            is_consequence = not field and any(key[0] == path for key in messages)
            if not is_consequence:
                messages.setdefault((path, *field), _describe_fault(fault, entries))
        raise ConfigError("\n".join(messages.values())) from None


def nest_entries(entries: Mapping[str, Entry]) -> dict[str, object]:
    """The values of the entries in nested sections."""
    tree: dict[str, object] = {}
    for path, entry in entries.items():
        *above, name = path.split(".")
        section = tree
        for key in above:
            below = section.setdefault(key, {})
            assert isinstance(below, dict)
            section = below
        section[name] = entry.value
    return tree


def _locate(fault: ErrorDetails) -> tuple[str, tuple[int | str, ...]]:
    """The setting or section of a fault, and for a list of records the index and the field."""
    names = [str(name) for name in fault["loc"]]
    path = next(
        path for end in range(len(names), -1, -1) if (path := ".".join(names[:end])) in {*catalog(), *sections()}
    )
    within = fault["loc"][path.count(".") + 1 :]
    return path, within[:2] if len(within) > 1 and isinstance(within[0], int) else ()


def _describe_fault(fault: ErrorDetails, entries: Mapping[str, Entry]) -> str:
    own = str(fault["ctx"]["error"]) if fault["type"] == "value_error" else None
    reason, (path, field) = own or fault["msg"], _locate(fault)
    if path in sections():
        sources = dict.fromkeys(entry.source for name, entry in entries.items() if name.startswith(f"{path}."))
        return f"{', '.join(sources)}: {path}: {reason}"
    if path not in entries:  # an invalid default: the name of the current folder is not UTF-8
        return f"{path}: {reason}"
    if field:
        return f"{entries[path].source}: {path}, entry {int(field[0]) + 1}: {for_message(field[1])}: {reason}"
    value = entries[path].value
    if path.startswith("notify."):  # the URLs are secrets
        text = "not valid"
    elif value is None or isinstance(value, bool):
        text = yaml_text(value)
    else:
        text = for_message(list(value) if isinstance(value, tuple) else value)
    return f"{entries[path].source}: {path} is {text}; {own or f'use {catalog()[path].allowed}'}"
