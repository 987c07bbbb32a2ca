"""A node that others reach elsewhere than its record says goes on, as the same process, in a new life."""

import asyncio
import os
import signal
import socket
from pathlib import Path

import pytest

from p2p.membership.addresses.monitor import OwnAddressMonitor
from p2p.node.display import NullDisplay
from p2p.node.running import NodeRunOptions, run_node
from ringrift_core.config.loading import load_settings
from ringrift_core.config.readers.strict_yaml import Plain

ELSEWHERE = "198.51.100.7"
SOON_S = 90.0


def test_the_next_record_of_a_node_names_where_it_was_reached(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    records: dict[int, tuple[tuple[str, ...], str]] = {}  # addresses, by session

    async def look(whereabouts: OwnAddressMonitor) -> None:
        own = whereabouts._source.state.members["here"]
        records[own.session] = own.addresses, own.raft_address
        if len(records) == 1:
            await whereabouts._handle_mismatch(own.addresses, (f"{ELSEWHERE}:{port}",), ())
        else:
            os.kill(os.getpid(), signal.SIGTERM)

    async def run() -> int:
        async with asyncio.timeout(SOON_S):
            return await run_node(settings, NodeRunOptions(must_listen=True), NullDisplay())

    monkeypatch.setattr(OwnAddressMonitor, "check_own_reachability", look)
    monkeypatch.setenv("RINGRIFT_ADMIN_TOKEN", "admin-token-of-the-test")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = int(listener.getsockname()[1])
    told: dict[str, Plain] = {
        "node.data_dir": str(tmp_path), "node.node_id": "here", "node.host": "0.0.0.0", "node.port": port,
        "node.disable_local_tasks": True, "node.disk_floor_gb": 0, "node.metrics_port": 0, "node.health_port": 0,
    }  # fmt: skip
    settings = load_settings(profile="local", overrides=told, environment={}).settings
    assert asyncio.run(run()) == 0
    first, second = (records[session] for session in sorted(records))
    assert ELSEWHERE not in str(first)
    assert second == ((f"{ELSEWHERE}:{port}",), f"{ELSEWHERE}:{port}")
