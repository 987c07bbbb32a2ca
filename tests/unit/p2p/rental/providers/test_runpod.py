"""What the adapter for Runpod sends, and how it reads answers, odd ones too."""

import asyncio
import base64

import pytest

from managers.rental.provider import (
    AccountBlockedError,
    MachineLaunchSpec,
    MachineOffer,
    MachineStatus,
    OfferGoneError,
    OfferRefusedError,
    OfferSearchCriteria,
    OrderRefusedError,
    ProviderError,
)
from p2p.rental.providers.runpod import CHANGE, DESTROY, MACHINE, MACHINES, OFFERS, PAGES_MAX, RENT, RunpodProvider
from tests.unit.p2p.rental.providers.scripted_calls import ScriptedCalls

GPU = "NVIDIA GeForce RTX 4090"
OFFER = MachineOffer("runpod", f"SECURE/EU-RO-1/{GPU}", "RTX 4090", 2, 8, spot=False, dollars_per_hour=1.0, host="x")
ORDER = MachineLaunchSpec("rr-1", "image", 'echo "it\'s"', environment={"A": "b"}, disk_gb=30)
POD = {
    "id": "p1",
    "name": "rr-1",
    "status": "RUNNING",
    "cost": "0.73",
    "cloud": "SECURE",
    "dataCenterId": "EU-RO-1",
    "gpu": {"id": GPU, "count": 1},
    "disk": 10,
    "mounts": {"persistent": {"size": 20, "path": "/workspace"}},
    "createdAt": "2026-11-20T10:00:00Z",
    "startedAt": "2026-11-20T10:01:00+00:00",
}
DOORS = [
    {"private": 8770, "public": 40076, "type": "tcp", "ip": "198.51.100.7"},
    {"private": 22, "public": None, "type": "tcp", "ip": None},
    {"private": 8888, "public": 443, "type": "http", "ip": "198.51.100.8"},
]
SHOWN = {**POD, "runtime": {"uptime": 5, "ports": DOORS}}


def runpod(*answers):
    calls = ScriptedCalls(*answers)
    return RunpodProvider(calls, lambda: 1_800_000_000.0), calls


def listed(*answers):
    return asyncio.run(runpod(*answers)[0].list_machines())


def test_a_running_machine_is_asked_for_its_ports_once_for_each_start():
    again = {**POD, "startedAt": "2026-11-20T12:00:00Z"}
    provider, calls = runpod(
        (MACHINES, 200, {"pods": [POD]}),
        (MACHINE, 200, SHOWN),
        (MACHINES, 200, {"pods": [POD]}),
        (MACHINES, 200, {"pods": [again]}),
        (MACHINE, 200, {**again, "runtime": None}),
        (MACHINES, 200, {"pods": [{**POD, "status": "EXITED", "cost": 0}]}),
    )
    first, second, restarted, stopped = (asyncio.run(provider.list_machines())[0] for _ in range(4))
    assert first == second
    assert (first.status, first.host, first.started_at) == (MachineStatus.RUNNING, f"EU-RO-1 {GPU}", 1795168860)
    assert first.addresses == {8770: "198.51.100.7:40076"}
    assert first.dollars_per_hour == pytest.approx(0.73 + 10 * 0.1 / 730)
    assert (restarted.status, restarted.addresses) == (MachineStatus.STARTING, {})
    assert (stopped.status, stopped.addresses) == (MachineStatus.STOPPED, {})
    assert stopped.dollars_per_hour == 0
    assert [it[0] for it in calls.asked].count(MACHINE) == 2


@pytest.mark.parametrize(
    ("word", "status"),
    [
        ("PROVISIONING", MachineStatus.STARTING),
        ("STARTING", MachineStatus.STARTING),
        ("EXITED", MachineStatus.STOPPED),
        ("ERROR", MachineStatus.FAILED),
        ("MIGRATING", MachineStatus.UNKNOWN),
    ],
)
def test_states_have_words_of_their_own(word, status):
    assert listed((MACHINES, 200, {"pods": [{"id": "p1", "status": word}]}))[0].status == status


