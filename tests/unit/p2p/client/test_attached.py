"""Inside a node the accessors ask it through its socket, and nothing blocks its thread."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

import p2p.client
from p2p.api.server import serve_on_listeners
from p2p.client import NodeUnreachable, RollbackManager, attach, detach
from p2p.client.attached import get_in_process_node
from p2p.client.daemons import get_daemon_manager
from p2p.client.health import get_health_check_orchestrator
from p2p.client.node_http import node_http
from p2p.node.running import run_embedded_node
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RulesError
from ringrift_core.registry import RollbackThresholds
from tests.support.builders.cluster_state import NODE
from tests.support.nodes.fake_facade import FakeFacade, build_server_parts


def inside(test: Callable[[FakeFacade], Awaitable[None]], folder: Path) -> None:
    """Run a coroutine function beside a node that listens on its socket."""
    node: Any = SimpleNamespace(router=object(), node=SimpleNamespace(folder=SimpleNamespace(root=folder)))
    door = FakeFacade()

    async def main() -> None:
        settings = NodeSettings(data_dir=folder, port=0, metrics_port=0, health_port=0)
        async with serve_on_listeners(build_server_parts(door), settings, lambda _: None):
            attach(node)
            try:
                await test(door)
            finally:
                detach(node)

    asyncio.run(main())


def test_a_node_that_has_ended_is_not_spoken_to():
    first: Any = SimpleNamespace(router=object(), node=SimpleNamespace(folder=SimpleNamespace(root=Path("node"))))
    second: Any = SimpleNamespace(router=object())
    attach(first)
    attach(second)
    assert p2p.client.get_router() is second.router
    detach(second)
    assert p2p.client.get_event_bus() is first.router
    client = node_http()
    detach(first)
    assert get_in_process_node() is None
    with pytest.raises(NodeUnreachable, match="has stopped"):
        client.request("GET", "/status")


def test_coroutines_ask_the_node_from_whatever_loop(tmp_path: Path):
    async def test(door: FakeFacade) -> None:
        daemons = get_daemon_manager()
        await daemons.stop("JOB_REAPER")
        await asyncio.to_thread(asyncio.run, daemons.start("JOB_REAPER"))
        assert door.actions == ["stop JOB_REAPER", "start JOB_REAPER"]
        assert (await get_health_check_orchestrator().check_node_health(NODE)).status == "healthy"
        with pytest.raises(RulesError, match="unknown daemon"):
            await daemons.stop("NO_SUCH")

    inside(test, tmp_path)


def test_reads_that_need_no_request_work_on_the_thread_of_the_node(tmp_path: Path):
    def read() -> tuple[object, ...]:
        daemons = get_daemon_manager()
        return (
            RollbackManager(thresholds=RollbackThresholds(elo_drop_threshold=7)).should_rollback("hex8_2p"),
            p2p.client.PromotionController().last_evaluation,
            daemons.get_daemon_status("JOB_REAPER").restarts,
            "STATUS_BOARD" in daemons.get_all_daemon_status(),
        )

    async def main() -> None:
        node = NodeSettings(data_dir=tmp_path, port=0, metrics_port=0, health_port=0, disable_local_tasks=True)
        async with run_embedded_node(Settings(node=node)):
            assert read() == ((False, "hex8_2p has no champion"), None, 0, True)

    asyncio.run(main())


def test_what_waits_is_refused_on_the_thread_of_the_node_and_works_from_others(tmp_path: Path):
    async def elsewhere() -> dict[str, object]:
        return p2p.client.status()  # in another thread, whose own loop it may block

    async def test(_door: FakeFacade) -> None:
        for call in (
            p2p.client.status,
            RollbackManager().get_rollback_history,
            lambda: p2p.client.check_model_availability("canonical_hex8_2p.pth"),
        ):
            with pytest.raises(RulesError, match="to_thread"):
                call()
        assert (await asyncio.to_thread(p2p.client.status))["node_id"] == NODE
        assert (await asyncio.to_thread(asyncio.run, elsewhere()))["node_id"] == NODE
        with pytest.raises(RulesError, match="no champion"):
            await asyncio.to_thread(p2p.client.check_model_availability, "canonical_hex8_2p.pth")

    inside(test, tmp_path)
