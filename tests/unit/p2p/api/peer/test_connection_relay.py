"""Which requests hand their connection to the relay."""

from types import SimpleNamespace

import pytest

from p2p.api.peer import connection_relay
from p2p.auth.lanes import Lane
from p2p.transport.server.error_responses import CLIENT_GONE, RequestError
from tests.support.nodes.direct_calls import DirectClient
from tests.support.system.threadless_loop import threadless

UPGRADE = {"headers": {"Upgrade": "tcp"}, "secure": False, "sender": "n1"}


class FullRelay:
    """Has one parked connection, and no capacity for more."""

    def __init__(self):
        self.client = DirectClient(connection_relay.relay_handlers(self))
        self.closed = []

    def require_parking_capacity(self):
        raise RequestError("the relay is full", 503)

    async def claim_connection(self, node, lane):
        return SimpleNamespace(close=lambda: self.closed.append((node, lane)))


@threadless
async def test_relaying_needs_an_upgrade_over_plain_http_and_free_capacity():
    client = FullRelay().client
    await client.error("GET /cluster/relay", status=426, **UPGRADE | {"headers": {}})
    await client.error("GET /cluster/relay/n2", status=426, **UPGRADE | {"secure": True})
    await client.error("GET /cluster/relay", status=503, **UPGRADE)


@pytest.mark.parametrize("transport", [None, SimpleNamespace(is_closing=lambda: True)])
@threadless
async def test_a_claimed_connection_is_closed_if_its_caller_has_gone(transport):
    relay = FullRelay()
    response = await relay.client.send(f"GET /cluster/relay/n2?lane={Lane.CONTROL}", transport=transport, **UPGRADE)
    assert (response.status, relay.closed) == (CLIENT_GONE, [("n2", Lane.CONTROL)])
