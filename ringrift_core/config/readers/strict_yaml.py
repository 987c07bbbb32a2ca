"""Reads YAML files into entries with their line numbers; every mistake in a file is a ConfigError with its line.

Only plain data is read: mappings, lists, strings, numbers, true, false and null. Aliases, duplicate keys and tags of
other types are refused, and an anchor has no effect. Size and depth are limited.

Numbers are decimal, unlike in YAML 1.1: `1e-3` is one, while `050`, `0x10` and `1:30` are strings, as is a date. They
may be names, so they are converted only where a number is expected (yaml_coercion.py). A tab is accepted in place of a
space, except in the indent of a block.
"""

import re
from dataclasses import dataclass
from pathlib import Path

import yaml

from ringrift_core.config.environment import ConfigError, format_for_message
from ringrift_core.config.input_coercion import HEX_OR_BINARY
from ringrift_core.config.readers.text_decoding import decode_text

FILE_BYTES_MAX = 1 << 18
DEPTH_MAX = 16  # nesting of mappings and lists
NUMBER_CHARS_MAX = 100  # longer ones take long to parse and have no use
NUMBER_PATTERNS = {  # by tag; the first match applies
    "tag:yaml.org,2002:int": re.compile(r"[-+]?(0|[1-9][0-9_]*)$"),
    "tag:yaml.org,2002:float": re.compile(
        r"""[-+]?( ([0-9][0-9_]*\.[0-9_]* | \.[0-9][0-9_]*) ([eE][-+]?[0-9]+)?
                 | [0-9]+[eE][-+]?[0-9]+
                 | \.(inf|Inf|INF|nan|NaN|NAN) )$""",
        re.VERBOSE,
    ),
}
ADVICE = {  # keyed by a fragment of PyYAML's error message
    r"character '\t'": "indent with spaces, not tabs",
    "character '`'": "remove the line with ```, which is not part of the settings",
    "escape sequence": "put the value in single quotes, where a backslash is an ordinary character",
}

Plain = bool | int | float | str | tuple["Plain", ...] | dict[str, "Plain"] | None


@dataclass(frozen=True, slots=True)
class ConfigEntry:
    """A value and its source."""

    value: Plain
    source: str  # "FILE:LINE", the name of a variable, ...
    below: dict[str, "ConfigEntry"] | None = None  # the entries of a mapping
    written: str = ""  # the original text of a value without quotes, such as `1.50` for the number 1.5


class RestrictedYamlLoader(yaml.SafeLoader):
    """A SafeLoader that refuses aliases and deep nesting before it reads them."""

    depth = 0

    def compose_node(self, parent: yaml.Node | None, index: yaml.Node | int | None) -> yaml.Node:
        """Check the depth and refuse aliases; yaml calls this for every node."""
        if self.check_event(yaml.AliasEvent):
            raise self._error_at_next_event("aliases are not supported; use the value itself")
        self.depth += 1
        if self.depth > DEPTH_MAX:
            raise self._error_at_next_event("nested too deeply")
        node = super().compose_node(parent, index)
        self.depth -= 1
        return node

    def scan_to_next_token(self) -> None:
        """Skip tabs between values, which PyYAML rejects. PyYAML calls this before every token."""
        super().scan_to_next_token()
        while self.peek() == "\t":
            length = 1
            while self.peek(length) in {" ", "\t"}:
                length += 1
            is_indent = self.allow_simple_key and not self.flow_level and self.peek(length) not in {"\0", "\n", "#"}
            if is_indent:
                return
            self.forward(length)
            super().scan_to_next_token()

    def _error_at_next_event(self, text: str) -> yaml.MarkedYAMLError:
        mark: yaml.Mark = self.peek_event().start_mark  # type: ignore[no-untyped-call]
        return yaml.MarkedYAMLError(None, None, text, mark)


