"""A slow download of a champion is normal; one that stops or fails is reported."""

import asyncio
from types import SimpleNamespace

import pytest

from managers.cluster.download_reports import PendingNetDownload
from managers.state.commands import SetVoters
from p2p.exchange.manifests import NET_CHUNK_BYTES
from p2p.exchange.replication import model_sync
from p2p.exchange.replication.model_sync import DEADLINE_MIN_S, LOST_S, REST_PASSES, ChampionInstallMonitor
from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import GAME, OTHER_GAME, A, B, C, StateBuilder
from tests.support.nodes.exchange_node import RENTED, digests, fake_file, write_file
from tests.support.nodes.lone_node import StubNode


def test_download_is_reported_only_without_new_chunks():
    node = StubNode(
        StateBuilder(), settings=Settings(), installer=SimpleNamespace(installed={}), is_write_blocked=lambda: False
    )
    awaited = {}
    monitor = ChampionInstallMonitor(node, lambda: awaited)

    def observe(share, problem=""):
        awaited[A] = PendingNetDownload(share=share, problem=problem)
        monitor.record_progress()
        monitor._duty.advance_time(0.9 * DEADLINE_MIN_S)
        return node.duties.statuses[0].state

    assert [observe(share) for share in (0.0, 0.1, 0.2, 0.2, 0.3)] == ["ok", "ok", "ok", "overdue", "ok"]
    assert observe(0.0, "no node has it") == observe(0.3) == "failing"


NET = fake_file("net", b"net")
GAUNTLET = fake_file("gauntlet", b"hex8_2p gauntlet")


def sync(node):
    return node.run(node.files.models.fetch_missing())


def plan(node):
    return {download.name: download.nodes for download in node.files.models.planned_fetches()}


def passes_with_attempts(node, count):
    attempts = []
    for number in range(count):
        sync(node)
        if node.files.models.passes.problems:
            attempts.append(number)
    return attempts


def test_what_a_node_fetches_depends_on_its_role(build_node):
    node = build_node("a", "b", "c", leader="b")
    node.cluster.node = "b"
    node.cluster.add_champion(A)
    node.cluster.add_champion(NET.sha256)
    node.cluster.train_and_gate(C, result=GAUNTLET.ref.stem)
    node.cluster.node = "c"
    node.cluster.train_and_gate(B, "failed", game=OTHER_GAME)
    node.peers["c"].hold(NET)
    node.run(node.files.peers.refresh())
    assert plan(node) == {A: ("b",), NET.sha256: ("c",), GAUNTLET.ref.stem: ("b",)}
    node.grow_to_large_cluster()
    assert plan(node).keys() == {A, NET.sha256}
    node.cluster.do(SetVoters(voters=("a", "b", "c")))
    assert plan(node).keys() == {A, NET.sha256, GAUNTLET.ref.stem}
    node.elect("a")
    assert plan(node).keys() == {A, B, C, NET.sha256, GAUNTLET.ref.stem}


def test_a_net_counts_as_lost_after_a_minute_of_failures_until_it_arrives(build_node, monkeypatch):
    monkeypatch.setattr(model_sync, "PAUSE_PASSES", 1)
    node = build_node("a", "b")
    node.cluster.force_promote(NET.sha256)
    for after_s, lost in [(100, set()), (LOST_S - 1, set()), (1, digests(NET))]:
        node.advance(after_s)
        sync(node)
        assert node.files.lost == lost
    assert "cannot be fetched" in node.duty("distribution").last_error
    assert node.files.awaited_champions()[NET.sha256].share == 0
    node.peers["b"].hold(NET)
    assert [sync(node), sync(node)] == [1, 0]
    assert not node.files.lost
    node.advance(60)
    assert node.files.awaited_champions() == {NET.sha256: PendingNetDownload(share=1)}
    node.installer.installed[GAME] = NET.sha256
    installed_at = node.clock()
    for _ in range(2):
        assert node.duty("distribution").last_success_at == installed_at
        node.advance(1)
    assert node.files.download_receipts["a"][NET.sha256].bytes_from == {"b": 3}


