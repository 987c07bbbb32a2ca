"""Writes a copy of a settings file, a hosts file or a `node.conf` in the current format.

The copy is built from what the loaders read, so it has the same effect as its source.
"""

import os
import re
from collections.abc import Mapping
from pathlib import Path

import yaml

from ringrift_core.config.compat.migration_report import MigrationReport, printable_name
from ringrift_core.config.compat.retired_sections import RETIRED_SECTIONS
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.loading import load_settings, nest_entries, read_settings_file
from ringrift_core.config.readers.env_file import read_node_conf
from ringrift_core.config.readers.hosts_file import GROUPS, HOSTS, read_hosts
from ringrift_core.config.readers.strict_yaml import FILE_BYTES_MAX, NUMBER, read_settings_text, read_yaml

ASSIGNMENT = re.compile(r"\s*(export\s+)?\w+\s*=")
PLAIN_VALUE = re.compile(r"[\w.,:/@+-]+")  # values that need no quotes, for either systemd or a shell


class _SettingsDumper(yaml.SafeDumper):
    """Writes what strict_yaml.py reads: no aliases, and quotes around text such as `1e3`."""

    def ignore_aliases(self, data: object) -> bool:  # noqa: ARG002 - true for all data
        return True


_SettingsDumper.add_implicit_resolver("tag:yaml.org,2002:float", re.compile(f"{NUMBER.pattern}$"), None)


def convert_file(source: Path, target: Path, environment: Mapping[str, str]) -> MigrationReport:
    """Write `target`, readable only by its owner because it may hold secrets.

    ConfigError if the source is invalid or the target exists; OSError if the target cannot be written.
    """
    text, migration = _render_converted_file(source, environment)
    if migration.ignored:
        text += "\n# Left out, because these have no effect:\n"
    for name in migration.ignored:
        advice = f": {RETIRED_SECTIONS[name]}" if name in RETIRED_SECTIONS else ""
        text += f"#   {printable_name(name)}{advice}\n"

    try:
        descriptor = os.open(target, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except FileExistsError:
        raise ConfigError(f"{target} already exists; choose another name with --output") from None
    try:
        with os.fdopen(descriptor, "w", encoding="utf-8") as file:
            file.write(text)
    except OSError:
        target.unlink()  # a truncated file may still load
        raise
    return migration


def _render_converted_file(source: Path, environment: Mapping[str, str]) -> tuple[str, MigrationReport]:
    """Detect whether a file is a `node.conf`, a hosts file or a settings file, and return its converted text."""
    lines = (read_settings_text(source, str(source), "a settings file", FILE_BYTES_MAX) or "").splitlines()
    first_line = next((line for line in lines if line.strip()[:1] not in {"", "#", ";"}), "")
    if source.suffix == ".conf" or ASSIGNMENT.match(first_line):
        conf = read_node_conf(source)
        assignments = (f"{name}={_quote_env_value(value.text)}\n" for name, value in conf.variables.items())
        return "".join(assignments), conf.migration

    sections = read_yaml(source, str(source))
    is_hosts_file = any(group in sections for group in GROUPS)
    if is_hosts_file:
        hosts = read_hosts(source)
        return _dump_yaml({HOSTS: hosts.fields_by_host}), hosts.migration

    load_settings(source, environment={})  # reports invalid names and values
    entries, migration = read_settings_file(source, environment, [])
    return _dump_yaml(nest_entries(entries)), migration


def _dump_yaml(tree: Mapping[str, object]) -> str:
    return yaml.dump(tree, Dumper=_SettingsDumper, sort_keys=False, allow_unicode=True) if tree else ""


def _quote_env_value(text: str) -> str:
    if PLAIN_VALUE.fullmatch(text):
        return text
    return f'"{text}"' if "'" in text else f"'{text}'"
