"""The service around the decisions: what is kept before it is told, and how a member lets a node in."""

import asyncio
import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from types import SimpleNamespace

import pytest

from managers.cluster.hardware_reports import OWN_VERSIONS, PROTOCOL
from managers.state.commands import InitClusterId, Join, SetVoters
from managers.state.ports import BusyError
from p2p.auth.node_key import NodeKey
from p2p.auth.refusal import Refusal
from p2p.membership.join.admission import JoinAdmission, JoinRefusedError, JoinRequest, JoinResponse
from p2p.membership.join.bootstrap import (
    AdoptedClusterId,
    BootstrapInput,
    BootstrapResult,
    BootstrapTiming,
    ClusterBootstrap,
    FoundOrJoin,
    NodeContact,
    NodeInfo,
)
from p2p.membership.join.bootstrap_runner import (
    JOIN_PAUSE_S,
    RETRY_AFTER_FAILURE_S,
    SESSIONS_TRIED_MAX,
    TICKETS_MAX,
    JoinDependencies,
    JoinService,
)
from p2p.membership.join.client import PeerError
from ringrift_core.errors import StorageError
from tests.support.builders.cluster_state import StateBuilder
from tests.support.nodes.admission import build_admission
from tests.support.nodes.in_process_mesh import node_key
from tests.support.nodes.scripted_parts import run_services
from tests.support.system.threadless_loop import loop_time, threadless
from tests.support.system.virtual_time import run_virtual

WALL = 1_700_000_000.0
TIMING = BootstrapTiming(round_s=0.5)
FAR_S = 600.0


@dataclass
class Net:
    """Lobbies and members by address, asked without a network."""

    services: dict[str, JoinService] = field(default_factory=dict)
    members: dict[str, JoinAdmission] = field(default_factory=dict)
    disks: dict[str, AdoptedClusterId] = field(default_factory=dict)
    admitted: dict[str, tuple[tuple[NodeContact, ...], int]] = field(default_factory=dict)
    located: dict[str, tuple[list[str], list[str]]] = field(default_factory=dict)
    refusals: list[Refusal] = field(default_factory=list)  # that the next wishes get
    said: list[str] = field(default_factory=list)
    full: set[str] = field(default_factory=set)  # nodes whose disk refuses
    hidden: set[str] = field(default_factory=set)  # nodes that nobody reaches

    async def fetch_node_info(self, address: str) -> NodeInfo:
        await asyncio.sleep(0.01)
        if address in self.members:
            return self.members[address].node_info()
        if address not in self.services or address[:-2] in self.hidden:
            raise PeerError(f"{address} is down")
        return self.services[address]._core.node_info

    async def propose_cluster_id(self, address: str, adoption: AdoptedClusterId, own: str) -> NodeInfo:
        if address not in self.services or address[:-2] in self.hidden:
            return await self.fetch_node_info(address)
        return await self.services[address].handle_id_proposal(adoption, own)

    async def request_join(self, address: str, form: JoinRequest) -> JoinResponse:
        if address not in self.members:
            raise PeerError(f"{address} is down")
        if self.refusals:
            raise refused(address, self.refusals.pop(0))
        try:
            return await self.members[address].admit(form, "10.0.0.1")
        except JoinRefusedError as error:
            raise refused(address, error.refusal) from None

    def member(self, name: str) -> StateBuilder:
        """A member of a cluster, at its address."""
        cluster = StateBuilder()
        cluster.do(InitClusterId(cluster_id="c" * 32))
        cluster.do(Join(node=name, session=1, cores=1, public_key=node_key(name).text, addresses=(f"{name}:1",)))
        self.members[f"{name}:1"] = build_admission(cluster, name, lambda: WALL)
        return cluster

    async def enter(
        self, name: str, *peers: str, expect: int = 2, session: int = 1, hindered: str = ""
    ) -> BootstrapResult:
        """One node until it is in."""
        key: NodeKey = node_key(name)

        async def record(number: int) -> Join:
            return Join(
                node=name, session=number, cores=1, public_key=key.text, protocol=PROTOCOL, rules=OWN_VERSIONS.rules
            )

        async def keep(adoption: AdoptedClusterId) -> None:
            await asyncio.sleep(0.05)
            if name in self.full:
                raise StorageError("the disk is full")
            self.disks[name] = adoption

        async def admitted(contacts: tuple[NodeContact, ...], number: int) -> None:
            self.admitted[name] = contacts, number

        async def locate(own: Iterable[str], answering: Sequence[str]) -> bool:
            self.located[name] = sorted(own), sorted(answering)
            return name not in self.hidden

        nonces = iter(range(1, 1000))
        newcomer = JoinDependencies(
            key=key,
            build_record=record,
            session=session,
            save_adoption=keep,
            save_admission=admitted,
            check_reachability=locate,
            wall=lambda: WALL,
            nonce=lambda: next(nonces).to_bytes(12, "big"),
            on_waiting=self.said.append,
        )
        wish = BootstrapInput(
            name, name[:1].encode().hex() * 8, peers, expect, name[:1].encode().hex() * 16, 0.0, address=f"{name}:1"
        )
        service = JoinService(ClusterBootstrap(wish, self.disks.get(name), TIMING), self, newcomer, hindered)
        self.services[f"{name}:1"] = service
        try:
            async with asyncio.timeout(FAR_S):
                return await service.run()
        finally:
            del self.services[f"{name}:1"]


