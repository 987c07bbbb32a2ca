"""When the status of a running node is rebuilt, and what it collects."""

import asyncio
import json
from contextlib import asynccontextmanager
from types import SimpleNamespace

from managers.report.status_cache import FRESH_S, SETTLED_S, StatusCache
from managers.runtime.condition import Condition, ConditionType
from managers.state.commands import HaltAll
from tests.support.builders.cluster_state import GAME
from tests.support.builders.settings import build_settings
from tests.support.nodes.unstarted_node import unstarted_node


@asynccontextmanager
async def open_cache(folder):
    async with unstarted_node(build_settings(node={"node_id": "a", "data_dir": folder})) as node:
        board = SimpleNamespace(now=1000.0, shown=[], node=node.pipeline.node)
        board.cache = StatusCache(node.pipeline, node, board.shown.append, lambda: board.now)
        try:
            yield board
        finally:
            board.cache.close()


def test_a_request_rebuilds_only_a_stale_status(tmp_path, monkeypatch):
    monkeypatch.setattr("managers.report.status_cache.REFRESH_TIMEOUT_S", None)

    async def run():
        async with open_cache(tmp_path) as board:
            cache = board.cache
            cache.add_permanent_note("the port was taken")
            assert (cache.curve_samples(GAME), cache.idle_refresh_s) == ((), 0)
            uptimes = []
            for _ in range(3):
                board.now += FRESH_S / 2
                await cache.refresh_if_stale()
                await cache.refresh(older_than_s=60)
                uptimes.append(cache.status.uptime_s)
            assert uptimes == [0, FRESH_S, FRESH_S]
            assert "the port was taken" in json.loads(cache.content)["notes"]
            assert len(cache.curve_samples(GAME)) == 1

    asyncio.run(run())


def test_activity_and_conditions_reach_the_status_but_risks_wait_for_other_nodes_to_join(tmp_path):
    async def run():
        async with open_cache(tmp_path) as board:
            cache = board.cache
            board.node.status.state_risks = (Condition(type=ConditionType.STATE_NOT_REPLICATED, message="one copy"),)
            await board.node.write(HaltAll(by="ann", reason="test"))
            cache.log_activity_line(board.shown[-1].model_copy(update={"weight": "step"}))
            await cache.refresh()
            assert list(cache.status.recent) == board.shown[:-1]
            assert "one copy" not in [condition.message for condition in cache.health_conditions()]

            board.now += SETTLED_S
            await cache.refresh()
            assert {ConditionType.HALTED, ConditionType.STATE_NOT_REPLICATED} <= {
                condition.type for condition in cache.health_conditions()
            }

    asyncio.run(run())
