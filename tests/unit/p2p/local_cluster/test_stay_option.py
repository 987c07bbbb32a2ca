"""A local cluster that has its champion ends, or says where to play it and continues."""

import asyncio
import signal
from collections.abc import Iterable
from pathlib import Path

import pytest

from managers.runtime.service import Beat, Service
from p2p.local_cluster.launch_plan import plan_nodes
from p2p.local_cluster.runner import LocalCluster, LocalClusterResult, LocalClusterSpec
from p2p.node.shutdown_signals import ShutdownState
from ringrift_core.config.node_section import NodeSettings
from tests.support.system.virtual_time import run_virtual

MINUTES = 60.0


class Screen:
    def __init__(self) -> None:
        self.messages: list[str] = []

    def show_message(self, text: str) -> None:
        self.messages.append(text)


class Crowned(LocalCluster):
    """Has no nodes, and its champion at once."""

    def _build_services(self) -> Iterable[Service]:
        async def crown(_beat: Beat) -> None:
            self._reached.set()

        yield Service(name="CROWN", run=crown, once=True)


@pytest.mark.parametrize("stays", [False, True])
def test_only_a_cluster_that_stays_outlives_its_champion_and_its_time_limit(tmp_path: Path, stays: bool):
    plans = plan_nodes(NodeSettings(data_dir=tmp_path), 1, 1, many_hosts=False, tls=False)
    order = LocalClusterSpec(plans, {"node-1": []}, {}, ("hex8_2p",), 1.0, MINUTES, until_champion=True, stays=stays)
    screen, results = Screen(), list[LocalClusterResult]()

    async def body() -> None:
        stop = ShutdownState()
        running = asyncio.ensure_future(Crowned(order, screen, None).run(stop))
        await asyncio.sleep(2 * 60 * MINUTES)
        assert running.done() is not stays
        stop.handle_signal(signal.SIGINT, screen)
        results.append(await running)

    run_virtual(body())
    assert (results[0].code, results[0].reached) == (0, True)
    address = f"{plans[0].url}/dashboard#games/new/against/hex8_2p/champion"
    assert (f"Your champion is ready: play it at {address} " in screen.messages[0]) is stays
    assert bool(results[0].view.ready) is stays
