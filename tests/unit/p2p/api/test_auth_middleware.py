"""Outdated members, misdirected calls, and the advice for callers behind a proxy."""

import asyncio
from dataclasses import replace

import pytest
from aiohttp.test_utils import TestServer

from p2p.auth.schema_fence import OutdatedNodeFence
from tests.support.nodes.guarded_node import ADMIN_TOKEN, WORKER, GuardedNode, bearer_header, build_credentials


def send(node, request, **changes):
    """Start the node with changed dependencies, and return the response to `request`."""

    async def run():
        async with TestServer(node.app(replace(node.gate(), **changes))) as server:
            node.port = server.port
            return await request

    return asyncio.run(run())


@pytest.mark.parametrize(("schemas", "handled"), [([2, 2], 0), ([1, 2], 1)])
def test_an_old_member_is_refused_even_if_the_upgrade_is_finalized_during_its_request(schemas, handled):
    node = GuardedNode(build_credentials())
    seen = {}
    fence = OutdatedNodeFence(lambda: schemas[len(node.reached)], seen.__setitem__)
    response = send(node, node.request("GET", "/status", node.signed_header("GET", "/status")), fence=fence)
    assert (response.code, len(node.reached), seen) == ("schema_too_old", handled, {WORKER: 1})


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
