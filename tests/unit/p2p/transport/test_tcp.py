"""TCP options in a Python or on a kernel that lacks them."""

import errno
import runpy
import socket

import pytest

from p2p.transport import tcp
from p2p.transport.tcp import TcpOption, set_tcp_option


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
