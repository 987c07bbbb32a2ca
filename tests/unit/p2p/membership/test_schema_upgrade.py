"""Which members support a schema, and how those that do not are kept out."""

import asyncio
import json
import time
from types import SimpleNamespace

import pytest
from aiohttp import web
from aiohttp.test_utils import make_mocked_request

from managers.cluster.contacts import ContactTracker
from managers.cluster.peer_schemas import PeerSchemaTracker
from managers.state.commands import FinalizeUpgrade, Join, TakeRole
from managers.state.records.members import LEADER
from managers.state.schema import SCHEMA_NEWEST
from p2p.api import auth_middleware
from p2p.api.admin.schema_upgrade import FINALIZE, schema_upgrade_handlers, upgrade_old_leader_errors
from p2p.auth.schema_fence import SCHEMA_HEADER, SCHEMA_TOO_OLD, OutdatedNodeFence, parse_schema_header
from p2p.membership import schema_upgrade
from p2p.transport.client.signed_calls import CallRefusedError, UnreachableError
from p2p.transport.server.error_responses import RequestError
from ringrift_core.errors import RingriftError
from tests.support.builders.cluster_state import StateBuilder
from tests.support.nodes.process_cluster import is_converged
from tests.support.system.waiting import DEADLINE_S
from tests.support.virtual.cluster import virtual_cluster

SUPPORTS_2 = b'{"supported_schema": 2}'


def build_cluster(*nodes, schema=1):
    cluster = StateBuilder(schema=schema)
    for node in nodes:
        cluster.do(Join(node=node, session=1, cores=1))
    return cluster


def build_upgrade(state, responses):
    async def ask(node, *_request, **_limits):
        if isinstance(responses[node], Exception):
            raise responses[node]
        return responses[node]

    local = SimpleNamespace(
        name="a",
        state=state,
        silent_nodes={},
        membership=SimpleNamespace(schemas=PeerSchemaTracker()),
        settings=SimpleNamespace(jobs=SimpleNamespace(lease_seconds=30)),
        consensus=SimpleNamespace(write_problem="no majority"),
    )
    return schema_upgrade.SchemaUpgrade(local, SimpleNamespace(request=ask))


def test_finalizing_names_old_and_offline_members():
    responses = {
        "new": b'{"supported_schema": 99, "later": true}',
        "old": CallRefusedError("old", 404, "not_found", "", {}),
        "off": UnreachableError("off", "down"),
        "nat": UnreachableError("nat", "no relay"),
    }
    service = build_upgrade(build_cluster("a", *responses).state, responses)
    service.record_node_schema("nat", SCHEMA_NEWEST)
    with pytest.raises(RequestError, match=r"Too old: old\..*version unknown: off\."):
        asyncio.run(service.finalize(ignore_offline=False))
    service.record_node_schema("old", SCHEMA_NEWEST)
    assert not asyncio.run(service.require_members_ready(ignore_offline=True)).can_finalize


def build_follower(leader_response, schema=2):
    cluster = build_cluster("a", "b", schema=schema)
    cluster.do(TakeRole(role=LEADER, node="b", session=1, lease_s=60.0))
    return build_upgrade(cluster.state, {"b": leader_response})


@pytest.mark.parametrize(
    ("response", "is_older"),
    [
        (CallRefusedError("b", 404, "not_found", "", {}), True),
        (SUPPORTS_2, True),
        (b'{"supported_schema": 3}', False),
        (UnreachableError("b", "down"), False),
    ],
    ids=["0.3.0", "0.4.0", "0.5.0", "unknown"],
)
def test_a_leader_counts_as_older_only_if_its_response_shows_it(response, is_older):
    assert asyncio.run(build_follower(response, schema=1).leader_lacks_schema(3)) == is_older


def test_the_leader_is_not_queried_after_it_has_called_or_after_finalization():
    unexpected = AssertionError("the leader was queried")
    called = build_follower(unexpected)
    called.record_node_schema("b", 2)
    assert asyncio.run(called.leader_lacks_schema(3))
    assert not asyncio.run(build_follower(unexpected, schema=3).leader_lacks_schema(3))


