"""A file that many nodes fetch at the same time, over loopback: they pass it on to each other."""

import asyncio
import hashlib
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
from aiohttp import web

from p2p.api.peer.exchange import chain_parent_handlers
from p2p.exchange.transfer.bandwidth import UploadSpeedMeter
from p2p.exchange.transfer.chain_download import STARVED_S
from p2p.exchange.transfer.chain_planner import RelayChainPlanner
from p2p.exchange.transfer.fetcher import FileFetcher
from p2p.exchange.transfer.parallel_download import FetchError
from p2p.transport.client.signed_calls import SignedClient
from p2p.transport.server.error_responses import Handler
from ringrift_core.blob_digest import CHUNK_BYTES
from tests.support.nodes.file_holder import (
    GAME,
    PATIENT_LIMITS,
    FileHolder,
    corrupt_byte,
    fake_net_admitter,
    random_content,
    shorten_silence_limit,
)
from tests.support.nodes.in_process_mesh import InProcessMesh
from tests.support.system.waiting import DEADLINE_S, until

NET = random_content(12.4)
SHA256 = hashlib.sha256(NET).hexdigest()


@pytest.fixture(autouse=True)
def wait_for_the_planner(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("p2p.exchange.transfer.chain_planner.REQUEST_S", DEADLINE_S)


class Swarm:
    """A node that has the net, `maker`, and others that fetch it."""

    def __init__(self, folder: Path, count: int) -> None:
        self.mesh = InProcessMesh()
        self.receivers = [f"node-{number}" for number in range(count)]
        self.mesh.join("maker", *self.receivers)
        self.holders = {name: FileHolder(folder / name) for name in ("maker", *self.receivers)}
        self.fetchers: dict[str, FileFetcher] = {}
        path = folder / "net.pth"
        path.write_bytes(NET)
        self.holders["maker"].catalogue.add_unlisted_file(SHA256, path)

    async def start(self, stack: AsyncExitStack, name: str, blob: Handler | None = None) -> None:
        """Let a node answer and fetch; `blob` answers in its place when it is asked for chunks."""
        holder = self.holders[name]
        calls: SignedClient = await stack.enter_async_context(self.mesh.calls(name))
        plans = RelayChainPlanner(name, calls, lambda: self.mesh.state, UploadSpeedMeter())
        fetcher = FileFetcher(calls, holder.catalogue, fake_net_admitter(holder.folder), PATIENT_LIMITS, plans)
        holder.incoming = fetcher.incoming
        self.fetchers[name] = fetcher
        handlers = {
            **holder.handlers(),
            **chain_parent_handlers(plans),
            **({"GET /blobs/{sha256}": blob} if blob else {}),
        }
        await stack.enter_async_context(self.mesh.serving(name, handlers))

    async def fetch(self, name: str) -> bytes:
        """Let a node fetch the net; return what it has then."""
        path = await self.fetchers[name].fetch(SHA256, "net", GAME, ["maker"])
        return path.read_bytes()

    def sent(self, name: str) -> int:
        """The chunks that a node was asked for."""
        asked = [it.removeprefix("bytes=").split("-") for _, it in self.holders[name].asked if it is not None]
        return sum(-(-(int(last) + 1 - int(first)) // CHUNK_BYTES) for first, last in asked)


def spreading(folder: Path, count: int, test: Callable[[Swarm], Awaitable[None]], bad: Handler | None = None) -> None:
    """A test with so many nodes that fetch; the first of them sends chunks as `bad` does."""

    async def run() -> None:
        swarm = Swarm(folder, count)
        async with AsyncExitStack() as stack:
            for name in swarm.holders:
                await swarm.start(stack, name, bad if name == "node-0" else None)
            await test(swarm)

    asyncio.run(run())


def test_nodes_pass_a_net_on_to_each_other(tmp_path: Path):
    async def test(swarm: Swarm) -> None:
        assert set(await asyncio.gather(*map(swarm.fetch, swarm.receivers))) == {NET}
        chunks = -(-len(NET) // CHUNK_BYTES)
        assert swarm.sent("maker") < 4 * chunks  # eight nodes that all ask it would take eight times as many
        assert sum(swarm.sent(name) > 0 for name in swarm.receivers) >= 4

    spreading(tmp_path, 8, test)


async def lie(_request: web.Request) -> web.StreamResponse:
    return web.Response(status=206, body=bytes(CHUNK_BYTES))


async def break_off(request: web.Request) -> web.StreamResponse:
    assert request.transport is not None
    request.transport.abort()
    return web.Response()


async def know_nothing(_request: web.Request) -> web.StreamResponse:
    raise web.HTTPNotFound


async def hang(_request: web.Request) -> web.StreamResponse:
    await asyncio.sleep(60)
    return web.Response()


@pytest.mark.parametrize("bad", [lie, break_off, know_nothing, hang])
def test_a_node_that_does_not_pass_the_net_on_is_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, bad: Handler
):
    if bad is hang:
        shorten_silence_limit(monkeypatch, "node-0")

    async def test(swarm: Swarm) -> None:
        first = asyncio.create_task(swarm.fetch("node-0"))  # so that it is at the top of the trees
        await until(lambda: swarm.sent("maker"))
        assert set(await asyncio.gather(first, *map(swarm.fetch, swarm.receivers[1:]))) == {NET}

    spreading(tmp_path, 6, test, bad)


def test_where_nobody_sends_the_net_the_error_comes_at_once(tmp_path: Path):
    async def test(swarm: Swarm) -> None:
        swarm.holders["maker"].fault = corrupt_byte(0)
        async with asyncio.timeout(STARVED_S / 2):
            with pytest.raises(FetchError, match="does not match its digest"):
                await swarm.fetch("node-0")

    spreading(tmp_path, 1, test)


def test_a_node_that_comes_late_gets_the_net_from_one_that_has_it(tmp_path: Path):
    async def test(swarm: Swarm) -> None:
        await asyncio.gather(*map(swarm.fetch, swarm.receivers[:3]))
        before = swarm.sent("maker")
        assert await swarm.fetch(swarm.receivers[3]) == NET
        assert swarm.sent("maker") == before

    spreading(tmp_path, 4, test)


def test_a_net_that_waits_in_the_chain_holds_no_slot(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("p2p.exchange.transfer.fetcher.FETCHES_MAX", 1)
    waiting, released = asyncio.Event(), asyncio.Event()

    async def wait_for_parent(_download: object) -> None:
        waiting.set()
        await released.wait()

    async def test(swarm: Swarm) -> None:
        (path := tmp_path / "weights").write_bytes(b"weights")
        swarm.holders["maker"].catalogue.add_unlisted_file(sha256 := hashlib.sha256(b"weights").hexdigest(), path)
        net = asyncio.ensure_future(swarm.fetch("node-0"))
        await waiting.wait()
        await asyncio.wait_for(swarm.fetchers["node-0"].fetch(sha256, "weights", GAME, ["maker"]), DEADLINE_S)
        released.set()
        assert await net == NET

    monkeypatch.setattr("p2p.exchange.transfer.chain_download.RelayChainDownload.run", wait_for_parent)
    spreading(tmp_path, 1, test)
