"""Nodes that vanish, hang or are slow, and disks that are full: every node says so, and the others continue."""

import re
import time
from unittest.mock import AsyncMock

import pytest

from managers.log.disk import DiskFolder
from managers.machine.node_folder import NodeFolder
from managers.runtime.circuit_breaker import CircuitState
from p2p.consensus.raft.log_store import RaftStore
from p2p.membership.join.stored_membership import load_contacts
from p2p.membership.liveness.gossip_service import RETRY_S
from p2p.node.cluster_link import FAILURES
from p2p.node.voter_reconciler import VoterReconciler
from p2p.transport.client.signed_calls import CallError
from tests.support.nodes.file_holder import GAME, random_content, write_fake_shard
from tests.support.nodes.process_cluster import COMPUTES, is_converged
from tests.support.system.cli_runner import run_cli
from tests.support.virtual.cluster import has_three_voters
from tests.virtual.test_services import promote

FULL = "No space left on device; the disk is full: free some space"
HEALTHY = {"status": "ok", "reasons": [], "degraded": [], "nodes": []}
LEASE_S = 30


def is_healthy(statuses):
    return is_converged(statuses) and all(status["health"] == HEALTHY for status in statuses)


def can_write(cluster, name):
    return all("seq" in cluster.request(name, "POST", f"/admin/{action}", {}) for action in ("halt", "resume"))


def wait_for_successor(cluster, limit_s):
    cluster.wait(lambda: all(cluster.request(name)["leader_id"] in {"b", "c"} for name in "bc"), limit_s)


@pytest.mark.parametrize("alone", "ab", ids=["leader", "follower"])
@pytest.mark.parametrize(("fault", "repair"), [("kill", "start"), ("freeze", "unfreeze")])
def test_a_minority_refuses_writes_within_seconds_and_names_who_is_missing(cluster, alone, fault, repair):
    cluster_id = cluster.start_voters()[0]["cluster_id"]
    gone = "abc".replace(alone, "")
    missing = f"missing: {', '.join(gone)}"
    for name in gone:
        getattr(cluster, fault)(name)
    cluster.wait(lambda: missing in cluster.request(alone, "POST", "/admin/halt", {})["error"]["message"], 15)
    refused = run_cli("loop", "--halt", "--data-dir", cluster.folder / alone)
    assert refused.returncode == 2
    assert missing in refused.stderr
    for name in gone:
        getattr(cluster, repair)(name)
    assert cluster.until(has_three_voters)[0]["cluster_id"] == cluster_id


def test_an_isolated_leader_is_replaced_and_follows_when_it_is_back(cluster):
    cluster.start_voters()
    cluster.partition("a", "bc")
    wait_for_successor(cluster, 10)
    assert can_write(cluster, "b")
    assert not can_write(cluster, "a")
    cluster.heal("a")
    cluster.until(is_healthy)


def test_a_node_that_is_gone_loses_its_jobs_and_its_games_are_missing(cluster):
    for number in range(2):
        write_fake_shard(NodeFolder(cluster.folder / "b").shards(GAME), random_content(0.1, number))
    cluster.settings += ("exchange.shards_gb=0.000001",)  # nobody has room for a copy
    cluster.jobs.faults["selfplay"] = "hang"
    cluster.start_voters(b=[COMPUTES], c=[COMPUTES])
    time.sleep(15)  # the others have listed its files
    job = cluster.jobs.running_on("b")[0].name
    cluster.kill("b")
    time.sleep(LEASE_S / 2)
    assert "lost on b" not in str(cluster.request("a")["recent"])

    def is_lost(status):
        (peer,) = (peer for peer in status["peers"] if peer["node_id"] == "b")
        return not peer["alive"] and peer["unfit"].startswith("silent for") and f"{job} lost on b" in str(status)

    cluster.until(lambda statuses: all(map(is_lost, statuses)), LEASE_S)
    for status in cluster.until(lambda statuses: all(status["missing"] for status in statuses)):
        (missing,) = status["missing"]
        assert (missing["nodes"], missing["shards"], missing["games"]) == (["b"], 2, 4)
        assert {job["node"] for job in status["jobs"] if job["status"] == "running"} == {"c"}
    cluster.until(lambda statuses: all("4 games of hex8_2p (2 shards)" in str(status) for status in statuses))


