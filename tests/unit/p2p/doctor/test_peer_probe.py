"""What the doctor learns about a peer besides its health."""

import asyncio
import json
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from p2p.doctor import peer_probe

CLUSTER = "c" * 32


class FakePeer(nullcontext):
    """An HTTP client that reaches one peer."""

    tls = None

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


@pytest.fixture
def peer(monkeypatch):
    peer = FakePeer()
    monkeypatch.setattr(peer_probe, "HttpClient", lambda _tls: peer)
    return peer


def probe():
    return peer_probe.probe_peers(["b:1"], float, token="token", explicit={"seed": 2})[0]


@pytest.mark.parametrize("info", [{"cluster_id": CLUSTER}, {"adopted": {"cluster_id": CLUSTER, "proposer": "a"}}])
def test_the_cluster_of_a_peer_and_differing_settings_are_found(peer, info):
    peer.responses["/cluster/who"] |= info
    facts = probe()
    assert (facts.cluster, facts.settings_conflict) == (CLUSTER, "seed is 2 (cluster: 1)")


@pytest.mark.parametrize(
    ("error", "trouble"),
    [(TimeoutError(), peer_probe.SILENT), (OSError("reset"), "reset"), (BrokenPipeError(), "BrokenPipeError")],
)
def test_the_cause_is_named_if_a_peer_does_not_respond(peer, error, trouble):
    peer.responses["/health"] = error
    facts = probe()
    assert (facts.trouble, facts.settings_conflict) == (trouble, "")


def test_settings_that_time_out_are_not_taken_to_agree(peer):
    peer.responses["/config"] = TimeoutError()
    assert probe().timed_out


def test_an_oversized_response_is_not_read_to_its_end(peer):
    peer.responses["/health"]["padding"] = "x" * peer_probe.RESPONSE_BYTES_MAX
    assert "not a valid RingRift response" in probe().trouble
