"""A node's routes for moves, and a follower that copies its champions."""

import asyncio
import hashlib
import json
import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer
from yarl import URL

from managers.log.local_consensus import LocalConsensus
from managers.machine.node_folder import NodeFolder
from managers.runtime.condition import Condition, ConditionRegistry
from managers.runtime.duties import DutyRegistry
from managers.serving.move_workers import ChampionCheckpoint
from managers.serving.play_process import WorkerHttpResponse
from managers.state.ports import BusyError
from p2p.auth.token_credentials import Credentials, SecretToken
from p2p.node.settings_sync import LastStartSettings
from p2p.serve import champion_cache, champion_sources, champion_updater
from p2p.serve.champion_cache import ChampionCache
from p2p.serve.champion_sources import (
    ChampionListing,
    ChampionUpdateError,
    ChampionUpstream,
    FolderChampionSource,
    NodeChampionSource,
)
from p2p.serve.champion_updater import DEADLINE_S, ChampionUpdater
from ringrift_core.commands.net import create_net_file
from ringrift_core.evaluation.ratings.estimates import BundledNetResult
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.play.schemas import PlayerRating
from ringrift_core.players.names import expert_net_path
from ringrift_core.registry.model_files import ModelFiles
from ringrift_core.serving.ratings_file import read_ratings
from tests.support.builders.champion_ratings import bundled_result, rate_champion
from tests.support.builders.cluster_state import GAME, StateBuilder
from tests.support.builders.stored_cluster import StoredCluster
from tests.support.nodes.games_node import games_node
from tests.support.system.ports import free_ports
from tests.support.system.threadless_loop import loop_time, threadless

EXPERT = expert_net_path(ConfigKey.parse(GAME))
MOVE = {"game": GAME, "sims": 2}


class FakeWorkers:
    """Loads every net but b"bad"."""

    async def load_champion(self, file: ChampionCheckpoint) -> WorkerHttpResponse:
        if file.content == b"bad":
            return WorkerHttpResponse(503, b'{"message": "its outputs are not finite", "code": ""}')
        return WorkerHttpResponse(200, json.dumps({"name": "champion", "sha256": file.sha256, "version": 88}).encode())


class Server:
    """The parts of a server that follow a source, with a clock of their own."""

    def __init__(self, source: ChampionUpstream, cache: Path) -> None:
        self.now = 0.0
        self.conditions = ConditionRegistry(lambda: self.now)
        self.champions = ChampionCache(cache, FakeWorkers())
        self.conditions.add_source(self.champions.conditions)
        self.updater = ChampionUpdater([source], self.champions, DutyRegistry(self.conditions, lambda: self.now))

    async def poll(self, game: str = GAME) -> bytes | None:
        await self.updater.refresh()
        champion = await self.champions.get_loaded_champion(game)
        return champion and champion.file.content

    def pass_deadline(self) -> tuple[Condition, ...]:
        for _ in range(int(DEADLINE_S) + 1):
            self.now += 1
            self.conditions.refresh()
        return self.conditions.active


class Node:
    """The two routes of a node that a follower calls."""

    def __init__(self) -> None:
        self.downloads = 0
        self.become()
        app = web.Application()
        app.add_routes([web.get("/players", self._players), web.get("/champions/{sha256}", self._download)])
        self.server = TestServer(app)

    def become(self, cluster="a", net=b"good", status=200, hangs="", *, stale=False) -> None:
        self.cluster, self.net, self.status, self.hangs, self.stale = cluster, net, status, hangs, stale

    async def _players(self, _: web.Request) -> web.Response:
        await asyncio.sleep(3600 if self.hangs == "players" else 0)
        champion = {"name": "champion", "sha256": hashlib.sha256(self.net).hexdigest()} if self.net else None
        games = {GAME: {"champion": champion, "levels": []}}
        return web.json_response(
            {"rules": RULES_DIGEST, "games": games, "cluster_id": self.cluster, "stale": self.stale}, status=self.status
        )

    async def _download(self, _: web.Request) -> web.Response:
        await asyncio.sleep(3600 if self.hangs == "download" else 0)
        self.downloads += 1
        return web.Response(body=self.net)


