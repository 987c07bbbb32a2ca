"""Connections: places, TLS, slow readers, the Unix socket; and an error of the block stays what it is."""

import asyncio
import gc
import logging
import resource
import socket
import ssl
import warnings
from io import BytesIO
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

import pytest
from aiohttp import ClientSession, ClientTimeout, TCPConnector, UnixConnector, web

from p2p.api.auth_middleware import auth_middleware
from p2p.auth.principals import Principal
from p2p.transport.server.connection_acceptor import (
    LARGE_BODY_BUFFER_BYTES,
    OPEN_FILES,
    RECEIVED_BYTES_MAX,
    ConnectionAcceptor,
    TimeoutProtocol,
    create_limited_runner,
    enlarge_read_buffer,
    raise_open_file_limit,
    record_connection_auth,
)
from p2p.transport.server.connection_slots import ConnectionLimits
from p2p.transport.server.error_responses import error_middleware
from p2p.transport.server.refusal_log import RefusalLog
from p2p.transport.tls.contexts import create_server_context
from tests.support.nodes.guarded_node import ADMIN_TOKEN, LIMITS, GuardedNode, build_credentials, guarded_node
from tests.support.system.certificates import write_certificate
from tests.support.system.slow_reader import read_slowly
from tests.support.system.virtual_time import run_virtual
from tests.support.system.waiting import DEADLINE_S

LIMIT = ClientTimeout(total=DEADLINE_S)


def test_a_client_that_sends_a_lot_takes_turns_with_others():
    """In a turn of the event loop one buffer is handed over: chunks of one byte cost a thousand times their size."""
    pieces: list[bytes] = []

    class Inner(asyncio.Protocol):
        def data_received(self, data: bytes) -> None:
            pieces.append(data)

    watched, content = TimeoutProtocol(Inner(), LIMITS, RefusalLog(lambda: 0.0)), bytes(range(256)) * 100

    async def run() -> None:
        ours, theirs = socket.socketpair()
        transport, _ = await asyncio.get_running_loop().create_connection(lambda: watched, sock=ours)
        theirs.setblocking(False)
        await asyncio.get_running_loop().sock_sendall(theirs, content)
        theirs.close()
        async with asyncio.timeout(DEADLINE_S):
            while not transport.is_closing():  # noqa: ASYNC110 - nobody tells
                await asyncio.sleep(0)

    asyncio.run(run())
    assert b"".join(pieces) == content
    assert max(map(len, pieces)) <= RECEIVED_BYTES_MAX


def test_over_tls_the_cookie_is_for_tls_only_and_pages_must_be_too(tmp_path: Path):
    cert, key = write_certificate(tmp_path)
    trust = ssl.create_default_context(cafile=str(cert))

    async def run() -> None:
        async with (
            guarded_node(tls=create_server_context(cert, key)) as node,
            ClientSession(connector=TCPConnector(ssl=trust), timeout=LIMIT) as client,
        ):
            base = f"https://localhost:{node.port}"
            good = await client.post(f"{base}/session", json={"token": ADMIN_TOKEN}, headers={"Origin": base})
            assert good.status == 200
            assert "Secure" in good.headers["Set-Cookie"]
            plain = {"Origin": base.replace("https", "http")}
            assert (await client.post(f"{base}/session", json={"token": ADMIN_TOKEN}, headers=plain)).status == 403
            assert (await client.get(f"{base}/status")).status == 200

    asyncio.run(run())


def test_a_handshake_that_is_none_is_told_and_gives_its_place_back(tmp_path: Path, caplog: pytest.LogCaptureFixture):
    limits = ConnectionLimits(total=2, per_site=2, headers_s=0.3, handshake_s=0.3)

    async def run() -> None:
        async with guarded_node(limits=limits, tls=create_server_context(*write_certificate(tmp_path))) as node:
            for _ in range(3):
                assert (await node.send(b"\x16\x03\x01 no TLS")).status == 0
            assert (await node.send(b"\x16\x03\x01")).status == 0  # goes on no further

    with caplog.at_level(logging.WARNING):
        asyncio.run(run())
    assert [record.getMessage() for record in caplog.records] == ["refused 400 no_handshake: * '*' from 127.0.0.1"] * 4


def test_unfinished_handshakes_make_room(tmp_path: Path):
    cert, key = write_certificate(tmp_path)
    trust = ssl.create_default_context(cafile=str(cert))

    async def run() -> None:
        limits = ConnectionLimits(total=2, per_site=2, handshake_s=600)
        async with guarded_node(limits=limits, tls=create_server_context(cert, key)) as node:
            held = [await asyncio.open_connection("127.0.0.1", node.port) for _ in range(2)]
            for _, writer in held:
                writer.write(b"\x16\x03\x01")
            await asyncio.sleep(0.1)
            async with ClientSession(connector=TCPConnector(ssl=trust), timeout=LIMIT) as client:
                assert (await client.get(f"https://localhost:{node.port}/health")).status == 200
            async with asyncio.timeout(60):
                assert await held[0][0].read() == b""
            for _, writer in held:
                writer.close()

    asyncio.run(run())


