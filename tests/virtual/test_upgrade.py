"""Finalizing an upgrade on nodes; tests/soak/finalize.py does it with nodes of the earlier release."""

import json
import sys

import aiohttp
import pytest
from typer.testing import CliRunner

from managers.state.schema import SCHEMA_NEWEST
from p2p.auth.schema_fence import SCHEMA_HEADER
from p2p.cli.node import app
from p2p.doctor.node_probes import probe_running_node
from p2p.rollout import rollback_check
from tests.support.nodes.process_cluster import is_converged

FINALIZE = "/admin/upgrade/finalize"


def start_founder(cluster, schema=2):
    cluster.start("a", (), f"node.initial_schema={schema}")
    cluster.until(is_converged)


@pytest.fixture
def old_nodes(cluster):
    """The requests of these nodes name schema 2, which is also what this release is to a later one."""
    names = set()
    create_session = aiohttp.ClientSession.__init__

    def create_old_session(session, *arguments, **options):
        create_session(session, *arguments, **options)
        if cluster.current in names:
            session.headers[SCHEMA_HEADER] = "2"

    cluster.patch.setattr(aiohttp.ClientSession, "__init__", create_old_session)
    return names


def upgrade(cluster, name, *words):
    arguments = ["upgrade", *words, "--json", "--data-dir", str(cluster.folder / name)]
    return json.loads(CliRunner().invoke(app, arguments, catch_exceptions=False).stdout)


def test_an_upgrade_is_finalized_once_all_members_are_ready_and_then_locks_out_old_nodes(cluster, old_nodes):
    start_founder(cluster)
    old_nodes.add("b")
    cluster.start("b", "a")
    cluster.until(lambda statuses: is_converged(statuses) and "Too old: b." in upgrade(cluster, "a", "status")["text"])
    assert "Too old: b." in cluster.request("a", "POST", FINALIZE, {"ignore_offline": True})["error"]["message"]

    cluster.kill("b")
    old_nodes.clear()
    cluster.start("b", "a")
    cluster.until(lambda _: cluster.request("b", "GET", "/advice").get("hints"))
    assert cluster.request("a", "GET", "/health")["status"] == "ok"
    assert "upgrade finalize" in probe_running_node(cluster.folder / "b")[0].upgrade
    assert [upgrade(cluster, "b", "finalize")["changed"] for _ in range(2)] == [True, False]
    cluster.until(lambda statuses: all(status["schema_version"] == SCHEMA_NEWEST for status in statuses))
    assert len(cluster.request("b", "GET", "/events?types=UPGRADE_FINALIZED")["events"]) == 1

    cluster.kill("b")
    old_nodes.add("b")
    cluster.start("b", "a")
    assert "upgrade RingRift on b" in str(cluster.wait_for_exit("b"))
    cluster.until(lambda _: "b is too old" in json.dumps(cluster.request("a", "GET", "/advice")))


@pytest.mark.parametrize(("initial_schema", "script"), [(1, "exit 1"), (2, "echo 2")], ids=["0.3.0", "0.4.0"])
def test_a_stopped_single_node_is_finalized_in_its_folder_and_not_rolled_back_afterwards(
    cluster, initial_schema, script
):
    start_founder(cluster, initial_schema)
    stub = cluster.folder / "python"  # responds as that release does to the query for its newest schema
    stub.write_text(f"#!/bin/sh\n{script}\n")
    stub.chmod(0o755)
    old_python = str(stub)
    folder = str(cluster.folder / "a")
    cluster.kill("a")
    assert upgrade(cluster, "a", "status")["can_finalize"]
    assert rollback_check.main(folder, old_python) == 0
    assert [upgrade(cluster, "a", "finalize")["changed"] for _ in range(2)] == [True, False]
    assert rollback_check.main(folder, old_python) == rollback_check.REFUSED
    assert rollback_check.main(folder, sys.executable) == 0
