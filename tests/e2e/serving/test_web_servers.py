"""The guard behind real web servers; tests/soak/proxied_dashboard.py has a cluster and a browser."""

import asyncio
import json
from copy import copy
from pathlib import Path

import pytest

from p2p.api.port_security import load_listener_security
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.node_section import NodeSettings
from tests.support.nodes.guarded_node import ADMIN_TOKEN, bearer_header, build_credentials, guarded_node
from tests.support.system.ports import free_ports
from tests.support.system.web_servers import HOST, SHORTEST, guide_block, web_server

PUBLIC = f"https://{HOST}/ringrift/"
SIGN_IN = json.dumps({"token": ADMIN_TOKEN}).encode()


@pytest.mark.parametrize("name", SHORTEST)
def test_a_visitor_is_not_a_local_user_even_with_the_shortest_block(tmp_path: Path, name: str):
    async def run() -> None:
        async with guarded_node(build_credentials(admin=None)) as node:
            visitor, local = copy(node), f"localhost:{node.port}"
            (visitor.port,) = free_ports(1)
            with web_server(name, SHORTEST[name], tmp_path / name, visitor.port, node.port):
                assert (await visitor.request("GET", "/health", host=local)).status == 200
                assert (await visitor.request("GET", "/status", host=local)).code == "no_credential"
                refused = await visitor.request("POST", "/admin/halt", body=b"{}", host=local)
                assert (refused.status, b"RINGRIFT_ADMIN_TOKEN" in refused.body) == (401, True)
                assert (await node.request("POST", "/admin/halt", body=b"{}")).status == 200
            assert [it[1] for it in node.reached] == ["/health", "/admin/halt"]

    asyncio.run(run())


@pytest.mark.parametrize("name", SHORTEST)
def test_the_block_of_the_guide_lets_a_visitor_sign_in(tmp_path: Path, name: str):
    async def run() -> None:
        async with guarded_node(public_url=PUBLIC) as node:
            visitor, page = copy(node), {"Origin": f"https://{HOST}"}
            (visitor.port,) = free_ports(1)
            with web_server(name, guide_block(name, tls=False), tmp_path / name, visitor.port, node.port):
                assert (await visitor.request("GET", "/ringrift/status", host=HOST)).status == 401
                cookie = (await visitor.request("POST", "/ringrift/session", page, SIGN_IN, host=HOST)).headers[
                    "Set-Cookie"
                ]
                assert "Secure" in cookie
                assert "Path" not in cookie  # so that the other pages of this host do not get it
                session = {"Cookie": cookie.partition(";")[0]}
                halt = ("POST", "/ringrift/admin/halt")
                assert (await visitor.request(*halt, page | session, b"{}", host=HOST)).status == 200
                assert (
                    await visitor.request(*halt, {"Origin": "https://evil.example"} | session, host=HOST)
                ).status == 403

    asyncio.run(run())


@pytest.mark.parametrize("directive", ["", 'proxy_set_header Connection "";'])
def test_only_http_1_0_reveals_an_nginx_whose_process_is_hidden(tmp_path: Path, monkeypatch, directive: str):
    """As in a container or on macOS. With the directive, its request is the same as that of a local client."""
    monkeypatch.setattr("p2p.transport.server.local_proxy.PROGRAMS", frozenset())
    block = SHORTEST["nginx"].replace("1.1;", f"1.0; {directive}")

    async def run() -> None:
        async with guarded_node() as node:
            visitor = copy(node)
            (visitor.port,) = free_ports(1)
            with web_server("nginx", block, tmp_path / "nginx", visitor.port, node.port):
                assert (await visitor.request("GET", "/status")).status == 401
                assert (await visitor.request("GET", "/status", bearer_header(ADMIN_TOKEN))).status == 200

    asyncio.run(run())


def test_a_local_client_of_http_1_0_is_told_why_it_needs_a_token():
    async def run() -> None:
        async with guarded_node() as node:
            refused = await node.send(b"GET /status HTTP/1.0\r\n\r\n")
            assert (refused.status, b"use HTTP/1.1" in refused.body) == (401, True)

    asyncio.run(run())


def test_with_a_public_address_no_connection_is_local():
    async def run() -> None:
        async with guarded_node(public_url=PUBLIC) as node:
            assert (await node.request("GET", "/status")).status == 401
            assert (await node.request("GET", "/status", bearer_header(ADMIN_TOKEN))).status == 200

    asyncio.run(run())
    with pytest.raises(ConfigError, match="no admin token is set"):
        load_listener_security(NodeSettings(public_url=PUBLIC), {})


def test_without_a_public_address_refusals_name_the_setting():
    async def run() -> None:
        async with guarded_node() as node:
            page = {"Origin": f"https://{HOST}", "X-Forwarded-For": "192.0.2.1"}
            for refused in (
                await node.request("GET", "/health", host=HOST),
                await node.request("POST", "/session", page),
            ):
                assert b"node.public_url" in refused.body
            assert (
                await node.request("POST", "/session", page | {"Sec-Fetch-Site": "same-origin"}, SIGN_IN)
            ).status == 200

    asyncio.run(run())


@pytest.mark.parametrize(
    ("line", "status"),
    [("OPTIONS /", 204), ("GET /health", 200), ("HEAD /health", 200), ("GET /health/", 200), ("OPTIONS /none", 404)],
)
def test_health_checks_in_the_old_protocol_need_no_host(line: str, status: int):
    async def run() -> None:
        async with guarded_node() as node:
            assert (await node.send(f"{line} HTTP/1.0\r\n\r\n".encode())).status == status

    asyncio.run(run())


@pytest.mark.parametrize(
    "text", ["games.example.org", "ftp://a/", "https://a/?b", "https://me@a/", "https://a:0/", "https://a/ b"]
)
def test_a_public_address_is_a_plain_url(text: str):
    assert NodeSettings(public_url="HTTPS://Games.example.org:8443/A").public_url == f"https://{HOST}:8443/A/"
    with pytest.raises(ValueError, match="public_url"):
        NodeSettings(public_url=text)
