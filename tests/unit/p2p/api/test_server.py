"""Where a loop listens, and how it is found and asked."""

import asyncio
import errno
import http.client
import os
import shutil
import socket
import ssl
import stat
import tempfile
from collections.abc import Iterator
from contextlib import closing, nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from p2p.api import server as api_server
from p2p.api.server import serve_on_listeners
from p2p.transport import socket_path
from p2p.transport.client.errors import NodeNotRunningError
from p2p.transport.client.unix_socket import request_json
from p2p.transport.server.error_responses import RequestError
from p2p.transport.socket_path import (
    RECORD,
    candidate_socket_folders,
    ensure_private_folder,
    find_running_pid,
    make_socket_path,
    read_socket_record,
    remove_socket_record,
    socket_file_name,
    write_socket_record,
)
from p2p.transport.tls.contexts import create_server_context
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.errors import InvariantError, StorageError
from tests.support.nodes.fake_facade import FakeFacade, build_server_parts
from tests.support.system.certificates import write_certificate
from tests.support.system.ports import free_ports
from tests.support.system.threadless_loop import threadless
from tests.support.system.waiting import DEADLINE_S


def node(folder: Path, **more: int) -> NodeSettings:
    return NodeSettings.model_validate({"data_dir": folder, "port": 0, "metrics_port": 0, "health_port": 0, **more})