def test_a_job_that_hangs_is_shown_by_every_node(cluster):
    def is_silent(status):
        return any((job["silent_s"] or 0) > 5 and "no activity" in job["progress"] for job in status["jobs"])

    cluster.settings += ("jobs.hang_seconds=10", "node.cores=1")
    cluster.jobs.faults["selfplay"] = "hang"
    cluster.start_voters(b=[COMPUTES])
    cluster.until(lambda statuses: all(map(is_silent, statuses)), 30)


def test_a_slow_node_holds_up_no_writes_and_gives_way_where_it_leads(cluster):
    def stutter(name):
        """The node stands still for nine tenths of the time."""
        cluster.unfreeze(name)
        time.sleep(0.2)
        cluster.freeze(name)
        time.sleep(1.8)

    epoch = cluster.start_voters()[0]["epoch"]
    for _ in range(5):
        stutter("b")
        assert can_write(cluster, "c")
    assert cluster.request("c")["epoch"] == epoch, "a slow voter deposes nobody"
    cluster.unfreeze("b")
    cluster.until(is_converged)
    stutter("a")
    wait_for_successor(cluster, 5)
    epoch = cluster.request("c")["epoch"]
    for _ in range(5):
        stutter("a")
        assert can_write(cluster, "c")
    assert cluster.request("c")["epoch"] == epoch, "it does not return to office and lose it again"


def test_a_leader_whose_disk_hangs_gives_way_and_every_node_names_it(cluster):
    cluster.start_voters()
    cluster.raft_process("a").is_frozen = True  # its only thread waits for the disk
    wait_for_successor(cluster, 10)
    reason = "the raft process has not responded"
    cluster.until(lambda statuses: all(reason in str(status["health"]) for status in statuses))
    assert can_write(cluster, "b")
    cluster.unfreeze("a")
    cluster.until(is_healthy)


def test_a_leader_whose_disk_is_full_says_so_gives_way_and_comes_back_by_itself(cluster):
    cluster.start_voters()
    cluster.machines["a"].is_disk_full = True
    assert not can_write(cluster, "a"), "it finds out when it writes"
    wait_for_successor(cluster, 10)
    assert can_write(cluster, "b")
    seq = cluster.nodes["b"].local.state.seq
    for _ in range(20):  # its raft process is started again and again
        health = cluster.request("a", path="/health")
        assert health["status"] == "failing"
        assert FULL in str(health["reasons"])
        time.sleep(0.1)
    assert cluster.request("b", path="/health")["status"] == "ok"

    cluster.machines["a"].is_disk_full = False
    assert cluster.until(is_healthy)[0]["seq"] >= seq
    cluster.stop("a")
    store = RaftStore(DiskFolder(NodeFolder(cluster.folder / "a").group))
    store.load_read_only()
    assert store.voters == ("a", "b", "c")


def test_a_leader_whose_main_process_hangs_gives_way_and_every_other_node_names_it(cluster):
    cluster.start_voters()
    cluster.processes["a"].is_frozen = True  # its raft process lives on
    wait_for_successor(cluster, 15)
    assert can_write(cluster, "b")
    cluster.until(lambda statuses: all("a: its main process" in str(status["health"]) for status in statuses), 45)
    cluster.unfreeze("a")
    cluster.until(is_healthy)


def test_a_champion_that_arrives_on_a_full_disk_is_installed_as_soon_as_there_is_room(cluster):
    cluster.scheduler.timer_slack_s = 1.0
    cluster.start("a", (), COMPUTES)  # it rates the champion
    cluster.until(is_converged)
    cluster.start("b", "a")
    cluster.until(is_converged)
    cluster.machines["b"].is_disk_full = True
    net = promote(cluster)
    time.sleep(40)
    assert "ChampionNotInstalled" in {condition.type for condition in cluster.conditions("b")}
    cluster.machines["b"].is_disk_full = False
    cluster.wait(lambda: cluster.nodes["b"].local.installer.installed == {GAME: net}, 20)


def test_no_service_gives_up_on_a_full_disk(cluster):
    """It would stay down for ten minutes, however soon there is room again."""

    def fill_disk(*_):
        cluster.machines["b"].is_disk_full = "b" in cluster.nodes  # not while it is joining

    cluster.scheduler.timer_slack_s = 1.0
    cluster.start("a")
    cluster.until(is_converged)
    cluster.patch.setattr("p2p.api.server.write_socket_record", fill_disk)  # the last write before services start
    cluster.start("b", "a")
    cluster.until(is_converged)
    cluster.scheduler.timer_slack_s = 4.0
    time.sleep(120)
    assert re.findall(r"service (\w+) failed too often", cluster.read_log()) == []
    assert "LocalStateFailing" in {condition.type for condition in cluster.conditions("b")}
    cluster.machines["b"].is_disk_full = False
    cluster.wait(lambda: cluster.call("b", load_contacts(cluster.nodes["b"].link.basics.store)), 20)


