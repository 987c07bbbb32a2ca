"""Reads the machines that are reached over SSH from a file such as `config/distributed_hosts.yaml`.

The `distributed_hosts.yaml` and `remote_hosts.yaml` of the original AI service are read too. An unknown name gets
a warning. It is an error if it may be a typo, a machine that is not indented, or the only address of a machine.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

from pydantic import Field, ValidationError

from ringrift_core.config.compat.migration_report import OLD_NAMES_MIN, MigrationReport, is_typo
from ringrift_core.config.compat.retired_sections import RETIRED_SECTIONS
from ringrift_core.config.environment import ConfigError, catch_config_error, format_for_message, raise_collected_errors
from ringrift_core.config.input_coercion import coerce_fields, coerce_value
from ringrift_core.config.node_section import NODE_NAME
from ringrift_core.config.readers.strict_yaml import ConfigEntry, Plain, read_yaml
from ringrift_core.config.section_base import SettingsSection

HOSTS = "hosts"
GROUPS = (HOSTS, "standard_hosts", "vast_hosts")
READY = "ready"
RENAMED = {"tailscale_ip": "address", "host": "ssh_host", "port": "ssh_port", "user": "ssh_user"}
# These fields mark a file of the original service, in which the status `active` means ready.
ORIGINAL_FIELDS = frozenset({*RENAMED, "role"})
ADDRESS_FIELDS = frozenset({"ssh_host", "host", "tailscale_ip"})
# Boolean fields, each with the value that disables a machine.
OFF_SWITCHES = {"enabled": False, "active": False, "p2p_enabled": False, "disabled": True}
DISABLED = "disabled"
OFF_STATUSES = frozenset({DISABLED, "archived", "offline", "proxy_only", "retired", "stopped", "terminated"})
COMMENT_FIELDS = frozenset({"comment", "description", "note", "notes"})
OLD_FIELDS = ORIGINAL_FIELDS | {
    "cpus", "gpu", "gpu_vram_gb", "memory_gb", "ringrift_path", "selfplay_enabled", "training_enabled", "venv_activate",
}  # fmt: skip


class SshHost(SettingsSection):
    """A machine; its name is that of its node."""

    name: str
    ssh_host: Annotated[str, Field(min_length=1, pattern="^[^-\\s][^\\s]*$")]  # an address, or a name in ~/.ssh/config
    ssh_port: Annotated[int, Field(ge=1, le=65535)] | None = None
    ssh_user: str | None = None
    ssh_key: str | None = None  # the file of a private key
    address: str | None = None  # where the other nodes reach the machine, if not at `ssh_host`
    status: str = READY  # a machine with any other status is left out

    @property
    def peer_address(self) -> str:
        """The address for other nodes."""
        return self.address or self.ssh_host

    @property
    def key_file(self) -> str | None:
        """The path of the private key."""
        return None if self.ssh_key is None else str(Path(self.ssh_key).expanduser())


FIELDS = tuple(name for name in SshHost.model_fields if name != "name")  # the fields that a file may have


@dataclass(frozen=True, slots=True)
class HostsFile:
    """A parsed hosts file: the enabled machines in file order, and the entries that were skipped or translated."""

    hosts: tuple[SshHost, ...]
    fields_by_host: dict[str, dict[str, Plain]]  # the translated fields of all machines, including unused ones
    migration: MigrationReport

    @property
    def skipped(self) -> dict[str, str]:
        """The status of each machine that is not in use."""
        in_use = {host.name for host in self.hosts}
        return {name: str(fields["status"]) for name, fields in self.fields_by_host.items() if name not in in_use}


def read_hosts(path: Path) -> HostsFile:
    """Read the machines; ConfigError lists all mistakes with their lines. Unused machines may lack valid values."""
    sections = read_yaml(path, str(path))
    machines = [host for group, entry in sections.items() if group in GROUPS for host in (entry.below or {}).items()]
    if not machines:
        raise ConfigError(
            f"{path}: no machines are listed; add `hosts:` with a line `NAME: {{ssh_host: ADDRESS}}` under it for "
            "each machine"
        )

    mapped = {group: HOSTS for group in sections if group in GROUPS and group != HOSTS}
    is_original = bool(mapped) or any(ORIGINAL_FIELDS.intersection(entry.below or ()) for _, entry in machines)
    ignored = [name for name in sections if name not in GROUPS]
    errors = list(_find_structure_errors(sections, machines))

    # Translate every machine's fields, but validate only the machines that are ready.
    hosts = []
    advice = []
    fields_by_host: dict[str, dict[str, Plain]] = {}
    for name, entry in machines:
        if name in fields_by_host:
            errors.append(f"{entry.source}: {format_for_message(name)} is listed twice; keep one of them")
        entries = entry.below or {}
        fields, migration = _translate_old_fields(entries, is_original=is_original)
        mapped |= migration.mapped
        ignored += [f"{HOSTS}.*.{key}" for key in migration.ignored]
        with catch_config_error(errors):
            status = _read_status(name, entries | fields)
            if status == READY:
                _reject_empty_fields(name, entries)
                hosts.append(_validate_host(name, entry.source, fields))
            else:
                fields["status"] = ConfigEntry(status, entry.source)
            if status not in {READY, *OFF_STATUSES}:
                advice.append(
                    f"{format_for_message(name)} has the unknown status {format_for_message(status)}, and is skipped"
                )
        fields_by_host[name] = {key: field.value for key, field in fields.items()}

    raise_collected_errors(errors)
    if not hosts:
        raise ConfigError(
            f"{path}: no machine has the `status` {READY} and is enabled; change that for those you want to use"
        )
    migration = MigrationReport(str(path), mapped, tuple(dict.fromkeys(ignored)), tuple(advice))
    return HostsFile(tuple(hosts), fields_by_host, migration)


def _find_structure_errors(sections: dict[str, ConfigEntry], machines: list[tuple[str, ConfigEntry]]) -> Iterator[str]:
    """Yield an error for each unknown name that may be a mistake, and for each value in place of a mapping."""
    field_names = {key for _, entry in machines for key in entry.below or ()}
    old_sections = sections.keys() & {*RETIRED_SECTIONS, *GROUPS} - {HOSTS}
    is_original_file = len(old_sections | (OLD_FIELDS & field_names)) >= OLD_NAMES_MIN
    effective_fields = (*FIELDS, *OFF_SWITCHES)
    known_fields = {*effective_fields, *OLD_FIELDS, *COMMENT_FIELDS}
    for name, entry in sections.items():
        if name in GROUPS or name in old_sections:
            continue
        may_be_machine = entry.value in (None, {}) or not known_fields.isdisjoint(entry.below or ())
        if is_typo(name, GROUPS) or (may_be_machine and not is_original_file):
            yield f"{entry.source}: unknown section {format_for_message(name)}; indent each machine under `hosts:`"

    groups = [(name, entry) for name, entry in sections.items() if name in GROUPS]
    for name, entry in (*groups, *machines):
        if entry.below is None and entry.value not in (None, ()):
            yield (
                f"{entry.source}: {format_for_message(name)} has a value in place of fields; "
                "write each machine as `NAME: {ssh_host: ADDRESS}`"
            )

    for _, entry in machines:
        fields = entry.below or {}
        may_be_address = ADDRESS_FIELDS.isdisjoint(fields) and not is_original_file
        for key, field in fields.items():
            if key not in known_fields and (may_be_address or is_typo(key, (*effective_fields, "tailscale_ip"))):
                yield f"{field.source}: unknown field {format_for_message(key)}; use {', '.join(FIELDS)} or enabled"


def _read_status(name: str, entries: dict[str, ConfigEntry]) -> str:
    """The status of a machine in lower case; DISABLED if it is ready but switched off. ConfigError if it is unclear."""
    is_off = False
    for key, off_value in OFF_SWITCHES.items():
        if key in entries:
            value = coerce_value(entries[key].value, {"type": "boolean"})
            if not isinstance(value, bool):
                raise ConfigError(f"{entries[key].source}: {HOSTS}.{name}.{key}: use true or false")
            is_off |= value == off_value

    entry = entries.get("status")
    if entry is not None and entry.value is None and not entry.written:  # unlike `null`, it may have been forgotten
        raise ConfigError(f"{entry.source}: {HOSTS}.{name}.status is empty; use {READY} or offline")
    if entry is not None and entry.value is not None:
        if entry.value is False:  # `status: off`
            return DISABLED
        status = str(entry.value).strip().lower()
        if status != READY:
            if not isinstance(entry.value, str) or is_typo(status, [READY]):
                text = format_for_message(entry.written or entry.value)
                raise ConfigError(f"{entry.source}: {HOSTS}.{name}.status is {text}; use {READY} or offline")
            return status
    return DISABLED if is_off else READY


def _reject_empty_fields(name: str, entries: dict[str, ConfigEntry]) -> None:
    """Refuse a forgotten value, whose default would apply unnoticed. An explicit `null` selects the default."""
    for key, entry in entries.items():
        if key in FIELDS and entry.value is None and not entry.written:
            raise ConfigError(f"{entry.source}: {HOSTS}.{name}.{key} is empty; add a value, or remove the field")


def _translate_old_fields(
    entries: dict[str, ConfigEntry], *, is_original: bool
) -> tuple[dict[str, ConfigEntry], MigrationReport]:
    """Translate one machine's fields to our names, which take precedence over those of the original service."""
    entries = {key: entry for key, entry in entries.items() if entry.value is not None and key not in OFF_SWITCHES}
    fields = {key: entry for key, entry in entries.items() if key in FIELDS}
    mapped = {old: new for old, new in RENAMED.items() if old in entries and entries[old].value and new not in fields}
    fields |= {new: entries[old] for old, new in mapped.items()}

    host = fields.get("ssh_host")
    status = fields.get("status")
    if (host is None or not host.value) and "tailscale_ip" in mapped:
        fields["ssh_host"] = fields["address"]
    elif host is not None and isinstance(host.value, str) and "@" in host.value:
        user, _, address = host.value.rpartition("@")
        fields |= {"ssh_host": ConfigEntry(address, host.source), "ssh_user": ConfigEntry(user, host.source)}
        mapped["USER@ in ssh_host"] = "ssh_user"
    if is_original and status is not None and str(status.value).lower() == "active":
        fields["status"] = ConfigEntry(READY, status.source)
        mapped["status active"] = READY

    ignored = (key for key, entry in entries.items() if key not in fields | mapped and entry.value != "")
    return fields, MigrationReport(mapped=mapped, ignored=tuple(ignored))


def _validate_host(name: str, source: str, fields: dict[str, ConfigEntry]) -> SshHost:
    if not re.fullmatch(NODE_NAME, name):
        raise ConfigError(
            f"{source}: {format_for_message(name)} is not a valid node name; use letters, digits, . _ and -"
        )
    values = {"name": name, "ssh_host": name} | {key: field.value for key, field in fields.items()}
    try:
        return SshHost.model_validate(coerce_fields(values, SshHost))
    except ValidationError as error:
        messages = {str(detail["loc"][0]): detail["msg"] for detail in error.errors()}
        lines = (f"{fields[key].source}: {HOSTS}.{name}.{key}: {message}" for key, message in messages.items())
        raise ConfigError("\n".join(lines)) from None
