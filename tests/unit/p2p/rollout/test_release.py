"""What a machine is sent to install, start and roll back a release."""

from types import SimpleNamespace

import pytest

from p2p.rollout.release import RELEASES, ReleaseArchive, SshRolloutTarget
from ringrift_core.config.readers.hosts_file import SshHost
from tests.support.system.virtual_time import run_virtual

HOST = SshHost(name="gpu-1", ssh_host="gpu-1.invalid")
RELEASE = ReleaseArchive(b"archive")


@pytest.fixture
def machine(monkeypatch):
    machine = SimpleNamespace(inputs=[], outputs=[])

    async def run_as_root(_host, command, content=b"", _limit_s=0):
        assert "secret" not in command, "other users can read command lines"
        machine.inputs.append(content.decode())
        return machine.outputs.pop(0) if machine.outputs else ""

    monkeypatch.setattr("p2p.rollout.release.run_as_root", run_as_root)
    return machine


def test_the_archive_is_sent_once_and_the_installers_warnings_are_passed_on(machine, caplog):
    target = SshRolloutTarget(HOST, RELEASE, {})
    machine.outputs = ["", "", "warning: no GPU\nno node yet", "there", "installed"]
    assert run_virtual(target.install())
    assert not run_virtual(target.install())
    assert machine.inputs.count("archive") == 1
    assert caplog.messages == ["gpu-1: warning: no GPU"]


@pytest.mark.parametrize(("programs", "folder"), [(None, f"{RELEASES}/{RELEASE.id}"), ("/shared", "/shared")])
def test_the_script_gets_the_secrets_and_the_programs_through_its_input(machine, programs, folder):
    target = SshRolloutTarget(HOST, ReleaseArchive(b"archive", programs), {"TOKEN": "a secret"})
    run_virtual(target.start_release("gpu-2:8770"))
    run_virtual(target.stop_other_release())
    start, stop = machine.inputs
    assert start.startswith(f"export TOKEN='a secret'\nexport RINGRIFT_PROGRAMS={folder}\n")
    assert start.endswith("release.sh start gpu-1 gpu-2:8770\n")
    assert stop.endswith("release.sh stop\n")


def test_other_sources_or_programs_are_another_release():
    assert len({RELEASE.id, ReleaseArchive(b"other").id, ReleaseArchive(b"archive", "/shared").id}) == 3
