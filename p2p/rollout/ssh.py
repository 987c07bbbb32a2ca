"""Runs commands as root on a machine over SSH."""

import shlex
from typing import Any

import asyncssh

from ringrift_core.config.environment import copy_environment
from ringrift_core.config.readers.hosts_file import SshHost
from ringrift_core.errors import RingriftError

CONNECT_S = 15
LOGIN_S = 30
KEEPALIVE_S = 15
GRACE_S = 10  # time between TERM and KILL for a command that takes too long
LINES_MAX = 5  # lines of a failed command's output that are shown
AS_ROOT = 'run="timeout -k {grace} {limit} sh -c"; [ "$(id -u)" = 0 ] || run="sudo -n $run"; exec $run {command}'


class SshCommandError(RingriftError):
    """A machine cannot be reached, or a command failed there."""


async def run_as_root(host: SshHost, command: str, content: bytes = b"", limit_s: int = 300) -> str:
    """Run a shell command with `content` as its input and return its output; SshCommandError if it fails.

    Others on the machine can read the command, but not the input. It is killed there after `limit_s`, because closing
    the connection does not stop it.
    """
    is_key_encrypted = _has_passphrase(host)
    if is_key_encrypted and "SSH_AUTH_SOCK" not in copy_environment():
        raise SshCommandError(f"{host.name}: {_passphrase_advice(host)}")

    options: dict[str, Any] = {
        "port": host.ssh_port,
        "username": host.ssh_user,
        # With None, asyncssh also tries the keys of the SSH agent.
        "client_keys": None if host.key_file is None or is_key_encrypted else [host.key_file],
    }
    root_command = AS_ROOT.format(grace=GRACE_S, limit=limit_s, command=shlex.quote(command))
    try:
        async with asyncssh.connect(
            host.ssh_host,
            connect_timeout=CONNECT_S,
            login_timeout=LOGIN_S,
            keepalive_interval=KEEPALIVE_S,
            **{name: value for name, value in options.items() if value is not None},
        ) as connection:
            process = await connection.run(root_command, input=content, encoding=None, stderr=asyncssh.STDOUT)
    except (OSError, asyncssh.Error) as error:
        raise SshCommandError(f"{host.name}: {explain_connection_error(error, host)}") from None

    assert isinstance(process.stdout, bytes)
    output = process.stdout.decode(errors="replace").strip()
    if process.exit_status != 0:
        output_tail = "; ".join(output.splitlines()[-LINES_MAX:]) or f"a command ended with {process.returncode}"
        raise SshCommandError(f"{host.name}: {output_tail}")
    return output


def explain_connection_error(error: Exception, host: SshHost) -> str:
    """What to do about a connection that failed."""
    match error:
        case asyncssh.HostKeyNotVerifiable():
            return f"its host key is unknown or has changed; check with `ssh {host.ssh_host}`"
        case asyncssh.PermissionDenied() if _has_passphrase(host):
            return _passphrase_advice(host)
        case asyncssh.PermissionDenied():
            return "it accepts none of your keys; check ssh_user and ssh_key in the hosts file"
        case TimeoutError():
            return f"{host.ssh_host} did not respond within {CONNECT_S} seconds"
    return f"no connection to {host.ssh_host}: {error}"


def _has_passphrase(host: SshHost) -> bool:
    """Whether the machine's key is encrypted; SshCommandError if it cannot be read for another reason."""
    try:
        if host.key_file is not None:
            asyncssh.read_private_key(host.key_file)
    except (OSError, asyncssh.KeyImportError) as error:
        if isinstance(error, OSError) or "passphrase" not in str(error).lower():
            raise SshCommandError(f"{host.name}: the key {host.key_file} cannot be read: {error}") from None
        return True
    return False


def _passphrase_advice(host: SshHost) -> str:
    return f"its key has a passphrase; start ssh-agent if none is running, then run: ssh-add {host.key_file}"
