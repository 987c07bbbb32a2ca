"""Users of a registry killed with kill -9 at every touch of the disk: never a missing or half canonical file."""

import pytest

from tests.killer import Line, killed


@pytest.fixture(scope="module")
def lines(tmp_path_factory: pytest.TempPathFactory) -> tuple[list[Line], Line]:
    return killed("registry", tmp_path_factory.mktemp("killed"))


def faults_in(operation: str, end: Line) -> list[str]:
    assert operation in end["operations"]
    return [fault for fault in end["faults"] if fault.startswith(operation)]


@pytest.mark.parametrize("operation", ["register", "install", "first", "restore"])
def test_whatever_was_begun_is_finished_or_never_happened(lines, operation):
    kills, end = lines
    places = {kill["where"] for kill in kills if kill["operation"] == operation}
    assert {"open", "os.rename", "fsync", "sqlite3.connect"} <= places
    assert faults_in(operation, end) == []


def test_writing_files_where_they_stand_would_be_noticed(tmp_path):
    kills, _ = killed("registry", tmp_path, "--operation", "install", "--planted", "in_place")
    assert any("canonical is neither as before nor as wanted" in kill["faults"] for kill in kills)


def test_making_the_backup_again_would_be_noticed(tmp_path):
    kills, _ = killed("registry", tmp_path, "--operation", "install", "--planted", "backup_again")
    assert any("backup differs in the end" in kill["faults"] for kill in kills)


def test_three_processes_register_and_install_at_once(lines):
    assert faults_in("race", lines[1]) == []
