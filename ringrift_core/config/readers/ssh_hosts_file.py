"""Reads the machines that are reached over SSH from a file such as `config/distributed_hosts.yaml`.

The `distributed_hosts.yaml` and `remote_hosts.yaml` of the original AI service are read too.
"""

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

from pydantic import Field, ValidationError

from ringrift_core.config.compat.migration_report import MigrationReport
from ringrift_core.config.environment import ConfigError, catch_config_error, format_for_message, raise_collected_errors
from ringrift_core.config.input_coercion import coerce_fields
from ringrift_core.config.node_section import NODE_NAME
from ringrift_core.config.readers.strict_yaml import ConfigEntry, Plain, read_yaml
from ringrift_core.config.section_base import SettingsSection

HOSTS = "hosts"
GROUPS = (HOSTS, "standard_hosts", "vast_hosts")
READY = "ready"
RENAMED = {"tailscale_ip": "address", "host": "ssh_host", "port": "ssh_port", "user": "ssh_user"}
ORIGINAL_FIELDS = frozenset({*RENAMED, "role"})  # mark a file of the original service, whose `active` means ready


class SshHost(SettingsSection):
    """A machine; its name is that of its node."""

    name: str
    ssh_host: Annotated[str, Field(min_length=1, pattern="^[^-\\s][^\\s]*$")]  # an address, or a name in ~/.ssh/config
    ssh_port: Annotated[int, Field(ge=1, le=65535)] | None = None
    ssh_user: str | None = None
    ssh_key: str | None = None  # the file of a private key
    address: str | None = None  # at which the other nodes reach it, if that is not `ssh_host`
    status: str = READY  # a machine with any other one is left out

    @property
    def peer_address(self) -> str:
        """The address for other nodes."""
        return self.address or self.ssh_host

    @property
    def key_file(self) -> str | None:
        """The path of the private key."""
        return None if self.ssh_key is None else str(Path(self.ssh_key).expanduser())


@dataclass(frozen=True, slots=True)
class HostsFile:
    """The machines in use, in the order of the file, and what else the file says."""

    hosts: tuple[SshHost, ...]
    ignored_entries: tuple[str, ...]  # FILE:LINE and name of entries that have no effect
    fields_by_host: dict[str, dict[str, Plain]]  # under our names, also of machines that are not in use
    migration: MigrationReport


def read_hosts(path: Path) -> HostsFile:
    """Read the machines; ConfigError lists all mistakes in those that are in use, with their lines."""
    top = read_yaml(path, str(path))
    listed = [host for group, entry in top.items() if group in GROUPS for host in (entry.below or {}).items()]
    if not listed:
        raise ConfigError(
            f"{path}: no machines are listed; add `hosts:` with a line `NAME: {{ssh_host: ADDRESS}}` under it for "
            "each machine"
        )
    mapped = {group: HOSTS for group in top if group in GROUPS and group != HOSTS}
    is_original = bool(mapped) or any(ORIGINAL_FIELDS.intersection(entry.below or ()) for _, entry in listed)
    ignored = [name for name in top if name not in GROUPS]
    unread = [f"{top[name].source}: {format_for_message(name)}" for name in ignored]
    hosts, errors, fields_by_host = [], [], dict[str, dict[str, Plain]]()
    for name, entry in listed:
        if name in fields_by_host:
            errors.append(f"{entry.source}: {format_for_message(name)} is listed twice; keep one of them")
        entries = entry.below or {}
        fields, migration = _translate_old_fields(entries, is_original=is_original)
        mapped |= migration.mapped
        ignored += [f"{HOSTS}.*.{key}" for key in migration.ignored]
        unread += [f"{entries[key].source}: {format_for_message(f'{HOSTS}.{name}.{key}')}" for key in migration.ignored]
        fields_by_host[name] = {key: field.value for key, field in fields.items()}
        status = fields_by_host[name].get("status", READY)
        if not isinstance(status, str) or status.lower() == READY:
            with catch_config_error(errors):
                hosts.append(_validate_host(name, entry.source, fields))
    raise_collected_errors(errors)
    if not hosts:
        raise ConfigError(
            f"{path}: no machine has the `status` {READY}; set that status on each machine that you want to use"
        )
    migration = MigrationReport(str(path), mapped, tuple(dict.fromkeys(ignored)))
    return HostsFile(tuple(hosts), tuple(unread), fields_by_host, migration)


def _translate_old_fields(
    entries: dict[str, ConfigEntry], *, is_original: bool
) -> tuple[dict[str, ConfigEntry], MigrationReport]:
    """The fields of one machine under our names, which take precedence over those of the original service."""
    entries = {key: entry for key, entry in entries.items() if entry.value is not None}
    fields = {key: entry for key, entry in entries.items() if key in SshHost.model_fields and key != "name"}
    mapped = {old: new for old, new in RENAMED.items() if old in entries and entries[old].value and new not in fields}
    fields |= {new: entries[old] for old, new in mapped.items()}
    host, status = fields.get("ssh_host"), fields.get("status")
    if (host is None or not host.value) and "tailscale_ip" in mapped:
        fields["ssh_host"] = fields["address"]
    elif host is not None and isinstance(host.value, str) and "@" in host.value:
        user, _, address = host.value.rpartition("@")
        fields |= {"ssh_host": ConfigEntry(address, host.source), "ssh_user": ConfigEntry(user, host.source)}
        mapped["USER@ in ssh_host"] = "ssh_user"
    if is_original and status is not None and str(status.value).lower() == "active":
        fields["status"], mapped["status active"] = ConfigEntry(READY, status.source), READY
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