def test_expired_ports_are_read_again_once():
    unmapped = {**POD, "runtime": {"ports": []}}
    listing = (MACHINES, 200, {"pods": [POD]})
    provider, _ = runpod(listing, (MACHINE, 200, unmapped), listing, (MACHINE, 200, SHOWN), listing)
    assert asyncio.run(provider.list_machines())[0].addresses == {}
    provider.expire_addresses("p1")
    provider.expire_addresses("a machine that is gone")
    for _ in range(2):
        assert asyncio.run(provider.list_machines())[0].addresses == {8770: "198.51.100.7:40076"}


def test_a_terminated_machine_exists_no_more():
    assert listed((MACHINES, 200, {"pods": [{**POD, "status": "TERMINATED"}]})) == []


def test_pages_are_followed():
    first = {"pods": [{"id": "p1", "status": "EXITED"}], "pagination": {"nextCursor": "c2", "hasNextPage": True}}
    last = {"pods": [{"id": "p2", "status": "EXITED"}], "pagination": {"nextCursor": None, "hasNextPage": False}}
    provider, calls = runpod((MACHINES, 200, first), (MACHINES, 200, last))
    assert [it.machine_id for it in asyncio.run(provider.list_machines())] == ["p1", "p2"]
    assert calls.body() == {"cursor": "c2"}


@pytest.mark.parametrize(
    "content",
    [
        b"<html>",
        [],
        {},
        {"pods": None},
        {"pods": [{"id": "p1"}]},
        {"pods": [], "nextPage": "abc"},
        {"pods": [], "pagination": {"hasNextPage": True}},
        {"pods": [], "pagination": {"moreAfter": 7}},
    ],
)
def test_an_unreadable_list_is_no_empty_list(content):
    with pytest.raises(ProviderError):
        listed((MACHINES, 200, content))


def test_an_order_has_its_script_an_end_and_no_volume():
    provider, calls = runpod((RENT, 201, {"id": "p9", "status": "PROVISIONING"}))
    assert asyncio.run(provider.rent(OFFER, ORDER)) == "p9"
    body = calls.body()
    assert base64.b64decode(body["env"].pop("RENTAL_START")).decode() == ORDER.start
    assert body == {
        "name": "rr-1",
        "image": "image",
        "gpu": {"id": GPU, "count": 2, "minCudaVersion": "13.0", "minRamPerGpu": 8, "minVcpuCountPerGpu": 4},
        "cloud": "SECURE",
        "dataCenterIds": ["EU-RO-1"],
        "disk": 30,
        "ports": ["8770/tcp"],
        "env": {"A": "b"},
        "args": "sh -c 'echo $RENTAL_START | base64 -d > /tmp/start.sh; exec sh /tmp/start.sh'",
        "stopAt": "2027-01-15T09:00:00+00:00",
    }


@pytest.mark.parametrize(
    ("status", "content", "error"),
    [
        (400, {"detail": "There are no longer any instances available"}, OfferGoneError),
        (422, {"title": "invalid", "errors": [{"path": "gpu"}]}, OfferRefusedError),
        (400, {"detail": 'Field "stopAt" is not defined by type "PodInput"'}, AccountBlockedError),
        (429, {"title": "slow down"}, OrderRefusedError),
        (402, {"title": "no balance"}, AccountBlockedError),
        (403, {"title": "forbidden", "errors": None}, OfferRefusedError),
        (403, b"<html>", AccountBlockedError),
        (410, {"title": "gone"}, OrderRefusedError),
        (500, b"<html>", ProviderError),
        (201, b"<html>", ProviderError),
        (302, b"", ProviderError),
    ],
)
def test_a_refused_order_says_whether_there_may_be_a_machine(status, content, error):
    provider, _ = runpod((RENT, status, content))
    with pytest.raises(error) as found:
        asyncio.run(provider.rent(OFFER, ORDER))
    assert type(found.value) is error