def test_a_node_plays_with_its_champion_and_a_follower_copies_each_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    cluster, files = StateBuilder(), ModelFiles(NodeFolder(tmp_path / "node").models)
    create_net_file(tmp_path / "new.pth", GAME, None, 0, EXPERT)
    nets = {hashlib.sha256(it.read_bytes()).hexdigest(): it.read_bytes() for it in (EXPERT, tmp_path / "new.pth")}
    first, second = nets

    async def run() -> None:
        async with games_node(tmp_path / "node") as node:
            monkeypatch.setattr(
                LocalConsensus, "state", property(lambda _: cluster.state.model_copy(update={"cluster_id": "c1"}))
            )
            await node.server.moves.wait_until_ready()
            champions = ChampionCache(tmp_path / "copies", node.server.moves)
            urls = [URL(f"http://127.0.0.1:{free_ports(1)[0]}"), URL(node.url)]
            follower = ChampionUpdater(
                [NodeChampionSource(url, None) for url in urls],
                champions,
                DutyRegistry(ConditionRegistry(float), float),
            )

            async def playing() -> tuple[str | None, str | None]:
                await follower.refresh()
                copied = champions.get_champion_info(GAME)
                return (await node.request("POST", "/move", MOVE))["player"]["sha256"], copied and copied.sha256

            assert await playing() == (None, None)
            refused = await node.request("POST", "/move", {**MOVE, "player": "champion"}, 409)
            assert refused["error"]["code"] == "no_champion"
            cluster.add_champion(first)
            await node.request("POST", "/move", MOVE, 503)  # its file has not come yet
            files.add_blob(first, nets[first])
            assert (await playing(), follower.problem) == ((first, first), "")
            cluster.add_champion(second)
            assert await playing() == (first, first)
            assert "has not received its champion's net yet" in follower.problem
            files.add_blob(second, nets[second])
            assert (await playing(), follower.problem) == ((second, second), "")
            rate_champion(cluster, vs_bundled=bundled_result(8), elo=1234.0)
            await follower.refresh()
            assert champions.get_champion_info(GAME).elo == 1234
            assert champions.get_champion_info(GAME).weaker_than_bundled
            player = (await node.request("POST", "/move", MOVE))["player"]
            assert (player["sha256"], player["vs_bundled"]["wins"]) == (second, 8)
            health = await node.request("GET", "/health", status=503)  # this node has not started its services
            condition = health["conditions"][-1]
            assert (condition["type"], condition["severity"]) == ("ChampionWeaker", "info")
            await node.request("GET", f"/champions/{first}", status=404)
            assert champions.cluster_id == "c1"
            monkeypatch.setattr(LocalConsensus, "write_problem", "no majority")
            fresh = Server(NodeChampionSource(urls[1], None), tmp_path / "fresh")
            assert await fresh.poll() == nets[second]
            assert "cut off from its cluster" in fresh.updater.problem

    asyncio.run(run())


@pytest.mark.parametrize(
    ("result", "name"), [(BundledNetResult.for_bundled_net("expert-v3", 2), "expert-v3"), (bundled_result(60), "v88")]
)
@threadless
async def test_the_log_calls_a_bundled_net_by_its_name(tmp_path, caplog, result, name):
    champions = ChampionCache(tmp_path, FakeWorkers())
    champions.add_ratings({"a" * 64: PlayerRating(vs_bundled=result)})
    with caplog.at_level("INFO"):
        await champions.activate_champion(ChampionCheckpoint(GAME, "a" * 64, b"good"))
    assert caplog.messages == [f"the champion of {GAME} is {name} (aaaaaaaaaaaa)"]


@pytest.mark.parametrize(
    ("rules", "sha256", "problem"),
    [
        (RULES_DIGEST, "a" * 64, "the file it sent does not match the digest"),
        (RULES_DIGEST, "../x", "not respond like"),
        ("b" * 64, "a" * 64, "rules"),
    ],
)
def test_what_a_node_sends_is_checked(tmp_path: Path, rules: str, sha256: str, problem: str):
    async def players(_: web.Request) -> web.Response:
        games = {GAME: {"champion": {"name": "champion", "sha256": sha256}, "levels": []}}
        return web.json_response({"rules": rules, "games": games})

    async def net(_: web.Request) -> web.Response:
        return web.Response(body=b"not what was announced")

    async def run() -> str:
        app = web.Application()
        app.add_routes([web.get("/players", players), web.get("/champions/{sha256}", net)])
        async with TestServer(app) as server:
            follower = Server(NodeChampionSource(server.make_url(""), None), tmp_path).updater
            await follower.refresh()
            return follower.problem

    assert problem in asyncio.run(run())
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("fault", "cause", "remedy"),
    [
        ({"cluster": "b", "net": b""}, "another cluster", "Restore the cluster"),
        ({"cluster": "b", "net": b"weak"}, "another cluster", "and restart the server"),
        ({"cluster": None, "net": b""}, f"no longer has a champion of {GAME}", "Restore the missing"),
        ({"stale": True, "net": b"older"}, "cut off from its cluster", "more nodes"),
        ({"status": 401}, "refused the token", "RINGRIFT_CLUSTER_AUTH_TOKEN"),
        ({"status": 500}, "status 500", "--follow"),
        ({"hangs": "players"}, "has not responded", "--follow"),
        ({"hangs": "download", "net": b"new"}, "has not responded", "--follow"),
        ({"net": b"bad"}, "not finite", "roll it back"),
    ],
)
def test_the_last_good_champion_survives_a_fault_and_a_restart(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fault: dict, cause: str, remedy: str
):
    async def run() -> None:
        node = Node()
        async with node.server:
            token = Credentials(cluster=SecretToken("a-token-of-a-test", "a test"))
            running, restarted = (
                Server(NodeChampionSource(node.server.make_url(""), token), tmp_path) for _ in range(2)
            )
            assert await running.poll() == b"good"
            node.become(**fault)
            if "hangs" in fault:
                monkeypatch.setattr(champion_sources, "STALL_S", 0.05)
            assert (await running.poll(), running.conditions.refresh()) == (b"good", ())
            await restarted.champions.restore()
            for server in (running, restarted):
                assert await server.poll() == b"good"
                (condition,) = server.pass_deadline()
                assert condition.type == "FollowingStalled"
                assert (cause in condition.message, remedy in condition.remedy) == (True, True), condition
            assert node.downloads <= 3, "each server downloads a bad net once"
            monkeypatch.undo()
            node.become(net=b"better")
            assert (await running.poll(), running.conditions.refresh(), running.updater.problem) == (
                b"better",
                (),
                "",
            )

    asyncio.run(run())


