"""What `ringrift backup` and `ringrift restore` do for their options, and what they tell the user."""

import json
from dataclasses import replace

import pytest

from managers.machine.node_folder import NodeFolder
from p2p.backup.restore import RestoreResult
from p2p.backup.verify import BackupVerification
from p2p.backup.writer import BackupReport, IncompleteBackupError
from p2p.node.data_folder import ConsensusMode
from tests.support.builders.cluster_state import GAME, NODE, A, single_node
from tests.unit.cli.harness import write_file

WRITE = "p2p.backup.writer.write_backup"
VERIFY = "p2p.backup.verify.verify_backup"
RESTORE = "p2p.backup.restore.restore"
REPORT = BackupReport(copied=3, copied_bytes=2_500_000, present=4, missing=())
INTACT = BackupVerification("abc", at=1e9, files=7, games=20, problems=(), has_inventory=True)
RESTORED = RestoreResult("abc", copied=7, damaged=(), games=(GAME,))


@pytest.fixture
def running_node(node):
    cluster = single_node()
    node.responses["GET /admin/state"] = cluster.machine.dump(cluster.state)


@pytest.mark.parametrize(
    ("options", "limits_bytes"),
    [
        ("--games-gb inf", [None]),
        ("--verify", []),
        ("--verify --data-dir .", [None]),
        ("--verify --games-gb 1.5", [1_500_000_000]),
    ],
)
def test_verify_alone_writes_nothing(cli, stub, running_node, options, limits_bytes):
    backups = stub(WRITE, REPORT)
    stub(VERIFY, INTACT)
    result = json.loads(cli(f"backup drive --json {options}").stdout)
    assert [backup.games_bytes for backup in backups] == limits_bytes
    assert ("copied" in result, "files" in result) == (bool(backups), "--verify" in options)


def test_a_backup_names_what_it_lacks(cli, stub, running_node):
    backups = stub(WRITE, IncompleteBackupError(["no champion"], replace(REPORT, missing=(A,), damaged=("x.npz",))))
    result = cli("backup drive", 1)
    assert list(backups[0].state.members) == [NODE]
    assert result.stdout == "copied 3 files (2.5 MB); 4 were already in the backup\n"
    missing, damaged, error = result.stderr.splitlines()
    assert missing.endswith(A[:16])
    assert damaged.endswith("x.npz")
    assert "incomplete: no champion" in error


def test_a_check_says_what_it_found_and_what_it_cannot_find(cli, stub):
    stub(VERIFY, INTACT)
    lines = cli("backup drive --verify").stdout.splitlines()
    assert lines == ["backup of 2001-09-09 01:46 UTC; intact files: 7; games: 20", "no problems found"]

    stub(VERIFY, replace(INTACT, problems=("x.npz is damaged",), has_inventory=False))
    result = cli("backup drive --verify", 1)
    assert "no inventory" in result.stdout
    assert result.stderr.startswith("x.npz is damaged\na restore would lack these")


def test_a_folder_without_a_state_is_not_backed_up_as_an_empty_cluster(cli, stub, tmp_path):
    assert "no loop has run there" in cli("backup drive", 2).stderr
    write_file(NodeFolder(tmp_path).node_state)
    stub("p2p.cli.stored_node.read_node_facts", {})
    stub("p2p.cli.stored_node.detect_consensus_mode", ConsensusMode.FOLLOWER)
    assert "no copy of the cluster's state" in cli("backup drive", 2).stderr


@pytest.mark.parametrize(
    ("changes", "option"), [({}, f" --game {GAME}"), ({"has_settings": True}, ""), ({"games": ()}, "")]
)
def test_the_start_command_names_the_games_unless_the_settings_were_restored(cli, stub, changes, option):
    stub(RESTORE, replace(RESTORED, **changes))
    result = cli("restore drive --data-dir new")
    assert result.stdout.startswith("copied 7 files")
    assert result.stdout.endswith(f"/new{option}\n")
    assert result.stderr == ""


def test_a_restore_warns_of_damage_and_rented_machines_even_with_json(cli, stub):
    stub(RESTORE, replace(RESTORED, damaged=("x.npz",), spent_dollars=2.5, rented_machines=("a", "b")))
    result = cli("restore drive --data-dir new --json")
    assert json.loads(result.stdout)["copied"] == 7
    for text in ("left out: x.npz", "2.50 dollars", "after the backup: 2", "renting is off"):
        assert text in result.stderr
