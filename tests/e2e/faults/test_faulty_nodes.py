"""Jobs that hang, nodes that vanish or are slow, disks that are full: every node says so, and the others go on.

Minutes: with RINGRIFT_TEST_SCALE of 10 or more only (`make soak`).
"""

import os
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from time import monotonic, sleep
from typing import Any

import psutil
import pytest

from managers.log.disk_io_layer import DiskFolder
from managers.machine.node_folder import NodeFolder
from p2p.consensus.raft.log_store import RaftStore
from tests.e2e.programs.full_disk_raft import FULL_DISK, HUNG_DISK
from tests.support.nodes.file_holder import GAME, random_content, write_fake_shard
from tests.support.nodes.process_cluster import SETTINGS, JsonResponse, ProcessCluster, is_converged
from tests.support.system.skips import slow

pytestmark = slow("clusters of real nodes, one after the other")

COMPUTES = "node.disable_local_tasks=false"
ODD = ("-m", "tests.e2e.programs.faulty_node")
FULL = "No space left on device; the disk is full: free some space"
WELL: dict[str, object] = {"reasons": [], "degraded": [], "nodes": []}
MARGIN_S = 15.0  # on a busy machine
ONE_JOB = "node.cores=1"  # however many cores this machine has
QUICK = ("jobs.lease_seconds=3", "jobs.backoff_seconds=0", "jobs.hang_seconds=5", "jobs.stop_seconds=0.5")


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[ProcessCluster]:
    made = ProcessCluster(tmp_path, "abcde", (*SETTINGS, *QUICK, ONE_JOB), ODD)
    try:
        yield made
    finally:
        made.end()


def three(cluster: ProcessCluster, worker: str = "", **odd: str) -> None:
    """a leads b and c; one of them computes."""
    cluster.start("a", environment=odd)
    cluster.until(lambda found: found[0]["role"] == "leader")
    for name in "bc":
        cluster.start(name, "a", *([COMPUTES] if name == worker else []), environment=odd)
    cluster.until(lambda found: is_converged(found) and found[0]["voters"] == ["a", "b", "c"])


def peer(status: JsonResponse, name: str) -> dict[str, Any]:
    return next(it for it in rows(status, "peers") if it["node_id"] == name)


def rows(status: JsonResponse, name: str) -> list[dict[str, Any]]:
    found = status[name]
    assert isinstance(found, list)
    return found


def job_of(status: JsonResponse, node: str) -> dict[str, Any]:
    return next((it for it in rows(status, "jobs") if it["node"] == node), {})


def processes_of(folder: Path) -> list[psutil.Process]:
    """The jobs of a node."""
    return [
        it for it in psutil.process_iter(["cmdline"]) if f"{folder}/data/jobs/" in " ".join(it.info["cmdline"] or ())
    ]


def test_a_job_that_hangs_is_told_by_every_node_then_ended_and_done_again(cluster: ProcessCluster):
    three(cluster, "b", ODD_JOB="tests.e2e.programs.idle_job")
    cluster.until(lambda found: all(job_of(it, "b").get("status") == "running" for it in found))
    (hung,) = processes_of(cluster.folder / "b")
    os.kill(hung.pid, signal.SIGSTOP)
    told = cluster.until(lambda found: all("no sign of work for" in job_of(it, "b")["progress"] for it in found))
    name = job_of(told[0], "b")["id"]
    assert {job_of(it, "b")["id"] for it in told} == {name}
    assert min(job_of(it, "b")["silent_s"] for it in told) > 1.0

    reason = "showed no activity for 5 seconds (jobs.hang_seconds); it was queued again"
    again = cluster.until(
        lambda found: all(
            job_of(it, "b").get("status") == "running" and any(reason in str(row) for row in rows(it, "recent"))
            for it in found
        )
    )
    for status in again:
        (ended,) = (row for row in rows(status, "recent") if reason in row["text"])
        assert (ended["job"], ended["node"], ended["weight"]) == (name, "b", "trouble")
        assert (job_of(status, "b")["id"], job_of(status, "b")["attempts"]) == (name, 1)
    assert [it.pid for it in processes_of(cluster.folder / "b")] != [hung.pid]