def test_plain_http_at_a_port_with_tls_is_told_what_to_do(tmp_path: Path, caplog: pytest.LogCaptureFixture):
    body = bytes(3 << 20)  # the answer comes before all of it is sent

    async def run() -> None:
        async with (
            guarded_node(tls=create_server_context(*write_certificate(tmp_path))) as node,
            ClientSession(timeout=LIMIT) as client,
        ):
            answer = await client.post(f"http://localhost:{node.port}/health", data=BytesIO(body))
            error = (await answer.json())["error"]
            assert (answer.status, error["code"]) == (400, "plain_http")
            assert "use https://" in error["message"]

    with caplog.at_level(logging.WARNING):
        asyncio.run(run())
    assert [record.getMessage() for record in caplog.records] == ["refused 400 plain_http: * '*' from 127.0.0.1"]


@pytest.mark.parametrize("is_tls", [False, True])
def test_a_voter_of_the_raft_group_uses_the_same_port_as_everybody_else(tmp_path: Path, is_tls: bool):
    tls = create_server_context(*write_certificate(tmp_path)) if is_tls else None
    hello = b"\0\0\0\x05hello"

    async def run() -> None:
        taken: asyncio.Queue[socket.socket] = asyncio.Queue()
        limits = ConnectionLimits(total=1)
        async with guarded_node(limits=limits, tls=tls, take_voter=taken.put_nowait) as node:
            for _ in range(2):  # a connection that is passed on takes no place
                _, writer = await asyncio.open_connection("127.0.0.1", node.port)
                writer.write(hello)
                async with asyncio.timeout(DEADLINE_S):
                    with await taken.get() as connection:
                        assert await asyncio.get_running_loop().sock_recv(connection, 100) == hello
                writer.close()
        async with guarded_node(tls=tls) as node:
            assert (await node.send(hello)).status == 0

    asyncio.run(run())