def test_a_restored_cluster_is_followed_and_another_one_after_the_copies_are_deleted(tmp_path: Path):
    async def run() -> None:
        node = Node()
        async with node.server:
            server, restarted = (Server(NodeChampionSource(node.server.make_url(""), None), tmp_path) for _ in range(2))
            for cluster, net in (("a", b"good"), ("restored", b"good"), ("restored", b"better")):
                node.become(cluster, net)
                assert (await server.poll(), server.updater.problem) == (net, "")
            node.become("new", b"weak")
            shutil.rmtree(tmp_path)
            assert await server.poll() == b"better"
            await restarted.champions.restore()
            assert await restarted.poll() == b"weak"

    asyncio.run(run())


def write_data_folder(root: Path, cluster: str, **nets: bytes) -> None:
    folder = NodeFolder(root)
    for path in (folder.models, folder.started_settings.parent):
        path.mkdir(parents=True, exist_ok=True)
    folder.started_settings.write_text(LastStartSettings(cluster_id=cluster, values={}).model_dump_json())
    for game, net in nets.items():
        (folder.models / f"canonical_{game}.pth").write_bytes(net)


def test_a_folder_that_is_deleted_or_taken_over_by_another_cluster_is_reported(tmp_path: Path):
    root = tmp_path / "data"
    server = Server(FolderChampionSource(root), tmp_path / "cache")
    for change, cause in (
        (lambda: write_data_folder(root, "a", hex8_2p=b"good"), ""),
        (lambda: shutil.rmtree(root), "the folder does not exist"),
        (root.mkdir, "no longer has a champion"),
        (lambda: write_data_folder(root, "b", hex8_2p=b"weak"), "another cluster"),
        (lambda: write_data_folder(root, "a", hex8_2p=b"bad", hex8_4p=b"new"), "not finite"),
    ):
        change()
        assert asyncio.run(server.poll()) == b"good"
        assert cause in server.updater.problem
    assert asyncio.run(server.poll("hex8_4p")) == b"new"