def test_a_node_that_is_gone_with_its_folder_is_silent_everywhere_replaced_and_its_games_are_missing(
    cluster: ProcessCluster,
):
    for number in range(2):
        write_fake_shard(NodeFolder(cluster.folder / "b").shards(GAME), random_content(0.1, number))
    cluster.settings = (
        *cluster.settings,
        f"games=[{GAME}]",
        "exchange.shards_gb=0.000001",
        "exchange.interval_seconds=1",
    )
    odd = {"ODD_JOB": "tests.e2e.programs.idle_job", "ODD_PATIENCE_S": "4"}
    three(cluster, "b", **odd)
    cluster.start("d", "a", COMPUTES, environment=odd)
    cluster.until(
        lambda found: all(len(rows(it, "peers")) == 3 and job_of(it, "b") and job_of(it, "d") for it in found)
    )
    sleep(3)  # the others have asked what it holds
    name = job_of(cluster.request("a"), "b")["id"]

    cluster.kill("b")
    gone_at = monotonic()
    shutil.rmtree(cluster.folder / "b")
    told = cluster.until(
        lambda found: all(
            not peer(it, "b")["alive"] and any("lost on b" in row["text"] for row in rows(it, "recent")) for it in found
        )
    )
    assert monotonic() - gone_at < 3 + MARGIN_S
    for status in told:
        assert peer(status, "b")["unfit"].startswith("silent for")
        assert peer(status, "b")["heard_ago_s"] > 3
        assert job_of(status, "b") == {}
        assert any(row["job"] == name and row["node"] == "b" for row in rows(status, "recent"))
    left = cluster.until(
        lambda found: (
            is_converged(found) and found[0]["voters"] == ["a", "c", "d"] and all(rows(it, "missing") for it in found)
        )
    )
    for status in left:
        (missing,) = rows(status, "missing")
        assert (missing["nodes"], missing["shards"], missing["games"]) == (["b"], 2, 4)
        assert any(
            "4 games of hex8_2p (2 shards) are on no living node" in row["text"] for row in rows(status, "recent")
        )
    assert job_of(left[0], "d")["status"] == "running"


class Slow:
    """A node all of whose processes stand still for nine tenths of the time, until the block ends."""

    def __init__(self, cluster: ProcessCluster, name: str) -> None:
        self._process = psutil.Process(cluster.processes[name].pid)
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._slow)

    def __enter__(self) -> None:
        self._thread.start()

    def __exit__(self, *_: object) -> None:
        self._over.set()
        self._thread.join()

    def _slow(self) -> None:
        while not self._over.is_set():
            for number, time_s in ((signal.SIGSTOP, 0.9), (signal.SIGCONT, 0.1)):
                for process in (self._process, *self._process.children(recursive=True)):
                    with suppress(psutil.NoSuchProcess):
                        process.send_signal(number)
                sleep(time_s)


def test_a_slow_node_holds_up_no_writes_and_gives_way_where_it_leads(cluster: ProcessCluster):
    three(cluster)

    def written(name: str) -> float:
        began, order = monotonic(), "resume" if cluster.request(name)["halt"] else "halt"
        assert "seq" in cluster.request(name, "POST", f"/admin/{order}", {})
        return monotonic() - began

    (before, *_) = cluster.until(is_converged)
    with Slow(cluster, "b"):
        assert max(written("c") for _ in range(10)) < MARGIN_S
        assert cluster.request("c")["epoch"] == before["epoch"], "a slow voter deposes nobody"
    cluster.until(is_converged)
    with Slow(cluster, "a"):
        until = monotonic() + cluster.wait_s
        while cluster.request("c").get("leader_id") == "a":
            assert monotonic() < until
            sleep(0.1)
        epoch = cluster.request("c")["epoch"]
        assert max(written("c") for _ in range(10)) < MARGIN_S
        assert cluster.request("c")["epoch"] == epoch, "it does not come back to office and lose it again"
    cluster.until(is_converged)


def with_odd_disks(cluster: ProcessCluster, fault: str) -> tuple[Path, str, str]:
    """Three voters; the file that brings about a fault of the leader's disk, the leader and another node."""
    for name in "abc":
        files = {it: str(cluster.folder / f"{name}.{it}") for it in (FULL_DISK, HUNG_DISK)}
        cluster.start(
            name, "" if name == "a" else "a", environment={"ODD_RAFT": "tests.e2e.programs.full_disk_raft", **files}
        )
        cluster.until(lambda found: found[0]["role"] == "leader")
    found = cluster.until(lambda found: is_converged(found) and found[0]["voters"] == ["a", "b", "c"])
    victim = str(found[0]["leader_id"])
    return cluster.folder / f"{victim}.{fault}", victim, next(name for name in "abc" if name != victim)


def test_a_leader_whose_disk_hangs_gives_way_and_every_node_names_it(cluster: ProcessCluster):
    hung, victim, other = with_odd_disks(cluster, HUNG_DISK)
    hung.touch()
    cluster.request(victim, "POST", "/admin/halt", {})  # it finds out when it writes
    reason = "the raft process has not responded"
    told = cluster.until(lambda found: all(reason in str(it["health"]) for it in found))
    assert {it["leader_id"] for it in told if it["node_id"] != victim}.isdisjoint({victim, None})
    assert "seq" in cluster.request(other, "POST", "/admin/resume", {})
    hung.unlink()
    cluster.until(lambda found: is_converged(found) and all(it["health"] == {**WELL, "status": "ok"} for it in found))


