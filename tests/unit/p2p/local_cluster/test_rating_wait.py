"""`up --until-champion` and `loop --champions` wait for the champion's rating."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from managers.deciders.learning.starting_net import build_bundled_promotion
from managers.report.status_records import NetInstallStatus
from managers.runtime.service import Service
from p2p.cli.node_commands.up import list_champion_files
from p2p.local_cluster.launch_plan import plan_nodes
from p2p.local_cluster.runner import LocalCluster, LocalClusterSpec
from p2p.local_cluster.status_snapshot import describe_missing_champions
from p2p.node import running
from p2p.node.shutdown_signals import ShutdownState
from ringrift_core.config.node_section import NodeSettings
from tests.support.builders.champion_ratings import RESULT, build_status, rate_champion
from tests.support.builders.cluster_state import GAME, A, add_net_command, single_node
from tests.support.system.virtual_time import run_virtual


@pytest.mark.parametrize("misses_last_poll", [False, True])
@pytest.mark.parametrize("is_rated", [True, False])
def test_up_succeeds_with_the_rating_or_at_its_time_limit(tmp_path, is_rated, misses_last_poll):
    cluster = single_node()
    cluster.add_champion(A)
    installed = {A: NetInstallStatus(nodes=("node-1",), missing=())}

    class WithoutProcesses(LocalCluster):
        def _build_services(self):
            yield Service(name="PICTURE", run=self._refresh_display)

        def _build_node_snapshot(self, plan, service):
            status = build_status(cluster).model_copy(update={"model_distribution": installed})
            if misses_last_poll and self._reached.is_set():
                status = None
            return replace(super()._build_node_snapshot(plan, service), status=status)

    async def body() -> None:
        plans = plan_nodes(NodeSettings(data_dir=tmp_path), 1, 1, many_hosts=False, tls=False)
        spec = LocalClusterSpec(plans, {"node-1": []}, {}, (GAME,), 1.0, minutes=0.5, until_champion=True)
        task = asyncio.ensure_future(WithoutProcesses(spec, Mock(), None).run(ShutdownState()))
        await asyncio.sleep(5)
        assert not task.done()
        if is_rated:
            rate_champion(cluster)
        await asyncio.sleep(5)
        assert task.done() is is_rated
        result = await task
        assert (result.code, result.reached) == (0, True)
        assert list(list_champion_files(spec, result)) == [GAME]
        assert result.view.bundled_results == ({GAME: RESULT} if is_rated else {})

    run_virtual(body())


def test_the_bundled_net_is_not_the_champion_that_up_waits_for():
    cluster = single_node()
    cluster.do(add_net_command(A))
    cluster.do(build_bundled_promotion(cluster.learner(), A))
    snapshot = SimpleNamespace(leader_status=build_status(cluster), games=(GAME,), nodes=())
    assert list(describe_missing_champions(snapshot)) == [f"no net of {GAME} has beaten the bundled net yet"]


def test_the_loop_ends_with_the_rating(monkeypatch):
    monkeypatch.setattr(running, "_wait_for_champion_goal", AsyncMock())
    cluster = single_node()
    cluster.add_champion(A)
    board = SimpleNamespace(status=build_status(cluster), refresh=AsyncMock())

    async def body() -> None:
        task = asyncio.ensure_future(running._wait_for_rated_champions(None, board, 1))
        await asyncio.sleep(5)
        assert not task.done()
        rate_champion(cluster)
        board.status = build_status(cluster)
        await asyncio.wait_for(task, 5)

    run_virtual(body())
