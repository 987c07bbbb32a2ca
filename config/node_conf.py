"""Reads `node.conf`: a node's environment variables in a file, in the format of systemd's EnvironmentFile.

    # the machine in the cellar
    RINGRIFT_NODE_ID=gpu-node-1
    RINGRIFT_P2P_PORT="8770"

Lines are NAME=VALUE with names from the table in environment.py; a line that starts with `#` or `;` is a comment. A
blank and `#` after a value also start a comment, except after a folder without quotes, whose name may contain them.
Quotes and backslashes work as in systemd; a value over several lines is refused. Messages never quote a whole line,
because it may hold a secret.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from difflib import get_close_matches
from pathlib import Path

from config.environment import SIMILAR, TEXT, VARIABLES, ConfigError, for_message, value_of, without_decoration
from config.yaml_file import Entry, settings_text

NODE_CONF = Path("/etc/ringrift/node.conf")
FILE_BYTES_MAX = 1 << 16
BLANKS = " \t"
EXPORT = re.compile("^export[ \t]+")  # allowed before a name, as in files for a shell
COMMENT = re.compile("[ \t]+#")
KEPT_BY_DOUBLE_QUOTES = '"\\`$'  # characters that a backslash escapes in double quotes; before others it is kept


@dataclass(frozen=True, slots=True)
class Assignment:
    """The value in one line, and where the line is."""

    text: str
    source: str  # "FILE:LINE"


@dataclass(frozen=True, slots=True)
class NodeConf:
    """The content of a file."""

    variables: Mapping[str, Assignment]  # by name, without empty values
    settings: Mapping[str, Entry]  # settings that they override, by dotted path

    def remarks_beside(self, environment: Mapping[str, str]) -> list[str]:
        """Warnings about variables that have no effect in this file, because they are read from the environment only.

        Those with the same value in the environment are left out.
        """
        return [
            f"{it.source}: {name} only takes effect as an environment variable; set it in the environment, or "
            "start the node with EnvironmentFile="
            for name, it in self.variables.items()
            if VARIABLES[name].setting is None and environment.get(name) != it.text
        ]


NOTHING = NodeConf({}, {})


def read_node_conf(path: Path) -> NodeConf:
    """Read a file; ConfigError, with the line, when something in it is invalid.

    Only the file at the standard path, NODE_CONF, may be missing.
    """
    name = str(path) if str(path).isprintable() else repr(str(path))
    content = settings_text(path, name, "a file with lines such as RINGRIFT_NODE_ID=gpu-1", FILE_BYTES_MAX)
    if content is None and path != NODE_CONF:
        raise ConfigError(f"{name}: this file does not exist; use the path of an existing one, or create it")
    if content is None:
        return NOTHING
    assignments: dict[str, Assignment] = {}
    for number, line in enumerate(content.split("\n"), 1):
        source = f"{name}:{number}"
        if (pair := _pair(line, source)) is None:
            continue
        variable, text = pair
        if variable in assignments:
            raise ConfigError(
                f"{source}: {variable} is already set in {assignments[variable].source}; keep one of them"
            )
        assignments[variable] = Assignment(text, source)
    set_ones = {variable: it for variable, it in assignments.items() if it.text}
    entries = [_entry(variable, it) for variable, it in set_ones.items()]
    return NodeConf(set_ones, dict(it for it in entries if it is not None))


def _pair(line: str, source: str) -> tuple[str, str] | None:
    """The variable and the value in a line; None for a comment or an empty line."""
    stripped = _stripped(line)
    if not stripped or stripped[0] in "#;":
        return None
    before, equals, after = stripped.partition("=")
    name = EXPORT.sub("", before).strip(BLANKS)
    if not equals:
        raise ConfigError(f"{source}: this line is not a setting; use NAME=VALUE, or put `#` before a comment")
    if name not in VARIABLES:
        near = get_close_matches(name.upper(), VARIABLES, 1, SIMILAR)
        advice = f"; did you mean {near[0]}?" if near else "; docs/reference/configuration.md lists all variables"
        raise ConfigError(f"{source}: unknown variable {for_message(name)}{advice}")
    text = _value(after.lstrip(BLANKS), source)
    if VARIABLES[name].kind is not TEXT:
        text = without_decoration(text)
    if not text.isprintable():
        raise ConfigError(f"{source}: {name} contains a control character; use printable text only")
    return name, text


def _stripped(line: str) -> str:
    """A line without blanks at its ends, except one that a backslash escapes at the end."""
    stripped = line.strip(BLANKS)
    escaped = (len(stripped) - len(stripped.rstrip("\\"))) % 2
    return line.lstrip(BLANKS)[: len(stripped) + escaped]


def _value(text: str, source: str) -> str:
    """A value without its quotes and escaping backslashes."""
    quote = text[:1]
    if quote not in {"'", '"'}:
        return _unescaped(text, source)
    value, at = "", 1
    while at < len(text) and text[at] != quote:
        if quote == '"' and text[at] == "\\" and text[at + 1 : at + 2] in KEPT_BY_DOUBLE_QUOTES:
            at += 1
        value += text[at : at + 1]
        at += 1
    if at >= len(text):
        raise ConfigError(f"{source}: a quote is not closed; close it on the same line")
    if at != len(text) - 1 and not COMMENT.match(text, at + 1):
        raise ConfigError(
            f"{source}: there is text after the closing quote; remove it, or start it with ` #` to make it a comment"
        )
    return value


def _unescaped(text: str, source: str) -> str:
    value, at = "", 0
    while at < len(text):
        if text[at] == "\\":
            at += 1
            if at == len(text):
                raise ConfigError(f"{source}: the line ends with a backslash; put the value on one line")
        value += text[at]
        at += 1
    return value


def _entry(name: str, assignment: Assignment) -> tuple[str, Entry] | None:
    """The path and entry of the setting that a variable overrides; None when it overrides none or is secret."""
    if VARIABLES[name].secret:
        return None
    try:
        value = value_of(name, {name: assignment.text})
    except ConfigError as error:
        raise ConfigError(f"{assignment.source}: {error}") from None
    path = VARIABLES[name].setting
    return None if path is None or value is None else (path, Entry(value, f"{assignment.source} ({name})"))
