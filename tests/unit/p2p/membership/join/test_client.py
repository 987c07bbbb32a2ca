"""A node that has not joined yet explains why a peer refuses it."""

import json
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from p2p.membership.addresses.dial_back import KeyProof, KeyProofRequest
from p2p.membership.join import client
from p2p.membership.join.client import KeyProofClient, PeerError
from tests.support.system.threadless_loop import threadless

REQUEST = KeyProofRequest(nonce="0" * 32)


class FakeHttp(nullcontext):
    status = 200
    content = b"<html>"

    async def request(self, *_, **__):
        return SimpleNamespace(status=self.status, content=self.content)


@pytest.fixture
def http(monkeypatch):
    http = FakeHttp()
    monkeypatch.setattr(client, "HttpClient", lambda _tls: http)
    return http


@pytest.mark.parametrize(
    ("code", "advice"),
    [
        ("no_credential", "it requires the cluster token"),
        ("wrong_token", "its cluster token is different"),
        ("busy", "a:1: try later"),
    ],
)
@threadless
async def test_a_refusal_keeps_its_code_and_details_and_comes_with_advice(http, code, advice):
    http.status = 400
    http.content = json.dumps({"error": {"code": code, "message": "try later", "details": {"leader": "b"}}}).encode()
    prover = KeyProofClient()
    with pytest.raises(PeerError, match=advice) as raised:
        await prover.request_key_proof("a:1", REQUEST)
    assert (raised.value.code, raised.value.details) == (code, {"leader": "b"})
    assert prover.last_proof_failure("a:1").code == ""  # TLS has worked


@pytest.mark.parametrize(("status", "text"), [(200, "does not understand"), (502, "returned status 502")])
@threadless
async def test_the_latest_invalid_responses_are_remembered_until_a_valid_one(http, monkeypatch, status, text):
    monkeypatch.setattr(client, "PROOF_FAILURES_MAX", 1)
    http.status = status
    prover = KeyProofClient()
    for address in ("a:1", "b:1"):
        with pytest.raises(PeerError, match=text):
            await prover.request_key_proof(address, REQUEST)
        assert prover.last_proof_failure(address) is not None
    http.status = 200
    http.content = KeyProof(signature="x").model_dump_json().encode()
    await prover.request_key_proof("b:1", REQUEST)
    assert (prover.last_proof_failure("a:1"), prover.last_proof_failure("b:1")) == (None, None)