def refused(address: str, refusal: Refusal) -> PeerError:
    return PeerError(f"{address}: {refusal.message}", refusal.code, dict(refusal.details))


PEERS = ("a:1", "b:1", "c:1")


def test_three_nodes_agree_on_one_id_and_the_first_one_founds():
    async def run() -> None:
        net = Net()
        others = [asyncio.ensure_future(net.enter(name, *PEERS)) for name in ("b", "c")]
        entry = await net.enter("a", *PEERS)
        assert (entry.kind, entry.cluster_id) == (FoundOrJoin.FOUNDER, "61" * 16)
        assert net.disks["a"].cluster_id == entry.cluster_id
        assert any(net.disks[name].cluster_id == entry.cluster_id for name in ("b", "c") if name in net.disks)
        for task in others:
            task.cancel()
        await asyncio.gather(*others, return_exceptions=True)

    run_virtual(run())


def test_a_server_founds_the_cluster_with_a_laptop_that_it_does_not_reach():
    async def run() -> None:
        net = Net(hidden={"a"})
        laptop = asyncio.ensure_future(net.enter("a", "a:1", "s:1"))
        entry = await net.enter("s", "a:1", "s:1")
        assert entry.kind is FoundOrJoin.FOUNDER
        assert net.disks["a"] == net.disks["s"] == AdoptedClusterId(cluster_id=entry.cluster_id, proposer="s")
        laptop.cancel()
        await asyncio.gather(laptop, return_exceptions=True)

    run_virtual(run())


def test_a_node_is_let_in_by_the_cluster_that_it_finds():
    async def run() -> None:
        net = Net()
        cluster = net.member("m")
        entry = await net.enter("a", "m:1", "x:1")
        contact = NodeContact(node="m", address="m:1")
        assert entry == BootstrapResult(FoundOrJoin.FOLLOWER, "c" * 32, (contact,), 1)
        assert net.disks["a"].cluster_id == "c" * 32
        assert net.admitted["a"] == ((contact,), 1)
        assert cluster.state.members["a"].public_key == node_key("a").text

    run_virtual(run())


def test_a_session_that_is_over_is_replaced_by_the_next_one():
    async def run() -> None:
        net = Net()
        cluster = net.member("m")
        cluster.do(Join(node="a", session=41, cores=1, public_key=node_key("a").text))
        assert (await net.enter("a", "m:1")).session == 42
        assert cluster.state.members["a"].session == 42

    run_virtual(run())


def test_what_passes_is_waited_for_and_what_does_not_ends_the_node_with_the_reason():
    async def run() -> None:
        net = Net()
        net.member("m")
        net.refusals = [Refusal("too_many_wishes", 503, "try again later"), Refusal("clock_off", 401, "60 s apart")]
        assert (await net.enter("a", "m:1")).kind is FoundOrJoin.FOLLOWER
        assert "for a member to admit it: m:1: try again later" in net.said
        net.refusals = [Refusal("other_key", 409, "another node is also called b: --node-id")]
        with pytest.raises(PeerError, match="--node-id"):
            await net.enter("b", "m:1")

    run_virtual(run())


def test_an_id_that_cannot_be_kept_ends_the_node():
    async def run() -> None:
        net = Net(full={"a"})
        with pytest.raises(StorageError, match="disk is full"):
            await net.enter("a", expect=1)
        assert net.disks == {}

    run_virtual(run())


def test_a_proposal_is_answered_when_it_is_on_the_disk():
    async def run() -> None:
        net = Net()
        waiting = asyncio.ensure_future(net.enter("b", "a:1"))
        await asyncio.sleep(1.0)
        adoption = AdoptedClusterId(cluster_id="d" * 32, proposer="a")
        assert "b" not in net.disks
        card = await net.services["b:1"].handle_id_proposal(adoption)
        assert card.adopted == net.disks["b"] == adoption
        other = await net.services["b:1"].handle_id_proposal(AdoptedClusterId(cluster_id="e" * 32, proposer="c"))
        assert other.adopted == adoption
        waiting.cancel()
        await asyncio.gather(waiting, return_exceptions=True)

    run_virtual(run())


