"""Both adapters keep the promises of `Provider` before servers that answer like the real ones, and through faults."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace

import pytest
from aiohttp import web

from managers.rental.cluster_view import ClusterView
from managers.rental.ledger import Ledger
from managers.rental.provider import (
    AccountBlockedError,
    ListedMachine,
    MachineStatus,
    OfferGoneError,
    OfferSearchCriteria,
    OrderRefusedError,
    Provider,
    ProviderError,
)
from managers.rental.traffic_costs import TrafficPrice
from p2p.auth.token_credentials import SecretToken
from p2p.rental import own_machine
from p2p.rental.launch_spec import build_launch_spec
from p2p.rental.offers import explain_no_offers
from p2p.rental.providers import runpod, vast
from p2p.rental.providers.api_client import ProviderClient
from p2p.rental.providers.refusals import AVOID_S
from p2p.rental.providers.runpod import RunpodProvider
from p2p.rental.providers.vast import VastProvider
from p2p.rental.renter import REFUSALS_MAX, Renter
from ringrift_core.config.rental_section import MachineRequest, RentalSettings
from tests.clouds import runpod_server
from tests.clouds.market import DAY, MODERN, SEARCH_ROWS_MAX, CallFault, Host, Market, MarketTimings
from tests.clouds.provider_server import KEY, ProviderServer, own_key
from tests.clouds.runpod_server import RunpodServer
from tests.clouds.vast_server import VastServer

SERVERS = {"vast": VastServer, "runpod": RunpodServer}
PAUSES_S = {"vast": 4.5, "runpod": 1.0}  # which the real ones want
ORDER = build_launch_spec("rr-0123-abcd", "rr1.token", "http://127.0.0.1/source.tar.gz")
WISH = OfferSearchCriteria(gpu="RTX 4090")


class Cloud:
    """A provider with hosts, its server, and the adapter for it, all in the time of the test."""

    def __init__(self, name: str, hosts: int = 2, **habits):
        self.now = 1_790_000_000.0
        self.name = name
        known = {"listed_s": (0.0, 0.0), "late_s": (60.0, 60.0), **habits}
        every = [Host(f"h{it}", 0.4 + it / 1000, spot_dollars_per_hour=0.2) for it in range(1, hosts + 1)]
        self.market = Market(every, lambda: self.now, MarketTimings(**known))
        self.server: ProviderServer = SERVERS[name](self.market, lambda: self.now, PAUSES_S[name])

    async def pass_time(self, seconds: float) -> None:
        self.now += seconds
        await asyncio.sleep(0)

    def use(self, work: Callable[[Provider], Awaitable[None]]) -> None:
        async def run() -> None:
            time = {"monotonic": lambda: self.now, "sleep": self.pass_time}
            async with (
                self.server,
                ProviderClient(self.name, self.server.url, SecretToken(KEY, "test"), **time) as calls,
            ):
                await work(VastProvider(calls) if self.name == "vast" else RunpodProvider(calls, lambda: self.now))

        asyncio.run(run())

    async def rented(self, provider: Provider) -> ListedMachine:
        """A running machine."""
        await provider.rent((await provider.search_offers(WISH))[0], ORDER)
        await self.pass_time(400)
        [machine] = await provider.list_machines()
        return machine


@pytest.fixture(params=SERVERS)
def cloud(request) -> Cloud:
    return Cloud(request.param)


def test_a_machine_is_rented_found_by_its_name_reached_and_destroyed(cloud: Cloud):
    async def work(provider: Provider) -> None:
        offers = await provider.search_offers(WISH)
        assert [it.gpu for it in offers] == ["RTX 4090"] * 2
        assert offers[0].dollars_per_hour <= offers[1].dollars_per_hour <= 0.42
        machine_id = await provider.rent(offers[0], ORDER)
        [machine] = await provider.list_machines()
        assert (machine.machine_id, machine.name, machine.status) == (machine_id, ORDER.name, MachineStatus.STARTING)
        assert machine.host == offers[0].host  # so that a failed start is blamed on what is offered again
        assert [it.host for it in await provider.search_offers(WISH)] == [offers[1].host]
        await cloud.pass_time(400)
        [machine] = await provider.list_machines()
        assert (machine.status, list(machine.addresses)) == (MachineStatus.RUNNING, [8770])
        assert machine.dollars_per_hour == pytest.approx(0.4, abs=0.01)
        rented = cloud.market.existing()[0].order
        assert (rented.ports, rented.disk_gb, rented.image) == (ORDER.ports, ORDER.disk_gb, ORDER.image)
        assert ORDER.environment.items() <= rented.environment.items()
        await provider.destroy(machine_id)
        await provider.destroy(machine_id)
        assert await provider.list_machines() == []

    cloud.use(work)
    assert cloud.market.existing() == []
    assert 0 < cloud.market.dollars() < 0.1


@pytest.mark.parametrize(
    ("fault", "error", "left"),
    [
        (CallFault.TAKEN, OfferGoneError, 0),
        (CallFault.BUSY, OrderRefusedError, 0),
        (CallFault.CLOSED, AccountBlockedError, 0),
        (CallFault.BROKEN, ProviderError, 0),
        (CallFault.CUT, ProviderError, 0),
        (CallFault.LOST, ProviderError, 1),
    ],
)
def test_an_order_that_fails_is_sent_once_and_says_whether_there_may_be_a_machine(cloud: Cloud, fault, error, left):
    async def work(provider: Provider) -> None:
        offer = (await provider.search_offers(WISH))[0]
        cloud.market.script("rent", fault)
        cloud.server.calls.clear()
        with pytest.raises(error) as found:
            await provider.rent(offer, ORDER)
        assert type(found.value) is error
        assert len(cloud.server.calls) == 1
        await cloud.pass_time(100)
        assert [it.name for it in await provider.list_machines()] == [ORDER.name] * left

    cloud.use(work)


@pytest.mark.parametrize("fault", [CallFault.BUSY, CallFault.BROKEN, CallFault.CUT])
def test_a_list_that_fails_is_asked_for_again(cloud: Cloud, fault):
    async def work(provider: Provider) -> None:
        await provider.rent((await provider.search_offers(WISH))[0], ORDER)
        cloud.market.script("machines", fault, fault)
        assert len(await provider.list_machines()) == 1

    cloud.use(work)


def test_a_list_that_cannot_be_read_is_no_empty_list(cloud: Cloud):
    async def work(provider: Provider) -> None:
        cloud.market.script("machines", CallFault.RETIRED)
        with pytest.raises(ProviderError, match="410"):
            await provider.list_machines()
        cloud.server.odd_responses.append(lambda: web.Response(text="<html>maintenance</html>"))
        with pytest.raises(ProviderError, match="not valid JSON"):
            await provider.list_machines()
        cloud.market.script("machines", *[CallFault.BROKEN] * 10)
        with pytest.raises(ProviderError, match=r"50[02]"):
            await provider.list_machines()

    cloud.use(work)


@pytest.mark.parametrize("name", SERVERS)
def test_many_machines_are_listed_in_pages(name):
    cloud = Cloud(name, hosts=60)
    cloud.server.page_size = 25
    cloud.market.gpus_max = 60
    for host in cloud.market.hosts:
        cloud.market.rent(host, ORDER)

    async def work(provider: Provider) -> None:
        machines = await provider.list_machines()
        assert len({it.machine_id for it in machines}) == len(machines) == 60

    cloud.use(work)


def test_a_deletion_that_did_not_happen_shows_in_the_list(cloud: Cloud):
    async def work(provider: Provider) -> None:
        machine = await cloud.rented(provider)
        cloud.market.script("destroy", CallFault.IGNORED, CallFault.BROKEN, CallFault.LOST)
        await provider.destroy(machine.machine_id)
        assert len(await provider.list_machines()) == 1
        for _ in range(2):
            with pytest.raises(ProviderError):
                await provider.destroy(machine.machine_id)
        assert await provider.list_machines() == []

    cloud.use(work)


def test_a_stopped_machine_costs_at_most_its_disk(cloud: Cloud):
    async def work(provider: Provider) -> None:
        machine = await cloud.rented(provider)
        cloud.market.stop(machine.machine_id)
        [machine] = await provider.list_machines()
        assert (machine.status, machine.addresses) == (MachineStatus.STOPPED, {})
        assert machine.dollars_per_hour < 0.05

    cloud.use(work)


def test_a_wrong_key_says_that_a_person_must_act(cloud: Cloud):
    async def work(_: Provider) -> None:
        async with ProviderClient(cloud.name, cloud.server.url, SecretToken("another-key-0123456789", "test")) as calls:
            with pytest.raises(AccountBlockedError):
                await (
                    VastProvider(calls) if cloud.name == "vast" else RunpodProvider(calls, lambda: cloud.now)
                ).list_machines()

    cloud.use(work)


def test_a_bid_that_is_too_low_leaves_no_machine():
    cloud = Cloud("vast")

    async def work(provider: Provider) -> None:
        offer = (await provider.search_offers(OfferSearchCriteria(spot=True)))[0]
        cloud.market.script("rent", CallFault.HALF_MADE)
        with pytest.raises(OfferGoneError):
            await provider.rent(offer, ORDER)
        assert len(cloud.market.every) == 1
        await provider.rent(offer, ORDER)
        await cloud.pass_time(400)
        [machine] = await provider.list_machines()
        assert (machine.spot, offer.bid) == (True, 0.21)
        assert machine.dollars_per_hour == offer.dollars_per_hour > offer.bid
        cloud.market.outbid(machine.machine_id)
        [machine] = await provider.list_machines()
        assert machine.status is MachineStatus.STOPPED

    cloud.use(work)
    assert len(cloud.market.existing()) == 1


def test_runpod_stops_a_machine_unless_that_is_put_off():
    cloud = Cloud("runpod")

    async def work(provider: Provider) -> None:
        machine = await cloud.rented(provider)
        await provider.schedule_shutdown(machine.machine_id, cloud.now + 5000)
        await cloud.pass_time(4500)
        assert (await provider.list_machines())[0].status is MachineStatus.RUNNING
        await cloud.pass_time(1000)
        assert (await provider.list_machines())[0].status is MachineStatus.STOPPED

    cloud.use(work)


def test_the_end_of_a_machines_output_can_be_read_until_it_is_destroyed(cloud: Cloud, tmp_path, monkeypatch):
    monkeypatch.setattr(vast, "OUTPUT_POLL_S", 0.0)
    monkeypatch.setattr(runpod, "OUTPUT", replace(runpod.OUTPUT, quiet_s=0.5))
    (tmp_path / "log").write_text('first\nsecond "é"\nthird\n')

    async def work(provider: Provider) -> None:
        machine = await cloud.rented(provider)
        cloud.market.every[machine.machine_id].log = tmp_path / "log"
        assert await provider.read_output(machine.machine_id, 2) == 'second "é"\nthird'
        await provider.destroy(machine.machine_id)
        with pytest.raises(ProviderError, match="404"):
            await provider.read_output(machine.machine_id, 2)

    cloud.use(work)


def test_runpod_keeps_a_stop_time_for_a_pod_whose_own_key_is_refused():
    cloud = Cloud("runpod")
    cloud.server.may_pods_stop = False

    async def work(provider: Provider) -> None:
        machine_id = (await cloud.rented(provider)).machine_id
        environment = {"RUNPOD_POD_ID": machine_id, "RENTAL_KEY": own_key(machine_id), "RENTAL_URL": cloud.server.url}
        refusal = await asyncio.to_thread(own_machine.self_destruct, environment)
        assert refusal == "DELETE: status 403, POST: status 403"
        assert cloud.market.existing()[0].stop_at <= cloud.now - 400 + ORDER.lifetime_s
        assert await provider.schedule_shutdown(machine_id, cloud.now + 30)

    cloud.use(work)


def test_vast_offers_no_unreliable_host():
    cloud = Cloud("vast")
    cloud.market.hosts["h1"].hardware = replace(MODERN, reliability=0.89)

    async def work(provider: Provider) -> None:
        assert [offer.host for offer in await provider.search_offers(WISH)] == ["2"]

    cloud.use(work)


def test_a_machine_can_end_itself_with_its_own_key(cloud: Cloud):
    """Runpod's key may only stop it."""

    async def work(provider: Provider) -> None:
        machine = await cloud.rented(provider)
        identity, key = own_machine.IDENTITIES[cloud.name]
        environment = {
            identity: machine.machine_id,
            key: own_key(machine.machine_id),
            own_machine.URL: cloud.server.url,
        }
        assert await asyncio.to_thread(own_machine.self_destruct, environment) == ""
        assert cloud.market.computing() == []
        assert len(cloud.market.existing()) == (cloud.name == "runpod")
        assert "no API key" in own_machine.self_destruct({key: "x"})
        environment[key] = "wrong"
        assert "status 40" in await asyncio.to_thread(own_machine.self_destruct, environment)

    cloud.use(work)


