"""A whole move server with fake workers: start-up, health, admission and shutdown."""

import asyncio
import hashlib
import logging
import resource
import signal
import socket
from contextlib import nullcontext
from types import SimpleNamespace

import aiohttp
import pytest

from p2p.api.probes import livez_readyz_handlers
from p2p.node.systemd import SystemdNotifier
from p2p.serve import move_server
from p2p.serve.move_server import MoveServer
from p2p.serve.options import ServeOptions
from ringrift_core.errors import StorageError
from tests.support.builders.cluster_state import GAME
from tests.support.nodes.direct_calls import DirectClient, in_background
from tests.support.nodes.fake_move_workers import FakeMoveWorkers
from tests.support.system.ports import free_ports
from tests.support.system.threadless_loop import loop_time, threadless
from tests.unit.p2p.serve.test_admission import OPTIONS

TOKEN = "a-token-of-a-test-0001"


@pytest.fixture(autouse=True)
def workers(tmp_path, monkeypatch):
    pool = FakeMoveWorkers()
    monkeypatch.setenv("RINGRIFT_CACHE_DIR", str(tmp_path / "cache"))
    monkeypatch.setattr(move_server, "MoveWorkerPool", lambda *_, **__: pool)
    monkeypatch.setattr(move_server, "openapi_json", lambda *_: b"{}")
    return pool


@pytest.fixture(autouse=True)
def file_limit(monkeypatch):
    limit = SimpleNamespace(values=(600, 4096))
    monkeypatch.setattr(resource, "getrlimit", lambda _: limit.values)
    monkeypatch.setattr(resource, "setrlimit", lambda _, values: setattr(limit, "values", values))
    return limit


@pytest.fixture
def net(tmp_path):
    path = tmp_path / f"canonical_{GAME}.pth"
    path.write_bytes(b"first")
    return path


@pytest.fixture
def tokens(tmp_path):
    path = tmp_path / "tokens"
    path.touch(0o600)
    path.write_text(f"bot {TOKEN}")
    return path


def build_server(**changes):
    return MoveServer(ServeOptions(**OPTIONS | changes), {})


def connect_directly(server):
    routes = server._build_app().router.routes()
    return DirectClient({f"{route.method} {route.resource.canonical}": route.handler for route in routes})


def test_a_caller_with_a_token_gets_the_champions_move_and_appears_in_the_metrics(workers, net, tokens):
    server = build_server(follow=(str(net.parent),), tokens=tokens)

    async def run():
        async with server.serving() as url, aiohttp.ClientSession(url) as session:
            assert (await session.get("/readyz")).status == 200
            assert (await session.get("/players")).status == 401
            session.headers["Authorization"] = f"Bearer {TOKEN}"
            assert (await session.post("/move", json={"game": GAME})).status == 200
            assert (await session.post("/ai/choice/region_order", json={"options": [{"size": 1}]})).status == 200
            assert (await session.get("/openapi.json")).status == 200
            return await (await session.get("/metrics")).text()

    metrics = asyncio.run(run())
    assert workers.checkpoint.content == b"first"
    assert 'requests_total{caller="bot",route="/move",status="200"} 1.0' in metrics
    assert 'request_seconds_count{route="/move"} 1.0' in metrics
    assert 'request_seconds_count{route="/players"}' not in metrics
    assert f'champion_version{{game="{GAME}",sha256="{hashlib.sha256(b"first").hexdigest()}"}} 7.0' in metrics


@threadless
async def test_a_server_is_ready_from_its_first_worker_until_it_drains(workers):
    loop = asyncio.get_running_loop()
    server = build_server()
    client = connect_directly(server)
    workers.pids = []
    loop.call_later(1, workers.pids.append, 1)
    assert "starting" in await client.error("GET /readyz", status=503)
    async with server.serving():
        health = await client.json("GET /health")
        assert (health["status"], health["workers"], health["problems"]) == ("healthy", 1, [])
        workers.pids = []
        assert "no worker" in await client.error("GET /readyz", status=503)
        assert (await client.json("GET /health", status=503))["status"] == "unhealthy"
        workers.open_requests = 1
        loop.call_later(2, setattr, workers, "open_requests", 0)
    assert 2.9 < loop_time() < 4
    assert "shutting down" in await client.error("GET /readyz", status=503)


