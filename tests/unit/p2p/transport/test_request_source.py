"""Who is at the other end, and which page sends a request."""

import asyncio
import socket

import pytest

from p2p.transport.request_source import ConnectionLocality, classify_connection, rate_limit_key
from p2p.transport.server.cross_site import (
    HostHeader,
    PageOriginKind,
    classify_page_origin,
    parse_host_header,
)


class Connected(asyncio.BaseTransport):
    """A connection between two addresses."""

    def __init__(self, family: int, peer: object, own: object) -> None:
        end = type("End", (), {"family": family})()
        super().__init__({"socket": end, "peername": peer, "sockname": own})


def tcp(peer: str, own: str = "127.0.0.1") -> Connected:
    return Connected(socket.AF_INET, (peer, 50_000), (own, 8770))


@pytest.mark.parametrize("address", ["127.0.0.1", "127.8.9.10", "::1", "::ffff:127.0.0.1"])
def test_a_program_on_this_machine_comes_by_loopback(address: str):
    assert classify_connection(tcp(address), ["Host", "Accept"]).kind is ConnectionLocality.LOOPBACK


@pytest.mark.parametrize("address", ["192.0.2.1", "10.0.0.1", "::ffff:192.0.2.1", "fe80::1%eth0", "2001:db8::1", "x"])
def test_anybody_else_comes_from_outside(address: str):
    assert classify_connection(tcp(address), []).kind is ConnectionLocality.OUTSIDE


@pytest.mark.parametrize(
    "name", ["X-Forwarded-For", "x-forwarded-proto", "X-FORWARDED-ANYTHING", "Forwarded", "Via", "X-Real-IP", "CF-Ray"]
)
def test_a_forwarded_request_is_not_local_on_any_door(name: str):
    assert classify_connection(tcp("127.0.0.1"), [name]).kind is ConnectionLocality.OUTSIDE
    assert classify_connection(Connected(socket.AF_UNIX, "", "/run/x.sock"), [name]).kind is ConnectionLocality.OUTSIDE


def test_the_unix_socket_is_known_by_the_kernel_only():
    assert classify_connection(Connected(socket.AF_UNIX, "", "/run/x.sock"), []).kind is ConnectionLocality.SOCKET
    assert classify_connection(None, []).kind is ConnectionLocality.OUTSIDE
    assert classify_connection(asyncio.BaseTransport(), []).kind is ConnectionLocality.OUTSIDE


def test_what_counts_as_one_peer():
    assert rate_limit_key("192.0.2.1") == "192.0.2.1"
    assert rate_limit_key("::ffff:192.0.2.1") == "192.0.2.1"
    assert (
        rate_limit_key("2001:db8:0:1:aaaa::1") == rate_limit_key("2001:db8:0:1::2") != rate_limit_key("2001:db8:0:2::2")
    )


@pytest.mark.parametrize(
    ("header", "host"),
    [
        ("localhost", HostHeader("localhost", 80)), ("LocalHost:8770", HostHeader("localhost", 8770)),
        ("[::1]:8770", HostHeader("::1", 8770)), ("[::ffff:127.0.0.1]", HostHeader("127.0.0.1", 80)),
        ("a_b.c-d", HostHeader("a_b.c-d", 80)),
    ],
)  # fmt: skip
def test_a_host_is_a_name_and_a_port(header: str, host: HostHeader):
    assert parse_host_header([header], "http") == host
    assert parse_host_header([header, header], "http") is None


@pytest.mark.parametrize(
    "header",
    ["", ":80", "a:b", "a:", "a:123456", "a b", "a,b", "u@a", "a/b", "[::1", "::1", "a\n", "é", "[x]", "a" * 254],
)  # fmt: skip
def test_what_is_no_host_is_none(header: str):
    assert parse_host_header([header], "http") is None


def page(origin: str, host: str = "localhost:8770", scheme: str = "http") -> PageOriginKind:
    found = parse_host_header([host], scheme)
    assert found is not None
    return classify_page_origin([origin], [], found, scheme)


def test_a_page_is_ours_by_scheme_name_and_port():
    assert page("http://localhost:8770") is PageOriginKind.OWN
    assert page("https://node.example", "node.example:443", "https") is PageOriginKind.OWN
    for origin in (
        "https://localhost:8770", "http://localhost", "http://localhost:8771", "http://127.0.0.1:8770", "null", "",
        "http://localhost:8770/", "http://localhost:8770.evil.example", "HTTP://localhost:8770", "file://",
    ):  # fmt: skip
        assert page(origin) is PageOriginKind.FOREIGN, origin


def test_programs_say_nothing_and_browsers_say_where_they_are():
    host = HostHeader("localhost", 8770)
    assert classify_page_origin([], [], host, "http") is PageOriginKind.NONE
    assert classify_page_origin([], ["none"], host, "http") is PageOriginKind.OWN
    assert classify_page_origin([], ["same-origin"], host, "http") is PageOriginKind.OWN
    for site in ("cross-site", "same-site", "", "NONE", "else"):
        assert classify_page_origin([], [site], host, "http") is PageOriginKind.FOREIGN
    assert classify_page_origin(["http://localhost:8770"], ["cross-site"], host, "http") is PageOriginKind.FOREIGN
    assert classify_page_origin(["http://localhost:8770", "http://evil"], [], host, "http") is PageOriginKind.FOREIGN


def test_a_client_has_one_key_for_its_ipv4_address_or_its_ipv6_network():
    keys = map(rate_limit_key, ("::ffff:192.0.2.77", "2001:db8::77%eth0", "::1"))
    assert list(keys) == ["192.0.2.77", "2001:db8::/64", "::1"]
