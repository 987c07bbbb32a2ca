"""The webhook: a server on this machine gets each message once, and a broken one is a line in the log."""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager
from typing import Any

import pytest
from aiohttp import web

from managers.report.status_records import Status
from p2p.node import webhook
from p2p.node.webhook import Webhook
from tests.commanded import digest
from tests.prepared_status import NOW, board, champion, status

SECRET = "a-secret-path"
BEFORE = status(board(hours=1), leader_id="gpu-1", cluster_id="a" * 32)
AFTER = BEFORE.model_copy(update={"games": (board(champion=champion(0, sha256=digest(5), version=5)),)})
TEXT = "hex8_2p has a new champion: v5, Elo 1312 ± 24."

Answer = Callable[[web.Request], Awaitable[web.StreamResponse]]


@asynccontextmanager
async def server(answer: Answer) -> AsyncIterator[str]:
    """A server on this machine; its URL."""
    app = web.Application()
    app.router.add_route("*", "/{path}", answer)
    runner = web.AppRunner(app, shutdown_timeout=0.1)
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        yield f"http://127.0.0.1:{runner.addresses[0][1]}/{SECRET}"
    finally:
        await runner.cleanup()


async def promoted(url: str, done: Callable[[], bool], monkeypatch: pytest.MonkeyPatch) -> None:
    """A champion is promoted while the service runs; ends when `done`, which is asked for at most 20 s."""
    monkeypatch.setattr(webhook, "LOOK_S", 0.02)
    statuses: Iterator[Status] = iter((BEFORE, AFTER))

    class Board:
        status = property(lambda _: next(statuses, AFTER))

    hook = Webhook(url, Board(), lambda: "http://gpu-1:8770/", (0.0, 0.01, 0.01))
    running = asyncio.create_task(hook.run(lambda: None))
    async with asyncio.timeout(20):
        while not done():
            assert not running.done(), "a failure must not end the service"
            await asyncio.sleep(0.01)
    await asyncio.sleep(0.1)  # for a message too many
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)


def test_a_message_says_what_happened_where_and_is_sent_once(monkeypatch: pytest.MonkeyPatch):
    got: list[dict[str, Any]] = []

    async def answer(request: web.Request) -> web.StreamResponse:
        got.append(await request.json())
        return web.Response(status=204)

    async def run() -> None:
        async with server(answer) as url:
            await promoted(url, lambda: bool(got), monkeypatch)

    asyncio.run(run())
    assert got == [
        {
            "at": NOW, "cluster": "a" * 32, "kind": "champion", "text": TEXT, "node": "gpu-1",
            "link": "http://gpu-1:8770/",
        }
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("status_code", "why"), [(500, "responded with status 500"), (302, "responded with status 302")]
)
def test_a_server_that_takes_nothing_is_asked_three_times_and_logged(
    status_code: int, why: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
):
    """A redirect is not followed: the message is for the address in the settings only."""
    got: list[str] = []

    async def answer(request: web.Request) -> web.StreamResponse:
        got.append(request.path)
        return web.Response(status=status_code, headers={"Location": "/elsewhere"})

    async def run() -> None:
        async with server(answer) as url:
            await promoted(url, lambda: bool(caplog.records), monkeypatch)

    with caplog.at_level(logging.WARNING):
        asyncio.run(run())
    assert got == [f"/{SECRET}"] * 3
    assert [it.getMessage() for it in caplog.records] == [f"notify.url {why}; this message was dropped: {TEXT}"]


def test_a_server_that_is_gone_or_hangs_is_a_line_in_the_log_without_the_url(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
):
    monkeypatch.setattr(webhook, "TRY_S", 0.1)

    async def hang(_request: web.Request) -> web.StreamResponse:
        await asyncio.sleep(60)
        return web.Response()

    async def run() -> None:
        async with server(hang) as url:
            await promoted(url, lambda: len(caplog.records) == 1, monkeypatch)
        await promoted(url, lambda: len(caplog.records) == 2, monkeypatch)  # nobody listens there any more

    with caplog.at_level(logging.WARNING):
        asyncio.run(run())
    hung, gone = (it.getMessage() for it in caplog.records)
    assert "has not responded within 0.1 s" in hung
    assert "cannot be reached" in gone
    assert SECRET not in hung + gone
