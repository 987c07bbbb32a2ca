"""Guests are refused the routes that show the budget."""

import asyncio

import pytest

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
