"""What the adapter for Vast.ai sends, and how it reads answers, odd ones too."""

import asyncio
import random

import pytest

from managers.rental.provider import (
    AccountBlockedError,
    MachineLaunchSpec,
    MachineOffer,
    MachineStatus,
    OfferGoneError,
    OfferHardware,
    OfferRefusedError,
    OfferSearchCriteria,
    OrderRefusedError,
    ProviderError,
)
from managers.rental.traffic_costs import TrafficPrice
from p2p.rental.launch_spec import CUDA_MIN, TunnelOrder, build_launch_spec
from p2p.rental.providers.vast import (
    DESTROY,
    DESTROY_BATCH,
    DESTROY_MANY,
    MACHINES,
    OFFERS,
    RENT,
    START_CHARS_MAX,
    UNKNOWN_DOLLARS_PER_GB,
    VastProvider,
    _build_start_script,
)
from tests.unit.p2p.rental.providers.scripted_calls import ScriptedCalls

OFFER = MachineOffer("vast", "7", "RTX 4090", 1, 16, spot=False, dollars_per_hour=0.4, host="31")
BID = MachineOffer("vast", "7", "RTX 4090", 1, 16, spot=True, dollars_per_hour=0.23, host="31", bid=0.21)
ORDER = MachineLaunchSpec("rr-1", "image", "echo start", environment={"A": "b"}, disk_gb=30)
RUNNING = {
    "id": 5,
    "label": "rr-1",
    "machine_id": 31,
    "actual_status": "running",
    "intended_status": "running",
    "cur_state": "running",
    "next_state": "running",
    "dph_total": 0.42,
    "storage_total_cost": 0.01,
    "is_bid": False,
    "start_date": 1.8e9,
    "gpu_util": None,
    "public_ipaddr": " 198.51.100.7\n",
    "ports": {"8770/tcp": [{"HostIp": "0.0.0.0", "HostPort": "33526"}], "22/tcp": None, "53/udp": []},
}


def page(*rows, token=None, total=None):
    return {"success": True, "instances": [*rows], "next_token": token, "total_instances": total or len(rows)}


def listed(*answers):
    calls = ScriptedCalls(*((MACHINES, 200, it) for it in answers))
    return asyncio.run(VastProvider(calls).list_machines()), calls


def rent(*answers, offer=OFFER, order=ORDER):
    calls = ScriptedCalls(*answers)
    return asyncio.run(VastProvider(calls).rent(offer, order)), calls


def test_a_running_machine_has_its_price_and_its_outer_address():
    [machine], _ = listed(page(RUNNING))
    assert (machine.machine_id, machine.name, machine.host) == ("5", "rr-1", "31")
    assert (machine.status, machine.dollars_per_hour, machine.started_at) == (MachineStatus.RUNNING, 0.42, 1.8e9)
    assert machine.addresses == {8770: "198.51.100.7:33526"}


@pytest.mark.parametrize(
    ("changes", "status", "dollars"),
    [
        ({"actual_status": None}, MachineStatus.STARTING, 0.42),
        ({"actual_status": "loading"}, MachineStatus.STARTING, 0.42),
        ({"actual_status": "created", "status_msg": "OCI runtime create failed: x"}, MachineStatus.FAILED, 0.01),
        ({"actual_status": "exited", "cur_state": "stopped"}, MachineStatus.STOPPED, 0.01),
        (dict.fromkeys(("cur_state", "next_state", "intended_status"), "stopped"), MachineStatus.STOPPED, 0.01),
        ({"actual_status": "offline"}, MachineStatus.FAILED, 0.01),
        ({"actual_status": "rebalancing"}, MachineStatus.UNKNOWN, 0.42),
    ],
)
def test_states_have_words_and_prices_of_their_own(changes, status, dollars):
    [machine], _ = listed(page({**RUNNING, **changes}))
    assert (machine.status, machine.dollars_per_hour) == (status, dollars)


def test_all_pages_are_read():
    machines, calls = listed(page(RUNNING, token="t 2", total=2), page({"id": 6}, total=2))
    assert [(it.machine_id, it.name, it.status) for it in machines] == [
        ("5", "rr-1", MachineStatus.RUNNING),
        ("6", "", MachineStatus.STARTING),
    ]
    assert calls.body() == {"limit": "25", "after_token": "t 2"}


def test_a_list_that_is_not_whole_is_an_error():
    with pytest.raises(ProviderError, match="lists 1 machines of 2"):
        listed(page(RUNNING, total=2))
    with pytest.raises(ProviderError, match="too many pages"):
        listed(*[page(RUNNING, token="again")] * 100)


@pytest.mark.parametrize(
    "content",
    [b"<html>maintenance</html>", b"", [], {}, {"instances": None}, {"instances": {}}, {"instances": [{"label": "x"}]}],
)
def test_an_unreadable_list_is_no_empty_list(content):
    with pytest.raises(ProviderError):
        listed(content)


