"""A provider of machines for virtual nodes. Tests start the nodes of rented machines with `start_guest`."""

from contextlib import nullcontext
from unittest.mock import AsyncMock

from managers.rental.proof.records import ProofStep, passed
from managers.rental.traffic_costs import TrafficPrice
from p2p.rental.launch_spec import LOST_MINUTES
from tests.clouds.account import Account
from tests.clouds.market import Host, Market, MarketTimings
from tests.clouds.provider_server import KEY

UNUSED_URL = "http://127.0.0.1:0"  # on loopback, so that machines may join nodes there
API_KEY = {"VAST_API_KEY": KEY}  # the environment of a node that rents
RENTED_MACHINE = {"CONTAINER_ID": "1", "CONTAINER_API_KEY": KEY, "RENTAL_URL": UNUSED_URL, LOST_MINUTES: "1"}


def open_market(cluster, hosts=1, *, has_stop_times=True):
    timings = MarketTimings(making_s=(1, 1), loading_s=(1, 1), listed_s=(0, 0))
    price = TrafficPrice(**dict.fromkeys(TrafficPrice.model_fields, 0.001))
    offered = [Host(f"host-{number}", traffic_price=price) for number in range(hosts)]
    market = Market(offered, cluster.scheduler.true_time, timings)
    market.account = Account(market, ends=has_stop_times)
    account = nullcontext(market.account)
    cluster.patch.setattr("p2p.rental.service.open_provider_client", lambda *_: account)
    gpu_check = AsyncMock(return_value=passed(ProofStep.GPU, "virtual"))
    cluster.patch.setattr("p2p.rental.proof.check_calls.check_gpus", gpu_check)
    cluster.settings += (f"rental.vast_url={UNUSED_URL}", f"rental.source={UNUSED_URL}/source.tar")
    return market