@threadless
async def test_a_server_does_not_start_without_its_port_or_workers(workers):
    with socket.create_server(("127.0.0.1", 0)) as taken, pytest.raises(StorageError, match="another --port"):
        async with build_server(port=taken.getsockname()[1]).serving():
            pass
    workers.pids = []
    workers.failures = workers.count
    with pytest.raises(StorageError, match="workers failed to start"):
        async with asyncio.timeout(5), build_server().serving():
            pass


@threadless
async def test_a_new_champion_is_picked_up_and_outlives_its_source_across_a_restart(workers, net, caplog):
    async with build_server(follow=(str(net.parent),)).serving():
        await asyncio.sleep(0.1)
        net.write_bytes(b"second")
        await asyncio.sleep(2 * move_server.FILES_S)
    net.unlink()
    restarted = build_server(follow=(str(net.parent),))
    client = connect_directly(restarted)
    async with restarted.serving():
        await client.json("POST /move", {"game": GAME})
        health = await client.json("GET /health")
    assert workers.checkpoint.content == b"second"
    (problem,) = health["problems"]
    assert "no longer has a champion" in problem
    assert [condition["severity"] for condition in health["conditions"]] == ["info"]
    assert "using the expert" not in caplog.text


@threadless
async def test_a_first_start_waits_longer_for_its_champion_than_a_restart_would(workers, net):
    workers.busy_s = move_server.WARM_START_S + 1
    async with build_server(follow=(str(net.parent),)).serving():
        assert loop_time() == workers.busy_s


@threadless
async def test_a_broken_cache_and_token_file_are_listed_beside_a_failed_update(tmp_path, net, tokens, caplog):
    (tmp_path / "cache").touch()
    server = build_server(follow=(str(tmp_path),), tokens=tokens)
    async with server.serving():
        tokens.write_text("bot")
        net.unlink()
        await asyncio.sleep(3)
        problems = (await connect_directly(server).json("GET /health"))["problems"]
    for text in ("no longer has a champion", "cannot be saved", "token file is invalid"):
        assert sum(text in problem for problem in problems) == 1
    assert [record.levelno for record in caplog.records if "ReloadFailed" in record.message] == [logging.WARNING]


@pytest.mark.parametrize(
    ("hard", "total"), [(1000, 1000 - move_server.SPARE_FILES), (resource.RLIM_INFINITY, 4 * move_server.PENDING_MAX)]
)
@threadless
async def test_connections_are_limited_by_open_files_and_by_what_the_workers_take(monkeypatch, file_limit, hard, total):
    limits = []

    def acceptor(_runner, listener, given_limits, *_):
        listener.close()
        limits.append((given_limits.total, given_limits.per_site))
        return nullcontext()

    monkeypatch.setattr(move_server, "ConnectionAcceptor", acceptor)
    file_limit.values = (600, hard)
    async with build_server(open_max=8).serving():
        assert (limits, file_limit.values) == ([(total, 16)], (hard, hard))


@pytest.mark.parametrize(("pids", "expected"), [([1], ["READY=1", "WATCHDOG=1", "STOPPING=1"]), ([], [])])
@threadless
async def test_a_signal_stops_a_ready_server_cleanly_and_cancels_a_start(
    monkeypatch, workers, tokens, caplog, pids, expected
):
    handlers = {}
    reports = []
    monkeypatch.setattr(asyncio.get_running_loop(), "add_signal_handler", handlers.__setitem__)
    monkeypatch.setattr(move_server, "handle_sighup", lambda *_: nullcontext())
    monkeypatch.setattr(SystemdNotifier, "notify", lambda _, line: reports.append(line))
    workers.pids = pids
    async with in_background(move_server.serve(ServeOptions(**OPTIONS | {"tokens": tokens}), {})) as serving:
        await asyncio.sleep(1)
        handlers[signal.SIGTERM]()
        await asyncio.sleep(30)
        assert serving.result() is None
    assert reports == expected
    assert "plain text" not in caplog.text


def test_probes_have_their_own_port_and_a_taken_one_is_only_a_warning(caplog):
    (port,) = free_ports(1)
    probes = livez_readyz_handlers(lambda: "starting")

    async def run():
        async with (
            move_server.serve_health_probes(probes, "127.0.0.1", port),
            move_server.serve_health_probes(probes, "127.0.0.1", port),
            aiohttp.ClientSession(f"http://127.0.0.1:{port}") as session,
        ):
            return [(await session.get(path)).status for path in ("/livez", "/readyz")]

    assert asyncio.run(run()) == [200, 503]
    assert "another --probe-port" in caplog.text
