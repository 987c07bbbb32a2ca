"""Which node rents, and with which ledger it goes on."""

import asyncio
import json
from contextlib import AsyncExitStack, asynccontextmanager, nullcontext
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from managers.rental.cost_report import BudgetChangeRequest, CostReport
from managers.rental.ledger import FolderIdentity, Ledger
from managers.rental.provider import ProviderError
from managers.rental.traffic_costs import TrafficCostMeter, TrafficPrice
from managers.runtime.condition import ConditionRegistry
from managers.runtime.duties import DutyRegistry
from managers.state.commands import InitClusterId, Join, SetVoters, TakeRole
from managers.state.exclusive_role import LEASE_S
from managers.state.records.members import RENTER
from p2p.auth.node_key import NodeKey
from p2p.auth.token_credentials import SecretToken
from p2p.rental import service as service_module
from p2p.rental.handlers import build_rental_handlers
from p2p.rental.ledger_file import LedgerFile
from p2p.rental.network.cluster_access import LiveClusterAdapter, is_reachable_from_provider
from p2p.rental.network.tunnels import SshTunnels
from p2p.rental.service import RentalService
from p2p.rental.source_package import SourcePackage
from p2p.rental.stopped_node import save_plan_for_next_start
from p2p.transport.client.errors import RequestError
from p2p.transport.client.signed_calls import CallError
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.rental_section import MachineRequest, RentalPlan, RentalSettings
from ringrift_core.config.schema import Settings
from ringrift_core.errors import CudaError, StorageError
from tests.support.builders.cluster_state import StateBuilder
from tests.support.nodes.lone_node import StubNode
from tests.support.system.threadless_loop import threadless
from tests.unit.managers.rental.ledger_records import (
    NOW,
    build_ledger,
    build_proof,
    build_rental,
    list_phases,
    plan_with,
)
from tests.unit.p2p.rental.scripted_renting import ScriptedPeers, ScriptedProvider, build_request

KEYS = {"vast": SecretToken("account-key-0123456789", "test")}
RENTAL = RentalSettings(
    source="http://127.0.0.1:1/a.tar", vast_url="http://127.0.0.1:1", runpod_url="http://127.0.0.1:1", lag_seconds=300.0
)


def build_tunnels(node):
    return SshTunnels(node, NodeKey(bytes(32)), lambda: None)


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
        self.running[name] = renting = RentalService(node, None, keys, self, build_tunnels(name))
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
        ("8.8.4.4:8770", "192.168.1.7:8770", {}, ""),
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
    view = LiveClusterAdapter(node, None, [RentalSettings().vast_url], lambda: SourcePackage(b"", "0" * 64)).view()
    assert view.join_problem.partition(":")[0] == obstacle.partition(":")[0]


@pytest.fixture(autouse=True)
def cluster_token(monkeypatch):
    """A cluster of several nodes rents only with one."""
    monkeypatch.setenv("RINGRIFT_CLUSTER_AUTH_TOKEN", "cluster-token-0123456789")


class Owner:
    """Node a with a scripted provider, and with its ledger in memory. Nodes b and c are members too."""

    def __init__(self):
        self.cluster = StateBuilder()
        for name in "abc":
            self.cluster.join(name, addresses=(f"{name}.example:8770",))
        self.cluster.do(SetVoters(voters=("a",)))
        self.cluster.do(InitClusterId(cluster_id="0123abcd" * 4))
        self.provider = ScriptedProvider()
        self.peers = ScriptedPeers()
        self.conditions = ConditionRegistry(lambda: self.cluster.now)
        self.stored = None

    async def read(self):
        if isinstance(self.stored, StorageError):
            raise self.stored
        return self.stored

    async def write(self, ledger):
        self.stored = ledger

    async def identify_folder(self):
        return FolderIdentity(location="here", inode=1)

    async def drain(self, _node):
        return SimpleNamespace(done=True)

    def give_role_to(self, node):
        self.cluster.do(TakeRole(role=RENTER, node=node, session=1, lease_s=LEASE_S))

    async def start(self, stored=None, keys=KEYS, **rental):
        self.stored = stored
        self.node = StubNode(
            self.cluster,
            settings=Settings(rental=RentalSettings(**{"source": "http://a.example/a.tar"} | rental)),
            folder=SimpleNamespace(rental=None),
            duties=DutyRegistry(self.conditions, lambda: self.cluster.now),
            reports={},
            status=SimpleNamespace(gpu_efficiency=None),
            membership=SimpleNamespace(reliability=SimpleNamespace(not_rented=frozenset())),
        )
        self.service = await RentalService(self.node, self, keys, self.peers, build_tunnels("a")).__aenter__()
        return self.service

    @asynccontextmanager
    async def running(self):
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(service.run(lambda: None)) for service in self.service.services]
            await asyncio.sleep(1)
            yield
            for task in tasks:
                task.cancel()

    async def call(self, route, request=None):
        forwarder = SimpleNamespace(
            should_forward_to=lambda *_: True, fetch_record=lambda node, *_: asyncio.sleep(0, CostReport(node=node))
        )
        response = await build_rental_handlers(self.service, forwarder)[route](request)
        return response.text


