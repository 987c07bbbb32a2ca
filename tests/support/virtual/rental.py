"""A provider of machines for virtual nodes. Tests start their nodes with `start_guest`, or use RentedMachines."""

from contextlib import nullcontext
from unittest.mock import AsyncMock

from managers.rental.proof.records import passed
from managers.rental.traffic_costs import TrafficPrice
from p2p.auth.token_credentials import ADMIN_VARIABLE, CLUSTER_VARIABLE
from p2p.rental.launch_spec import LOST_MINUTES
from p2p.rental.own_machine import FIRST_SECONDS
from p2p.rental.providers.provider_factory import open_provider_client
from tests.clouds.account import Account
from tests.clouds.market import Host, Market, MarketTimings
from tests.clouds.provider_server import KEY
from tests.support.virtual.clock import rebind

UNUSED_URL = "http://127.0.0.1:0"  # on loopback, so that machines may join nodes there
API_KEY = {"VAST_API_KEY": KEY}  # the environment of a node that rents
TOKENS = {ADMIN_VARIABLE: "admin-token-of-a-test", CLUSTER_VARIABLE: "cluster-token-of-a-test"}
RENTED_MACHINE = {
    "CONTAINER_ID": "1", "CONTAINER_API_KEY": KEY, "RENTAL_URL": UNUSED_URL, LOST_MINUTES: "1", FIRST_SECONDS: "90",
}  # fmt: skip


def open_market(cluster, hosts=1, *, has_stop_times=True):
    """A market whose machines start at once, and whose calls take no time."""
    timings = MarketTimings(making_s=(1, 1), loading_s=(1, 1), listed_s=(0, 0))
    price = TrafficPrice(**dict.fromkeys(TrafficPrice.model_fields, 0.001))
    offered = [Host(f"host-{number}", traffic_price=price) for number in range(hosts)]
    market = Market(offered, cluster.scheduler.true_time, timings)
    market.account = Account(market, ends=has_stop_times)
    connect_provider(cluster, lambda: market.account)
    cluster.settings += (f"rental.vast_url={UNUSED_URL}", f"rental.source={UNUSED_URL}/source.tar")
    return market


def connect_provider(cluster, open_account):
    """Give nodes and commands the result of `open_account` in place of a provider's client. Its machines work."""
    for name, token in TOKENS.items():  # a cluster that rents takes neither nodes nor changes without them
        cluster.patch.setenv(name, token)
    rebind(cluster.patch, {open_provider_client: lambda *_: nullcontext(open_account())})
    check = AsyncMock(side_effect=lambda step: passed(step, "virtual"))
    cluster.patch.setattr("p2p.rental.proof.check_calls.run_check_process", check)
