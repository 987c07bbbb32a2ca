"""Files over HTTP: whole, in ranges, for members only, and nothing but what is held."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from types import SimpleNamespace

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer

from p2p.exchange.manifests import NET_CHUNK_BYTES, ChunkDigestList, ManifestPage
from p2p.exchange.transfer import blob_server
from p2p.exchange.transfer.blob_server import WAIT_MAX_S
from p2p.exchange.transfer.weight_compression import ENCODING
from p2p.transport.client.errors import RequestError
from p2p.transport.client.signed_calls import CallRefusedError, NodeRequest, SignedClient
from p2p.transport.server.connection_acceptor import create_limited_runner
from p2p.transport.server.connection_slots import ConnectionLimits
from p2p.transport.server.error_responses import error_middleware
from p2p.transport.server.refusal_log import RefusalLog
from tests.support.builders.cluster_state import A
from tests.support.nodes.exchange_node import fake_file, fake_shard
from tests.support.nodes.file_holder import GAME, FileHolder, random_content, write_fake_shard
from tests.support.nodes.in_process_mesh import InProcessMesh
from tests.support.system.waiting import DEADLINE_S

CONTENT = random_content(1.2)


def run(holder: FileHolder, test: Callable[[SignedClient, str], Awaitable[None]]) -> None:
    async def inside() -> None:
        mesh = InProcessMesh()
        mesh.join("me", "b")
        async with mesh.serving("b", holder.handlers()), mesh.calls("me") as calls:
            await test(calls, f"http://{mesh.addresses['b'][0]}")

    asyncio.run(inside())


@pytest.fixture
def holder(tmp_path: Path) -> FileHolder:
    return FileHolder(tmp_path, champions={GAME: "c" * 64})


async def got(
    calls: SignedClient, path: str, asked: str | None = None, method: str = "GET"
) -> tuple[int, dict[str, str], bytes]:
    headers = {} if asked is None else {"Range": asked}
    async with calls.open_response(NodeRequest("b", method, path, headers=headers)) as answer:
        return answer.status, dict(answer.headers), await answer.read()


def test_a_file_comes_whole_or_in_the_range_that_is_asked(holder: FileHolder):
    blob = write_fake_shard(holder.folder.shards(GAME), CONTENT).blob

    async def test(calls: SignedClient, _url: str) -> None:
        path, size = f"/blobs/{blob.sha256}", len(CONTENT)
        status, headers, body = await got(calls, path)
        assert (status, body, headers["Accept-Ranges"]) == (200, CONTENT, "bytes")
        status, headers, body = await got(calls, path, "bytes=10-99")
        assert (status, body, headers["Content-Range"]) == (206, CONTENT[10:100], f"bytes 10-99/{size}")
        status, headers, body = await got(calls, path, "bytes=-7")
        assert (status, body) == (206, CONTENT[-7:])
        status, headers, body = await got(calls, path, "bytes=0-1,5-6")
        assert (status, body) == (200, CONTENT)
        status, headers, body = await got(calls, path, "bytes=0-9", "HEAD")
        assert (status, headers["Content-Length"], body) == (206, "10", b"")
        with pytest.raises(CallRefusedError) as caught:
            await got(calls, path, f"bytes={size}-")
        assert caught.value.status == 416

    run(holder, test)


def test_chunks_and_manifest_say_what_is_held(holder: FileHolder):
    blobs = [write_fake_shard(holder.folder.shards(GAME), bytes([n]), hour=n).blob for n in range(3)]

    async def test(calls: SignedClient, _url: str) -> None:
        _, _, body = await got(calls, f"/blobs/{blobs[0].sha256}/chunks")
        assert ChunkDigestList.model_validate_json(body) == ChunkDigestList(size_bytes=1, chunks=(blobs[0].sha256,))
        page = ManifestPage.model_validate_json((await got(calls, f"/manifest?kind=shard&game={GAME}"))[2])
        assert [ref.sha256 for ref in page.refs] == [blob.sha256 for blob in reversed(blobs)]
        assert (page.total, page.next, page.champions) == (3, None, {GAME: "c" * 64})
        same = ManifestPage.model_validate_json((await got(calls, f"/manifest?unless={page.root}"))[2])
        assert (same.root, same.refs) == (page.root, ())
        assert ManifestPage.model_validate_json((await got(calls, "/manifest?kind=net"))[2]).refs == ()

    run(holder, test)


@pytest.mark.parametrize(
    ("path", "status"),
    [
        (f"/blobs/{'0' * 64}", 404),
        (f"/blobs/{'0' * 64}/chunks", 404),
        (f"/blobs/{'A' * 64}", 400),
        ("/blobs/canonical_hex8_2p.pth", 400),
        ("/blobs/..%2f..%2fetc", 404),
        ("/manifest?kind=key", 400),
        ("/manifest?game=chess", 400),
        ("/manifest?cursor=1", 400),
    ],
)
def test_what_is_not_held_or_not_asked_rightly_is_refused(holder: FileHolder, path: str, status: int):
    async def test(calls: SignedClient, _url: str) -> None:
        with pytest.raises(CallRefusedError) as caught:
            await got(calls, path)
        assert caught.value.status == status

    run(holder, test)


def test_who_is_no_member_gets_nothing(holder: FileHolder):
    blob = write_fake_shard(holder.folder.shards(GAME), b"games").blob
    far = {"X-Forwarded-For": "203.0.113.9"}

    async def test(_calls: SignedClient, url: str) -> None:
        async with aiohttp.ClientSession(headers=far) as session:
            for path in ("/manifest", f"/blobs/{blob.sha256}", f"/blobs/{blob.sha256}/chunks"):
                async with session.get(url + path) as answer:
                    assert answer.status == 401

    run(holder, test)


def test_a_peer_that_drops_a_download_leaves_nothing_in_the_log(holder: FileHolder, caplog: pytest.LogCaptureFixture):
    blob = write_fake_shard(holder.folder.shards(GAME), CONTENT).blob
    send = holder.handlers()["GET /blobs/{sha256}"]
    began, ended = asyncio.Event(), asyncio.Event()

    async def sent_late(request: web.Request) -> web.StreamResponse:
        began.set()
        while request.transport is not None:  # noqa: ASYNC110 - nothing else says that it is gone
            await asyncio.sleep(0)
        try:
            return await send(request)
        finally:
            ended.set()

    async def test() -> None:
        app = web.Application(middlewares=[error_middleware])
        app.router.add_get("/blobs/{sha256}", sent_late)
        runner = create_limited_runner(
            app, ConnectionLimits(), RefusalLog(time.monotonic)
        )  # no TestServer: that one cancels
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        _, peer = await asyncio.open_connection(*runner.addresses[0])
        peer.write(f"GET /blobs/{blob.sha256} HTTP/1.1\r\nHost: b\r\n\r\n".encode())
        await began.wait()
        peer.close()
        await ended.wait()
        await runner.cleanup()

    async def bounded() -> None:
        async with asyncio.timeout(DEADLINE_S):
            await test()

    asyncio.run(bounded())
    assert not caplog.records


def test_a_broken_connection_to_somebody_else_is_a_fault_of_ours(caplog: pytest.LogCaptureFixture):
    async def broken(_request: web.Request) -> web.StreamResponse:
        raise ConnectionResetError

    async def test() -> int:
        app = web.Application(middlewares=[error_middleware])
        app.router.add_get("/", broken)
        async with TestClient(TestServer(app)) as client, client.get("/") as answer:
            return answer.status

    assert asyncio.run(test()) == 500
    assert caplog.records[0].exc_info is not None


def test_a_file_that_is_gone_since_is_missing(holder: FileHolder):
    blob = write_fake_shard(holder.folder.shards(GAME), b"games").blob
    holder.catalogue.scan_if_stale()
    (holder.folder.shards(GAME) / f"{blob.sha256[:16]}.npz").unlink()

    async def test(calls: SignedClient, _url: str) -> None:
        with pytest.raises(CallRefusedError) as caught:
            await got(calls, f"/blobs/{blob.sha256}")
        assert caught.value.status == 404

    run(holder, test)


class RecordedStream:
    """Stands for a StreamResponse, and takes a second for each write."""

    def __init__(self, status, headers):
        self.status = status
        self.headers = headers
        self.body = None
        self.is_complete = False

    def enable_chunked_encoding(self):
        pass

    async def prepare(self, _request):
        self.body = b""

    async def write(self, piece):
        await asyncio.sleep(1)
        self.body += piece

    async def write_eof(self):
        self.is_complete = True


@pytest.fixture
def node(build_node, monkeypatch):
    node = build_node("a")
    monkeypatch.setattr(blob_server, "web", SimpleNamespace(**vars(web) | {"StreamResponse": RecordedStream}))
    monkeypatch.setattr(blob_server, "monotonic", node.clock)
    node.uploads = []
    node.files.speed.record_transfer = lambda *upload: node.uploads.append(upload)
    return node


def call(node, route, digest="", headers=(), **query):
    request = SimpleNamespace(method="GET", match_info={"sha256": digest}, headers=dict(headers), query=query)
    return node.files.handlers[f"GET {route}"](request)


def test_a_download_in_progress_is_relayed_as_its_chunks_arrive(node):
    size = NET_CHUNK_BYTES
    net = fake_file("net", CONTENT[: 2 * size + 5])
    node.peers["b"].hold(net)
    node.peers["b"].chunk_delay_s = WAIT_MAX_S + 5
    node.start(node.files.fetcher.fetch(net.sha256, "net", GAME, ["b"]))

    def get(byte_range, prefer="wait=999"):
        return node.run(call(node, "/blobs/{sha256}", net.sha256, {"Range": f"bytes={byte_range}", "Prefer": prefer}))

    for request, reason in [(("0-", ""), "missing"), (("1-",), "boundary"), (("x",), "boundary"), (("0-",), "yet")]:
        with pytest.raises(RequestError, match=reason):
            get(*request)
    assert get("0-").body == net.content[:size], "the second chunk takes too long"
    node.advance(15)
    rest = get(f"{size}-")
    assert (rest.body, rest.is_complete) == (net.content[size:], True)
    assert rest.headers["Content-Range"] == f"bytes {size}-{2 * size + 4}/{2 * size + 5}"
    assert node.uploads == [(size, 1), (size + 5, 2)]


def test_an_upload_is_measured_and_a_file_that_has_vanished_is_not_found(node, tmp_path):
    path = tmp_path / "file"
    path.write_bytes(bytes(1000))
    node.files.catalogue.add_unlisted_file(A, path)
    response = node.run(call(node, "/blobs/{sha256}", A, {"Accept-Encoding": ENCODING}))
    assert (response.headers["Content-Encoding"], response.is_complete) == (ENCODING, True)
    assert node.uploads == [(len(response.body), 1)]
    with pytest.raises(RequestError, match="power of two"):
        node.run(call(node, "/blobs/{sha256}/chunks", A, bytes="100000"))
    path.unlink()
    for route in ("/blobs/{sha256}", "/blobs/{sha256}/chunks"):
        with pytest.raises(RequestError, match="missing"):
            node.run(call(node, route, A))


def test_an_unfiltered_manifest_has_only_the_changes_since_a_known_root(node, monkeypatch):
    monkeypatch.setattr(blob_server, "raw_json_response", ManifestPage.model_validate_json)
    new, old, brief = map(fake_shard, (1, 2, 3))

    def get(**query):
        return node.run(call(node, "/manifest", **query))

    node.store(old)
    root = get().root
    node.store(new, brief)
    get()
    node.files.table.delete([brief.ref])
    delta = get(since=root)
    assert (delta.since, delta.refs, delta.gone) == (root, (new.ref,), (brief.sha256,))
    assert get(since=root, kind="shard").refs == get(since=root, game=GAME).refs == (new.ref, old.ref)
    assert get(since=root, unless=delta.root).refs == ()