@pytest.fixture
def owner(monkeypatch):
    owner = Owner()
    monkeypatch.setattr(service_module, "open_provider_client", lambda *_: nullcontext(owner.provider))
    monkeypatch.setattr(service_module, "LedgerFile", lambda _: owner)
    monkeypatch.setattr(service_module, "copy_environment", dict)
    monkeypatch.setattr(service_module, "build_source_package", lambda ptx="": SourcePackage(b"archive", f"abc{ptx}"))
    monkeypatch.setattr(service_module, "compile_ptx_files", AsyncMock(return_value=""))
    return owner


@pytest.mark.parametrize(("outcome", "digest"), [("def", "abcdef"), (CudaError("no NVPTX"), "abc")])
@threadless
async def test_the_kernels_are_compiled_once_before_the_first_order(owner, caplog, outcome, digest):
    compiler = service_module.compile_ptx_files
    compiler.side_effect = [outcome]
    service = await owner.start(
        build_ledger(plan=plan_with(budget_dollars=0.0)), source=None, vast_url="https://api.example"
    )
    compiler.assert_not_called()
    async with owner.running():
        await service.set_budget(BudgetChangeRequest(budget_dollars=10.0))
        await asyncio.sleep(600)
    compiler.assert_called_once()
    assert {order.environment["RENTAL_SHA256"] for order in owner.provider.orders} == {digest}
    assert ("no NVPTX" in caplog.text) == (digest == "abc")


@threadless
async def test_a_new_budget_is_acted_on_at_once(owner):
    service = await owner.start(
        build_ledger(plan=plan_with(budget_dollars=0.0)), source=None, vast_url="https://api.example"
    )
    assert service.cost_report().waits == "no node is renting machines right now"
    async with owner.running():
        dry_run = service.cost_report()
        await service.set_budget(BudgetChangeRequest(budget_dollars=10.0))
        await asyncio.sleep(1)
    assert (len(dry_run.would_rent), dry_run.useful_nodes, dry_run.nothing_left) == (4, 4, False)
    assert list_phases(owner.stored) == ["starting", "starting"]
    environment = owner.provider.orders[0].environment
    assert environment["RENTAL_SOURCE"] == "http://127.0.0.1:8771/package/abc"
    assert environment["RENTAL_URL"] == "https://api.example"


@threadless
async def test_the_services_drain_machines_check_their_gpus_and_read_their_traffic(owner):
    meter = TrafficCostMeter(price=TrafficPrice(upload=0.01))
    ledger = build_ledger(
        build_rental("aa", "draining", heard_at=NOW),
        build_rental("bb", heard_at=NOW, gpus=1),
        build_rental("cc", heard_at=NOW, traffic=meter),
        proofs={"vast": build_proof(1)},
    )
    service = await owner.start(ledger)
    async with owner.running():
        assert list_phases(service.ledger) == ["ending", "joined", "joined"]
        assert set(owner.peers.called) == {"guest.bb", "guest.cc"}


@threadless
async def test_machines_that_cannot_be_supervised_fail_the_duty(owner):
    await owner.start(build_ledger(build_rental(heard_at=NOW), charged_at=NOW - 1))
    await owner.service.maintain_renter_role()
    owner.provider.errors["list"] = ProviderError("bad key")
    async with owner.running():
        assert owner.node.duties.statuses[0].last_error == "cannot list the machines at vast: bad key"
        owner.provider.errors.clear()
        owner.cluster.advance(30)
        await asyncio.sleep(30)
        assert owner.node.duties.statuses[0].last_success_at == NOW + 30


@pytest.mark.parametrize(
    ("stored", "settings"),
    [
        (build_ledger(build_rental(), plan=RentalPlan()), {}),
        (build_ledger(), {}),
        (None, {"machines": (MachineRequest(provider="vast"),)}),
    ],
)
@threadless
async def test_a_node_with_machines_or_a_plan_rents_until_another_has_the_role(owner, stored, settings):
    service = await owner.start(stored, **settings)
    await service.maintain_renter_role()
    assert service.renter is not None
    owner.cluster.advance(LEASE_S + 1)
    owner.give_role_to("b")
    owner.peers.records["b"] = build_ledger(node="b", charged_at=NOW - 60)
    await service.maintain_renter_role()
    assert service.renter is None
    assert service.ledger == owner.stored == owner.peers.records["b"]


@threadless
async def test_a_renter_that_was_replaced_while_it_slept_waits_for_new_lists(owner):
    service = await owner.start(build_ledger())
    await service.maintain_renter_role()
    owner.cluster.advance(LEASE_S + 1)
    owner.give_role_to("b")
    owner.cluster.advance(LEASE_S + 1)
    await service.maintain_renter_role()
    assert service.ledger.trusted_from > owner.cluster.now


