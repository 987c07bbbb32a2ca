"""A running node compares its record with where others reach it."""

import asyncio
from collections.abc import Sequence
from types import SimpleNamespace

import pytest

from managers.state.commands import Join
from p2p.membership.addresses.dial_back import DialBackRequest, DialBackResponse
from p2p.membership.addresses.monitor import FAILURES_NEEDED, HEALTHY_SKIPS, OwnAddressMonitor, unreachable_condition
from p2p.transport.client.signed_calls import CallRefusedError, UnreachableError
from ringrift_core.config.node_section import NodeSettings
from tests.support.builders.cluster_state import StateBuilder
from tests.support.nodes.in_process_mesh import node_key

OLD, NEW = "10.0.0.1:8770", "10.0.0.9:8770"


class Others:
    """Members that reach a node at some addresses; None: of a version that cannot try."""

    def __init__(self, *members: str, recorded: Sequence[str] = (OLD,)) -> None:
        self.cluster = StateBuilder()
        self.cluster.do(Join(node="a", session=1, cores=1, public_key=node_key("a").text, addresses=tuple(recorded)))
        for name in members:
            self.cluster.do(Join(node=name, session=1, cores=1, addresses=(f"{name}:8770",)))
        self.reach: dict[str, tuple[str, ...] | None] = {}
        self.asked: list[str] = []
        self.kept: list[tuple[str, ...]] = []
        node = NodeSettings(host="0.0.0.0", node_id="a")
        self.watch = OwnAddressMonitor(
            node, node_key("a").text, self, self.cluster, self.keep, SimpleNamespace(parked=0)
        )

    async def keep(self, addresses: tuple[str, ...]) -> None:
        self.kept.append(addresses)

    async def request(
        self, node: str, method: str, path: str, body: bytes = b"", *, timeout_s: float, bytes_max: int
    ) -> bytes:
        del timeout_s, bytes_max
        assert (method, path, OLD in DialBackRequest.model_validate_json(body).addresses) == (
            "POST",
            "/cluster/reach",
            True,
        )
        self.asked.append(node)
        if node not in self.reach:
            raise UnreachableError(node, "it is down")
        found = self.reach[node]
        if found is None:
            raise CallRefusedError(node, 404, "not_found", "there is no such path", {})
        return DialBackResponse(addresses=found).model_dump_json().encode()

    def look(self, times: int) -> None:
        async def run() -> None:
            for _ in range(times):
                await self.watch.check_own_reachability()

        asyncio.run(run())


def test_a_node_that_is_reached_where_its_record_says_goes_on_and_asks_seldom():
    others = Others("b")
    others.reach["b"] = (OLD, NEW)
    others.look(HEALTHY_SKIPS + 2)
    assert (others.asked, others.kept, others.watch.moved.is_set()) == (["b", "b"], [], False)


def test_a_node_that_is_reached_elsewhere_alone_begins_a_new_life_with_that_address():
    others = Others("b", "c")
    others.reach = {"b": (NEW,), "c": None}
    others.look(FAILURES_NEEDED - 1)
    assert not others.watch.moved.is_set()
    others.look(1)
    assert (others.kept, others.watch.moved.is_set()) == ([(NEW,)], True)


def test_a_node_that_nobody_reaches_says_what_to_type_until_somebody_does():
    others = Others("b")
    others.reach["b"] = ()
    others.look(FAILURES_NEEDED)
    (remark,) = (condition.summary for condition in others.watch.health_conditions)
    assert f"at {OLD}" in remark
    assert "--advertise HOST:PORT" in remark
    assert not others.watch.moved.is_set()
    others.reach["b"] = (OLD,)
    others.look(1)
    assert others.watch.health_conditions == ()


def test_who_cannot_try_says_nothing_about_an_address_and_is_asked_less_and_less_often():
    others = Others("b", "c")
    others.reach["b"] = None  # of an earlier version; c is down
    others.look(20)
    assert (others.watch.health_conditions, others.kept) == ((), [])
    assert len(others.asked) == 2 * 5  # at the looks 1, 3, 6, 10 and 15


def test_a_node_alone_asks_nobody():
    others = Others()
    others.look(2)
    assert others.asked == []


def test_relays_are_needed_without_an_address_and_while_any_member_cannot_dial():
    assert Others("b", recorded=()).watch.needs_relays()
    others = Others("b", "c")
    others.reach = {"b": (), "c": (OLD,)}
    others.look(1)
    assert others.watch.needs_relays()
    others.reach["b"] = (OLD,)
    others.look(HEALTHY_SKIPS + 1)
    assert not others.watch.needs_relays()


def test_members_are_asked_in_turn_beginning_after_this_node():
    others = Others(*"1bcde")
    others.reach = dict.fromkeys("1bcde", ())
    others.look(2)
    assert "".join(others.asked) == "bcde1b"


def test_mismatches_count_only_in_a_row():
    others = Others("b")
    for address, checks in ((NEW, FAILURES_NEEDED - 1), (OLD, HEALTHY_SKIPS + 1), (NEW, FAILURES_NEEDED - 1)):
        others.reach["b"] = (address,)
        others.look(checks)
    assert others.kept == []


def test_an_unreadable_response_says_nothing_about_the_addresses():
    others = Others("b")
    others.request = lambda *_, **__: asyncio.sleep(0, b"{}")
    others.look(2 * FAILURES_NEEDED)
    assert others.watch.health_conditions == ()


@pytest.mark.parametrize("is_relayed", [True, False])
def test_an_unreachable_node_needs_attention_only_without_a_relay(is_relayed):
    condition = unreachable_condition(NodeSettings(), [OLD], is_relayed=is_relayed)
    assert condition.needs_attention == ("its games do not count" in condition.message) == (not is_relayed)
    assert "certificate" not in condition.remedy
