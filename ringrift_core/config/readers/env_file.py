"""Reads `node.conf`: a node's environment variables in a file, in the format of systemd's EnvironmentFile.

    # the machine in the cellar
    RINGRIFT_NODE_ID=gpu-node-1
    RINGRIFT_P2P_PORT="8770"

Lines are NAME=VALUE with names from the table in environment.py; a line that starts with `#` or `;` is a comment. A
blank and `#` after a value also start a comment, except after a folder without quotes, whose name may contain them.
Quotes and backslashes work as in systemd; a value over several lines is refused. Messages never quote a whole line,
because it may hold a secret. compat/env_translation.py translates the names of the original AI service.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from difflib import get_close_matches
from pathlib import Path

from ringrift_core.config import environment as env
from ringrift_core.config.compat.env_translation import (
    RENAMED,
    TRANSLATED,
    find_old_variable_names,
    translate_variables,
)
from ringrift_core.config.compat.migration_report import MigrationReport
from ringrift_core.config.environment import VARIABLES, ConfigError
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.readers.strict_yaml import ConfigEntry, read_settings_text

NODE_CONF = Path("/etc/ringrift/node.conf")
FILE_BYTES_MAX = 1 << 16
BLANKS = " \t"
EXPORT = re.compile("^export[ \t]+")  # allowed before a name, as in files for a shell
COMMENT = re.compile("[ \t]+#")
DOUBLE_QUOTE_ESCAPES = '"\\`$'  # characters that a backslash escapes in double quotes; before others it is kept


class _MultilineError(ConfigError):
    """A value continues on the next line."""


@dataclass(frozen=True, slots=True)
class Assignment:
    """The value in one line, and where the line is."""

    text: str
    source: str  # "FILE:LINE"


@dataclass(frozen=True, slots=True)
class NodeConf:
    """The variables in a `node.conf`, and the settings that they override."""

    variables: Mapping[str, Assignment]  # by name, without empty values
    settings: Mapping[str, ConfigEntry]  # settings that they override, by dotted path
    migration: MigrationReport = field(default_factory=MigrationReport)

    def env_only_warnings(self, environment: Mapping[str, str]) -> list[str]:
        """Warn about variables in the file that only work in the environment, unless they have the same value there."""
        warnings = []
        for name, assignment in self.variables.items():
            if VARIABLES[name].setting is not None or environment.get(name) == assignment.text:
                continue
            if environment.get(name):
                problem = "is ignored, because the environment has another value; remove one of them"
            else:
                problem = (
                    "only takes effect as an environment variable; set it in the environment, or start the node with "
                    "EnvironmentFile="
                )
            warnings.append(f"{assignment.source}: {name} {problem}")
        return warnings

    def secrets_for(self, node: NodeSettings) -> dict[str, str]:
        """The secret variables, except tokens for which the node has a token file."""
        files = {"RINGRIFT_ADMIN_TOKEN": node.admin_token_file, "RINGRIFT_CLUSTER_AUTH_TOKEN": node.cluster_token_file}
        names = (name for name in env.SECRETS if name in self.variables and files.get(name) is None)
        return {name: self.variables[name].text for name in names}


EMPTY_CONF = NodeConf({}, {})


def read_node_conf(path: Path) -> NodeConf:
    """Read a file; ConfigError lists all invalid lines. Only the file at the standard path may be missing."""
    errors: list[str] = []
    conf = parse_node_conf(path, errors)
    env.raise_collected_errors(errors)
    return conf


def parse_node_conf(path: Path, errors: list[str]) -> NodeConf:
    """Parse a file's valid lines, and add the others to `errors`. Raises ConfigError if it cannot be read."""
    name = str(path) if str(path).isprintable() else repr(str(path))
    content = read_settings_text(path, name, "a file with lines such as RINGRIFT_NODE_ID=gpu-1", FILE_BYTES_MAX)
    if content is None and path != NODE_CONF:
        raise ConfigError(f"{name}: this file does not exist; use the path of an existing one, or create it")
    if content is None:
        return EMPTY_CONF

    numbered_lines = ((f"{name}:{number}", _strip_line(line)) for number, line in enumerate(content.split("\n"), 1))
    lines = {source: line for source, line in numbered_lines if line and line[0] not in "#;"}
    old_names = find_old_variable_names(_parse_variable_name(line) for line in lines.values() if "=" in line)
    assignments = _parse_lines(lines, set(old_names), errors)

    # Rename the variables of the original service. Our own names take precedence.
    translated, migration = translate_variables(
        {key: value.text for key, value in assignments.items()}, old_names, name
    )
    variables = {RENAMED[key]: Assignment(text, assignments[key].source) for key, text in translated.items()}
    variables |= {key: assignment for key, assignment in assignments.items() if key in VARIABLES}

    entries = []
    for variable, assignment in variables.items():
        with env.catch_config_error(errors):
            entries.append(_to_setting_entry(variable, assignment))
    return NodeConf(variables, dict(filter(None, entries)), migration)