@threadless
async def test_a_new_renter_fetches_the_ledger_of_the_last_one(owner):
    owner.give_role_to("b")
    owner.peers.records["b"] = build_ledger(node="b", past_dollars=6)
    service = await owner.start()
    with pytest.raises(StorageError, match="cannot rent machines right now"):
        await service.set_budget(BudgetChangeRequest())
    owner.cluster.advance(LEASE_S + 1)
    await service.apply_start_budget(5.0)
    assert (owner.stored.node, owner.stored.plan.budget_dollars) == ("a", 11)


@threadless
async def test_a_start_budget_is_not_granted_again_after_the_ledger_was_damaged(owner):
    service = await owner.start(StorageError("damaged"))
    await service.apply_start_budget(5.0)
    assert (owner.stored.plan.budget_dollars, owner.stored.start_budget) == (0, 5)
    await service.set_budget(BudgetChangeRequest(end_all=True))
    assert not list(service.conditions())


@threadless
async def test_a_node_without_keys_neither_rents_nor_serves_a_package(owner):
    service = await owner.start(StorageError("damaged"), keys={}, source=None)
    assert [part.name for part in service.services] == ["RENTAL_TUNNELS"]
    assert (service.package, service.ledger.end_all_at) == (None, 0)
    assert service.cost_report().join_problem == ""
    with pytest.raises(RequestError, match="no provider API key"):
        await owner.call("POST /admin/budget", build_request())


@threadless
async def test_the_package_is_served_only_to_those_who_know_its_digest(owner):
    async def download(digest):
        return await owner.call("GET /package/{digest}", SimpleNamespace(match_info={"digest": digest}))

    await owner.start(source=None)
    assert await download("abc") == "archive"
    with pytest.raises(RequestError):
        await download("abd")
    await owner.start()
    with pytest.raises(RequestError):
        await download("abc")


@threadless
async def test_costs_come_from_the_renter_and_a_budget_must_be_sent_there(owner):
    await owner.start()
    assert json.loads(await owner.call("GET /costs"))["node"] == "a"
    owner.give_role_to("b")
    assert json.loads(await owner.call("GET /costs"))["node"] == "b"
    with pytest.raises(RequestError, match="b rents the machines"):
        await owner.call("POST /admin/budget", build_request())


@pytest.mark.parametrize(
    ("body", "message"),
    [({"max_nodes": 5000}, "out of range"), ({"trial": True, "allow_dollars": 1, "request_id": "r"}, "cannot begin")],
)
@threadless
async def test_an_impossible_budget_request_is_refused(owner, body, message):
    await owner.start(build_ledger(build_rental()))
    with pytest.raises(RequestError, match=message):
        await owner.call("POST /admin/budget", build_request(**body))


@threadless
async def test_only_the_request_that_lifts_end_all_says_so(owner):
    await owner.start()
    responses = [
        await owner.call("POST /admin/budget", build_request(end_all=end_all)) for end_all in (True, True, False, False)
    ]
    assert [json.loads(response)["end_all_lifted"] for response in responses] == [False, False, True, False]


@pytest.mark.parametrize(
    ("rentals", "keys", "renter", "state"),
    [(1, KEYS, "a", "ok"), (0, KEYS, "a", "idle"), (1, {}, "a", "idle"), (1, KEYS, "b", "idle")],
)
@threadless
async def test_supervising_machines_is_the_duty_of_a_node_with_keys_unless_another_rents(
    owner, rentals, keys, renter, state
):
    owner.give_role_to(renter)
    await owner.start(build_ledger(*[build_rental()] * rentals), keys=keys)
    owner.conditions.refresh()
    assert owner.node.duties.statuses[0].state == state


@pytest.mark.parametrize(("slept_s", "polls"), [(LEASE_S / 3, 0), (LEASE_S - 1, 1), (3 * LEASE_S, 1)])
@threadless
async def test_machines_are_polled_at_once_after_a_sleep_but_not_at_each_renewal(owner, slept_s, polls):
    service = await owner.start(build_ledger(build_rental(heard_at=NOW), plan=plan_with(max_nodes=1)))
    async with owner.running():
        owner.cluster.advance(slept_s)
        await service.maintain_renter_role()
        await asyncio.sleep(1)
    assert len(service.ledger.game_usage) == polls


@threadless
async def test_machines_are_named_after_their_cluster(owner):
    service = await owner.start()
    await service.set_budget(BudgetChangeRequest())
    assert service.ledger.name_prefix == "rr-0123abcd-"


@threadless
async def test_a_long_pause_between_checks_is_not_a_stall(owner):
    service = await owner.start(check_seconds=7200)
    assert max(part.progress_s or 0 for part in service.services) > 7200


@threadless
async def test_closing_the_service_closes_its_accounts(owner, monkeypatch):
    closed = []
    account = AsyncExitStack()
    account.callback(closed.append, "vast")
    monkeypatch.setattr(service_module, "open_provider_client", lambda *_: account)
    service = await owner.start()
    await service.set_budget(BudgetChangeRequest())
    await service.__aexit__()
    assert (closed, service.renter) == (["vast"], None)
