"""A backup has everything that must survive, and a restore brings back neither money nor withdrawn games."""

import json

import pytest

from managers.rental.ledger_storage import read_ledger, write_ledger
from managers.rental.spending_history import SpendingHistory, write_spending
from managers.state.commands import ReportSelfplayCount
from p2p.backup.verify import verify_backup
from p2p.backup.writer import IncompleteBackupError
from p2p.cli.commands import backup
from p2p.exchange.audits.blocklist import GuestGameBlocklist
from ringrift_core.evaluation.matches.match_file import read_rating_exclusions, write_rating_exclusions
from tests.support.builders.champion_ratings import rate_champion
from tests.support.builders.cluster_state import GAME
from tests.support.builders.stored_cluster import BUDGET, CLUSTER_ID, StoredCluster, shard_stems
from tests.support.nodes.lone_node import StubNode
from tests.support.system.cli_runner import run_cli

HONEST = "guest.00000001"
LIAR = "guest.00000002"


@pytest.fixture
def cluster(tmp_path):
    return StoredCluster(tmp_path)


def test_the_command_fails_without_a_named_net_until_another_node_adds_it(cluster, monkeypatch):
    cluster.name_net(cluster.upload("b"), "baseline")
    monkeypatch.setattr(backup, "_read_cluster_state", lambda _root: cluster.state)
    for options in (("--data-dir", cluster.root / "a"), ("--verify",)):
        result = run_cli("backup", cluster.drive, "--json", *options)
        assert result.returncode == 1
        assert "baseline" in json.loads(result.stdout)["problems"][0]
    cluster.back_up("b")
    assert run_cli("backup", cluster.drive, "--data-dir", cluster.root / "a", "--verify").returncode == 0


@pytest.mark.parametrize(("lost", "role"), [(1, "for the ratings"), (3, "recent champion"), (4, "the champion")])
def test_a_backup_needs_recent_champions_and_rating_links_and_reports_older_champions(cluster, lost, role):
    nets = [cluster.upload() for _ in range(5)]
    for net, elo in zip(nets, (500, 4000, 3900, 3900, 3900), strict=True):
        cluster.force_promote(net)
        rate_champion(cluster, elo)
    for net in (nets[0], nets[lost]):
        cluster.folders["a"].net(net).unlink()
    with pytest.raises(IncompleteBackupError, match=role) as raised:
        cluster.back_up()
    assert len(raised.value.problems) == 1
    assert nets[0] in raised.value.report.missing


def test_a_champion_that_was_damaged_on_the_drive_is_copied_again(cluster):
    cluster.force_promote(cluster.upload())
    cluster.back_up()
    (copy,) = cluster.drive.rglob("*.pth")
    copy.write_bytes(copy.read_bytes().upper())
    cluster.back_up()
    assert verify_backup(cluster.drive).problems == ()


@pytest.mark.parametrize(("hours_later", "dollars"), [(0, 2), (3, 5), (1000, BUDGET)])
def test_a_restore_charges_and_leaves_alone_the_machines_that_were_running(cluster, hours_later, dollars):
    cluster.rent()
    cluster.charge(7200)
    cluster.back_up()
    cluster.advance(3600 * hours_later)
    ledger = read_ledger(cluster.restore()[0].rental)
    assert ledger.spent_dollars == pytest.approx(dollars)
    assert [rental.phase for rental in ledger.rentals.values()] == []
    assert ledger.earlier_prefixes == (cluster.ledger.name_prefix,) != (ledger.name_prefix,)
    assert ledger.end_all_at


def test_an_outdated_ledger_fails_the_backup_and_never_replaces_a_newer_one(cluster):
    cluster.rent()
    write_ledger(cluster.folders["b"].rental, cluster.ledger)
    cluster.rent()
    cluster.folders["c"].rental.parent.mkdir()
    cluster.folders["c"].rental.write_text("{")
    for node in "cb":
        with pytest.raises(IncompleteBackupError, match="ledger"):
            cluster.back_up(node)
    for node in "ab":
        cluster.back_up(node)
    cluster.advance(60)
    assert len(read_ledger(cluster.restore()[0].rental).past_machines) == 2


def test_a_backup_without_records_restores_the_total_of_its_spending_history(cluster):
    write_spending(cluster.folders["a"], SpendingHistory().record(CLUSTER_ID[:8], 6.88, cluster.now))
    cluster.back_up()
    for name in ("records.json", "inventory.json"):
        (cluster.drive / name).unlink()
    assert "6.88 dollars" in run_cli("restore", cluster.drive, "--data-dir", cluster.root / "new").stderr
    assert read_ledger(cluster.root / "new/data/rental.json").spent_dollars == 6.88


def test_games_that_were_withdrawn_after_their_backup_are_not_restored(cluster):
    honest = cluster.receive_shard(HONEST)
    cluster.receive_shard(LIAR)
    cluster.join(LIAR)
    cluster.do(ReportSelfplayCount(game=GAME, node=LIAR, count={"games": 2}))
    cluster.back_up("a")
    GuestGameBlocklist(StubNode(cluster, folder=cluster.folders["b"])).set_withdrawal(LIAR, "false games")
    write_rating_exclusions(cluster.folders["b"].results(GAME), {"e" * 16: LIAR})
    cluster.back_up("b")
    cluster.back_up("a")
    folder, state = cluster.restore()
    assert shard_stems(folder) == {honest}
    assert HONEST in folder.guest_games.read_text()
    assert LIAR in GuestGameBlocklist(StubNode(cluster, folder=folder))
    assert read_rating_exclusions(folder.results(GAME)) == {"e" * 16: LIAR}
    assert state.learner(GAME).total_data_without_nodes({LIAR}).games == 0


@pytest.mark.parametrize("fault", ["deleted", "changed"])
def test_faulty_records_fail_the_verification_and_bring_nothing_back(cluster, fault):
    cluster.rent()
    cluster.receive_shard(LIAR)
    cluster.withdraw(LIAR)
    cluster.back_up()
    path = cluster.drive / "records.json"
    path.write_text(path.read_text().replace(LIAR, HONEST))
    if fault == "deleted":
        path.unlink()
    assert str(path) in verify_backup(cluster.drive).problems[0]
    folder, _ = cluster.restore()
    assert not shard_stems(folder)
    assert read_ledger(folder.rental).end_all_at