def test_a_namesake_is_told():
    async def run() -> None:
        net = Net()
        first = asyncio.ensure_future(net.enter("a", "b:1"))
        await asyncio.sleep(1.0)
        net.services["other:1"] = JoinService(
            ClusterBootstrap(BootstrapInput("a", "9" * 16, (), 2, "9" * 32, 0.0), None),
            net,
            net.services["a:1"]._newcomer,
        )
        second = asyncio.ensure_future(net.enter("c", "b:1"))
        net.services["a:1"]._core._peers["b:1"].info = net.services["other:1"]._core.node_info
        await asyncio.sleep(2.0)
        assert any("another node at b:1 is also called a" in text for text in net.said)
        for task in (first, second):
            task.cancel()
        await asyncio.gather(first, second, return_exceptions=True)

    run_virtual(run())


def test_who_was_let_in_in_vain_says_why_and_waits_before_it_asks_again():
    async def run() -> None:
        net = Net()
        net.member("m")
        entering = asyncio.ensure_future(net.enter("n", "m:1", hindered="no voter tells the state: m: down"))
        await asyncio.sleep(RETRY_AFTER_FAILURE_S / 2)
        assert net.said == [net.services["n:1"].wait_reason] == ["no voter tells the state: m: down"]
        assert net.admitted == {}
        assert (await entering).kind is FoundOrJoin.FOLLOWER

    run_virtual(run())


@threadless
async def test_a_waiting_node_reports_its_state_and_limits_concurrent_proposals():
    net = Net()
    adoption = AdoptedClusterId(cluster_id="d" * 32, proposer="a")
    await asyncio.sleep(100)
    async with run_services(SimpleNamespace(run=lambda _: net.enter("b", "a:1", hindered="an earlier failure"))):
        await asyncio.sleep(RETRY_AFTER_FAILURE_S + 1)
        service = net.services["b:1"]
        handlers = service.build_http_handlers()
        health = json.loads((await handlers["GET /health"](None)).text)
        assert health["uptime_s"] == pytest.approx(RETRY_AFTER_FAILURE_S + 1)
        assert "a:1 is down" in health["waits_for"]

        proposals = (service.handle_id_proposal(adoption) for _ in range(TICKETS_MAX + 1))
        *responses, refusal = await asyncio.gather(*proposals, return_exceptions=True)
        assert isinstance(refusal, BusyError)
        assert responses == [await service.handle_id_proposal(adoption)] * TICKETS_MAX
        assert json.loads((await handlers["GET /status"](None)).text)["cluster_id"] == adoption.cluster_id


@threadless
async def test_an_admitted_node_has_checked_its_address_and_keeps_own_members_as_contacts_voters_first():
    tasks_before = asyncio.all_tasks()
    net = Net()
    cluster = net.member("m")
    for name in ("w", "guest.00aabbcc", "v"):
        cluster.join(name, addresses=(f"{name}:1",))
    cluster.do(SetVoters(voters=("v",)))
    entry = await net.enter("a", "m:1")
    assert [contact.node for contact in entry.contacts] == ["v", "m", "w"]
    assert net.located["a"] == ([], ["m:1"])
    assert asyncio.all_tasks() == tasks_before


@pytest.mark.parametrize(
    ("refusals", "reason"),
    [
        ([Refusal("", 502, "bad gateway")], "bad gateway"),
        ([Refusal("old_session", 409, "no number")], "no number"),
        ([Refusal("old_session", 409, "old", {"session": 5.0})] * SESSIONS_TRIED_MAX, "as outdated"),
    ],
)
@threadless
async def test_an_unclear_refusal_is_shown_and_retried_after_a_pause(refusals, reason):
    net = Net(refusals=list(refusals))
    net.member("m")
    await net.enter("a", "m:1")
    assert net.said[-1].endswith(reason)
    assert loop_time() >= JOIN_PAUSE_S


@threadless
async def test_a_member_that_has_changed_its_cluster_does_not_count_but_a_newly_named_one_does():
    net = Net(refusals=[Refusal("refused", 409, "later")])
    cluster = net.member("m")
    net.member("v")
    entering = asyncio.create_task(net.enter("a", "m:1"))
    await asyncio.sleep(JOIN_PAUSE_S / 2)
    cluster.join("v", addresses=("v:1",))
    cluster.state = cluster.state.model_copy(update={"cluster_id": "e" * 32})
    assert (await entering).contacts == (NodeContact(node="v", address="v:1"),)
    assert "m:1 now belongs to a different cluster" in net.said[-1]
