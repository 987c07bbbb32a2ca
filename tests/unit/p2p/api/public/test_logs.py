"""Saved tails of job logs, and the logs of nodes."""

import asyncio
from types import SimpleNamespace

import pytest

from managers.jobs.log_tails import LogTail, LogTailStore
from p2p.api.public.logs import FOLLOW_S, QUIET_POLLS, LogsApi
from p2p.api.query_forwarder import PeerQueryForwarder
from tests.support.builders.cluster_state import selfplay
from tests.support.nodes.direct_calls import DirectClient, FakeLeader, in_background
from tests.support.system.threadless_loop import threadless

SECRET = "a-secret-of-a-test"


class LogNode(FakeLeader):
    """A job is running on the node `peer`, which does not respond."""

    def __init__(self, folder):
        super().__init__(folder)
        self.job = self.loop.enqueue(selfplay())
        self.fence = self.loop.start_job(self.job, "peer")
        self.streamed = []
        self.store = LogTailStore(self.folder.log_tails)
        self.client = DirectClient(
            LogsApi(self, PeerQueryForwarder("here", self), self, self.store, lambda: [SECRET]).handlers
        )

    def tail(self, line, **changes):
        return LogTail(**{"fence": self.fence, "lines": [line], "end": 10, "node": "peer", "saved_at": 0} | changes)

    def save_tail(self, line, **changes):
        self.store.save(self.job, self.tail(line, **changes), self.state.jobs)

    async def serve_sse_response(self, _request, write_all):
        async def write(content):
            self.streamed.append(content.splitlines()[0])

        await write_all(SimpleNamespace(write=write))


@pytest.fixture
def node(tmp_path):
    return LogNode(tmp_path)


@threadless
async def test_only_a_tail_from_the_jobs_current_node_stands_in_for_its_log(node):
    route = f"GET /jobs/{node.job}/log"
    node.save_tail("earlier", fence=1, node="former")
    await node.client.error(route, status=503)
    node.save_tail("latest")
    page = await node.client.json(route)
    assert (page["lines"], page["next"], page["ended"]) == (["latest"], 10, False)
    assert "of the attempt on peer" in page["note"]
    assert "later lines may be missing" in page["note"]
    assert (await node.client.json(f"{route}?from=10"))["lines"] == []
    node.silent_nodes = {"peer": "it is down"}
    node.asked.clear()
    assert (await node.client.json(route), node.asked) == (page, [])
    assert (await node.client.json(route, sender="peer"))["lines"] == []


@threadless
async def test_the_longest_tail_of_each_attempt_is_collected_from_the_holders(node):
    path = f"/jobs/{node.job}/log-tails"
    node.loop.join("holder")
    node.save_tail("long")
    tails = [node.tail("short", end=5).model_dump(), node.tail("earlier", fence=1).model_dump()]
    node.peer_responses["holder", path] = {"tails": tails, "unavailable": []}
    for query, expected in [("", ["earlier", "long"]), ("?previous=1", ["earlier"])]:
        response = await node.client.json(f"GET {path}{query}")
        assert ([tail["lines"][0] for tail in response["tails"]], response["unavailable"]) == (expected, ["peer"])


@threadless
async def test_a_node_stores_a_tail_only_for_an_attempt_that_it_has_run(node):
    for sender, fence, status in [
        ("peer", 999, 503),
        ("peer", 1, 409),
        ("other", node.fence, 409),
        ("peer", node.fence, 204),
    ]:
        body = {"fence": fence, "lines": [SECRET], "end": 10, "failure": f"refused {SECRET}"}
        assert (await node.client.send(f"POST /cluster/log-tails/{node.job}", body, sender=sender)).status == status
    (tail,) = (await node.client.json(f"GET /jobs/{node.job}/log-tails?previous=1"))["tails"]
    assert tail["failure"].startswith("refused")
    assert SECRET not in str(tail)


@threadless
async def test_a_stream_resumes_at_its_last_event_and_sends_heartbeats_during_an_outage(node):
    path = f"/jobs/{node.job}/log"
    node.peer_responses["peer", f"{path}?from=7"] = {"lines": ["a"], "next": 9, "ended": False, "node": "peer"}
    headers = {"Accept": "text/event-stream", "Last-Event-ID": "7"}
    async with in_background(node.client.send(f"GET {path}", headers=headers)):
        await asyncio.sleep(FOLLOW_S * (QUIET_POLLS + 1))
    assert node.streamed == [b"id: 9", b": heartbeat"]


@threadless
async def test_a_node_serves_its_own_log_and_never_passes_it_off_as_anothers(node):
    await node.client.error("GET /nodes/here/log", status=404)
    node.folder.node_log.parent.mkdir()
    node.folder.node_log.write_text("first\nlast\n")
    assert (await node.client.json("GET /nodes/here/log?lines=1"))["lines"] == ["last"]
    await node.client.error("GET /nodes/peer/log", status=404, sender="other")