def test_destroying_what_is_gone_is_no_error():
    for status, content in ((204, b""), (404, {"title": "not found"})):
        asyncio.run(runpod((DESTROY, status, content))[0].destroy("p1"))
    for status, content in ((404, b"<html>"), (200, b"<html>"), (409, {}), (500, b"")):
        with pytest.raises(ProviderError):
            asyncio.run(runpod((DESTROY, status, content))[0].destroy("p1"))


def test_the_end_of_a_machine_is_put_off():
    provider, calls = runpod((CHANGE, 200, POD))
    asyncio.run(provider.schedule_shutdown("p1", 1_800_003_600.5))
    assert calls.asked == [(CHANGE, ("p1",), {"stopAt": "2027-01-15T09:00:00+00:00"})]


def test_there_is_an_offer_for_each_data_center_with_enough_gpus():
    price = {"secure": 0.7, "community": 0.4}
    places = [{"id": "EU-RO-1", "availability": "LOW"}, {"id": "US-KS-2", "availability": "NONE"}]
    gpu = {
        "id": GPU,
        "name": "RTX 4090",
        "availability": "HIGH",
        "price": price,
        "maxCount": {"secure": 8, "community": 1},
    }
    other = {**gpu, "id": "NVIDIA A40", "name": "A40"}

    def offers(**wish):
        secure = {"gpus": [{**gpu, "dataCenters": places}, other]}
        provider, _ = runpod((OFFERS, 200, secure), (OFFERS, 200, {"gpus": [gpu, other]}))
        found = asyncio.run(provider.search_offers(OfferSearchCriteria(gpu="rtx 4090", disk_gb=73, **wish)))
        return [(it.offer_id, round(it.dollars_per_hour, 3), it.host) for it in found]

    community, secure = (f"COMMUNITY//{GPU}", 0.41, f"COMMUNITY {GPU}"), f"SECURE/EU-RO-1/{GPU}"
    assert offers() == [community, (secure, 0.71, f"EU-RO-1 {GPU}")]
    assert offers(gpus=2, dollars_per_hour_max=2.0) == [(secure, 1.41, f"EU-RO-1 {GPU}")]
    assert offers(dollars_per_hour_max=0.5) == [community]
    assert offers(spot=True) == []
    assert offers(mapped_ports_min=1) == [(secure, 0.71, f"EU-RO-1 {GPU}")]


@pytest.mark.parametrize(("cores_min", "cores"), [(0, 8), (12, 12)])
def test_a_search_for_any_gpu_lists_all_that_have_a_price(cores_min, cores):
    gpu = {"id": GPU, "availability": "LOW", "price": {"secure": 0.4, "community": 0}}
    response = (OFFERS, 200, {"gpus": [gpu, gpu | {"name": "RTX 4090"}]})
    provider, calls = runpod(response, response)
    assert asyncio.run(provider.search_offers(OfferSearchCriteria(gpus=0))) == ()
    offers = asyncio.run(provider.search_offers(OfferSearchCriteria(gpus=2, cores_min=cores_min)))
    assert [(offer.gpu, offer.cores) for offer in offers] == [(GPU, cores), ("RTX 4090", cores)]
    assert calls.body()["count"] == "2"


def test_a_last_page_may_have_other_fields_and_incomplete_machines():
    ports = [{"private": 1, "public": 2}, {"private": 3, "ip": "198.51.100.7"}]
    pod = POD | {"startedAt": None, "runtime": {"ports": ports}}
    [machine] = listed((MACHINES, 200, {"pods": [pod], "total": 1, "hasMore": False}))
    assert (machine.name, machine.started_at, machine.addresses) == ("rr-1", 1795168800, {})


def test_a_list_without_an_end_is_an_error():
    with pytest.raises(ProviderError, match="too many pages"):
        listed(*[(MACHINES, 200, {"pods": [], "pagination": {"nextCursor": "again"}})] * PAGES_MAX)


def test_a_server_error_is_quoted_and_never_proves_that_no_machine_was_made():
    provider, _ = runpod((RENT, 500, {"title": "Failed", "errors": ["unknown field"]}))
    with pytest.raises(ProviderError, match="500: unknown field; Failed") as caught:
        asyncio.run(provider.rent(OFFER, ORDER))
    assert caught.type is ProviderError
