"""Loads the settings from all sources, and records where each value comes from.

    defaults  <  profile  <  file  <  node.conf  <  environment  <  command line

Each source overrides those to its left. A profile is a file in this package, named on the command line or in the file.
Every problem is a ConfigError that says where it is and which values are accepted.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from types import MappingProxyType

from pydantic import ValidationError

from config.catalog import Setting, catalog, sections, unknown, value_at, yaml_text
from config.environment import ConfigError, environment_remarks, for_message, overridden, process_environment
from config.lenient import normalize_fields
from config.node_conf import NOTHING, read_node_conf
from config.schema import ALIASES, CONFIGURATIONS, Configuration, Settings
from config.spelling import corrected
from config.yaml_file import Entry, Plain, parse_yaml, read_yaml

PROFILES = Path(__file__).parent / "profiles"
COMMAND_LINE = "command line"
DEFAULT = "default"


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
    asked = _named((path, Entry(value, COMMAND_LINE)) for path, value in (overrides or {}).items())
    if profile is not None:
        asked["profile"] = corrected(Entry(profile, COMMAND_LINE), catalog()["profile"])
    in_file = {} if file is None else _named(_leaves(_file(file), ""))
    by_variable = {path: Entry(value, name) for name, path, value in overridden(variables)}
    machine = NOTHING if node_conf is None else read_node_conf(node_conf)
    chosen = in_file | dict(machine.settings) | by_variable | asked
    entries = _profile(chosen.get("profile")) | chosen
    settings = build_settings(entries)
    sources = {path: entries[path].source if path in entries else DEFAULT for path in catalog()}
    remarks = (*machine.remarks_beside(variables), *environment_remarks(variables))
    return Loaded(settings, MappingProxyType(sources), remarks)


def read_entries(file: Path) -> dict[str, Entry]:
    """The entries of a settings file over those of its profile, by path; ConfigError. Values are not validated."""
    entries = _named(_leaves(_file(file), ""))
    return _profile(entries.get("profile")) | entries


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


def _file(path: Path) -> dict[str, Entry]:
    name = str(path)
    return read_yaml(path, name if name.isprintable() else repr(name))


def _leaves(tree: Mapping[str, Entry], prefix: str) -> Iterator[tuple[str, Entry]]:
    """The entries of a file by dotted path; empty sections are skipped."""
    for name, entry in tree.items():
        path = f"{prefix}{name}"
        if path not in sections() or (entry.below is None and entry.value is not None):
            yield path, entry
        else:
            yield from _leaves(entry.below or {}, f"{path}.")


def _named(pairs: Iterable[tuple[str, Entry]]) -> dict[str, Entry]:
    """Entries by the path of their setting; resolves ALIASES and raises a ConfigError for unknown paths."""
    found: dict[str, Entry] = {}
    for path, entry in pairs:
        ours = "games" if path == CONFIGURATIONS else ALIASES.get(path, path)
        if ours in sections():
            raise ConfigError(f"{entry.source}: {path} is a section; put its settings under it, each as NAME: VALUE")
        if ours not in catalog():
            raise ConfigError(f"{entry.source}: {unknown(path)}")
        if ours in found:
            raise ConfigError(f"{entry.source}: {path} is already set in {found[ours].source}; keep one of them")
        found[ours] = _games_of(entry) if path == CONFIGURATIONS else corrected(entry, catalog()[ours])
        if path != CONFIGURATIONS and _is_omitted(entry, catalog()[ours]):
            del found[ours]
    return found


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


def _profile(chosen: Entry | None) -> dict[str, Entry]:
    """The entries of a profile; ConfigError when the profile is unknown."""
    name = "local" if chosen is None else chosen.value
    known = sorted(path.stem for path in PROFILES.glob("*.yaml"))
    if not isinstance(name, str) or name not in known:
        source = DEFAULT if chosen is None else chosen.source
        text = "null" if name is None else for_message(name)
        raise ConfigError(f"{source}: unknown profile {text}; use {catalog()['profile'].allowed}")
    entries = _named(_leaves(read_yaml(PROFILES / f"{name}.yaml", f"profile {name}"), ""))
    return {path: Entry(entry.value, f"profile {name}") for path, entry in entries.items()}


def build_settings(entries: Mapping[str, Entry]) -> Settings:
    """Build the settings from these entries and the defaults; ConfigError for the first invalid value."""
    tree: dict[str, object] = {
        "node": {}
    }  # pydantic reports the path of an invalid default only if its section exists here
    for path, entry in entries.items():
        *above, name = path.split(".")
        section = tree
        for key in above:
            below = section.setdefault(key, {})
            assert isinstance(below, dict)
            section = below
        section[name] = entry.value
    try:
        return Settings.model_validate(tree)
    except ValidationError as error:
        raise _refusal(error, entries) from None


def _refusal(error: ValidationError, entries: Mapping[str, Entry]) -> ConfigError:
    """A ConfigError for the first fault that pydantic has found."""
    first = error.errors()[0]
    own = str(first["ctx"]["error"]) if first["type"] == "value_error" else None
    names = [str(name) for name in first["loc"]]
    path = next(
        path for end in range(len(names), -1, -1) if (path := ".".join(names[:end])) in {*catalog(), *sections()}
    )
    if path in sections():
        sources = dict.fromkeys(entry.source for name, entry in entries.items() if name.startswith(f"{path}."))
        return ConfigError(f"{', '.join(sources)}: {path}: {own or first['msg']}")
    if path not in entries:  # an invalid default: the name of the current folder is not UTF-8
        return ConfigError(f"{path}: {own or first['msg']}")
    within = first["loc"][path.count(".") + 1 :]
    if len(within) > 1 and isinstance(within[0], int):  # a field of an entry in a list
        return ConfigError(
            f"{entries[path].source}: {path}, entry {within[0] + 1}: {for_message(within[1])}: {own or first['msg']}"
        )
    value = entries[path].value
    if path.startswith("notify."):  # the URLs are secrets
        text = "not valid"
    elif value is None or isinstance(value, bool):
        text = yaml_text(value)
    else:
        text = for_message(list(value) if isinstance(value, tuple) else value)
    return ConfigError(f"{entries[path].source}: {path} is {text}; {own or f'use {catalog()[path].allowed}'}")
