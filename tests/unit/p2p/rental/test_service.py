"""Which node rents, and with which ledger it goes on."""

import asyncio
from types import SimpleNamespace

import pytest

from managers.rental.cost_report import BudgetChangeRequest
from managers.rental.ledger import Ledger
from managers.state.commands import Join, SetVoters
from managers.state.exclusive_role import LEASE_S
from managers.state.records.members import RENTER
from p2p.auth.token_credentials import SecretToken
from p2p.rental.cluster_access import LiveClusterAdapter, is_reachable_from_provider
from p2p.rental.ledger_file import LedgerFile
from p2p.rental.service import RentalService
from p2p.rental.source_package import SourcePackage
from p2p.rental.stopped_node import save_plan_for_next_start
from p2p.transport.client.signed_calls import CallError
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.rental_section import MachineRequest, RentalPlan, RentalSettings
from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import StateBuilder
from tests.support.nodes.lone_node import StubNode

KEYS = {"vast": SecretToken("account-key-0123456789", "test")}
RENTAL = RentalSettings(
    source="http://127.0.0.1:1/a.tar", vast_url="http://127.0.0.1:1", runpod_url="http://127.0.0.1:1", lag_seconds=300.0
)


class Nodes:
    """Nodes of one cluster that have keys, and can ask each other for their ledgers."""

    def __init__(self, folder, names: str) -> None:
        self.cluster = StateBuilder()
        self.folder = folder
        self.running: dict[str, RentalService] = {}
        for name in names:
            self.cluster.join(name)

    async def start(self, name: str, session: int = 1, rental=RENTAL, keys=KEYS) -> RentalService:
        folder = SimpleNamespace(rental=self.folder / f"{name}.json")
        node = StubNode(self.cluster, name, session, settings=Settings(rental=rental), folder=folder)
        self.running[name] = renting = RentalService(node, None, keys, self)
        await renting.__aenter__()
        return renting

    async def stop(self, name: str) -> None:
        await self.running.pop(name).__aexit__()

    async def request(self, node, method, path, body=b"", *, timeout_s, bytes_max) -> bytes:
        if node not in self.running:
            raise CallError(node, "it is silent")
        return self.running[node].ledger.model_dump_json().encode()


def test_one_node_rents_and_the_next_one_goes_on_with_a_copy_of_its_ledger(tmp_path):
    async def run():
        nodes = Nodes(tmp_path, "ab")
        a, b = await nodes.start("a"), await nodes.start("b")
        await a.maintain_renter_role()
        assert a.renter is None  # there is nothing to rent
        await a.set_budget(BudgetChangeRequest(budget_dollars=7.0))
        assert a.renter.ledger.trusted_from == nodes.cluster.now
        await b.maintain_renter_role()
        assert (b.other_renting_node, b.renter, b.ledger.plan.budget_dollars) == ("a", None, 7.0)
        await nodes.stop("a")
        nodes.cluster.now += LEASE_S + 1
        await b.set_budget(BudgetChangeRequest())
        assert nodes.cluster.state.roles[RENTER].node == "b"
        assert b.renter.ledger.plan.budget_dollars == 7.0
        assert b.renter.ledger.trusted_from == nodes.cluster.now + 300  # its copy may lack the latest machines
        await nodes.stop("b")

    asyncio.run(run())


def test_the_spending_outlives_the_renter_on_a_node_without_keys(tmp_path):
    async def run():
        nodes = Nodes(tmp_path, "abc")
        nodes.cluster.do(SetVoters(voters=("b",)))
        nodes.cluster.invite("guest.aaaaaaaa")
        ledger = Ledger(cluster="0" * 8, node="a", past_dollars=6, charged_at=nodes.cluster.now)
        await LedgerFile(tmp_path / "a.json").write(ledger)
        await nodes.start("a")
        b = await nodes.start("b", keys={})
        c = await nodes.start("c")
        await b.copy_ledger("a")
        await b.copy_ledger("c")  # whose ledger is empty
        await nodes.stop("a")
        await nodes.start("b", keys={})
        await c.set_budget(BudgetChangeRequest(budget_dollars=7.0))
        await nodes.stop("c")
        assert c.ledger.spent_dollars == 6

    asyncio.run(run())


def test_a_node_that_returns_does_not_trust_its_old_ledger(tmp_path):
    async def run():
        nodes = Nodes(tmp_path, "ab")
        a = await nodes.start("a")
        await a.set_budget(BudgetChangeRequest(budget_dollars=7.0))
        await nodes.stop("a")
        nodes.cluster.now += LEASE_S + 1
        b = await nodes.start("b")
        await b.set_budget(BudgetChangeRequest(budget_dollars=8.0))
        assert b.renter.ledger.trusted_from == nodes.cluster.now + 300  # it has never seen that of a
        await nodes.stop("b")
        nodes.cluster.now += LEASE_S + 1
        a = await nodes.start("a")
        await a.set_budget(BudgetChangeRequest())
        assert a.renter.ledger.trusted_from == nodes.cluster.now + 300
        await nodes.stop("a")

    asyncio.run(run())