@pytest.mark.parametrize(("members", "is_lost"), [("a", True), ("ab", False)])
def test_a_net_is_lost_without_peers_but_not_because_of_a_full_disk(build_node, monkeypatch, members, is_lost):
    monkeypatch.setattr(model_sync, "PAUSE_PASSES", 1)
    node = build_node(*members)
    node.cluster.force_promote(NET.sha256)
    node.peers["b"].hold(NET)
    node.free_bytes = 0
    sync(node)
    node.advance(LOST_S)
    sync(node)
    assert bool(node.files.lost) == is_lost
    assert bool(node.files.models.passes.problems) != is_lost


@pytest.mark.parametrize(
    ("strategy", "is_champion", "attempts"),
    [("hybrid", True, [0, 3, 6]), ("ephemeral", True, [0, 2, 4, 6]), ("hybrid", False, [0, 3])],
)
def test_the_pause_after_a_failure_depends_on_how_urgent_the_net_is(
    build_node, monkeypatch, strategy, is_champion, attempts
):
    monkeypatch.setattr(model_sync, "PAUSE_PASSES", 3)
    monkeypatch.setattr(model_sync, "EPHEMERAL_PAUSE_PASSES", 2)
    node = build_node("a", "b", exchange={"strategy": strategy})
    node.cluster.force_promote(A)
    if not is_champion:
        node.cluster.force_promote(B)
        write_file(node.folder.net(B), b"net")
    assert passes_with_attempts(node, 7) == attempts


def test_a_new_result_is_retried_quickly_at_first(build_node):
    node = build_node("a", "b")
    node.cluster.train_and_gate(A)
    assert passes_with_attempts(node, 11) == [0, 1, 3, 6]


def test_a_result_comes_from_its_maker_without_polling_the_others(build_node):
    node = build_node("a", "b", "c")
    node.cluster.node = "c"
    node.cluster.train_and_gate(A, result=GAUNTLET.ref.stem)
    node.peers["c"].hold(GAUNTLET)
    assert sync(node) == 1
    assert node.folder.gauntlet(GAME, GAUNTLET.ref.stem).exists()
    assert not node.peers["b"].requests


@pytest.mark.parametrize(("leader", "fetched"), [("a", [0, 1]), ("b", [0, 0])])
def test_only_the_leader_of_a_large_cluster_searches_all_nodes_after_a_failure(
    build_node, monkeypatch, leader, fetched
):
    monkeypatch.setattr(model_sync, "PAUSE_PASSES", 1)
    node = build_node("a", "b", "c", leader=leader)
    node.grow_to_large_cluster()
    node.cluster.force_promote(NET.sha256)
    node.peers["c"].hold(NET)
    assert [sync(node), sync(node)] == fetched


def test_games_take_turns_when_downloads_are_slow(build_node, monkeypatch):
    monkeypatch.setattr(model_sync, "PAUSE_PASSES", 1)
    monkeypatch.setattr(model_sync, "TURN_S", 1)
    node = build_node("a", "b")
    node.advance(1)
    node.cluster.force_promote(A)
    node.cluster.force_promote(B, game=OTHER_GAME)
    node.peers["b"].delay_s = 2
    for game in (GAME, OTHER_GAME, GAME):
        sync(node)
        (problem,) = node.files.models.passes.problems
        assert game in problem


def test_an_ephemeral_node_installs_a_new_champion_at_once_and_replaces_a_deleted_one_later(build_node):
    node = build_node(RENTED, "b", exchange={"strategy": "auto"})
    models = node.files.models
    installer = asyncio.Event()
    models.wake_installer = installer.set
    node.peers["b"].hold(NET)
    sync(node)
    before = node.state
    node.cluster.force_promote(NET.sha256)
    models.wake_on_new_champion(before, node.state)
    assert models.passes.wake.is_set()
    assert [sync(node), sync(node)] == [1, 0]
    assert installer.is_set()
    node.folder.net(NET.sha256).unlink()
    assert sync(node) == 0
    assert sum(sync(node) for _ in range(REST_PASSES)) == 1


def test_a_download_that_fails_but_makes_progress_is_not_lost(build_node, monkeypatch):
    monkeypatch.setattr(model_sync, "PAUSE_PASSES", 1)
    node = build_node("a", "b")
    net = fake_file("net", b"a" * (NET_CHUNK_BYTES + 1))
    node.cluster.force_promote(net.sha256)
    sync(node)
    node.advance(LOST_S)
    node.peers["b"].hold(net)
    node.peers["b"].routes[f"GET /blobs/{net.sha256}"] = net.content[:-1]
    sync(node)
    assert not node.files.lost