def _parse_lines(lines: Mapping[str, str], old_names: set[str], errors: list[str]) -> dict[str, Assignment]:
    """Parse assignments, and return those with a value by name. Ignored old variables are not validated."""
    assignments: dict[str, Assignment] = {}
    ignored = old_names - TRANSLATED
    for source, line in lines.items():
        if (error := _find_multiline_error(line, source)) is not None:
            errors.append(error)
            break  # the next lines may be the rest of a secret, and must not be quoted as names
        if _parse_variable_name(line) in ignored:
            continue
        with env.catch_config_error(errors):
            name, text = _parse_assignment(line, source)
            # Old files may repeat a name, because the original service's scripts append lines. The last one applies.
            if name in assignments and not old_names:
                raise ConfigError(f"{source}: {name} is already set in {assignments[name].source}; keep one of them")
            assignments[name] = Assignment(text, source)
    return {name: assignment for name, assignment in assignments.items() if assignment.text}


def _find_multiline_error(line: str, source: str) -> str | None:
    try:
        _unquote_value(line.partition("=")[2].lstrip(BLANKS), source)
    except ConfigError as error:
        return str(error) if isinstance(error, _MultilineError) else None
    return None


def _parse_variable_name(line: str) -> str:
    return EXPORT.sub("", line.partition("=")[0]).strip(BLANKS)


def _parse_assignment(line: str, source: str) -> tuple[str, str]:
    name = _parse_variable_name(line)
    _, equals, raw_value = line.partition("=")
    if not equals:
        raise ConfigError(f"{source}: this line is not a setting; use NAME=VALUE, or put `#` before a comment")
    if name not in VARIABLES and name not in TRANSLATED:
        suggestions = get_close_matches(name.upper(), [*VARIABLES, *RENAMED], n=1, cutoff=env.SIMILARITY_MIN)
        advice = (
            f"; did you mean {suggestions[0]}?"
            if suggestions
            else "; docs/reference/configuration.md lists all variables"
        )
        raise ConfigError(f"{source}: unknown variable {env.format_for_message(name)}{advice}")

    text = _unquote_value(raw_value.lstrip(BLANKS), source)
    if name in TRANSLATED or VARIABLES[name].kind is not env.TEXT:
        text = env.clean_env_value(text)
    if not text.isprintable():
        raise ConfigError(f"{source}: {name} contains a control character; use printable text only")
    return name, text


def _strip_line(line: str) -> str:
    """A line without blanks at its ends, except one that a backslash escapes at the end."""
    stripped = line.strip(BLANKS)
    trailing_backslashes = len(stripped) - len(stripped.rstrip("\\"))
    escaped_blanks = trailing_backslashes % 2
    return line.lstrip(BLANKS)[: len(stripped) + escaped_blanks]


def _unquote_value(text: str, source: str) -> str:
    """A value without its quotes and escaping backslashes."""
    quote = text[:1]
    if quote not in {"'", '"'}:
        return _unescape(text, source)

    value = ""
    index = 1
    while index < len(text) and text[index] != quote:
        if quote == '"' and text[index] == "\\" and text[index + 1 : index + 2] in DOUBLE_QUOTE_ESCAPES:
            index += 1
        value += text[index : index + 1]
        index += 1

    if index >= len(text):
        raise _MultilineError(f"{source}: a quote is not closed; close it on the same line")
    if index != len(text) - 1 and not COMMENT.match(text, index + 1):
        raise ConfigError(
            f"{source}: there is text after the closing quote; remove it, or start it with ` #` to make it a comment"
        )
    return value


def _unescape(text: str, source: str) -> str:
    value = ""
    index = 0
    while index < len(text):
        if text[index] == "\\":
            index += 1
            if index == len(text):
                raise _MultilineError(f"{source}: the line ends with a backslash; put the value on one line")
        value += text[index]
        index += 1
    return value


def _to_setting_entry(name: str, assignment: Assignment) -> tuple[str, ConfigEntry] | None:
    """The path and entry of the setting that a variable overrides; None when it overrides none or is secret."""
    if VARIABLES[name].secret:
        return None
    try:
        value = env.read_variable(name, {name: assignment.text})
    except ConfigError as error:
        raise ConfigError(f"{assignment.source}: {error}") from None
    path = VARIABLES[name].setting
    return None if path is None or value is None else (path, ConfigEntry(value, f"{assignment.source} ({name})"))