@pytest.mark.parametrize(
    ("status", "content", "error"),
    [
        (410, {"success": False, "error": "deprecated_endpoint"}, OrderRefusedError),
        (401, {"success": False, "msg": "no"}, AccountBlockedError),
        (404, {"success": False, "error": "auth_error"}, AccountBlockedError),
        (429, b"API requests too frequent: endpoint threshold=4.5", OrderRefusedError),
        (502, b"<html>", ProviderError),
    ],
)
def test_errors_of_the_list_are_errors(status, content, error):
    calls = ScriptedCalls((MACHINES, status, content))
    with pytest.raises(error) as found:
        asyncio.run(VastProvider(calls).list_machines())
    assert type(found.value) is error


def test_an_order_names_the_machine_its_ports_and_its_price():
    machine_id, calls = rent((RENT, 200, {"success": True, "new_contract": 99}), offer=BID)
    assert machine_id == "99"
    assert calls.asked[0][1] == ("7",)
    assert calls.body() == {
        "client_id": "me",
        "image": "image",
        "disk": 30,
        "label": "rr-1",
        "runtype": "args",
        "onstart": "/bin/sh",
        "args": ["-c", "echo start"],
        "env": {"A": "b", "-p 8770:8770": "1"},
        "target_state": "running",
        "cancel_unavail": True,
        "price": 0.21,
    }
    assert "price" not in rent((RENT, 200, {"success": True, "new_contract": 99}))[1].body()


@pytest.mark.parametrize(
    ("status", "content", "error"),
    [
        (404, {"success": False, "error": "no_such_ask"}, OfferGoneError),
        (410, {"success": False, "error": "no_such_ask"}, OfferGoneError),
        (400, {"success": False, "error": "invalid_price"}, OrderRefusedError),
        (200, {"success": False, "error": "spend_rate_limit"}, OrderRefusedError),
        (429, b"API requests too frequent", OrderRefusedError),
        (402, {"success": False}, AccountBlockedError),
        (403, b"<html>", AccountBlockedError),
        (403, {"success": False, "error": "auth_error"}, AccountBlockedError),
        (403, {"success": False, "error": "forbidden"}, OfferRefusedError),
        (400, {"error": "invalid_args", "msg": "the disk is too large"}, OfferRefusedError),
        (400, {"error": "invalid_args", "msg": "no_such_ask"}, OfferGoneError),
        (400, {"error": "invalid_args", "msg": "unknown field cancel_unavail"}, AccountBlockedError),
        (400, {"success": False, "error": "insufficient_credit"}, AccountBlockedError),
        (500, {"success": False}, ProviderError),
        (200, b"<html>", ProviderError),
        (200, {"success": True}, ProviderError),
    ],
)
def test_a_refused_order_says_whether_there_may_be_a_machine(status, content, error):
    with pytest.raises(error) as found:
        rent((RENT, status, content))
    assert type(found.value) is error


def test_a_machine_that_a_refused_order_leaves_is_destroyed():
    refusal = (RENT, 400, {"success": False, "error": "bid too low", "new_contract": 99})
    with pytest.raises(OfferGoneError, match="bid too low"):
        rent(refusal, (DESTROY, 200, {"success": True}), offer=BID)
    for status in (401, 500):
        with pytest.raises(ProviderError, match="machine 99 was left behind") as error:
            rent(refusal, (DESTROY, status, b""), offer=BID)
        assert type(error.value) is ProviderError  # there is a machine, to be found by its name


def test_the_longest_start_script_fits():
    order = build_launch_spec("rr-1", "token", "source", image="own", tunnel=TunnelOrder("a", "public", "private"))
    assert len(_build_start_script(order)) <= START_CHARS_MAX


def test_a_start_script_that_is_too_long_is_not_sent():
    with pytest.raises(OrderRefusedError):
        rent(order=MachineLaunchSpec("rr-1", "image", random.Random(1).randbytes(4000).hex()))


def test_destroying_what_is_gone_is_no_error():
    def destroy(status, content):
        asyncio.run(VastProvider(ScriptedCalls((DESTROY, status, content))).destroy("5"))

    destroy(200, {"success": True})
    destroy(404, {"success": False, "error": "no_such_instance"})
    for status, content in (
        (404, {"success": False, "error": "auth_error"}),
        (404, b"<html>"),
        (200, b"<html>"),
        (200, {"success": False}),
        (500, b""),
    ):
        with pytest.raises(ProviderError):
            destroy(status, content)


