"""What the backup process prints, and how its exit code tells temporary failures from lasting ones."""

import os
import sys
from types import SimpleNamespace

import pytest

from managers.state.cluster_state import ClusterState
from managers.state.state_machine import StateMachine
from p2p.backup import __main__ as program


@pytest.fixture
def process(tmp_path, monkeypatch):
    process = SimpleNamespace(state=ClusterState(cluster_id="c1" * 16), niceness=[])
    monkeypatch.setattr(sys, "argv", ["backup", str(tmp_path / "node"), str(tmp_path / "drive")])
    monkeypatch.setattr(os, "nice", process.niceness.append)
    monkeypatch.setattr(program, "fetch_blocking", lambda *_, **__: StateMachine().dump(process.state))
    return process


def test_progress_is_printed_at_most_once_a_second_and_damage_at_the_end(process, tmp_path, monkeypatch, capsys):
    times = [10.0, 10.1, 10.2, 10.3, 11.5]

    def write_backup(*_, progress):
        for _ in times:
            progress()
        return SimpleNamespace(damaged=["a.pth"])

    (tmp_path / "drive").mkdir()
    monkeypatch.setattr(program, "time", SimpleNamespace(time=float, monotonic=iter(times).__next__))
    monkeypatch.setattr(program, "write_backup", write_backup)
    program.main()
    assert capsys.readouterr().err == "\n\na file of this node cannot be restored: a.pth\n"
    assert process.niceness == [program.NICE]


def test_a_node_without_a_cluster_is_a_temporary_failure(process, capsys):
    process.state = ClusterState()
    with pytest.raises(SystemExit) as ended:
        program.main()
    assert ended.value.code == os.EX_TEMPFAIL
    assert "has not joined" in capsys.readouterr().err


@pytest.mark.usefixtures("process")
def test_a_missing_drive_is_a_lasting_failure():
    with pytest.raises(SystemExit, match="connect its drive"):
        program.main()