def test_a_node_that_slept_past_its_lease_continues_without_waiting_for_lists(tmp_path):
    async def run():
        nodes = Nodes(tmp_path, "a")
        a = await nodes.start("a")
        await a.set_budget(BudgetChangeRequest(machines=(MachineRequest(provider="vast"),)))
        nodes.cluster.now += 3 * LEASE_S
        await a.maintain_renter_role()
        assert a.ledger.trusted_from < nodes.cluster.now == nodes.cluster.state.roles[RENTER].until - LEASE_S
        await nodes.stop("a")

    asyncio.run(run())


def test_a_damaged_ledger_ends_everything(tmp_path):
    async def run():
        (tmp_path / "a.json").write_text("{")
        nodes = Nodes(tmp_path, "a")
        a = await nodes.start("a")
        await a.maintain_renter_role()
        assert a.renter.ledger.end_all_at
        assert a.renter.ledger.plan.budget_dollars == 0
        assert [condition.reason for condition in a.conditions()] == ["LedgerUnreadable"]
        await a.set_budget(BudgetChangeRequest(budget_dollars=7.0))
        assert not list(a.conditions())
        await nodes.stop("a")

    asyncio.run(run())


def test_a_start_with_another_budget_than_the_admins_reports_the_conflict(tmp_path):
    async def run():
        nodes = Nodes(tmp_path, "a")
        a = await nodes.start("a")
        await a.set_budget(BudgetChangeRequest(budget_dollars=7.0))
        await nodes.stop("a")
        a = await nodes.start("a", rental=RENTAL.model_copy(update={"budget_dollars": 40.0}))
        await a.set_budget(BudgetChangeRequest(max_nodes=1))
        assert [condition.detail for condition in a.conditions()] == ["the cluster keeps rental.budget_dollars = 7"]
        await a.set_budget(BudgetChangeRequest(budget_dollars=40.0))
        assert not list(a.conditions())
        await nodes.stop("a")

    asyncio.run(run())


def test_a_new_plan_ends_an_earlier_end(tmp_path):
    async def run():
        nodes = Nodes(tmp_path, "a")
        a = await nodes.start("a")
        await a.set_budget(BudgetChangeRequest(end_all=True))
        await nodes.stop("a")
        a = await nodes.start("a", session=2)
        assert a.ledger.end_all_at
        await nodes.stop("a")
        await save_plan_for_next_start(LedgerFile(tmp_path / "a.json"), RentalPlan(budget_dollars=9.0))
        a = await nodes.start("a", session=3)
        assert (a.ledger.end_all_at, a.ledger.plan.budget_dollars) == (0, 9.0)
        await nodes.stop("a")

    asyncio.run(run())


def test_the_ledger_is_on_the_disk_when_an_order_is_answered(tmp_path):
    async def run():
        nodes = Nodes(tmp_path, "a")
        a = await nodes.start("a")
        await a.set_budget(BudgetChangeRequest(budget_dollars=7.0))
        assert Ledger.model_validate_json((tmp_path / "a.json").read_bytes()) == a.ledger
        await nodes.stop("a")

    asyncio.run(run())


@pytest.mark.parametrize(
    ("address", "reached"),
    [
        ("8.8.4.4:8770", True),
        ("[2606:4700::1111]:8770", True),
        ("gpu.example.org:8770", True),
        ("gpu-box:8770", False),  # what a node says that was told nothing
        ("gpu-box.local:8770", False),
        ("192.168.1.7:8770", False),
        ("[fe80::1]:8770", False),
        ("127.0.0.1:8770", False),
        ("100.64.0.7:8770", False),
        ("gpu.tail1234.ts.net:8770", False),
    ],
)
def test_rented_machines_get_only_addresses_that_they_may_reach(address: str, reached: bool):
    assert is_reachable_from_provider(address, [RentalSettings().vast_url]) == reached
    assert is_reachable_from_provider(address, [RENTAL.vast_url]) == (reached or address.startswith("127."))


@pytest.mark.parametrize(
    ("voter", "own", "settings", "obstacle"),
    [
        ("192.168.1.7:8770", "192.168.1.7:8770", {}, "no rented machine could reach this cluster at 192.168.1.7:8770"),
        ("8.8.4.4:8770", "192.168.1.7:8770", {}, "rented machines could not download RingRift from this node"),
        ("8.8.4.4:8770", "192.168.1.7:8770", {"rental": RentalSettings(source="https://example.org/a.tar")}, ""),
        ("8.8.4.4:8770", "8.8.4.4:8770", {"node": NodeSettings(tls_cert="a", tls_key="b")}, ""),
        ("8.8.4.4:8770", "8.8.4.4:8770", {}, ""),
    ],
)
def test_nothing_is_rented_that_could_not_join(voter: str, own: str, settings: dict, obstacle: str):
    cluster = StateBuilder()
    cluster.do(Join(node="a", session=1, cores=1, addresses=(own,)))
    cluster.do(Join(node="v", session=1, cores=1, addresses=(voter,), raft_address="v:1"))
    cluster.do(SetVoters(voters=("v",)))
    node = StubNode(cluster, settings=Settings(**settings))
    view = LiveClusterAdapter(node, None, [RentalSettings().vast_url], SourcePackage(b"", "0" * 64)).view()
    assert view.join_problem.partition(":")[0] == obstacle.partition(":")[0]
