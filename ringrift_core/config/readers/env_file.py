"""Reads `node.conf`: a node's environment variables in a file, in the format of systemd's EnvironmentFile.

    # the machine in the cellar
    RINGRIFT_NODE_ID=gpu-node-1
    RINGRIFT_P2P_PORT="8770"

Lines are NAME=VALUE with names from the table in environment.py; a line that starts with `#` or `;` is a comment.
systemd and shells read the same file, so values that they would read differently from python-dotenv are refused.
Messages never quote a whole line, because it may hold a secret. compat/env_translation.py translates the names of the
original AI service.
"""

import io
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from difflib import get_close_matches
from pathlib import Path

from dotenv.parser import Binding, parse_stream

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
SEMICOLON_COMMENT = re.compile(r"^[ \t]*;", re.MULTILINE)
UNQUOTED_WITH_COMMENT = re.compile(r"""[^=]*=\s*[^\s"'].*\s#""")  # systemd takes the comment as part of the value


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

    lines = dict(_split_lines(content, name, errors))
    old_names = find_old_variable_names(line.key for line in lines.values() if line.key and line.value is not None)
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


def _split_lines(content: str, name: str, errors: list[str]) -> Iterator[tuple[str, Binding]]:
    """Yield the lines that are not comments, each after its FILE:LINE. An error is added for a malformed one."""
    for line in parse_stream(io.StringIO(SEMICOLON_COMMENT.sub("#", content))):
        text = line.original.string.lstrip()
        blank_lines = line.original.string.removesuffix(text).count("\n")
        source = f"{name}:{line.original.line + blank_lines}"
        if line.error or (line.key and ("\n" in text.rstrip() or text.rstrip().endswith("\\"))):
            errors.append(f"{source}: this line is malformed; use NAME=VALUE on one line, and check its quotes")
            return  # the next lines may be the rest of a secret, and must not be quoted as names
        if line.key:
            yield source, line


def _parse_lines(lines: Mapping[str, Binding], old_names: set[str], errors: list[str]) -> dict[str, Assignment]:
    """Parse assignments, and return those with a value by name. Ignored old variables are not validated."""
    assignments: dict[str, Assignment] = {}
    ignored = old_names - TRANSLATED
    for source, line in lines.items():
        if line.key in ignored:
            continue
        with env.catch_config_error(errors):
            name, text = _parse_assignment(line, source)
            # Old files may repeat a name, because the original service's scripts append lines. The last one applies.
            if name in assignments and not old_names:
                raise ConfigError(f"{source}: {name} is already set in {assignments[name].source}; keep one of them")
            assignments[name] = Assignment(text, source)
    return {name: assignment for name, assignment in assignments.items() if assignment.text}


def _parse_assignment(line: Binding, source: str) -> tuple[str, str]:
    name = line.key
    text = line.value
    if name is None or text is None:
        raise ConfigError(f"{source}: this line is not a setting; use NAME=VALUE, or put `#` before a comment")
    if name not in VARIABLES and name not in TRANSLATED:
        suggestions = get_close_matches(name.upper(), [*VARIABLES, *RENAMED], n=1, cutoff=env.SIMILARITY_MIN)
        advice = (
            f"; did you mean {suggestions[0]}?"
            if suggestions
            else "; docs/reference/configuration.md lists all variables"
        )
        raise ConfigError(f"{source}: unknown variable {env.format_for_message(name)}{advice}")

    if "\\" in line.original.string.partition(" #")[0] or "\\" in text:
        raise ConfigError(f"{source}: {name} contains a backslash; remove it, and use quotes instead")
    if name in TRANSLATED or VARIABLES[name].kind is not env.TEXT:
        text = env.clean_env_value(text)
    elif UNQUOTED_WITH_COMMENT.match(line.original.string):
        raise ConfigError(f"{source}: `#` may be part of {name}; put the value in quotes, or move the comment")
    if not text.isprintable():
        raise ConfigError(f"{source}: {name} contains a control character; use printable text only")
    return name, text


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
