"""Where only one of two nodes speaks TLS, whoever asks hears of it and what to do, and so does a person."""

import asyncio
import ssl
from pathlib import Path
from types import SimpleNamespace

import pytest

from managers.cluster.health_check_orchestrator import ProbeError
from managers.state.cluster_state import ClusterState
from p2p.api.peer_health import HttpNodeProbe
from p2p.membership.join.client import PeerError, PreJoinClient
from p2p.membership.join.foreign_peers import ForeignPeerMonitor
from p2p.transport.client.failure_reasons import TLS_ERROR_CODES
from p2p.transport.tls.contexts import create_client_context, create_server_context
from tests.support.nodes.guarded_node import guarded_node
from tests.support.system.certificates import write_certificate

URL_ADVICE = "use https:// in the URL"
ALL_OR_NONE = "set --tls-cert and --tls-key on all nodes in the cluster, or on none"


async def remark_on(address: str, tls: ssl.SSLContext | None) -> str:
    """What a member tells a person of a peer."""
    watch = ForeignPeerMonitor("a", [address], SimpleNamespace(state=ClusterState(cluster_id="c" * 32)))
    async with PreJoinClient(None, tls) as calls:
        with pytest.raises(PeerError) as raised:
            await calls.fetch_node_info(address)
        assert raised.value.code in TLS_ERROR_CODES
        await watch.check_peer_cluster_ids(calls)
    (remark,) = (condition.message for condition in watch.health_conditions)
    return remark


def test_a_node_without_tls_is_told_so_by_one_that_has_it(tmp_path: Path):
    async def run() -> None:
        async with guarded_node(tls=create_server_context(*write_certificate(tmp_path))) as node:
            address = f"localhost:{node.port}"
            assert await remark_on(address, None) == f"{address}: this port expects https: {URL_ADVICE}; {ALL_OR_NONE}"

    asyncio.run(run())


def test_a_node_with_tls_tells_that_another_has_none():
    async def run() -> None:
        async with guarded_node() as node:
            address, tls = f"localhost:{node.port}", create_client_context()
            reason = f"it does not use TLS: wrong version number; {ALL_OR_NONE}"
            assert await remark_on(address, tls) == f"{address} cannot be reached: {reason}"
            with pytest.raises(ProbeError, match=reason):
                await HttpNodeProbe({"b": address}.get, tls).health("b", 5.0)

    asyncio.run(run())


def test_a_node_whose_certificate_is_not_trusted_is_named(tmp_path: Path):
    async def run() -> None:
        async with guarded_node(tls=create_server_context(*write_certificate(tmp_path))) as node:
            assert "its certificate is not trusted: self" in await remark_on(
                f"localhost:{node.port}", create_client_context()
            )

    asyncio.run(run())
