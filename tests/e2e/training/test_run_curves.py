"""The curves of a guest's training outlive that guest, an election, a restart, and the whole cluster."""

import csv
import shutil
import time

import pytest
from typer.testing import CliRunner

from managers.machine.node_folder import NodeFolder
from managers.rental.spending_history import SpendingHistory, write_spending
from p2p.cli.main import app
from p2p.cli.node import app as node_app
from tests.e2e.training.test_moved_training import COMPUTES, GAME, TRAINS, journal, lose
from tests.support.nodes.process_cluster import SETTINGS, ProcessCluster, is_converged
from tests.support.system.skips import slow


def run(application, *words):
    result = CliRunner().invoke(application, list(map(str, words)), catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.stdout


@pytest.fixture
def cluster(tmp_path):
    """Three voters that compute nothing, of which `a` has paid for machines."""
    settings = (*SETTINGS, *TRAINS, "training.save_every=20", "jobs.trained_by=invited", "jobs.lease_seconds=60")
    cluster = ProcessCluster(tmp_path, ["a", "b", "c", "guest", "restored"], settings)
    cluster.wait_s = 400
    try:
        write_spending(NodeFolder(tmp_path / "a"), SpendingHistory().record("x", 0, 0).record("x", 7, time.time()))
        for name, peers in (("a", ""), ("b", "a"), ("c", "ab")):
            cluster.start(name, peers)
            cluster.until(is_converged)
        cluster.until(lambda statuses: is_converged(statuses) and len(statuses[0]["voters"]) == 3)
        yield cluster
    finally:
        cluster.end()


def start_guest(cluster):
    (invitation,) = cluster.request("a", "POST", "/admin/tokens", {})["tokens"]
    name = invitation["node"]
    cluster.ports[name] = cluster.ports["guest"]
    run(node_app, "tokens", "use", invitation["token"], "--data-dir", cluster.folder / name)
    cluster.start(name, (), COMPUTES)
    return name


@slow("five nodes and a training run")
def test_curves_and_named_nets_outlive_every_machine(cluster, tmp_path):
    def export(name):
        return run(node_app, "curves", "--csv", "-", "--data-dir", tmp_path / name)

    guest = start_guest(cluster)
    cluster.until(
        lambda _: all(cluster.request(name, path=f"/curves/{GAME}").get("runs") for name in cluster.processes)
    )
    (trained,) = cluster.request(guest, path=f"/curves/{GAME}")["runs"]
    assert trained["dollars"] is None
    logged = journal(NodeFolder(tmp_path / guest).run(trained["job"]))
    run(node_app, "models", "label", trained["sha256"], "--name", "first", "--data-dir", tmp_path / "b")
    cluster.until(lambda _: all(NodeFolder(tmp_path / name).net(trained["sha256"]).exists() for name in "abc"))
    lose(cluster, guest)
    shutil.rmtree(tmp_path / guest)
    cluster.kill(leader := cluster.request("a")["leader_id"])
    successor = cluster.until(is_converged)[0]["leader_id"]

    exported = export(successor)
    rows = {int(row["step"]): row for row in csv.DictReader(exported.splitlines())}
    assert {step: (float(row["train_value"]), float(row["learning_rate"])) for step, row in rows.items()} == {
        step: (line["value"], line["learning_rate"]) for step, line in logged.items()
    }
    assert {row["dollars"] for row in rows.values()} == {"7.0"}
    cluster.until(lambda _: cluster.request(successor, path=f"/jobs/{trained['job']}/curve").get("points"))

    cluster.start(leader)
    cluster.until(is_converged)
    assert export(leader) == exported
    run(app, "backup", tmp_path / "backup", "--data-dir", tmp_path / successor)
    for name in "abc":
        cluster.kill(name)
    run(app, "restore", tmp_path / "backup", "--data-dir", tmp_path / "restored")
    cluster.start("restored")
    cluster.until(is_converged)
    assert export("restored") == exported
    run(node_app, "models", "download", "first", "-o", tmp_path, "--data-dir", tmp_path / "restored")