def test_offers_are_sorted_and_spot_offers_have_a_bid():
    rows = [
        {
            "id": 1,
            "machine_id": 31,
            "num_gpus": 1,
            "dph_total": 0.5,
            "gpu_name": "RTX 4090",
            "cpu_cores_effective": 15.9,
        },
        {"id": 2, "machine_id": 32, "num_gpus": 1, "dph_total": 0.4, "gpu_name": "RTX 4090", "min_bid": 0.2},
    ]

    def offers(**wish):
        calls = ScriptedCalls((OFFERS, 200, {"offers": rows}))
        return asyncio.run(
            VastProvider(calls).search_offers(OfferSearchCriteria(gpu="RTX_4090", dollars_per_hour_max=0.6, **wish))
        ), calls.body()

    found, body = offers()
    assert [(it.offer_id, it.dollars_per_hour, it.cores, it.host) for it in found] == [
        ("2", 0.4, 1, "32"),
        ("1", 0.5, 15, "31"),
    ]
    assert (body["gpu_name"], body["dph_total"], body["type"]) == ({"eq": "RTX 4090"}, {"lte": 0.6}, "on-demand")
    found, body = offers(spot=True)
    assert [(it.offer_id, it.bid, it.dollars_per_hour, it.spot) for it in found] == [
        ("2", 0.21, pytest.approx(0.41), True)
    ]
    assert (body["min_bid"], body["type"]) == ({"lte": 0.6}, "bid")


def test_a_refusal_that_quotes_a_join_token_is_masked():
    calls = ScriptedCalls((OFFERS, 400, {"msg": "invalid env: rr1.abcdefghijklmnopqrstuvwxyz"}))
    with pytest.raises(ProviderError, match=r"invalid env: rr1\.\*\*\*$"):
        asyncio.run(VastProvider(calls).search_offers(OfferSearchCriteria()))


def test_a_search_sends_the_hardware_requirements_and_reads_offers_in_our_units():
    row = {
        "id": 1,
        "machine_id": 2,
        "num_gpus": 2,
        "dph_total": 0.5,
        "gpu_name": "RTX 4090",
        "cpu_cores_effective": 8,
        "compute_cap": 890,
        "gpu_ram": 24_000,
        "cpu_ram": 32_000,
        "inet_down_cost": -1,
        "inet_up_cost": 0.005,
    }
    unsuitable = [row | changes for changes in ({"dph_total": 1.5}, {"compute_cap": 610}, {"gpu_ram": 6000})]
    calls = ScriptedCalls((OFFERS, 200, {"offers": [row, *unsuitable]}))
    [offer] = asyncio.run(VastProvider(calls).search_offers(OfferSearchCriteria(gpus=2, cores_min=8)))
    minimums = {
        "cpu_ram": 16_000,
        "cuda_max_good": CUDA_MIN,
        "compute_cap": 750,
        "gpu_ram": 7500,
        "cpu_cores_effective": 8,
    }
    assert {name: calls.body()[name]["gte"] for name in minimums} == minimums
    assert (offer.gpu, offer.hardware) == (
        "RTX 4090",
        OfferHardware(compute_capability=8.9, gpu_memory_gb=24, memory_gb=32),
    )
    assert offer.traffic_price == TrafficPrice(download=UNKNOWN_DOLLARS_PER_GB, upload=0.005)


def test_a_refused_batch_is_reported_after_the_others_are_destroyed():
    calls = ScriptedCalls((DESTROY_MANY, 500, {"error": "busy"}), (DESTROY_MANY, 200, {"success": True}))
    with pytest.raises(ProviderError, match="busy"):
        asyncio.run(VastProvider(calls).destroy_many([str(number) for number in range(DESTROY_BATCH + 1)]))
    assert calls.body() == {"instance_ids": [DESTROY_BATCH]}


def test_a_machine_that_is_destroyed_between_two_pages_does_not_spoil_the_list():
    machines, _ = listed(page(RUNNING, token="next", total=2), page(total=1))
    assert len(machines) == 1


@pytest.mark.parametrize(
    ("changes", "field", "value"),
    [
        ({"public_ipaddr": None}, "addresses", {}),
        ({"ports": {"53/udp": [{"HostPort": 1}]}}, "addresses", {}),
        ({}, "status_message", "running"),
        ({"status_msg": "ready"}, "status_message", "ready"),
        ({"inet_down_cost": 0.1, "inet_up_cost": 0.2}, "traffic_price", TrafficPrice(download=0.1, upload=0.2)),
        ({"status_msg": "OCI runtime create failed"}, "status", "running"),
        ({"cur_state": "stopped", "intended_status": "stopped"}, "status", "running"),
        ({"cur_state": "stopped", "intended_status": "stopped", "next_state": None}, "status", "stopped"),
    ],
)
def test_optional_and_outdated_fields_of_a_machine_are_read_with_care(changes, field, value):
    [machine], _ = listed(page(RUNNING | changes))
    assert getattr(machine, field) == value


@pytest.mark.parametrize("text", ["unknown field", "invalid_args"])
def test_a_server_error_never_proves_that_no_machine_was_made(text):
    with pytest.raises(ProviderError) as caught:
        rent((RENT, 500, {"error": text}))
    assert caught.type is ProviderError


@pytest.mark.parametrize(
    ("content", "message"), [(b"<html>", "not valid JSON"), ([], "format: the whole"), ({}, "format: instances")]
)
def test_an_unreadable_list_says_what_is_wrong_with_it(content, message):
    with pytest.raises(ProviderError, match=message):
        listed(content)