def test_a_reader_that_takes_nothing_is_left():
    limits = ConnectionLimits(reader_s=0.2, headers_s=600)

    async def run() -> None:
        left = asyncio.Event()

        async def endless(request: web.Request) -> web.StreamResponse:
            answer = web.StreamResponse()
            await answer.prepare(request)
            try:
                while True:
                    await answer.write(b"x" * (1 << 20))
            finally:
                left.set()

        app, log = web.Application(), RefusalLog(lambda: 0.0)
        app.add_routes([web.get("/", endless)])
        runner = create_limited_runner(app, limits, log)
        await runner.setup()
        listener = socket.create_server(("127.0.0.1", 0))
        try:
            async with ConnectionAcceptor(runner, listener, limits, log) as acceptor:
                reader, writer = await asyncio.open_connection(*listener.getsockname()[:2], limit=1 << 10)
                writer.write(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
                async with asyncio.timeout(DEADLINE_S):
                    assert await reader.readline()
                assert len(acceptor._slots) == 1
                assert isinstance(writer.transport, asyncio.Transport)
                writer.transport.pause_reading()
                async with asyncio.timeout(DEADLINE_S):
                    await left.wait()
                assert len(acceptor._slots) == 0
                writer.close()
        finally:
            await runner.cleanup()

    asyncio.run(run())


@pytest.mark.parametrize("passes", range(4))
def test_a_connection_that_arrives_just_before_the_end_is_closed(passes, caplog):
    async def run():
        limits, log = ConnectionLimits(), RefusalLog(lambda: 0.0)
        runner = create_limited_runner(web.Application(), limits, log)
        await runner.setup()
        listener = socket.create_server(("127.0.0.1", 0))
        async with ConnectionAcceptor(runner, listener, limits, log):
            await asyncio.sleep(0)
            socket.create_connection(listener.getsockname()).close()
            for _ in range(passes):
                await asyncio.sleep(0)
        await runner.cleanup()

    with warnings.catch_warnings(record=True, action="always", category=ResourceWarning) as leaks:
        asyncio.run(run())
    assert ([str(leak.message) for leak in leaks], caplog.messages) == ([], [])


@pytest.mark.parametrize("over_tls", [False, True])
def test_a_client_that_reads_slowly_gets_the_whole_answer(tmp_path: Path, over_tls: bool):
    cert, key = write_certificate(tmp_path)
    limits, size = ConnectionLimits(headers_s=0.3, reader_s=0.3), 4 << 20

    async def large(_request: web.Request) -> web.StreamResponse:
        return web.Response(body=bytes(size))

    async def run() -> int:
        app, log = web.Application(), RefusalLog(lambda: 0.0)
        app.add_routes([web.get("/", large)])
        runner = create_limited_runner(app, limits, log)
        await runner.setup()
        listener = socket.create_server(("127.0.0.1", 0))
        port: int = listener.getsockname()[1]
        trust = ssl.create_default_context(cafile=str(cert)) if over_tls else None
        try:
            async with ConnectionAcceptor(
                runner, listener, limits, log, create_server_context(cert, key) if over_tls else None
            ):
                # The server's clock follows the reader's progress, so a busy machine causes no timeout.
                loop = asyncio.get_running_loop()
                start, elapsed = loop.time(), [0.0]
                with patch.object(loop, "time", lambda: start + elapsed[-1]):
                    return await asyncio.to_thread(read_slowly, port, trust, 3 * size / 4, elapsed.append)
        finally:
            await runner.cleanup()

    assert asyncio.run(run()) > size


def test_an_error_of_the_block_stays_what_it_is():
    async def run() -> None:
        async with guarded_node():
            raise KeyError("mine")

    with pytest.raises(KeyError, match="mine"):
        asyncio.run(run())


def test_whoever_reaches_the_unix_socket_is_admin_unless_it_is_forwarded(tmp_path: Path):
    async def run() -> None:
        node = GuardedNode(build_credentials())
        app = web.Application(middlewares=[error_middleware, auth_middleware(node.gate())])
        app.add_routes([web.post("/admin/halt", node.handle)])
        runner = web.AppRunner(app, access_log=None)
        await runner.setup()
        path = str(tmp_path / "s")
        await web.UnixSite(runner, path).start()
        try:
            async with ClientSession(connector=UnixConnector(path), timeout=LIMIT) as client:
                assert (await client.post("http://node/admin/halt")).status == 200
                assert (await client.post("http://node/admin/halt", headers={"Via": "1.1 x"})).status == 401
                assert (await client.post("http://evil.example/admin/halt")).status == 421
                foreign = {"Origin": "http://evil.example"}
                assert (await client.post("http://node/admin/halt", headers=foreign)).status == 403
            assert [row[2] for row in node.reached] == [Principal.ADMIN]
        finally:
            await runner.cleanup()

    asyncio.run(run())


def test_a_connection_that_is_gone_is_left_alone():
    watched = TimeoutProtocol(asyncio.Protocol(), LIMITS, RefusalLog(lambda: 0.0))
    watched.on_request_end()
    watched._abort_connection("slow_headers", 408)
    assert not watched.started


def test_members_behind_one_address_keep_their_connections_while_strangers_fill_the_port():
    async def run() -> None:
        async with guarded_node(limits=ConnectionLimits(total=2, per_site=2)) as node:

            async def ask(connection: tuple[asyncio.StreamReader, asyncio.StreamWriter]) -> None:
                signed = "".join(f"{name}: {value}\r\n" for name, value in node.signed_header("GET", "/status").items())
                connection[1].write(f"GET /status HTTP/1.1\r\nHost: localhost\r\n{signed}\r\n".encode())
                assert (await connection[0].readuntil(b"}")).startswith(b"HTTP/1.1 200")

            members = []
            for _ in range(6):
                members.append(await asyncio.open_connection("127.0.0.1", node.port))
                await ask(members[-1])
            strangers = [await asyncio.open_connection("127.0.0.1", node.port) for _ in range(10)]
            assert await strangers[0][0].read() == b""
            for connection in members:
                await ask(connection)
            for _, writer in (*members, *strangers):
                writer.close()

    asyncio.run(asyncio.wait_for(run(), 60))


def test_connections_that_are_displaced_in_a_burst_are_closed_at_once():
    """Not only when the garbage collector finds them."""

    async def run() -> None:
        async with guarded_node(limits=ConnectionLimits(total=2, per_site=2, headers_s=600)) as node:
            burst = [socket.create_connection(("127.0.0.1", node.port)) for _ in range(6)]
            streams = [await asyncio.open_connection(sock=it) for it in burst]
            try:
                assert [await asyncio.wait_for(reader.read(), DEADLINE_S) for reader, _ in streams[:4]] == [b""] * 4
            finally:
                for _, writer in streams:
                    writer.close()

    gc.disable()
    try:
        asyncio.run(run())
    finally:
        gc.enable()


@pytest.mark.parametrize(
    ("soft", "hard", "raised"),
    [
        (1024, resource.RLIM_INFINITY, [OPEN_FILES]),
        (1024, 2048, [2048]),
        (2 * OPEN_FILES, 4 * OPEN_FILES, []),
        (resource.RLIM_INFINITY, resource.RLIM_INFINITY, []),
    ],
)
def test_the_limit_of_open_files_is_raised_as_far_as_allowed_and_never_lowered(monkeypatch, soft, hard, raised):
    limits = []
    monkeypatch.setattr(resource, "getrlimit", lambda _kind: (soft, hard))
    monkeypatch.setattr(resource, "setrlimit", lambda _kind, limit: limits.append(limit[0]))
    raise_open_file_limit()
    assert limits == raised


class FakeTransport(asyncio.Transport):
    """Carries a TimeoutProtocol, and notes when it is aborted."""

    def __init__(self):
        super().__init__()
        self.aborted_at = None
        self.refusals = RefusalLog(float)
        limits = ConnectionLimits(headers_s=20, reader_s=30, idle_s=100)
        self.protocol = TimeoutProtocol(asyncio.Protocol(), limits, self.refusals)
        self.protocol.connection_made(self)

    def get_protocol(self):
        return self.protocol

    def abort(self):
        self.aborted_at = asyncio.get_running_loop().time()
        self.protocol.connection_lost(None)


@pytest.mark.parametrize(
    ("steps", "aborted_at", "logged"),
    [
        ("", 20, []),
        ("receive", 20, ["slow_headers"]),
        ("receive start", None, []),
        ("receive start end", 103, []),
        ("receive start end receive receive", 24, ["slow_headers"]),
        ("receive start end body", 103, []),  # the rest of a request that was refused
        ("start pause", 32, ["slow_reader"]),
        ("start pause send", 33, ["slow_reader"]),
        ("start pause resume", None, []),
        ("evict", 1, []),
    ],
)
def test_a_connection_is_closed_when_its_client_makes_no_progress(steps, aborted_at, logged):
    async def run():
        transport = FakeTransport()
        protocol = transport.protocol
        sent_at = [0]
        protocol.sent_s = lambda: sent_at[-1]
        body = SimpleNamespace(is_eof=lambda: "body" not in steps)
        actions = {
            "receive": lambda: protocol.buffer_updated(1),
            "body": lambda: protocol.buffer_updated(1),
            "start": lambda: protocol.on_request_start(body),
            "end": protocol.on_request_end,
            "pause": protocol.pause_writing,
            "resume": protocol.resume_writing,
            "send": lambda: sent_at.append(asyncio.get_running_loop().time()),
            "evict": protocol.slot.abort,
        }
        for step in steps.split():
            await asyncio.sleep(1)
            actions[step]()
        await asyncio.sleep(1000)
        return transport.aborted_at, list(transport.refusals.counts)

    assert run_virtual(run()) == (aborted_at, logged)


def test_the_time_limits_are_no_shorter_than_those_of_web_servers():
    limits = ConnectionLimits()
    assert min(limits.headers_s, limits.reader_s) >= 60  # nginx
    assert limits.idle_s > 120  # Caddy reuses an idle connection for this long, Traefik and nginx for less


@pytest.mark.parametrize(
    ("target", "headers", "status"),
    [
        ("/health", f"Cookie: {'site=' + 'a' * 32_000}\r\n", 200),  # nginx joins the cookies of HTTP/2
        ("/health", "X-Site: a\r\n" * 100, 200),
        (f"/health?{'a' * 8000}", "", 200),
        ("/health", f"Cookie: {'a' * 33_000}\r\n", 400),
    ],
    ids=["cookies", "many", "query", "too large"],
)
def test_headers_that_nginx_passes_on_are_accepted_up_to_a_limit(target, headers, status):
    async def run():
        async with guarded_node() as node:
            head = f"GET {target} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{headers}\r\n"
            return await node.send(head.encode())

    assert asyncio.run(run()).status == status


@pytest.mark.parametrize(
    ("source", "is_aborted"), [("body", False), ("member's WebSocket", False), ("pipelined headers", True)]
)
def test_only_a_body_or_a_member_may_send_much_during_a_request(source, is_aborted):
    async def run():
        transport = FakeTransport()
        body = SimpleNamespace(is_eof=lambda: source != "body")
        transport.protocol.on_request_start(body)
        record_connection_auth(transport, known=True, is_valid=bool, member="a" if "member" in source else None)
        for _ in range(100):
            transport.protocol.buffer_updated(RECEIVED_BYTES_MAX)
        return transport.aborted_at is not None

    assert run_virtual(run()) == is_aborted


def test_an_admitted_request_marks_its_slot_and_has_a_large_buffer_until_it_ends():
    async def run():
        transport = FakeTransport()
        protocol = transport.protocol
        record_connection_auth(transport, known=True, is_valid=lambda: False)
        assert (protocol.slot.known, protocol.slot.is_valid()) == (True, False)
        enlarge_read_buffer(transport)
        assert len(protocol.get_buffer(0)) == LARGE_BODY_BUFFER_BYTES
        protocol.on_request_end()
        assert len(protocol.get_buffer(0)) == RECEIVED_BYTES_MAX

    run_virtual(run())
