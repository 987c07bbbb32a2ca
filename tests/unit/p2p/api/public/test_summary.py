"""Whose summary a node shows."""

from managers.rental.ledger import Ledger
from p2p.api.public.summary import summary_handlers
from p2p.api.query_forwarder import PeerQueryForwarder
from tests.support.nodes.direct_calls import DirectClient, FakeLeader
from tests.support.system.threadless_loop import loop_time, threadless


@threadless
async def test_the_leaders_summary_is_passed_on_if_it_can_be_read(tmp_path):
    node = FakeLeader(tmp_path)

    async def learn_of_leader():
        node.status = node.status.model_copy(update={"leader_id": "peer"})

    node.refresh_if_stale = learn_of_leader
    ledger = Ledger(cluster="abcdef12", node="here")
    client = DirectClient(summary_handlers(node, PeerQueryForwarder("here", node), lambda: ledger, loop_time))
    await client.error("GET /summary?period=lately")
    own = await client.json("GET /summary", sender="peer")
    assert node.asked == []
    node.peer_responses["peer", "/summary?period=2h"] = own | {"period": "from the leader"}
    node.peer_responses["peer", "/summary?period=3h"] = {"another": "format"}
    assert (await client.json("GET /summary?period=2h"))["period"] == "from the leader"
    assert (await client.json("GET /summary?period=3h"))["period"] == "3h"
