"""Calls to other nodes while DNS hangs, fails or returns an old address."""

import asyncio
import secrets
import socket
import threading
from contextlib import suppress

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from p2p.api.port_security import list_allowed_hosts
from p2p.transport import dns_resolver
from p2p.transport.client.http_client import HttpClient
from p2p.transport.client.signed_calls import UnreachableError
from p2p.transport.path_mtu import connect_with_safe_mss
from ringrift_core.config.node_section import NodeSettings
from tests.support.nodes.in_process_mesh import InProcessMesh
from tests.support.system.waiting import DEADLINE_S, until


class FakeDns:
    """Resolves one new name to the loopback address."""

    def __init__(self):
        self.name = f"{secrets.token_hex(4)}.test"
        self.responding = threading.Event()
        self.responding.set()
        self.error = None
        self.queries = 0
        self._getaddrinfo = socket.getaddrinfo

    def getaddrinfo(self, host, *arguments, **options):
        if host == self.name:
            self.queries += 1
            self.responding.wait(2 * DEADLINE_S)
            if self.error is not None:
                raise socket.gaierror(self.error, "lookup failed")
        return self._getaddrinfo("127.0.0.1", *arguments, **options)


@pytest.fixture
def dns(monkeypatch):
    dns = FakeDns()
    monkeypatch.setattr(socket, "getaddrinfo", dns.getaddrinfo)
    monkeypatch.setattr(dns_resolver, "STALE_AFTER_S", 0.05)
    yield dns
    dns.responding.set()


async def connect_http(host, port):
    async with HttpClient() as http:
        await http.request("GET", f"{host}:{port}", "/", limits=aiohttp.ClientTimeout(), bytes_max=100)


async def connect_raft(host, port):
    (await connect_with_safe_mss(host, port)).close()


@pytest.mark.parametrize("connect", [connect_http, connect_raft])
def test_retries_share_a_hanging_lookup_and_leave_the_thread_pool_free(dns, connect):
    async def test():
        async with TestServer(web.Application()) as server, asyncio.timeout(DEADLINE_S):
            dns.responding.clear()
            patient_call = asyncio.create_task(connect(dns.name, server.port))
            for _ in range(40):
                with suppress(TimeoutError):
                    async with asyncio.timeout(0.005):
                        await connect(dns.name, server.port)
            await asyncio.to_thread(dns.responding.set)
            await patient_call
        assert dns.queries == 1

    asyncio.run(test())


@pytest.mark.parametrize("connect", [connect_http, connect_raft])
def test_the_last_address_is_used_while_dns_fails_or_hangs(dns, connect):
    async def test():
        async with TestServer(web.Application()) as server, asyncio.timeout(DEADLINE_S):
            await connect(dns.name, server.port)
            dns.error = socket.EAI_AGAIN
            await connect(dns.name, server.port)
            dns.responding.clear()
            await connect(dns.name, server.port)

    asyncio.run(test())


def test_a_deleted_name_is_forgotten_and_resolves_as_soon_as_it_returns(dns, monkeypatch):
    monkeypatch.setattr(dns_resolver, "STALE_AFTER_S", 60)
    lookup = dns_resolver.DnsResolver().lookup
    addresses = asyncio.run(lookup(dns.name, 8770))
    for dns.error in (socket.EAI_NONAME, socket.EAI_AGAIN):
        with pytest.raises(socket.gaierror):
            asyncio.run(lookup(dns.name, 8770))
    dns.error = None
    assert asyncio.run(lookup(dns.name, 8770)) == addresses


@pytest.mark.parametrize("by_name", [True, False])
def test_a_connection_to_the_wrong_node_is_not_reused(dns, by_name, monkeypatch):
    """Retries would keep it alive, so its name would never be resolved again."""
    monkeypatch.setattr("p2p.transport.client.http_client.KEEPALIVE_S", 10 * DEADLINE_S)

    async def jobs(_request):
        return web.Response()

    async def test():
        mesh = InProcessMesh()
        mesh.join("a", "b", "c")
        async with mesh.serving("c", {"GET /jobs": jobs}) as server, mesh.calls("a") as calls:
            mesh.addresses["b"] = (f"{dns.name if by_name else '127.0.0.1'}:{server.port}",)
            with pytest.raises(UnreachableError) as refusal:
                await calls.request("b", "GET", "/jobs", timeout_s=DEADLINE_S, bytes_max=100)
            assert refusal.value.codes == {"other_host" if by_name else "other_audience"}
            await until(lambda: not server.runner.server.connections)

    asyncio.run(test())


def test_a_node_accepts_its_qualified_name_in_the_list_of_peers_but_not_those_of_others():
    names = list_allowed_hosts(NodeSettings(node_id="pod-1", peers="Pod-1.voters.svc,pod-10.voters.svc"))
    assert {name for name in names if name.endswith(".svc")} == {"pod-1.voters.svc"}


def test_an_outage_is_bridged_for_the_most_recent_names_with_one_warning(monkeypatch, caplog):
    def fail(*_, **_options):
        raise socket.gaierror(socket.EAI_AGAIN, "lookup failed")

    async def test():
        resolver = dns_resolver.DnsResolver()
        for name in "abac":
            await resolver.lookup(name, 1)
        monkeypatch.setattr(socket, "getaddrinfo", fail)
        assert [await resolver.lookup(name, 1) for name in "ac"] == [["a"], ["c"]]
        with pytest.raises(socket.gaierror, match="lookup failed"):
            await resolver.lookup("b", 1)
        monkeypatch.setattr(dns_resolver, "NAMES_MAX", 0)
        with pytest.raises(socket.gaierror, match="too many"):
            await resolver.lookup("b", 1)

    monkeypatch.setattr(dns_resolver, "NAMES_MAX", 2)
    monkeypatch.setattr(dns_resolver, "STALE_AFTER_S", DEADLINE_S)
    monkeypatch.setattr(socket, "getaddrinfo", lambda host, *_, **_options: [host])
    asyncio.run(test())
    assert caplog.text.count("last known address") == 1
