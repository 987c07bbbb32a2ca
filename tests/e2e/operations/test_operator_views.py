"""What an operator sees of machines and logs, before and after a guest and the leader are killed."""

import os
import re

import pytest
from typer.testing import CliRunner

from p2p.cli.node import app
from tests.support.nodes.process_cluster import COMPUTES, SETTINGS, ProcessCluster, is_converged

API_KEY = "0123-a-key-of-a-provider"
# Loaded by each Python process of the guest, so that its jobs crash as they would with a broken library
CRASH = f"""
import os, sys
if "NUMBA_NUM_THREADS" in os.environ and any(word.endswith(("spec.json", "fork_server")) for word in sys.orig_argv):
    print("loading with api_key={API_KEY}\\n\\x1b[31mlibcuda is broken\\x1b[0m", flush=True)
    os._exit(7)
"""


@pytest.fixture
def cluster(tmp_path):
    cluster = ProcessCluster(tmp_path, "abcg", (*SETTINGS, "jobs.backoff_seconds=600"))
    yield cluster
    cluster.end()


def run(cluster, node, *words):
    result = CliRunner().invoke(app, [*words, "--data-dir", str(cluster.folder / node)])
    assert result.exit_code == 0, result.exception
    return result


def start_crashing_guest(cluster):
    (invitation,) = cluster.request("a", "POST", "/admin/tokens", {})["tokens"]
    guest = invitation["node"]
    cluster.ports[guest] = cluster.ports["g"]
    run(cluster, guest, "tokens", "use", invitation["token"])
    (cluster.folder / "sitecustomize.py").write_text(CRASH)
    path = os.pathsep.join(filter(None, (str(cluster.folder), os.environ.get("PYTHONPATH"))))
    cluster.start(guest, (), COMPUTES, "node.cores=1", environment={"PYTHONPATH": path})
    return guest


def test_machines_are_described_at_any_node_and_a_failed_log_outlives_its_machine_and_the_leader(cluster):
    for name in "abc":
        cluster.start(name, "abc")
    leader = cluster.until(lambda statuses: is_converged(statuses) and len(statuses[0]["voters"]) == 3)[0]["leader_id"]
    follower = min(set("abc") - {leader})
    guest = start_crashing_guest(cluster)

    def get(path):
        return cluster.request(follower, path=path)

    def list_failed():
        return [job["id"] for job in get("/jobs").get("jobs", ()) if job["attempts"]]

    cluster.until(lambda _: list_failed() and get("/usage").get("nodes", {}).get(guest, {}).get("recent"))
    job, table = list_failed()[0], run(cluster, follower, "nodes").stdout
    assert re.search(
        rf"^{leader} +up +leader +\S+ +127.0.0.1:{cluster.ports[leader]} +0( +\d+%){{3}}", table, re.MULTILINE
    )
    assert re.search(rf"^{guest} .* guest ", table, re.MULTILINE)
    assert f"job {job} failed" in run(cluster, follower, "nodes", "log", guest).stdout
    cluster.until(lambda _: get(f"/nodes/{leader}/usage").get("samples"))
    assert "note" not in get(f"/jobs/{job}/log")

    cluster.kill(guest)
    cluster.until(lambda _: get(f"/nodes/{guest}/usage").get("samples"))
    cluster.kill(leader)
    cluster.until(lambda statuses: statuses[0]["leader_id"] not in {None, leader})
    printed = run(cluster, follower, "jobs", "log", job)
    assert printed.stdout.splitlines()[-2:] == ["loading with api_key=***", "libcuda is broken"]
    assert f"last lines of the attempt on {guest}" in printed.stderr
    assert "exited with code 7" in run(cluster, follower, "jobs", "log", job, "--previous").stdout
