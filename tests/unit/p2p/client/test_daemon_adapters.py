"""An adapter keeps its daemon running."""

import asyncio
from types import SimpleNamespace

from p2p.client import daemon_adapters
from p2p.client.daemon_adapters import CHECK_S
from p2p.transport.client.errors import NodeUnreachable
from tests.support.nodes.direct_calls import in_background
from tests.support.system.threadless_loop import loop_time, threadless


@threadless
async def test_a_daemon_is_started_at_once_and_again_after_an_outage_of_its_node(monkeypatch):
    started_at = []

    async def start(_daemon):
        if loop_time() == CHECK_S:
            raise NodeUnreachable("it is restarting")
        started_at.append(loop_time())

    manager = SimpleNamespace(start=start, get_daemon_status=lambda _: SimpleNamespace(state="stopped"))
    monkeypatch.setattr(daemon_adapters, "get_daemon_manager", lambda: manager)
    async with in_background(daemon_adapters.PromotionDaemonAdapter().run()):
        await asyncio.sleep(2.5 * CHECK_S)
    assert started_at == [0, 2 * CHECK_S]