def test_the_bill_has_each_machine_with_its_traffic_also_after_its_end(cloud: Cloud, monkeypatch):
    monkeypatch.setattr(vast, "CHARGES_PAGE", 1)
    cloud.market.hosts["h1"].traffic_price = TrafficPrice(download=0.02)

    async def work(provider: Provider) -> None:
        machines = [cloud.market.rent(host, ORDER) for host in cloud.market.hosts]
        await cloud.pass_time(DAY)
        cloud.market.transfer(machines[0].machine_id, 100e9)
        cloud.market.destroy_many([machine.machine_id for machine in machines])
        charges = await provider.read_bill(cloud.now - 2 * DAY, cloud.now + DAY)
        expected = {machine.machine_id: machine.dollars for machine in machines}
        assert {charge.machine_id: charge.dollars for charge in charges} == pytest.approx(expected, abs=0.001)
        assert (charges[0].name, charges[0].traffic_dollars) == ((ORDER.name, 2) if cloud.name == "vast" else ("", 0))
        assert provider.responded_at == int(cloud.now)
        assert await provider.read_bill(cloud.now + DAY, cloud.now + 2 * DAY) == []

    cloud.use(work)


def test_an_order_at_runpod_has_its_stop_time_on_the_providers_clock():
    cloud = Cloud("runpod")

    async def work(provider: Provider) -> None:
        provider._clock = lambda: cloud.now + 8 * 3600
        await provider.rent((await provider.search_offers(WISH))[0], ORDER)
        assert cloud.market.existing()[0].stop_at == pytest.approx(cloud.now + ORDER.lifetime_s, abs=5)

    cloud.use(work)