@pytest.fixture
def runtime(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A folder with a short name; those of pytest are too long for sockets."""
    with tempfile.TemporaryDirectory(prefix="run-", dir="/tmp") as folder:
        monkeypatch.setenv("XDG_RUNTIME_DIR", folder)
        yield Path(folder)


def test_the_folder_of_sockets_is_for_its_user_alone(runtime: Path, tmp_path: Path):
    path = make_socket_path(tmp_path)
    assert path.parent == runtime / "ringrift"
    assert stat.S_IMODE(path.parent.stat().st_mode) == 0o700


def test_a_data_folder_has_one_socket_however_it_is_named(runtime: Path, tmp_path: Path):
    data, other = tmp_path / "data", tmp_path / "other"
    data.mkdir()
    (tmp_path / "link").symlink_to(data)
    assert make_socket_path(data) == make_socket_path(tmp_path / "link")
    assert make_socket_path(data) != make_socket_path(other)


def test_a_folder_that_others_may_enter_is_refused(tmp_path: Path):
    folder = tmp_path / "open"
    folder.mkdir()
    folder.chmod(0o755)
    with pytest.raises(StorageError, match="chmod 700"):
        ensure_private_folder(folder)


def test_a_link_in_place_of_the_folder_is_refused(tmp_path: Path):
    (tmp_path / "target").mkdir(mode=0o700)
    (tmp_path / "link").symlink_to(tmp_path / "target")
    with pytest.raises(StorageError, match="remove it"):
        ensure_private_folder(tmp_path / "link")


def test_a_folder_of_somebody_else_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    (tmp_path / "theirs").mkdir(mode=0o700)
    mine = os.getuid()
    monkeypatch.setattr("p2p.transport.socket_path.os.getuid", lambda: mine + 1)
    with pytest.raises(StorageError, match="not a folder owned by this user"):
        ensure_private_folder(tmp_path / "theirs")


def test_a_name_that_is_too_long_for_a_socket_gives_way_to_the_next(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    long = tmp_path / ("x" * 100)
    long.mkdir()
    short = Path(f"/tmp/ringrift-test-{os.getpid()}")
    monkeypatch.setattr(socket_path, "candidate_socket_folders", lambda: iter([long / "ringrift", short]))
    try:
        assert make_socket_path(tmp_path).parent == short
    finally:
        short.rmdir()
    monkeypatch.setattr(socket_path, "candidate_socket_folders", lambda: iter([long / "ringrift"]))
    with pytest.raises(StorageError, match=r"too long.*set XDG_RUNTIME_DIR"):
        make_socket_path(tmp_path)


def test_without_a_runtime_folder_there_is_one_below_the_temporary_one(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.delenv("XDG_RUNTIME_DIR", raising=False)
    assert [path.name for path in candidate_socket_folders()][-1] == f"ringrift-{os.getuid()}"


def test_a_record_says_who_listens_until_it_is_removed(tmp_path: Path):
    assert read_socket_record(tmp_path) is None
    socket = tmp_path / socket_file_name(tmp_path)
    write_socket_record(tmp_path, socket)
    assert find_running_pid(tmp_path) == os.getpid()
    remove_socket_record(tmp_path, socket)
    assert (read_socket_record(tmp_path), find_running_pid(tmp_path)) == (None, None)


def test_a_copy_of_a_folder_does_not_lead_to_the_loop_of_the_original(runtime: Path, tmp_path: Path):
    door, data, copied = FakeFacade(), tmp_path / "data", tmp_path / "copied"
    data.mkdir()

    async def run() -> None:
        async with serve_on_listeners(build_server_parts(door), node(data), lambda _text: None):
            shutil.copytree(data, copied)
            assert find_running_pid(copied) is None
            with pytest.raises(NodeNotRunningError):
                await request_json(copied, "POST", "/admin/halt", {"reason": "the copy shall be halted"})

    asyncio.run(run())
    assert door.actions == []


@pytest.mark.parametrize("content", [b"", b"{", b'{"pid": "x"}', b"\xff" * 10, b"x" * 100_000])
def test_a_damaged_record_is_none(tmp_path: Path, content: bytes):
    (tmp_path / RECORD).write_bytes(content)
    assert read_socket_record(tmp_path) is None


def test_a_loop_is_found_by_its_folder_and_only_while_it_runs(runtime: Path, tmp_path: Path):
    door = FakeFacade()
    notes: list[str] = []

    async def run() -> None:
        with pytest.raises(NodeNotRunningError):
            await request_json(tmp_path, "GET", "/health")
        async with serve_on_listeners(build_server_parts(door), node(tmp_path), notes.append) as found:
            assert found.socket.is_socket()
            assert (found.addresses, found.port) == ((), None)
            assert (await request_json(tmp_path, "GET", "/health"))["status"] == "ok"
            assert (await request_json(tmp_path, "POST", "/admin/halt", {"reason": "why"}))["changed"] is True
            with pytest.raises(RequestError, match="has invalid fields; reason"):
                await request_json(tmp_path, "POST", "/admin/halt", {"reason": 5})
        with pytest.raises(NodeNotRunningError):
            await request_json(tmp_path, "GET", "/health")

    asyncio.run(run())
    assert door.actions == ["why"]
    assert notes[1:] == [
        "node.metrics_port is 0: this port is disabled",
        "node.health_port is 0: this port is disabled",
    ]
    assert list((runtime / "ringrift").iterdir()) == []


def test_what_a_killed_loop_has_left_is_no_loop_and_in_nobodys_way(runtime: Path, tmp_path: Path):
    async def run() -> None:
        path = make_socket_path(tmp_path)
        with socket.socket(socket.AF_UNIX) as dead:
            dead.bind(str(path))
        write_socket_record(tmp_path, path)
        with pytest.raises(NodeNotRunningError):
            await request_json(tmp_path, "GET", "/health")
        async with serve_on_listeners(build_server_parts(FakeFacade()), node(tmp_path), lambda _text: None):
            assert (await request_json(tmp_path, "GET", "/health"))["status"] == "ok"

    asyncio.run(run())


def test_whoever_stops_asking_does_not_wait_for_a_node_that_is_silent(runtime: Path, tmp_path: Path):
    path = make_socket_path(tmp_path)
    write_socket_record(tmp_path, path)

    async def run() -> None:
        with socket.socket(socket.AF_UNIX) as silent:
            silent.bind(str(path))
            silent.listen()
            silent.setblocking(False)
            loop = asyncio.get_running_loop()
            asked = asyncio.create_task(request_json(tmp_path, "GET", "/health", timeout_s=10_000))
            connection, _ = await loop.sock_accept(silent)
            with connection:
                await loop.sock_recv(connection, 1 << 16)
                asked.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await asked
                assert await loop.sock_recv(connection, 1) == b""

    asyncio.run(run())  # its end waits for the threads


def test_a_port_that_is_taken_is_said_and_nothing_else(runtime: Path, tmp_path: Path):
    notes: list[str] = []

    async def run() -> None:
        with socket.socket() as taken:
            taken.bind(("127.0.0.1", 0))
            taken.listen()
            port = taken.getsockname()[1]
            async with serve_on_listeners(
                build_server_parts(FakeFacade()), node(tmp_path, metrics_port=port), notes.append
            ):
                assert (await request_json(tmp_path, "GET", "/health"))["status"] == "ok"

    asyncio.run(run())
    assert "set node.metrics_port; the training loop works without this port" in notes[1]


def get(port: int, path: str) -> int:
    """The status of an answer on a port of this machine."""
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=DEADLINE_S)) as connection:
        connection.request("GET", path)
        return connection.getresponse().status


def test_with_port_0_a_free_port_is_taken_where_there_must_be_one(runtime: Path, tmp_path: Path):
    notes: list[str] = []

    async def run() -> None:
        async with serve_on_listeners(
            build_server_parts(FakeFacade()), node(tmp_path), notes.append, must_listen=True
        ) as found:
            assert found.port is not None
            assert found.addresses == (f"127.0.0.1:{found.port}",)
            assert await asyncio.to_thread(get, found.port, "/jobs") == 200
            assert notes[0] == f"http://127.0.0.1:{found.port} has the dashboard (/dashboard) and the API"

    asyncio.run(run())


def test_a_port_that_is_taken_is_an_error_only_where_it_must_be_there(runtime: Path, tmp_path: Path):
    notes: list[str] = []

    async def run() -> None:
        with socket.socket() as taken:
            taken.bind(("127.0.0.1", 0))
            taken.listen()
            port = taken.getsockname()[1]
            with pytest.raises(StorageError, match=rf"127.0.0.1:{port} cannot be used .*already in use.*--port"):
                async with serve_on_listeners(
                    build_server_parts(FakeFacade()), node(tmp_path, port=port), notes.append, must_listen=True
                ):
                    pass
            async with serve_on_listeners(
                build_server_parts(FakeFacade()), node(tmp_path, port=port), notes.append
            ) as found:
                assert found.addresses == ()

    asyncio.run(run())
    assert notes[0].endswith("set node.port; the training loop works without this port")
    assert list((runtime / "ringrift").iterdir()) == []


def test_a_further_port_answers_what_it_is_for(runtime: Path, tmp_path: Path):
    async def run() -> None:
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            port = probe.getsockname()[1]
        async with serve_on_listeners(
            build_server_parts(FakeFacade()), node(tmp_path, health_port=port), lambda _text: None
        ) as found:
            assert found.addresses == (f"127.0.0.1:{port}",)
            assert [await asyncio.to_thread(get, port, path) for path in ("/health", "/jobs")] == [200, 404]

    asyncio.run(run())


def test_with_a_certificate_every_port_speaks_tls_and_nothing_else(runtime: Path, tmp_path: Path):
    cert, key = write_certificate(tmp_path)
    client = ssl.create_default_context(cafile=str(cert))

    def status(port: int) -> int:
        with closing(http.client.HTTPSConnection("localhost", port, timeout=DEADLINE_S, context=client)) as connection:
            connection.request("GET", "/health")
            return connection.getresponse().status

    async def run() -> None:
        made = build_server_parts(FakeFacade())
        secure = replace(made, security=replace(made.security, tls=create_server_context(cert, key)))
        notes: list[str] = []
        async with serve_on_listeners(secure, node(tmp_path), notes.append, must_listen=True) as found:
            assert found.port is not None
            assert notes[0].startswith("https://127.0.0.1:")
            assert await asyncio.to_thread(status, found.port) == 200
            assert await asyncio.to_thread(get, found.port, "/health") == 400

    asyncio.run(run())


def test_a_handler_without_a_route_is_a_bug():
    with pytest.raises(InvariantError, match="GET /typo"):
        api_server.build_route_defs({"GET /typo": None})


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (OSError(errno.EADDRINUSE, "while binding"), os.strerror(errno.EADDRINUSE)),
        (OSError(-2, "unknown name"), "unknown name"),
        (OSError("path too long"), "path too long"),
        (OSError(), "it is already in use"),
    ],
)
def test_a_bind_error_has_a_short_reason(error, reason):
    assert api_server.describe_bind_error(error) == reason


@pytest.mark.usefixtures("runtime")
@threadless
async def test_only_the_main_port_takes_voters_and_relayed_connections(tmp_path, monkeypatch):
    ports = {}
    closed = []

    def acceptor(_runner, listener, *arguments):
        *_, accept_voter, count_members = arguments
        port = listener.getsockname()[1]
        ports[port] = accept_voter, count_members()
        return nullcontext(SimpleNamespace(take_relayed=port))

    async def close_streams():
        closed.append("streams")

    monkeypatch.setattr(api_server, "ConnectionAcceptor", acceptor)
    monkeypatch.setattr(api_server, "raise_open_file_limit", lambda: None)
    main, health = free_ports(2)
    deps = replace(
        build_server_parts(FakeFacade()),
        accept_voter="voters",
        members=lambda: 7,
        relays=SimpleNamespace(),
        streams=SimpleNamespace(close=close_streams),
    )
    settings = NodeSettings(data_dir=tmp_path, host="127.0.0.1", port=main, health_port=health, metrics_port=0)
    messages = []
    async with api_server.serve_on_listeners(deps, settings, messages.append) as endpoints:
        assert endpoints.conditions == ()
    assert ports == {main: ("voters", 7), health: (None, 0)}
    assert (deps.relays.serve, closed) == (main, ["streams"])
    assert f"http://127.0.0.1:{health}/health" in messages[-1]
