"""Guests are refused the routes that show the budget."""

import asyncio

import pytest
from aiohttp.test_utils import make_mocked_request

from p2p.api.auth_middleware import SENDER
from p2p.api.public.status import status_handlers
from p2p.api.request_metrics import RequestMetrics
from tests.support.builders.nights import Night
from tests.support.nodes.fake_facade import FakeFacade
from tests.support.nodes.guarded_node import GUEST, WORKER, guarded_node


@pytest.mark.parametrize("method", ["GET", "HEAD"])
@pytest.mark.parametrize(
    ("path", "status"),
    [("/costs", 403), ("/summary", 403), ("/config", 403), ("/cluster/rental", 403), ("/status", 200)],
)
def test_only_own_nodes_read_the_budget(method, path, status):
    async def run():
        async with guarded_node() as node:
            for sender, expected in ((WORKER, 200), (GUEST, status)):
                assert (
                    await node.request(method, path, node.signed_header(method, path, sender=sender))
                ).status == expected

    asyncio.run(run())


@pytest.mark.parametrize("is_guest", [False, True])
def test_the_metrics_for_a_guest_have_no_spending(is_guest):
    async def scrape():
        handlers = status_handlers(FakeFacade(), RequestMetrics({}), lambda: Night().ledger)
        request = make_mocked_request("GET", "/metrics")
        if is_guest:
            request[SENDER] = GUEST
        return await handlers["GET /metrics"](request)

    assert (b"dollars" in asyncio.run(scrape()).body) is not is_guest
