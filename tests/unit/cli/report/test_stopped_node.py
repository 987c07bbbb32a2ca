"""What a report can show from the folder of a stopped cluster member."""

import json
from contextlib import nullcontext
from pathlib import Path

import pytest

from managers.machine.node_folder import NodeFolder
from managers.state.commands import ReportSelfplayCount
from managers.state.records.learners import SelfplayCount
from p2p.cli.report.stopped_node import load_offline_node
from p2p.node.data_folder import ConsensusMode
from ringrift_core.errors import RingriftError
from tests.support.builders.cluster_state import GAME, NODE, OTHER_GAME, A, single_node
from tests.support.builders.stored_cluster import StoredCluster
from tests.unit.cli.harness import write_file

MODULE = "p2p.cli.stored_node"


def test_a_member_shows_its_nets_even_with_a_damaged_ledger(stub, compiled, tmp_path, capsys):
    cluster = single_node()
    cluster.add_champion(A, OTHER_GAME)
    cluster.configure({"seed": 9, "games": [OTHER_GAME]})
    folder = NodeFolder(tmp_path)
    folder.log.mkdir()
    write_file(folder.node_state)
    write_file(folder.rental, "damaged")
    stub(f"{MODULE}.read_node_facts", {})
    stub(f"{MODULE}.detect_consensus_mode", ConsensusMode.VOTER)
    stub(f"{MODULE}.lock_and_plan_recovery", nullcontext(cluster))

    responder = load_offline_node(tmp_path)
    assert "the latest costs are missing" in capsys.readouterr().err
    assert (responder.stored.status.node_id, responder.stored.settings.seed) == (NODE, 9)
    assert [game.game for game in responder.stored.status.games] == [OTHER_GAME]
    assert json.loads(responder.handle_get(f"/models/{A}/gate"))["outcome"] == "passed"
    assert len(json.loads(responder.handle_get(f"/curves/{OTHER_GAME}"))["runs"]) == 1
    with pytest.raises(RingriftError, match="not stored in its folder"):
        responder.handle_get("/costs")
    assert compiled


def test_a_mistyped_folder_is_not_created(tmp_path):
    with pytest.raises(RingriftError, match="no loop has run there"):
        load_offline_node(tmp_path / "typo")
    assert list(tmp_path.iterdir()) == []


def test_a_backup_has_a_summary_but_no_node_starts_in_it(cli, tmp_path):
    cluster = StoredCluster(tmp_path)
    cluster.force_promote(cluster.upload())
    cluster.rent()
    cluster.charge(3600)
    cluster.back_up()
    summary = json.loads(cli("status --summary --json --data-dir drive").stdout)
    assert (summary["games"][0]["new_champions"], summary["cost"]["dollars"] > 0) == (1, True)
    assert "is a backup" in cli("loop --data-dir drive", 2).stderr
    assert "is itself a backup" in cli("backup copy --data-dir drive", 2).stderr


def test_commands_that_only_read_work_without_a_node(cli, compiled, tmp_path):
    cluster = StoredCluster(tmp_path / "cluster")
    cluster.drive.mkdir()
    cluster.force_promote(champion := cluster.upload())
    cluster.train_net(A, took_s=1800)
    cluster.back_up()

    def run(command: str) -> str:
        return cli(f"{command} --data-dir {cluster.drive}").stdout

    assert [net["sha256"] for net in json.loads(run("models --search champion --json"))["models"]] == [champion]
    assert Path(run("models download champion -o nets").strip()).read_bytes() == b"net 0"
    assert json.loads(run("curves --json"))["runs"][0]["core_hours"] == 0.5
    assert "training" in run("jobs")
    assert "No experiments yet" in run("experiment list")


def test_a_stopped_node_leaves_out_the_games_of_a_withdrawn_guest(cli, tmp_path):
    cluster = StoredCluster(tmp_path)
    cluster.count_games(10)
    for guest, games in (("guest.aa000001", 3), ("guest.aa000002", 200)):
        cluster.invite(guest)
        cluster.join(guest)
        count = SelfplayCount(games=games, rows=30 * games, evaluations=0, newest_at=cluster.now)
        cluster.do(ReportSelfplayCount(game=GAME, node=guest, count=count))
        cluster.withdraw(guest)
    cluster.withdraw("guest.aa000001", reason="")  # reinstated
    cluster.charge(0)
    cluster.back_up()
    summary = json.loads(cli("status --summary --json --period all --data-dir drive").stdout)
    assert summary["progress"]["games"] == 13
