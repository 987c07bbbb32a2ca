"""A poll gives the node's status, or the reason why there is none."""

from types import SimpleNamespace

import pytest

from p2p.local_cluster.launch_plan import plan_nodes
from p2p.local_cluster.status_poller import POLL_S, StatusPoller
from p2p.transport.client.http_client import BodyTooLargeError
from ringrift_core.config.node_section import NodeSettings
from tests.support.builders.statuses import PLAIN
from tests.support.system.virtual_time import run_virtual

(PLAN,) = plan_nodes(NodeSettings(), 1, 1, many_hosts=True)
BUSY = PLAIN.model_copy(update={"node_id": PLAN.name, "games": PLAIN.games * 12}).model_dump_json()


class FakeHttp:
    response = SimpleNamespace(status=200, content=BUSY)

    async def request(self, *_, **__):
        if isinstance(self.response, Exception):
            raise self.response
        return self.response


@pytest.mark.parametrize(
    ("response", "reason"),
    [
        (TimeoutError(), "no answer in"),
        (ConnectionRefusedError(), "is not responding"),
        (BodyTooLargeError(), "more than 1 MiB"),
        (SimpleNamespace(status=503, content=BUSY), "status 503"),
        (SimpleNamespace(status=200, content="{}"), "of another version"),
        (SimpleNamespace(status=200, content=PLAIN.model_dump_json()), "a different node (gpu-1)"),
    ],
)
def test_a_failed_poll_drops_the_earlier_status(response, reason):
    http = FakeHttp()
    poller = StatusPoller(PLAN, http)
    run_virtual(poller.poll())
    assert (poller.status.node_id, poller.silence_reason) == (PLAN.name, "")
    assert poller.interval_s() > POLL_S, "the status of many games is expensive"

    http.response = response
    run_virtual(poller.poll())
    assert (poller.status, poller.interval_s()) == (None, POLL_S)
    assert reason in poller.silence_reason