# Replace the number formats of YAML 1.1 with decimal ones.
RestrictedYamlLoader.yaml_implicit_resolvers = {
    first: [(tag, pattern) for tag, pattern in resolvers if tag not in NUMBER_PATTERNS]
    for first, resolvers in yaml.SafeLoader.yaml_implicit_resolvers.items()
}
for _tag, _pattern in NUMBER_PATTERNS.items():
    RestrictedYamlLoader.add_implicit_resolver(_tag, _pattern, list("-+.0123456789"))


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
    loader = None
    try:
        loader = RestrictedYamlLoader(text)
        root = loader.get_single_node()
        return None if root is None else _YamlNodeConverter(loader, name).to_entry(root)
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        line = "" if mark is None else f":{mark.line + 1}"
        reason = " ".join(text for text in (error.context, error.problem) if text)
        advice = next((f"; {advice}" for fragment, advice in ADVICE.items() if fragment in reason), "")
        raise ConfigError(f"{name}{line}: invalid YAML: {reason}{advice}") from None
    except yaml.YAMLError as error:
        raise ConfigError(f"{name}: invalid YAML: {' '.join(str(error).split())}") from None
    finally:
        if loader is not None:
            loader.dispose()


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


class _YamlNodeConverter:
    def __init__(self, loader: RestrictedYamlLoader, name: str) -> None:
        self._loader = loader
        self._name = name

    def to_entry(self, node: yaml.Node) -> ConfigEntry:
        source = self._file_and_line(node)
        if isinstance(node, yaml.MappingNode):
            children = self._read_mapping(node)
            return ConfigEntry({key: entry.value for key, entry in children.items()}, source, children)
        if isinstance(node, yaml.SequenceNode):
            self._reject_custom_tag(node, "seq")
            return ConfigEntry(tuple(self.to_entry(item).value for item in node.value), source)
        is_bare = isinstance(node, yaml.ScalarNode) and not node.style
        return ConfigEntry(self._read_scalar(node), source, written=str(node.value) if is_bare else "")

    def _read_mapping(self, node: yaml.MappingNode) -> dict[str, ConfigEntry]:
        self._reject_custom_tag(node, "map")
        children: dict[str, ConfigEntry] = {}
        for key_node, value_node in node.value:
            key = self._read_scalar(key_node) if isinstance(key_node, yaml.ScalarNode) else None
            source = self._file_and_line(key_node)
            if not isinstance(key, str):
                raise ConfigError(f"{source}: invalid key; a key must be a name, such as `training`")
            if key in children:
                first = children[key].source
                raise ConfigError(
                    f"{source}: {format_for_message(key)} appears twice, first in {first}; keep one of them"
                )
            children[key] = self.to_entry(value_node)
        return children

    def _read_scalar(self, node: yaml.Node) -> bool | int | float | str | None:
        tag = node.tag.removeprefix("tag:yaml.org,2002:")
        if tag in {"str", "timestamp"}:
            return str(node.value)
        subject = f"{self._file_and_line(node)}: {format_for_message(node.value)}"
        if tag not in {"null", "bool", "int", "float"}:
            raise ConfigError(f"{subject} is not a plain value; remove its YAML tag (such as !!binary)")

        # `!!int 010` is not clear.
        is_clear = any(pattern.fullmatch(node.value) for pattern in (*NUMBER_PATTERNS.values(), HEX_OR_BINARY))
        if len(node.value) <= NUMBER_CHARS_MAX and (is_clear or node.tag not in NUMBER_PATTERNS):
            try:
                value = self._loader.construct_object(node)
            except ValueError, LookupError:  # errors that yaml does not catch when a tag does not fit its value
                pass
            else:
                assert value is None or isinstance(value, bool | int | float)
                return value
        raise ConfigError(f"{subject} cannot be read as a value of type {tag}")

    def _reject_custom_tag(self, node: yaml.Node, kind: str) -> None:
        if node.tag != f"tag:yaml.org,2002:{kind}":
            raise ConfigError(
                f"{self._file_and_line(node)}: {format_for_message(node.tag)} is not supported; remove the tag"
            )

    def _file_and_line(self, node: yaml.Node) -> str:
        return f"{self._name}:{node.start_mark.line + 1}"
