"""A connection counts as a proxy's by what a simulated /proc says of it."""

import asyncio
import socket
from types import SimpleNamespace

import pytest

from p2p.transport.server import local_proxy
from p2p.transport.server.local_proxy import FRESH_S, LocalProxyDetector
from tests.support.system.threadless_loop import run_threadless


class Connection:
    def __init__(self, port):
        self.get_extra_info = {
            "socket": SimpleNamespace(family=socket.AF_INET),
            "peername": ("", port),
            "sockname": ("", 9),
        }.get
        self.is_closing = bool


@pytest.fixture
def proc(tmp_path, monkeypatch):
    """Process 5 holds the client's port 1. Port 2 belongs to the same user, port 3 to another, and port 4 is closed."""
    monkeypatch.setattr(local_proxy, "PROC", str(tmp_path))
    monkeypatch.setattr(local_proxy, "sys", SimpleNamespace(platform="linux"))
    (tmp_path / "5/fd").mkdir(parents=True)
    (tmp_path / "5/fd/3").symlink_to("socket:[101]")
    (tmp_path / "net").mkdir()
    uid = tmp_path.stat().st_uid
    rows = [(1, 9, uid, 101), (2, 9, uid, 102), (3, 9, uid + 1, 103), (3, 8, uid, 101), (4, 9, uid, 0)]
    (tmp_path / "net/tcp").write_text("".join("0: 0:000{} 0:000{} - - - - {} - {}\n".format(*row) for row in rows))
    return tmp_path


@pytest.mark.parametrize(("is_hidden", "proxied"), [(False, [1, 4]), (True, [1, 2, 4])])
def test_connections_that_a_proxy_holds_or_may_hold_are_proxied(proc, monkeypatch, is_hidden, proxied):
    def deny(_pid):
        raise PermissionError

    if is_hidden:
        monkeypatch.setattr(local_proxy, "_list_process_fds", deny)
    (proc / "5/comm").write_text("nginx\n")
    detector = LocalProxyDetector(float)
    assert [
        port for port in range(1, 5) if run_threadless(detector.is_proxied(Connection(port), changes=False))
    ] == proxied


@pytest.mark.parametrize(("after_s", "changes"), [(0, True), (FRESH_S, False)])
def test_a_new_proxy_is_noticed_by_a_write_or_a_moment_later_and_each_verdict_stays(proc, after_s, changes):
    async def run():
        detector = LocalProxyDetector(asyncio.get_running_loop().time)
        early, first, second, closed = (Connection(1) for _ in range(4))
        closed.is_closing = lambda: True
        assert await detector.is_proxied(closed, changes=False)
        assert not await detector.is_proxied(early, changes=False)
        (proc / "5/comm").write_text("nginx\n")
        assert not await detector.is_proxied(first, changes=False)
        await asyncio.sleep(after_s)
        assert await detector.is_proxied(first, changes=changes)
        assert await detector.is_proxied(second, changes=False)
        assert not await detector.is_proxied(early, changes=True)
        (proc / "5/comm").unlink()
        assert await detector.is_proxied(second, changes=True)

    run_threadless(run())
