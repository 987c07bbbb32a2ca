"""What a node reports to systemd, which waits at a real socket."""

import asyncio
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from managers.report.node_status import StatusInputs, build_node_status
from p2p.node.display import NullDisplay
from p2p.node.systemd import report_to_systemd
from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import GAME, single_node
from tests.support.system.virtual_time import run_virtual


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
        async with report_to_systemd(environment, NullDisplay()) as screen:
            assert heard(waiting) == "READY=1"
            screen.show_message("waits for\nits cluster")
            assert heard(waiting) == "STATUS=waits for its cluster"
            screen.show_status(build_node_status(StatusInputs(single_node().state, Settings(), 1.0, (GAME,))))
            assert heard(waiting).startswith("STATUS=")
            await asyncio.sleep(0.29)
            assert [heard(waiting) for _ in range(3)] == ["WATCHDOG=1"] * 3, "three times in each watchdog period"
        assert heard(waiting) == "STOPPING=1"

    run_virtual(run())


def test_messages_reach_the_screen_without_systemd():
    async def run() -> None:
        screen, messages = NullDisplay(), []
        screen.show_message = messages.append
        async with report_to_systemd({"WATCHDOG_USEC": "300000"}, screen) as same:
            assert same is screen
        async with report_to_systemd({"NOTIFY_SOCKET": "/nonexistent/notify"}, screen) as other:
            other.show_message("still running")
        assert messages == ["still running"]

    asyncio.run(run())
