"""A copied data folder does not run beside its original."""

import asyncio
from pathlib import Path

import pytest

from p2p.api.peer.joining import reachability_handlers
from p2p.membership.addresses import clone_check
from p2p.membership.addresses.clone_check import ADDRESSES_FACT, last_run_addresses, require_no_running_clone
from p2p.membership.addresses.dial_back import DialBackService
from p2p.membership.join.client import KeyProofClient
from ringrift_core.errors import RingriftError
from tests.support.nodes.in_process_mesh import InProcessMesh, node_key
from tests.unit.p2p.membership.addresses.test_dial_back import KEY, Network


def refused(network: Network, *addresses: str) -> None:
    asyncio.run(
        require_no_running_clone(last_run_addresses({ADDRESSES_FACT: [*addresses]}), KEY, network, Path("/data"))
    )


def test_a_node_whose_key_answers_elsewhere_does_not_start():
    with pytest.raises(RingriftError, match="/data is a copy: its node is already running at n2; to add another node"):
        refused(Network(n1="b", n2="a"), "n1", "n2")


def test_where_nobody_or_another_node_answers_it_starts():
    refused(Network(n1="b"), "n1", "n2")
    assert last_run_addresses({}) == []


def test_a_node_that_calls_itself_is_no_twin(monkeypatch: pytest.MonkeyPatch):
    mesh, key = InProcessMesh(), node_key("a")

    async def look() -> None:
        trials = DialBackService(KeyProofClient(), lambda _key: (), lambda: 0.0)
        async with mesh.serving("a", reachability_handlers(key, trials)) as server:
            await require_no_running_clone([f"127.0.0.1:{server.port}"], key.text, KeyProofClient(), Path("/data"))

    asyncio.run(look())
    monkeypatch.setattr(clone_check, "OWN_NONCE_PREFIX", "")
    with pytest.raises(RingriftError, match="is a copy"):
        asyncio.run(look())
