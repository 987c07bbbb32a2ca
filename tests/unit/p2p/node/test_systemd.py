"""What a node reports to systemd, which waits at a real socket."""

import asyncio
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from config.schema import Settings
from managers.report.status import Sight, status_of
from p2p.node.screen import NoScreen
from p2p.node.systemd import reporting
from tests.commanded import GAME, alone


@pytest.fixture
def waiting(tmp_path: Path) -> Iterator[socket.socket]:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as bound:
        bound.bind(str(tmp_path / "notify"))
        bound.settimeout(5.0)
        yield bound


def heard(waiting: socket.socket) -> str:
    return waiting.recv(4096).decode()


def test_systemd_hears_that_the_node_is_ready_works_and_stops(waiting: socket.socket):
    async def run() -> None:
        environment = {"NOTIFY_SOCKET": waiting.getsockname(), "WATCHDOG_USEC": "300000"}
        async with reporting(environment, NoScreen()) as screen:
            assert heard(waiting) == "READY=1"
            screen.show_message("waits for\nits cluster")
            assert heard(waiting) == "STATUS=waits for its cluster"
            screen.show(status_of(Sight(alone().state, Settings(), 1.0, (GAME,))))
            assert heard(waiting).startswith("STATUS=")
            for _ in range(2):  # three times as often as the watchdog wants
                await asyncio.sleep(0.1)
                assert heard(waiting) == "WATCHDOG=1"
        assert heard(waiting) == "STOPPING=1"

    asyncio.run(run())


def test_nobody_is_told_where_nobody_has_asked(waiting: socket.socket):
    async def run() -> None:
        screen = NoScreen()
        async with reporting({"WATCHDOG_USEC": "300000"}, screen) as same:
            assert same is screen
        async with reporting({"NOTIFY_SOCKET": "/nonexistent/notify"}, screen) as other:
            other.show_message("goes on")

    asyncio.run(run())
    waiting.setblocking(False)
    with pytest.raises(BlockingIOError):
        waiting.recv(1)
