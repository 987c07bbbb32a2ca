"""A refused batch of tokens leaves none behind, or names those that it does."""

import asyncio
import json
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from managers.state.records import members
from p2p.api.admin.tokens import access_token_handlers
from p2p.transport.server.error_responses import RequestError
from tests.support.builders.cluster_state import StateBuilder


@pytest.fixture(autouse=True)
def small_cluster(monkeypatch):
    monkeypatch.setattr(members, "MEMBERS_MAX", 2)


def refusal(cluster: StateBuilder, uses: int, joining_node: str = "") -> str:
    """Request tokens, and return the error. `joining_node` joins between the writes."""

    def write(command):
        if joining_node and cluster.state.view_tokens:
            cluster.join(joining_node)
        return cluster.submit(command)

    local = SimpleNamespace(write=AsyncMock(side_effect=write))
    handlers = access_token_handlers(SimpleNamespace(state=cluster.state, clock=lambda: cluster.now, local=local))
    body = json.dumps({"uses": uses, "look": True}).encode()
    request = SimpleNamespace(path="/admin/tokens", read=AsyncMock(return_value=body))
    with pytest.raises(RequestError) as raised:
        asyncio.run(handlers["POST /admin/tokens"](request))
    return str(raised.value)


def test_a_batch_that_does_not_fit_creates_no_token():
    cluster = StateBuilder()
    assert refusal(cluster, uses=3).startswith("no token was created")
    assert not cluster.state.view_tokens


def test_a_refusal_within_a_batch_names_the_tokens_to_revoke():
    cluster = StateBuilder()
    message = refusal(cluster, uses=2, joining_node="a")
    (name,) = cluster.state.view_tokens
    assert name in message
