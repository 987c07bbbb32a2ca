"""What the doctor learns about a peer besides its health."""

import asyncio
import json
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from p2p.doctor import peer_probe
from p2p.transport.path_mtu import MtuBlackHole

CLUSTER = "c" * 32
LOSS = MtuBlackHole("ip", 1260, 1300, outward=True, inward=True)


class FakePeer(nullcontext):
    """An HTTP client and the path to one peer."""

    tls = None
    is_lossy = False

    def __init__(self):
        super().__init__(self)
        self.responses = {
            "/health": {"status": "ok"},
            "/cluster/who": {"node": "b", "life": "0" * 16},
            "/config": {"settings": {"seed": 1}, "provenance": {}},
        }

    async def send_streaming(self, _method, _address, path, *, headers=None, **_):
        assert headers == (None if path == "/health" else {"Authorization": "Bearer token"})
        if isinstance(self.responses[path], Exception):
            raise self.responses[path]
        content = asyncio.StreamReader()
        content.feed_data(json.dumps(self.responses[path]).encode())
        content.feed_eof()
        return nullcontext(SimpleNamespace(status=200, headers={}, content=content))

    async def from_address(self, _address, _tls):
        return self

    async def drops_large_packets(self):
        return self.is_lossy

    async def measure_mtu(self):
        return LOSS


@pytest.fixture
def peer(monkeypatch):
    peer = FakePeer()
    monkeypatch.setattr(peer_probe, "HttpClient", lambda _tls: peer)
    monkeypatch.setattr(peer_probe, "PathMtuProbe", peer)
    return peer


def probe():
    return peer_probe.probe_peers(["b:1"], float, token="token", explicit={"seed": 2})[0]


@pytest.mark.parametrize("info", [{"cluster_id": CLUSTER}, {"adopted": {"cluster_id": CLUSTER, "proposer": "a"}}])
def test_the_cluster_of_a_peer_and_differing_settings_are_found(peer, info):
    peer.responses["/cluster/who"] |= info
    facts = probe()
    assert (facts.cluster, facts.settings_conflict, facts.loss) == (CLUSTER, "seed is 2 (cluster: 1)", None)


@pytest.mark.parametrize(
    ("health", "trouble", "loss"),
    [
        ({"status": "ok"}, "", LOSS),
        (TimeoutError(), peer_probe.SILENT, LOSS),
        (OSError("reset"), "reset", None),
        (BrokenPipeError(), "BrokenPipeError", None),
    ],
)
def test_the_path_is_measured_for_a_peer_that_responds_or_times_out(peer, health, trouble, loss):
    peer.is_lossy = True
    peer.responses["/health"] = health
    facts = probe()
    assert (facts.trouble, facts.loss, facts.settings_conflict) == (trouble, loss, "")


def test_settings_that_time_out_are_not_taken_to_agree(peer):
    peer.responses["/config"] = TimeoutError()
    assert probe().timed_out


def test_an_oversized_response_is_not_read_to_its_end(peer):
    peer.responses["/health"]["padding"] = "x" * peer_probe.RESPONSE_BYTES_MAX
    assert "not a valid RingRift response" in probe().trouble