def start_pair(cluster):
    cluster.scheduler.timer_slack_s = 0.5
    cluster.start("a")
    cluster.until(is_converged)
    cluster.start("b", "a")
    cluster.wait(lambda: is_heard(cluster, "b"))


def is_heard(cluster, name):
    observation = cluster.nodes["a"].gossip.member_observations().get(name)
    return observation is not None and observation.is_alive


def test_calls_and_transfers_to_a_node_resume_as_soon_as_it_has_restarted(cluster):
    start_pair(cluster)
    cluster.kill("b")
    leader = cluster.nodes["a"]
    session = leader.local.state.members["b"].session
    breakers = (leader.link.calls._breaker, leader.link.file_calls._breaker)
    for breaker in breakers * FAILURES:
        breaker.record_failure("b")
    assert [breaker.circuit("b") for breaker in breakers] == [CircuitState.OPEN] * 2
    cluster.start("b", "a")
    cluster.wait(lambda: leader.local.state.members["b"].session > session)
    assert [breaker.circuit("b") for breaker in breakers] == [CircuitState.CLOSED] * 2


def test_a_restarted_leader_remembers_that_probes_of_a_node_have_failed(cluster):
    def probe_result():
        return cluster.nodes["a"].local.status.probe_results.get("b", "")

    start_pair(cluster)
    cluster.scheduler.timer_slack_s = 2.0
    cluster.kill("b")
    cluster.wait(lambda: "failed 3 times" in probe_result(), 120)
    killed = cluster.nodes["a"]
    cluster.kill("a")
    cluster.start("a")
    cluster.wait(lambda: cluster.nodes["a"] is not killed)
    assert "failed 3 times" in cluster.wait(probe_result, 120)


def test_gossip_finds_a_restarted_node_whose_own_dials_fail(cluster):
    start_pair(cluster)
    cluster.stop("b")  # the protocol itself retries dead members, but not those that have left
    cluster.wait(lambda: not is_heard(cluster, "b"))
    cluster.on_node.append(lambda node: cluster.patch.setattr(node.gossip, "_open_socket", fail_to_dial))
    cluster.start("b", "a")
    cluster.wait(lambda: is_heard(cluster, "b"), 2 * RETRY_S)


async def fail_to_dial(peer):
    raise CallError(peer, "no response")


@pytest.mark.parametrize("founder_votes", [False, True], ids=["before_raft", "alone_in_raft"])
def test_a_founder_that_dies_while_the_cluster_forms_is_the_only_voter_and_named_as_the_cause(cluster, founder_votes):
    cluster.scheduler.timer_slack_s = 0.05
    cluster.patch.setattr(VoterReconciler, "_change_raft_membership", hold := AsyncMock())
    if not founder_votes:
        cluster.patch.setattr(VoterReconciler, "_bootstrap_raft_group", hold)
    cluster.start("a")
    cluster.until(is_converged)
    for name in "bcd":
        cluster.start(name, "a")
    cluster.wait(lambda: len(cluster.nodes) == 4 and all(node.local.state.voters for node in cluster.nodes.values()))
    time.sleep(6)
    assert all(set(cluster.request(name)["voters"]) <= {"a"} for name in "abcd")

    cluster.kill("a")
    time.sleep(LEASE_S + 10)
    for name in "bcd":
        status = cluster.request(name)
        assert (status["voters"], status["leader_id"]) == (["a"], None)
        assert [peer["node_id"] for peer in status["peers"] if peer["voter"]] == ["a"]
        assert [row["node_id"] for row in cluster.request(name, path="/nodes")["nodes"] if row["voter"]] == ["a"]
        places = [row["place"] for row in cluster.request(name, path="/cluster/voters")["voters"]]
        assert places == ["voter", "coming in", "coming in"]
        (outage,) = (found for found in status["conditions"] if found["type"].startswith("Quorum"))
        assert outage["message"] == "No majority: the founder a stopped while the cluster was forming."
        assert outage["remedy"].startswith("Restart a")