def test_offers_have_their_cores_and_only_those_with_enough_are_listed(cloud: Cloud):
    cloud.market.hosts["h1"].cores = 6

    async def work(provider: Provider) -> None:
        assert [offer.cores for offer in await provider.search_offers(replace(WISH, cores_min=8))] == [16]

    cloud.use(work)


def test_vast_offers_no_host_whose_offer_ends_within_the_night():
    cloud = Cloud("vast")
    cloud.market.hosts["h1"].offered_s = 11 * 3600

    async def work(provider: Provider) -> None:
        assert [offer.host for offer in await provider.search_offers(WISH)] == ["2"]

    cloud.use(work)


@pytest.mark.parametrize(("reason", "error"), [({}, ProviderError), ({"msg": "no"}, OrderRefusedError)])
def test_a_refusal_at_vast_proves_nothing_without_a_reason(reason, error):
    cloud = Cloud("vast")

    async def work(provider: Provider) -> None:
        offer = (await provider.search_offers(WISH))[0]
        cloud.server.odd_responses.append(lambda: web.json_response({"success": False, **reason}))
        with pytest.raises(ProviderError) as raised:
            await provider.rent(offer, ORDER)
        assert type(raised.value) is error

    cloud.use(work)


class Busy:
    """A cluster that always has work, and whose machines take their time to join."""

    def __init__(self) -> None:
        self.invited = 0

    def holds_renter_role(self) -> bool:
        return True

    def view(self) -> ClusterView:
        return ClusterView(work="games")

    async def create_join_token(self, _for_s: float, **_) -> tuple[str, str]:
        self.invited += 1
        return f"guest.{self.invited:08x}", "token"

    async def remove_node(self, _node: str) -> None:
        """It has no members."""


