"""What the doctor reports when the programs that it runs fail."""

from subprocess import CompletedProcess

import pytest

from managers.machine.node_folder import NodeFolder
from p2p.doctor import __main__ as child
from p2p.doctor import machine_probe
from p2p.doctor.facts import DataFolderFacts


@pytest.mark.parametrize("held", [True, False])
def test_the_child_that_examines_a_folder_knows_whether_it_is_in_use(tmp_path, monkeypatch, capsys, held):
    def run_here(command, _limit_s):
        monkeypatch.setattr("sys.argv", command[command.index("-m") + 1 :])
        return CompletedProcess(command, child.main(), *capsys.readouterr())

    monkeypatch.setattr(machine_probe, "run_child", run_here)
    NodeFolder(tmp_path).log.mkdir()
    facts = machine_probe.probe_folder(tmp_path, held=held)
    assert facts == DataFolderFacts(used=True, held=held, records=None if held else 0)


@pytest.mark.parametrize(("stderr", "reason"), [("Traceback\nMemoryError\n", "MemoryError"), ("", "no output")])
def test_a_child_that_dies_is_reported_with_its_last_line(monkeypatch, stderr, reason):
    monkeypatch.setattr(machine_probe, "run_child", lambda command, _: CompletedProcess(command, 9, "", stderr))
    assert machine_probe.probe_libraries().trouble == f"exited with code 9: {reason}"
