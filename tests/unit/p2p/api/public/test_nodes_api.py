"""`/nodes`: pages, filters and fields; the leader's answer on every node."""

import asyncio
import json

import pytest

from managers.cluster.game_rates import NodeThroughput
from managers.cluster.hardware_reports import OWN_VERSIONS, MachineReport
from managers.cluster.heartbeat_table import NodeReport, NodesSnapshot
from managers.runtime.condition import Condition
from managers.state.commands import Drain, Join, TakeRole
from managers.state.records.members import LEADER
from p2p.api.public.nodes import NodeRowCache, NodesQuery, build_nodes_page, mark_caller_row
from p2p.transport.client.signed_calls import CallRefusedError
from tests.support.builders.cluster_state import NODE, single_node
from tests.support.builders.statuses import node_row
from tests.support.nodes.fake_facade import Client, FakeFacade, build_server_parts, run_with_client

HOT = MachineReport(conditions=(Condition(type="Overheating", message="91 °C", value=91),))


def door_of(*nodes: str, leader: str = "") -> FakeFacade:
    loop = single_node()
    for node in nodes:
        loop.do(Join(node=node, session=1, cores=4))
    if leader:
        loop.do(TakeRole(role=LEADER, node=leader, session=1, lease_s=60.0))
    door = FakeFacade(loop)
    hot = NodeReport(session=1, versions=OWN_VERSIONS, machine=HOT)
    door.seen = NodesSnapshot({"c": hot, "a": hot}, outputs={"a": NodeThroughput(30.0), "b": NodeThroughput(70.0)})
    return door


async def answered(client: Client, query: str) -> dict[str, object]:
    answer = await client.get(f"/nodes{query}")
    found: dict[str, object] = await answer.json()
    assert answer.status == 200, found
    return found


def names_in(found: dict[str, object]) -> list[str]:
    rows = found["nodes"]
    assert isinstance(rows, list)
    return [row["node_id"] for row in rows]


def test_pages_together_have_every_node_once_and_figures_over_all():
    async def use(client: Client) -> None:
        everything = await answered(client, "")
        assert names_in(everything) == [NODE, "d", "c", "b", "a"], "in the order of joining, as ever"
        assert (everything["total"], everything["next"], everything["games_per_h"]) == (5, None, 100)
        assert everything["causes"] == {"heat": 2}
        seen, query = list[str](), "?limit=2"
        while True:
            page = await answered(client, query)
            seen += names_in(page)
            assert (page["total"], page["causes"]) == (5, {"heat": 2})
            if page["next"] is None:
                break
            query = f"?limit=2&cursor={page['next']}"
        assert seen == ["a", "b", "c", "d", NODE]

    run_with_client(build_server_parts(door_of("d", "c", "b", "a")), use)


def test_machines_are_chosen_by_their_cause_and_cut_to_some_fields():
    async def use(client: Client) -> None:
        found = await answered(client, "?cause=heat&fields=causes,cores")
        assert found["total"] == 2
        assert found["nodes"] == [
            {"node_id": node, "cores": 4, "causes": [found["nodes"][0]["causes"][0]]}
            for node in ("c", "a")  # type: ignore[index]
        ]
        assert names_in(await answered(client, "?cause=any&limit=1")) == ["a"]
        assert names_in(await answered(client, "?cause=disk")) == []

    run_with_client(build_server_parts(door_of("c", "b", "a")), use)


@pytest.mark.parametrize("query", ["limit=0", "limit=x", "cause=rain", "fields=mood", "fields=", "cursor=a"])
def test_a_wrong_wish_says_what_to_write(query: str):
    async def use(client: Client) -> None:
        answer = await client.get(f"/nodes?{query}")
        assert answer.status == 400
        assert (await answer.json())["error"]["message"]

    run_with_client(build_server_parts(door_of()), use)


def test_another_node_than_the_leader_passes_on_what_the_leader_knows():
    door, query = door_of("a", leader="a"), "/nodes?limit=5&fields=self"
    told = {"nodes": [{"node_id": "a", "self": False}, {"node_id": NODE, "self": True}], "causes": {"heat": 7}}
    door.peer_responses["a", query] = told

    async def use(client: Client) -> None:
        assert await answered(client, query.removeprefix("/nodes")) == told

    run_with_client(build_server_parts(door), use)
    assert door.asked == [("a", query)]


def test_the_leader_says_self_of_the_node_that_asks():
    door = door_of("a", "b")

    async def run() -> None:
        rows, _ = await NodeRowCache(door, lambda: 1000.0).get_analysis()
        assert [row.node_id for row in mark_caller_row(rows, "b") if row.self] == ["b"]
        assert [row.node_id for row in mark_caller_row(rows, NODE) if row.self] == [NODE]

    asyncio.run(run())


def test_the_rows_are_made_once_a_second_but_at_once_when_a_member_changes():
    door, now = door_of("a"), [5.0]
    table = NodeRowCache(door, lambda: now[0])

    async def run() -> None:
        first = await table.get_analysis()
        door.loop.start_selfplay()
        assert await table.get_analysis() is first
        door.loop.do(Drain(node="a"))
        second = await table.get_analysis()
        assert [row.draining for row in second.rows] == [False, True]
        now[0] += 1.0
        assert await table.get_analysis() is not second

    asyncio.run(run())


@pytest.mark.parametrize(
    "leader",
    [
        None,
        CallRefusedError("a", 403, "not_allowed", "no", {}),
    ],
)
def test_without_the_leader_a_node_says_what_it_knows_itself(leader: object):
    door = door_of("a", leader="a")
    if leader is not None:
        door.peer_responses["a", "/nodes"] = leader

    async def use(client: Client) -> None:
        assert names_in(await answered(client, "")) == [NODE, "a"]

    run_with_client(build_server_parts(door), use)


def test_the_leader_asks_nobody():
    door = door_of("a", leader=NODE)

    async def use(client: Client) -> None:
        assert names_in(await answered(client, "")) == [NODE, "a"]

    run_with_client(build_server_parts(door), use)
    assert door.asked == []
    assert json.dumps(door.peer_responses) == "{}"


@pytest.mark.parametrize(("second", "total"), [(20, 30), (None, None)])
def test_the_expected_rate_is_summed_only_if_it_is_known_for_every_node(second, total):
    rows = [node_row("a", expected_per_h=10), node_row("b", expected_per_h=second)]
    assert build_nodes_page(rows, NodesQuery()).expected_per_h == total