def make_renter(cloud: Cloud, provider: Provider, settings: RentalSettings | None = None) -> Renter:
    """Build a renter for a busy cluster. By default it wants one machine."""
    request = MachineRequest(provider=cloud.name)
    settings = settings or RentalSettings(machines=(request,), budget_dollars=100, max_nodes=1)
    ledger = Ledger(cluster="0123abcd", node="a", plan=settings.plan)
    return Renter(
        settings, {cloud.name: provider}, Busy(), lambda _wish, name, _token: replace(ORDER, name=name),
        lambda _ledger: asyncio.sleep(0), lambda: cloud.now, ledger,
    )  # fmt: skip


async def check_three_times(cloud: Cloud, renter: Renter) -> int:
    """Return how many orders the checks have sent."""
    cloud.server.calls.clear()
    for _ in range(3):
        await renter.scale_up()
        await cloud.pass_time(60)
    return sum(call.startswith(("PUT /api/v0/asks", "POST /v2/pods")) for call in cloud.server.calls)


@pytest.mark.parametrize("name", SERVERS)
@pytest.mark.parametrize("forbidden", [0, 1, REFUSALS_MAX + 1])
def test_refused_offers_are_ordered_once_and_the_next_one_is_rented(name, forbidden):
    cloud = Cloud(name, hosts=forbidden + 1)
    *forbidden_hosts, open_host = cloud.market.hosts
    cloud.server.forbidden_hosts.update(forbidden_hosts)

    async def work(provider: Provider) -> None:
        renter = make_renter(cloud, provider)
        assert await check_three_times(cloud, renter) == forbidden + 1
        assert list(renter.conditions()) == []

    cloud.use(work)
    assert [machine.host.host for machine in cloud.market.existing()] == [open_host]


