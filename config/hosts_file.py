"""Reads the machines that are reached over SSH from a file such as `config/distributed_hosts.yaml`."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated

from pydantic import Field, ValidationError

from config.environment import ConfigError, for_message
from config.lenient import normalize_fields
from config.node_section import NODE_NAME
from config.section_base import Section
from config.yaml_file import Entry, read_yaml

HOSTS = "hosts"
READY = "ready"


class SshHost(Section):
    """A machine; its name is that of its node."""

    name: str
    ssh_host: Annotated[str, Field(min_length=1, pattern="^[^-\\s][^\\s]*$")]  # an address, or a name in ~/.ssh/config
    ssh_port: Annotated[int, Field(ge=1, le=65535)] | None = None
    ssh_user: str | None = None
    ssh_key: str | None = None  # the file of a private key
    address: str | None = None  # at which the other nodes reach it, if that is not `ssh_host`
    status: str = READY  # a machine with any other one is left out

    @property
    def reached_at(self) -> str:
        """The address for other nodes."""
        return self.address or self.ssh_host

    @property
    def key_file(self) -> str | None:
        """The path of the private key."""
        return None if self.ssh_key is None else str(Path(self.ssh_key).expanduser())


class HostsFile(Section):
    """The machines in use, in the order of the file, and what else the file says."""

    hosts: tuple[SshHost, ...]
    unread: tuple[str, ...]  # FILE:LINE and name of entries that have no effect


def read_hosts(path: Path) -> HostsFile:
    """Read the machines; ConfigError names the line of a mistake."""
    top = read_yaml(path, str(path))
    listed = top.pop(HOSTS, None)
    if listed is None or not listed.below:
        raise ConfigError(
            f"{path}: no machines are listed; add `hosts:` with a line `NAME: {{ssh_host: ADDRESS}}` under it for "
            "each machine"
        )
    found = [_host(name, entry) for name, entry in listed.below.items()]
    ready = tuple(host for host in found if host.status.lower() == READY)
    if not ready:
        raise ConfigError(
            f"{path}: no machine has the `status` {READY}; set that status on each machine that you want to use"
        )
    return HostsFile(hosts=ready, unread=(*_unread(top, ""), *_unread_of_hosts(listed.below)))


def _host(name: str, entry: Entry) -> SshHost:
    if not re.fullmatch(NODE_NAME, name):
        raise ConfigError(
            f"{entry.source}: {for_message(name)} is not a valid node name; use letters, digits, . _ and -"
        )
    below = entry.below or {}
    known = {field: below[field].value for field in SshHost.model_fields if field in below and field != "name"}
    if known.get("ssh_host") is None:
        known["ssh_host"] = name
    try:
        return SshHost.model_validate(normalize_fields({**known, "name": name}, SshHost))
    except ValidationError as error:
        fault = error.errors(include_url=False)[0]
        field = str(fault["loc"][0])
        source = below[field].source if field in below else entry.source
        raise ConfigError(f"{source}: {HOSTS}.{name}.{field}: {fault['msg']}") from None


def _unread(entries: dict[str, Entry], above: str) -> Iterator[str]:
    for name, entry in entries.items():
        yield f"{entry.source}: {for_message(above + name)}"


def _unread_of_hosts(hosts: dict[str, Entry]) -> Iterator[str]:
    for name, entry in hosts.items():
        others = {field: it for field, it in (entry.below or {}).items() if field not in SshHost.model_fields}
        yield from _unread(others, f"{HOSTS}.{name}.")
