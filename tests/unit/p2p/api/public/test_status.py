"""Advice over HTTP: the leader's, or a node's own when there is no leader to ask."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest
from aiohttp import web

from managers.rental.ledger import Ledger
from managers.report.diagnostics.advice import MachineAnalysis, build_advice
from managers.report.diagnostics.advice_records import Advice
from managers.report.status_records import DaemonRow, NodeStatus
from managers.state.commands import HaltAll
from p2p.api.public import status as advice_api
from p2p.api.public.status import advice_handlers, merge_advice, status_handlers
from p2p.api.request_metrics import RequestMetrics
from p2p.transport.server.error_responses import Handler, RequestError
from p2p.transport.server.json_io import raw_json_response
from tests.support.builders.champion_ratings import build_status
from tests.support.builders.cluster_state import GAME, A
from tests.support.builders.statuses import game_status, status
from tests.support.nodes.direct_calls import DirectClient, FakeLeader
from tests.support.nodes.fake_facade import Client, FakeFacade, build_server_parts, run_with_client
from tests.support.system.threadless_loop import threadless


async def no_leader(_request: web.Request) -> web.StreamResponse:
    raise RequestError("the cluster has no known leader right now", 503)


async def old_leader(_request: web.Request) -> web.StreamResponse:
    return raw_json_response("{}", 404)


async def slow_leader(_request: web.Request) -> web.StreamResponse:
    await asyncio.sleep(60)
    return raw_json_response("{}")


async def other_leader(_request: web.Request) -> web.StreamResponse:
    return raw_json_response(b'{"form": "of a later version"}')


def down(node: str) -> NodeStatus:
    """The status of a node one of whose services is down."""
    row = DaemonRow(state="failed", critical=False, stalled=False, restarts=3, last_error="boom")
    return status(game_status(hours=1, regression=True), node_id=node, daemons={"SYNC": row})


def asked(by_leader: Callable[[Handler], Handler]) -> object:
    """What a node answers."""
    door, found = FakeFacade(), []

    async def machines() -> MachineAnalysis:
        return MachineAnalysis()

    async def use(client: Client) -> None:
        answer = await client.get("/advice")
        assert answer.status == 200
        found.append(await answer.json())

    run_with_client(build_server_parts(door, advice_handlers(door, by_leader, machines)), use)
    return found[0]


def test_the_headline_and_the_advice_are_those_of_the_status():
    found = Advice.model_validate(asked(lambda own: own))
    assert found == build_advice(FakeFacade().status)
    assert found.headline.text == "No champion yet for hex8_2p. Selfplay for the next run is 0 % done."


def test_the_leader_is_asked_first():
    async def leader(_request: web.Request) -> web.StreamResponse:
        return raw_json_response(build_advice(down("gpu-9")).model_dump_json().encode())

    found = Advice.model_validate(asked(lambda _own: leader))
    assert found.headline == build_advice(down("gpu-9")).headline


def test_a_remedy_that_only_the_leader_itself_can_carry_out_is_not_offered_elsewhere():
    """POST /admin/daemons/SYNC/restart would restart the service of the node that is asked."""
    told, own = build_advice(down("gpu-9")), build_advice(down("gpu-1"))
    found = {it.id: it for it in merge_advice(told, own, "gpu-1").advice}
    assert list(found) == ["regression hex8_2p", "services gpu-9", "services gpu-1"]
    assert found["services gpu-9"].remedy is None
    assert found["services gpu-1"].remedy is not None
    assert found["regression hex8_2p"].remedy is not None, "the leader gets this order from every node"
    assert merge_advice(own, own, "gpu-1") == own, "the leader's own"


@pytest.mark.parametrize("handler", [no_leader, old_leader, other_leader, slow_leader])
def test_a_node_without_a_leader_says_what_it_knows(
    handler: Callable[[web.Request], Awaitable[web.StreamResponse]], monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(advice_api, "LEADER_S", 0.2)
    assert Advice.model_validate(asked(lambda _own: handler)) == build_advice(FakeFacade().status)


class RefreshingNode(FakeLeader):
    """Its status is out of date until a handler refreshes it."""

    async def refresh_if_stale(self):
        self.status = build_status(self.loop)
        self.content = self.status.model_dump_json().encode()

    async def list_no_rows(self):
        return MachineAnalysis()


@pytest.mark.parametrize("path", ["/status", "/advice"])
@threadless
async def test_a_change_shows_in_the_next_response(tmp_path, path):
    node = RefreshingNode(tmp_path)
    client = DirectClient(
        status_handlers(node, None) | advice_handlers(node, lambda handler: handler, node.list_no_rows)
    )
    await client.json(f"GET {path}")
    node.loop.do(HaltAll(by="admin", reason="a power cut"))
    assert "a power cut" in (await client.send(f"GET {path}")).text


@threadless
async def test_metrics_use_a_stored_baseline_and_show_spending_only_to_users(tmp_path):
    node = RefreshingNode(tmp_path)
    node.loop.add_champion(A)
    node.baseline_elo = lambda _game: 1234
    ledger = Ledger(cluster="abcdef12", node="here", past_dollars=3, plan={"budget_dollars": 10})
    client = DirectClient(status_handlers(node, RequestMetrics({}), lambda: ledger))
    text = (await client.send("GET /metrics")).text
    assert f'baseline_elo{{model_id="{GAME}"}} 1234.0' in text
    assert 'decisions_total{outcome="undecided"} 0.0' in text
    assert "rental_spent_dollars 3.0" in text
    assert "dollars" not in (await client.send("GET /metrics", sender="guest")).text
