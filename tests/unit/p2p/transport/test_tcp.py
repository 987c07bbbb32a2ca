"""TCP options in a Python or on a kernel that lacks them."""

import asyncio
import errno
import runpy
import socket
import struct
from types import SimpleNamespace

import pytest

from p2p.transport import tcp
from p2p.transport.tcp import NOT_MEASURED, TcpOption, set_tcp_option
from tests.support.system.virtual_time import run_virtual


@pytest.mark.parametrize("option", TcpOption)
def test_an_option_is_set_in_a_python_without_its_constant(monkeypatch, option):
    monkeypatch.delattr(socket, f"TCP_{option.name}", raising=False)
    fallback = runpy.run_path(tcp.__file__)["TcpOption"][option.name]
    with socket.socket() as connection:
        set_tcp_option(connection, fallback, 23)
        assert connection.getsockopt(socket.IPPROTO_TCP, option) == 23


@pytest.mark.parametrize(("code", "warnings"), [(errno.ENOPROTOOPT, 1), (errno.EINVAL, 0)])
def test_a_refused_option_raises_nothing_and_a_missing_one_is_reported_once(caplog, code, warnings):
    class RefusingSocket:
        def setsockopt(self, *_):
            raise OSError(code, "refused")

    tcp._warn_unsupported_once.cache_clear()
    for _ in range(2):
        set_tcp_option(RefusingSocket(), TcpOption.NOTSENT_LOWAT, 1)
    assert caplog.text.count("does not support TCP_NOTSENT_LOWAT") == warnings


@pytest.mark.parametrize(
    ("platform", "value", "round_trip_s"),
    [("linux", 40_000, 0.04), ("darwin", 40, 0.04), ("linux", NOT_MEASURED, None), ("freebsd", 40, None)],
)
def test_round_trips_are_converted_from_the_unit_of_each_kernel(monkeypatch, platform, value, round_trip_s):
    monkeypatch.setattr(tcp, "sys", SimpleNamespace(platform=platform))
    connection = SimpleNamespace(getsockopt=lambda *_: struct.pack("I", value) * 64)
    assert tcp.read_round_trip_s(asyncio.Transport({"socket": connection})) == pytest.approx(round_trip_s)
    assert tcp.read_round_trip_s(asyncio.Transport()) is None


def test_both_ways_of_sending_record_the_time():
    async def run():
        own_end, other_end = socket.socketpair()
        with other_end, tcp.LastSendTimeSocket(fileno=own_end.detach()) as connection:
            for send, data in [(connection.send, b"a"), (connection.sendmsg, [b"b"])]:
                await asyncio.sleep(1)
                send(data)
                assert connection.sent_s == asyncio.get_running_loop().time()

    run_virtual(run())