def test_a_failing_cache_is_reported_and_repaired(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(champion_cache, "SAVE_RETRY_S", 0.0)
    cache, copy = tmp_path / "cache", tmp_path / f"cache/canonical_{GAME}.pth"
    write_data_folder(tmp_path, "a", hex8_2p=b"good")
    server, restarted = (Server(FolderChampionSource(tmp_path), cache) for _ in range(2))
    cache.touch()
    assert (asyncio.run(server.poll()), server.conditions.refresh()[0].reason) == (b"good", "Unwritable")
    for remove in (cache.unlink, copy.unlink):
        remove()
        assert (asyncio.run(server.poll()), server.conditions.refresh()) == (copy.read_bytes(), ())
    copy.write_bytes(b"bad")
    asyncio.run(restarted.champions.restore())
    assert restarted.conditions.refresh()[0].reason == "Unreadable"
    assert (asyncio.run(restarted.poll()), copy.read_bytes(), restarted.conditions.refresh()) == (b"good", b"good", ())


class MemorySource:
    """Lists one net, or raises `error`, and counts its calls."""

    def __init__(self, name="node", net=b"good", error=None, *, is_stale=False):
        self.name = name
        self.net = net
        self.error = error
        self.is_stale = is_stale
        self.rating = PlayerRating()
        self.polls = 0
        self.downloads = 0

    async def list_champions(self):
        self.polls += 1
        if self.error is not None:
            raise self.error
        sha256 = hashlib.sha256(self.net).hexdigest()
        return ChampionListing(None, {GAME: sha256}, {sha256: self.rating}, self.is_stale)

    async def fetch(self, game, sha256):
        self.downloads += 1
        return ChampionCheckpoint(game, sha256, self.net)


@threadless
async def test_a_failed_source_is_tried_last_and_the_most_specific_remedy_is_shown(tmp_path, caplog):
    first = MemorySource("first", error=ChampionUpdateError("it is down"))
    second = MemorySource("second", error=ChampionUpdateError("it refused", "Set the token."))
    updater = ChampionUpdater(
        [first, second], ChampionCache(tmp_path, FakeWorkers()), DutyRegistry(ConditionRegistry(loop_time), loop_time)
    )
    await updater.refresh()
    second.error = None
    await updater.refresh()
    await updater.refresh()
    assert (first.polls, second.polls, second.downloads) == (2, 3, 1)
    warnings = [record.message for record in caplog.records if record.levelname == "WARNING"]
    assert warnings == [
        "cannot follow second: it refused; first: it is down. Set the token.",
        "the champions are up to date again",
    ]


@threadless
async def test_a_stale_source_supplies_a_first_champion_and_its_latest_rating_is_saved(tmp_path):
    source = MemorySource(is_stale=True)
    server = Server(source, tmp_path)
    for rating in (
        PlayerRating(),
        PlayerRating(old_scale_elo=1200),
        *(PlayerRating(vs_bundled=bundled_result(wins)) for wins in (40, 60)),
    ):
        source.rating = rating
        assert await server.poll() == b"good"
        assert list(read_ratings(tmp_path).values()) == [rating]
    source.net = b"older"
    await server.poll()
    assert len(server.champions.ratings) == 1


@threadless
async def test_a_refused_net_and_a_failed_save_are_retried_after_a_pause(tmp_path, monkeypatch):
    for module in (champion_updater, champion_cache):
        monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=loop_time))
    cache = tmp_path / "cache"
    cache.touch()
    source = MemorySource(net=b"bad")
    server = Server(source, cache)
    for downloads in (1, 1, 2):
        await server.poll()
        assert source.downloads == downloads
        await asyncio.sleep(0.6 * champion_updater.RETRY_S)
    source.net = b"good"
    await server.poll()
    cache.unlink()
    for is_saved in (False, True):
        await server.poll()
        assert cache.exists() == is_saved
        await asyncio.sleep(champion_cache.SAVE_RETRY_S)


@threadless
async def test_a_cached_net_is_not_written_again_even_after_a_restart(tmp_path, monkeypatch):
    flushed = []
    monkeypatch.setattr(champion_cache, "fsync_folder", flushed.append)
    await Server(MemorySource(), tmp_path).poll()
    assert len(flushed) == 2, "the ratings and the net"
    restarted = Server(MemorySource(), tmp_path)
    await restarted.champions.restore()
    await restarted.poll()
    assert len(flushed) <= 3


@threadless
async def test_an_unreadable_file_and_busy_workers_have_their_own_remedies(tmp_path, monkeypatch):
    async def refuse(*_):
        raise BusyError("too many requests")

    monkeypatch.setattr(FakeWorkers, "load_champion", refuse)
    (tmp_path / f"canonical_{GAME}.pth").mkdir()
    for source, remedy in [(FolderChampionSource(tmp_path), "Replace the file"), (MemorySource(), "Check the load")]:
        server = Server(source, tmp_path / "cache")
        await server.poll()
        assert remedy in server.updater.problem


def test_the_champion_of_a_backup_or_of_a_local_cluster_plays_and_none_is_a_condition(tmp_path):
    async def scenario():
        cluster = StoredCluster(tmp_path)
        cluster.drive.mkdir()
        server = Server(FolderChampionSource(cluster.drive), tmp_path / "cache")
        assert await server.poll() is None
        assert [condition.type for condition in server.updater.conditions()] == ["NoChampion"]

        cluster.force_promote(net := cluster.upload())
        cluster.back_up()
        assert await server.poll() == cluster.folders["a"].net(net).read_bytes()
        assert not list(server.updater.conditions())

        first_node = NodeFolder(tmp_path / "up" / "node-1")
        first_node.log.mkdir(parents=True)
        first_node.models.mkdir()
        ModelFiles(first_node.models).canonical_path(ConfigKey.parse(GAME)).write_bytes(b"net")
        assert await Server(FolderChampionSource(tmp_path / "up"), tmp_path / "other cache").poll() == b"net"

    asyncio.run(scenario())