@pytest.mark.parametrize("schema", [1, 2])
def test_finalizing_is_not_forwarded_to_a_leader_that_knows_only_an_earlier_schema(schema):
    rewriters = upgrade_old_leader_errors(build_follower(SUPPORTS_2, schema))[FINALIZE]
    with pytest.raises(RequestError, match=r"Too old: b\."):
        asyncio.run(rewriters.request(b"{}"))


def test_the_status_does_not_come_from_a_leader_that_knows_only_an_earlier_schema():
    async def old_leader(_request):
        return web.json_response({"finalized": True})

    handlers = schema_upgrade_handlers(build_follower(SUPPORTS_2), lambda _handler: old_leader, None)
    status = json.loads(asyncio.run(handlers["GET /upgrade"](None)).text)
    assert not status["finalized"]
    assert "Too old: b." in status["text"]


def test_a_node_stops_when_a_voter_says_that_it_is_too_old(monkeypatch):
    monkeypatch.setattr(schema_upgrade, "CHECK_S", 0.0)
    responses = {"b": UnreachableError("b", "down"), "c": CallRefusedError("c", 409, SCHEMA_TOO_OLD, "upgrade a", {})}
    service = build_upgrade(SimpleNamespace(acting_voters=("a", "b", "c")), responses)
    with pytest.raises(RingriftError, match="upgrade a"):
        asyncio.run(asyncio.wait_for(service.raise_when_outdated(), DEADLINE_S))


def test_support_holds_for_one_session_and_a_limited_time():
    cluster, support = build_cluster("a", "b"), PeerSchemaTracker()
    support.record(cluster.state, "b", SCHEMA_NEWEST, at=10.0)
    assert support.can_finalize(cluster.state, "a", since=0.0)
    assert not support.can_finalize(cluster.state, "a", since=20.0)
    assert support.by_member(cluster.state) == {"b": SCHEMA_NEWEST}
    cluster.do(Join(node="b", session=2, cores=1))
    assert support.by_member(cluster.state) == {}
    assert not support.can_finalize(cluster.state, "a", since=0.0)


def test_an_outdated_member_is_silent_even_if_it_gossips():
    cluster, support, silence = build_cluster("b"), PeerSchemaTracker(), ContactTracker()
    gossip = SimpleNamespace(
        is_cut_off=False, member_observations=lambda: {"b": SimpleNamespace(is_alive=True, session=1)}
    )
    support.record(cluster.state, "b", 1, at=0.0)
    assert support.outdated_nodes(cluster.state, 0.0) == []
    cluster.do(FinalizeUpgrade(schema_version=2))
    for at in range(4):
        silence.update(cluster.state, gossip, at, support.outdated_nodes(cluster.state, at))
    assert silence.silent_longer_than(2, cluster.state, 3) == {"b": 3}


def test_a_long_poll_of_an_old_node_does_not_deliver_the_finalization():
    cluster = build_cluster("b")

    async def watch(_request):
        cluster.do(FinalizeUpgrade(schema_version=2))
        return web.Response()

    async def run():
        request = make_mocked_request("GET", "/cluster/watch")
        request[auth_middleware.SENDER] = "b"
        await auth_middleware._handle_unless_too_old(
            OutdatedNodeFence(lambda: cluster.state.schema_version), request, watch
        )

    with pytest.raises(auth_middleware.RequestRefusedError, match="upgrade RingRift on b"):
        asyncio.run(run())


@pytest.mark.parametrize(
    ("text", "schema"), [("2", 2), ("", 1), ("0", 1), ("-2", 1), ("²", 1), ("9" * 5000, 1)], ids=range(6)
)
def test_an_invalid_header_counts_as_the_oldest_schema(text, schema):
    assert parse_schema_header({SCHEMA_HEADER: text}) == schema


def test_a_member_stops_counting_as_ready_a_lease_after_it_went_offline(tmp_path):
    with virtual_cluster(tmp_path) as cluster:
        cluster.scheduler.timer_slack_s = 1.0
        cluster.start("a", (), "node.initial_schema=2")
        cluster.until(is_converged)
        cluster.start("b", "a")
        cluster.until(is_converged)
        cluster.kill("b")
        time.sleep(20)
        assert cluster.request("a", path="/upgrade")["can_finalize"]
        time.sleep(11)
        assert not cluster.request("a", path="/upgrade")["can_finalize"]
