"""Whose network counters are read."""

from functools import partial
from types import SimpleNamespace

from managers.rental.traffic_costs import TrafficCostMeter, TrafficCounters, TrafficPrice, TrafficReading
from p2p.rental.traffic_poller import TrafficPoller, read_network_counters
from tests.support.system.threadless_loop import threadless
from tests.unit.managers.rental.ledger_records import NOW, build_ledger, build_rental
from tests.unit.p2p.rental.scripted_renting import ScriptedPeers


def test_loopback_traffic_is_not_counted(monkeypatch):
    interfaces = dict.fromkeys(("lo", "eth0", "eth1"), SimpleNamespace(bytes_recv=3, bytes_sent=5))
    monkeypatch.setattr("psutil.net_io_counters", lambda **_: interfaces)
    assert read_network_counters() == TrafficCounters(received_bytes=6, sent_bytes=10)


@threadless
async def test_running_machines_with_paid_traffic_are_polled_with_new_ones_first():
    paid = partial(build_rental, traffic=TrafficCostMeter(price=TrafficPrice(upload=0.01)))
    peers = ScriptedPeers({"guest.aa": TrafficCounters(received_bytes=1, sent_bytes=2)})
    poller = TrafficPoller(peers, lambda: NOW)
    await poller.poll(build_ledger(paid("aa"), paid("bb", "starting"), build_rental("free")))
    peers.records.clear()
    await poller.poll(build_ledger(paid("aa"), paid("bb")))
    assert peers.called == ["guest.aa", "guest.bb", "guest.aa"]
    assert poller.readings == {"guest.aa": TrafficReading(at=NOW, received_bytes=1, sent_bytes=2)}
    await poller.poll(build_ledger())
    assert poller.readings == {}
