"""Outdated members, misdirected calls, and the advice for callers behind a proxy."""

import asyncio
from dataclasses import replace

import pytest
from aiohttp.test_utils import TestServer

from tests.support.nodes.guarded_node import ADMIN_TOKEN, GuardedNode, bearer_header, build_credentials


def send(node, request, **changes):
    """Start the node with changed dependencies, and return the response to `request`."""

    async def run():
        async with TestServer(node.app(replace(node.gate(), **changes))) as server:
            node.port = server.port
            return await request

    return asyncio.run(run())


def test_a_node_outside_a_cluster_knows_no_sender():
    node = GuardedNode(build_credentials())
    response = send(node, node.request("GET", "/status", node.signed_header("GET", "/status")), verifier=None)
    assert response.code == "unknown_sender"


@pytest.mark.parametrize("admin", [None, ADMIN_TOKEN])
def test_an_http_1_0_caller_learns_why_it_needs_a_token(admin):
    node = GuardedNode(build_credentials(admin))
    response = send(node, node.send(b"GET /status HTTP/1.0\r\n\r\n"))
    assert (response.status, b"should use HTTP/1.1" in response.body) == (401, True)
    assert (b"start the node with" in response.body) == (admin is None)


@pytest.mark.parametrize(("path", "headers"), [("/status", {}), ("/admin/promote", {"Via": "1.1 proxy"})])
def test_an_unknown_token_is_refused_unless_a_local_user_sends_it_to_the_leader(path, headers):
    node = GuardedNode(build_credentials(None))
    assert send(node, node.request("GET", path, bearer_header(ADMIN_TOKEN) | headers)).code == "wrong_token"


def test_a_known_route_without_a_handler_is_explained():
    node = GuardedNode(build_credentials())
    assert (
        b"still joining" in send(node, node.request("GET", "/nodes"), no_handler_message=lambda: "still joining").body
    )