def test_a_leader_whose_disk_is_full_says_so_gives_way_and_comes_back_by_itself(cluster: ProcessCluster):
    full, victim, other = with_odd_disks(cluster, FULL_DISK)
    full.touch()
    assert "error" in cluster.request(victim, "POST", "/admin/halt", {}), "it finds out when it writes"
    cluster.until(
        lambda found: (
            all(it["leader_id"] not in {victim, None} for it in found if it["node_id"] != victim)
            and all(FULL in str(it["health"]) for it in found if it["node_id"] == victim)
        )
    )
    written = [cluster.request(other, "POST", f"/admin/{order}", {})["seq"] for order in ("halt", "resume") * 5]
    for _ in range(20):  # its raft process is started again and again
        health = cluster.request(victim, "GET", "/health")
        assert (health["status"], FULL in str(health["reasons"])) == ("failing", True)
        sleep(0.1)
    assert cluster.request(other, "GET", "/health")["status"] == "ok"

    full.unlink()
    back = cluster.until(
        lambda found: is_converged(found) and all(it["health"] == {**WELL, "status": "ok"} for it in found)
    )
    assert int(str(back[0]["seq"])) >= max(int(str(it)) for it in written)
    cluster.stop(victim)
    store = RaftStore(DiskFolder(NodeFolder(cluster.folder / victim).group))
    store.load_read_only()
    assert store.voters == ("a", "b", "c")


def test_a_leader_whose_main_process_hangs_gives_way_and_every_other_node_names_it(cluster: ProcessCluster):
    """Its raft process lives on, as beside a debugger or a hung disk."""
    three(cluster)
    leader = str(cluster.until(is_converged)[0]["leader_id"])
    others = [name for name in "abc" if name != leader]
    os.kill(cluster.processes[leader].pid, signal.SIGSTOP)
    try:
        began = monotonic()
        while not all(cluster.request(name).get("leader_id") in others for name in others):
            assert monotonic() - began < 60
            sleep(0.1)
        assert "seq" in cluster.request(others[0], "POST", "/admin/halt", {})
        while not all(f"{leader}: " in str(cluster.request(name, "GET", "/health")["nodes"]) for name in others):
            assert monotonic() - began < 60
            sleep(0.1)
    finally:
        os.kill(cluster.processes[leader].pid, signal.SIGCONT)
    cluster.until(
        lambda found: is_converged(found) and all(it["health"] == {**WELL, "status": "halted"} for it in found)
    )


def test_a_copied_data_folder_ends_with_advice_and_harms_nobody(cluster: ProcessCluster):
    three(cluster)
    cluster.until(is_converged)
    cluster.stop("c")
    shutil.copytree(cluster.folder / "c", cluster.folder / "d", ignore=shutil.ignore_patterns("*.sock"))
    cluster.start("c", "a")
    cluster.until(is_converged)
    words = [sys.executable, "-m", "p2p", "--node-id", "c", "--port", str(cluster.ports["d"])]
    words += ["--data-dir", str(cluster.folder / "d"), "--peers", f"127.0.0.1:{cluster.ports['a']}"]
    settings = {setting.partition("=")[0]: setting for setting in cluster.settings}
    words += [word for setting in settings.values() for word in ("--set", setting)]
    copy = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120, check=False)
    assert copy.returncode != 0
    assert "is a copy: its node is already running at" in copy.stdout + copy.stderr
    found = cluster.until(
        lambda found: is_converged(found) and all(it["health"] == {**WELL, "status": "ok"} for it in found)
    )
    assert found[0]["voters"] == ["a", "b", "c"]


def test_machines_that_come_and_go_leave_a_group_that_can_write(cluster: ProcessCluster):
    """A voter vanishes while a spot machine leaves, another one takes its place and vanishes too."""
    three(cluster)
    cluster.start("d", "a", "node.spot=true")
    cluster.until(lambda found: len(found) == 4 and is_converged(found))
    cluster.stop("d")
    cluster.kill("c")
    cluster.start("e", "a")
    cluster.until(lambda found: is_converged(found) and "e" in {str(it["node_id"]) for it in found})
    sleep(20)
    cluster.kill("e")
    cluster.until(
        lambda found: is_converged(found) and bool(cluster.request("a", "POST", "/admin/halt", {}).get("seq"))
    )
