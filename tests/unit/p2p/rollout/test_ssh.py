"""Commands over a fake SSH connection: the login, the output, and advice after failures."""

from contextlib import nullcontext
from types import SimpleNamespace

import asyncssh
import pytest

from p2p.rollout.ssh import SshCommandError, run_as_root
from ringrift_core.config.readers.hosts_file import SshHost
from tests.support.system.virtual_time import run_virtual

KEY_ERRORS = {
    "locked": asyncssh.KeyImportError("Passphrase must be specified"),
    "damaged": asyncssh.KeyImportError("Invalid private key"),
    "missing": FileNotFoundError("no-passphrase.key"),
}


class FakeSsh:
    error = None
    code = 0
    output = b" done\n"

    def connect(self, _host, **options):
        self.options = options
        if self.error is not None:
            raise self.error
        return nullcontext(self)

    async def run(self, command, **options):
        self.command = command
        self.content = options["input"]
        return SimpleNamespace(stdout=self.output, exit_status=self.code, returncode=self.code)

    def read_private_key(self, path):
        if path != "plain":
            raise KEY_ERRORS[path]


@pytest.fixture(autouse=True)
def ssh(monkeypatch):
    fake = FakeSsh()
    monkeypatch.setattr(asyncssh, "connect", fake.connect)
    monkeypatch.setattr(asyncssh, "read_private_key", fake.read_private_key)
    monkeypatch.setenv("SSH_AUTH_SOCK", "unused")
    return fake


def run(key=None):
    host = SshHost(name="gpu-1", ssh_host="gpu-1.invalid", ssh_user="ann", ssh_key=key)
    return run_virtual(run_as_root(host, "sh -s", b"secret", 77))


@pytest.mark.parametrize(("key", "client_keys"), [(None, "agent"), ("locked", "agent"), ("plain", ["plain"])])
def test_a_login_uses_the_key_file_or_else_the_agent(ssh, key, client_keys):
    assert run(key) == "done"
    assert (ssh.options["username"], ssh.options.get("client_keys", "agent")) == ("ann", client_keys)
    assert " 77 sh -c" in ssh.command
    assert ssh.command.endswith("'sh -s'")
    assert ssh.content == b"secret"


def test_only_an_encrypted_key_needs_an_agent(monkeypatch):
    monkeypatch.delenv("SSH_AUTH_SOCK")
    run("plain")
    with pytest.raises(SshCommandError, match="ssh-add locked"):
        run("locked")


@pytest.mark.parametrize(
    ("key", "error", "advice"),
    [
        ("damaged", None, "cannot be read"),
        ("missing", None, "cannot be read"),
        ("locked", asyncssh.PermissionDenied(""), "ssh-add"),
        ("plain", asyncssh.PermissionDenied(""), "check ssh_user"),
        (None, asyncssh.HostKeyNotVerifiable(""), "host key"),
        (None, TimeoutError(), "did not respond"),
        (None, OSError("no route"), "no connection.*no route"),
    ],
)
def test_a_failed_login_comes_with_advice(ssh, key, error, advice):
    ssh.error = error
    with pytest.raises(SshCommandError, match=f"^gpu-1: .*{advice}"):
        run(key)


@pytest.mark.parametrize(
    ("output", "text"), [(b"1\n2\n3\n4\n5\n6\n", "2; 3; 4; 5; 6"), (b"", "a command ended with 124")]
)
def test_a_failed_command_is_reported_with_its_last_lines(ssh, output, text):
    ssh.code = 124
    ssh.output = output
    with pytest.raises(SshCommandError, match=f"^gpu-1: {text}$"):
        run()
