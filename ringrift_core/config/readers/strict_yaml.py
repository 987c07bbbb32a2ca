"""Reads YAML files into entries with their line numbers; every mistake in a file is a ConfigError with its line.

Only plain data is read: mappings, lists, strings, numbers, true, false and null. Aliases, tags and duplicate keys are
refused. Numbers are those of JSON, because YAML 1.1 reads `050` as 40 and `1:30` as 90; such values remain strings.
"""

import json
import re
from dataclasses import dataclass
from pathlib import Path

import yaml

from ringrift_core.config.environment import ConfigError, format_for_message
from ringrift_core.config.readers.text_decoding import decode_text

FILE_BYTES_MAX = 1 << 18
NUMBER = re.compile(r"-?(0|[1-9][0-9]{0,99})(\.[0-9]+)?([eE][-+]?[0-9]+)?")
# Comes with text that is copied from a web page. It looks like a space, but YAML takes it for a letter.
NO_BREAK_SPACE = re.compile("[^#]*[\u00a0\u2007\u202f]")

Plain = bool | int | float | str | tuple["Plain", ...] | dict[str, "Plain"] | None


@dataclass(frozen=True, slots=True)
class ConfigEntry:
    """A value and its source."""

    value: Plain
    source: str  # "FILE:LINE", the name of a variable, ...; "" if messages need not name it
    below: dict[str, "ConfigEntry"] | None = None  # the entries of a mapping
    written: str = ""  # the original text of a value without quotes, such as `1.50` for the number 1.5


def read_yaml(path: Path, name: str) -> dict[str, ConfigEntry]:
    """Return a file's top-level entries. Raises ConfigError, which calls the file `name`, if it is unreadable."""
    text = read_settings_text(path, name, "a YAML file", FILE_BYTES_MAX)
    if text is None:
        raise ConfigError(f"{name}: this file does not exist; use the path of a YAML file")
    root = parse_yaml(text, name)
    if root is None or (root.below is None and root.value is None):
        return {}
    if root.below is None:
        raise ConfigError(f"{name} contains no settings; add sections such as `training:` with `steps: 1500` under it")
    return root.below


def parse_yaml(text: str, name: str) -> ConfigEntry | None:
    """Parse YAML text, or return None if it is empty. Raises ConfigError if it is invalid."""
    for number, line_text in enumerate(text.split("\n"), 1):
        if NO_BREAK_SPACE.match(line_text):
            raise ConfigError(f"{name}:{number}: this line has a no-break space; replace it with an ordinary one")
    try:
        root = yaml.compose(text, yaml.SafeLoader)
        _reject_aliases_and_tags(text)
        return None if root is None else _to_entry(root, name)
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        line = "" if mark is None else f":{mark.line + 1}"
        reason = " ".join(text for text in (error.context, error.problem) if text)
        raise ConfigError(f"{name}{line}: invalid YAML: {reason}") from None
    except yaml.YAMLError as error:
        raise ConfigError(f"{name}: invalid YAML: {' '.join(str(error).split())}") from None
    except RecursionError:
        raise ConfigError(f"{name}: invalid YAML: nested too deeply") from None


def read_settings_text(path: Path, name: str, kind: str, bytes_max: int) -> str | None:
    """The text of a settings file; None if it does not exist. `name` and `kind` describe it in a ConfigError."""
    try:
        if path.exists() and not path.is_file():
            raise ConfigError(f"{name}: not a file; use the path of {kind}")
        with path.open("rb") as file:
            content = file.read(bytes_max + 1)
    except FileNotFoundError:
        return None
    except (OSError, ValueError) as error:
        reason = (error.strerror if isinstance(error, OSError) else None) or str(error)
        raise ConfigError(f"{name}: cannot be read ({reason}); make it readable by this user") from None
    if len(content) > bytes_max:
        raise ConfigError(f"{name}: larger than {bytes_max >> 10} KiB, which is too large for a settings file")
    try:
        return decode_text(content, name)
    except ValueError as error:
        raise ConfigError(str(error)) from None


def _reject_aliases_and_tags(text: str) -> None:
    for token in yaml.scan(text, yaml.SafeLoader):
        if isinstance(token, yaml.AliasToken | yaml.TagToken):
            assert isinstance(token.start_mark, yaml.Mark)
            problem = "aliases and tags are not supported; use the value itself"
            raise yaml.MarkedYAMLError(problem=problem, problem_mark=token.start_mark)


def _to_entry(node: yaml.Node, name: str) -> ConfigEntry:
    source = f"{name}:{node.start_mark.line + 1}"
    if isinstance(node, yaml.MappingNode):
        children = _read_mapping(node, name)
        return ConfigEntry({key: entry.value for key, entry in children.items()}, source, children)
    if isinstance(node, yaml.SequenceNode):
        return ConfigEntry(tuple(_to_entry(item, name).value for item in node.value), source)
    assert isinstance(node, yaml.ScalarNode)
    if node.style:  # in quotes, or a block
        return ConfigEntry(node.value, source)
    return ConfigEntry(_read_unquoted_scalar(node), source, written=node.value)


def _read_mapping(node: yaml.MappingNode, name: str) -> dict[str, ConfigEntry]:
    children: dict[str, ConfigEntry] = {}
    for key_node, value_node in node.value:
        key = _to_entry(key_node, name)
        if not isinstance(key.value, str):
            raise ConfigError(f"{key.source}: invalid key; a key must be a name, such as `training`")
        if key.value in children:
            first = children[key.value].source
            raise ConfigError(
                f"{key.source}: {format_for_message(key.value)} appears twice, first in {first}; keep one of them"
            )
        children[key.value] = _to_entry(value_node, name)
    return children


def _read_unquoted_scalar(node: yaml.ScalarNode) -> Plain:
    text: str = node.value
    if node.tag == "tag:yaml.org,2002:null":
        return None
    if node.tag == "tag:yaml.org,2002:bool":
        return yaml.SafeLoader.bool_values[text.lower()]
    value: Plain = json.loads(text) if NUMBER.fullmatch(text) else text
    return value