def test_the_refusal_of_all_offers_is_a_condition_until_a_later_order_succeeds(cloud: Cloud):
    cloud.server.forbidden_hosts.update(cloud.market.hosts)

    async def work(provider: Provider) -> None:
        renter = make_renter(cloud, provider)
        assert await check_three_times(cloud, renter) == 2
        [condition] = renter.conditions()
        assert "status 403: no access" in condition.detail
        assert "status 403: no access" in renter.waits

        cloud.server.forbidden_hosts.clear()
        await cloud.pass_time(AVOID_S)
        assert await check_three_times(cloud, renter) == 1
        assert list(renter.conditions()) == []

    cloud.use(work)


def test_a_search_quota_that_is_used_up_is_named_until_midnight():
    cloud = Cloud("vast")
    cloud.market.search_rows[int(cloud.now // DAY)] = SEARCH_ROWS_MAX

    async def work(provider: Provider) -> None:
        renter = make_renter(cloud, provider)
        assert await check_three_times(cloud, renter) == 0
        assert cloud.server.calls.count("POST /api/v0/bundles/") == 1
        [condition] = renter.conditions()
        assert all(vast.QUOTA_TEXT in text for text in (renter.waits, condition.detail))
        await cloud.pass_time(DAY)
        assert await check_three_times(cloud, renter) == 1

    cloud.use(work)


def test_a_fleet_at_its_hourly_limit_says_so_and_searches_rarely():
    cloud = Cloud("vast", hosts=100)
    settings = RentalSettings(
        machines=(MachineRequest(provider="vast"),), budget_dollars=100, max_dollars_per_hour=1, follow_gains=False
    )

    async def work(provider: Provider) -> None:
        renter = make_renter(cloud, provider, settings)
        for _ in range(5):
            await check_three_times(cloud, renter)
            assert "raise rental.max_dollars_per_hour" in renter.waits

    cloud.use(work)
    assert cloud.market.search_rows.total() == 2 * vast.OFFERS_MAX


def test_the_gpu_limit_of_a_runpod_account_costs_one_order_and_is_named():
    cloud = Cloud("runpod", hosts=12)
    machines = (MachineRequest(provider="runpod"),)
    settings = RentalSettings(machines=machines, budget_dollars=100, max_nodes=12, follow_gains=False)

    async def work(provider: Provider) -> None:
        renter = make_renter(cloud, provider, settings)
        assert await check_three_times(cloud, renter) == runpod.FIRST_TIER_GPUS + 1
        [condition] = renter.conditions()
        assert all("usage tier" in text for text in (renter.waits, condition.detail))

    cloud.use(work)


@pytest.mark.parametrize(("schema", "field"), [("FIELDS", "stopAt"), ("GPU_FIELDS", "minRamPerGpu")])
def test_an_unknown_field_costs_one_order_and_is_named(monkeypatch, schema, field):
    monkeypatch.setattr(runpod_server, schema, getattr(runpod_server, schema) - {field})
    cloud = Cloud("runpod")

    async def work(provider: Provider) -> None:
        renter = make_renter(cloud, provider)
        assert await check_three_times(cloud, renter) == 1
        [condition] = renter.conditions()
        assert field in condition.detail
        assert field in renter.waits
        assert (renter.ledger.rentals, renter.ledger.spent_dollars) == ({}, 0)

    cloud.use(work)
    assert not cloud.market.every


@pytest.mark.parametrize(("dearer", "rented", "kept"), [(1.0, 3, 3), (1.5, 3, 0)], ids=["as offered", "dearer"])
def test_ten_offers_near_the_price_cap_cause_no_loop(dearer: float, rented: int, kept: int):
    """All ten bids are below the cap; with their disks only three are."""
    cloud = Cloud("vast", hosts=0)
    cloud.market.hosts |= {f"h{it}": Host(f"h{it}", 0.4, 0.262 + it / 500, dearer=dearer) for it in range(10)}
    wish = MachineRequest(provider="vast", spot=True, max_dollars_per_hour=0.3005)
    settings = RentalSettings(machines=(wish,), budget_dollars=100, max_nodes=10, start_minutes=100, follow_gains=False)

    async def work(provider: Provider) -> None:
        renter = make_renter(cloud, provider, settings)
        for _ in range(20):
            await renter.scale_up()
            await renter.manage_machines()
            await cloud.pass_time(settings.check_seconds)

    cloud.use(work)
    assert (len(cloud.market.every), len(cloud.market.existing())) == (rented, kept)


@pytest.mark.parametrize(
    ("gpu", "hardware", "providers"),
    [
        ("Tesla V100-SXM2-16GB", {"compute_capability": 7.0}, SERVERS),
        ("GTX 1080 Ti", {"compute_capability": 6.1}, SERVERS),
        ("RTX A2000", {"gpu_memory_gb": 6}, SERVERS),
        ("RTX A4000", {"memory_gb": 4}, SERVERS),
        ("RTX A4000", {"disk_gb": 15}, ["vast"]),
        ("RTX A4000", {"download_mbit": 40}, ["vast"]),
        ("RTX A4000", {"upload_mbit": 40}, ["vast"]),
    ],
)
def test_unsuitable_hardware_is_not_rented(gpu, hardware, providers):
    async def rent_all(provider: Provider) -> None:
        for offer in await provider.search_offers(OfferSearchCriteria()):
            with suppress(OfferGoneError):
                await provider.rent(offer, ORDER)

    for cloud in map(Cloud, providers):
        cloud.market.hosts["h1"] = Host("h1", gpu=gpu, hardware=replace(MODERN, **hardware))
        cloud.use(rent_all)
        assert [machine.host.host for machine in cloud.market.existing()] == ["h2"]


def test_a_machine_without_a_gpu_is_offered_and_listed_with_its_traffic_price():
    cloud, price = Cloud("vast"), TrafficPrice(download=0.01, upload=0.03)
    hardware = replace(MODERN, compute_capability=0, gpu_memory_gb=0, memory_gb=4)
    cloud.market.hosts["h1"] = Host("h1", gpu="", gpus=0, hardware=hardware, traffic_price=price)

    async def work(provider: Provider) -> None:
        [offer] = await provider.search_offers(OfferSearchCriteria(gpus=0))
        await provider.rent(offer, ORDER)
        [machine] = await provider.list_machines()
        assert offer.traffic_price == machine.traffic_price == price

    cloud.use(work)


def test_a_hundred_machines_are_destroyed_with_two_calls():
    cloud = Cloud("vast", hosts=101)
    kept, *others = (cloud.market.rent(host, ORDER) for host in cloud.market.hosts)
    cloud.use(lambda provider: provider.destroy_many([machine.machine_id for machine in others]))
    assert (cloud.market.existing(), len(cloud.server.calls)) == ([kept], 2)


@pytest.mark.parametrize("gpu", ["RTX4090", "rtx 4090", "NVIDIA GeForce RTX 4090", "rtx-4090", " RTX_4090"])
def test_common_spellings_of_a_gpu_find_it(cloud: Cloud, gpu):
    async def work(provider: Provider) -> None:
        assert len(await provider.search_offers(OfferSearchCriteria(gpu=gpu))) == 2
        assert not await provider.search_offers(OfferSearchCriteria(gpu=f"{gpu} Ti"))

    cloud.use(work)


@pytest.mark.parametrize(
    ("gpu", "price", "cause"), [("RTX 4900", 1, "it offers RTX 4090"), ("RTX 4090", 0.1, "costs 0.4")]
)
def test_an_entry_without_offers_says_what_is_offered(cloud: Cloud, gpu, price, cause):
    async def work(provider: Provider) -> None:
        request = MachineRequest(provider=cloud.name, gpu=gpu, max_dollars_per_hour=price)
        assert cause in await explain_no_offers(provider, request)

    cloud.use(work)
