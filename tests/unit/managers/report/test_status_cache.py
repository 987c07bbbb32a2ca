"""When the status of a running node is rebuilt, and what it collects."""

import asyncio
import json
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from managers.report.status_cache import FRESH_S, SETTLED_S, StatusCache
from managers.runtime.condition import Condition, ConditionType
from managers.state.commands import FinalizeUpgrade, HaltAll, Join
from managers.state.records.members import CLOCK_SESSION_MIN
from tests.support.builders.cluster_state import GAME
from tests.support.builders.settings import build_settings
from tests.support.nodes.unstarted_node import unstarted_node
from tests.unit.managers.deciders.snapshots import RENTAL_1, make_member, make_state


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


@pytest.mark.parametrize(
    ("members", "is_leader", "age_s"), [(100, False, 50), (200, False, 60), (100, True, 0), (3, False, 0)]
)
def test_only_the_followers_of_a_large_cluster_let_their_status_age(tmp_path, monkeypatch, members, is_leader, age_s):
    async def run():
        async with open_cache(tmp_path) as board:
            monkeypatch.setattr(
                StatusCache, "state", make_state(*(make_member(str(number)) for number in range(members)))
            )
            monkeypatch.setattr(type(board.node), "is_leader", is_leader)
            assert board.cache.idle_refresh_s == age_s

    asyncio.run(run())


def test_the_leader_reports_the_problems_of_members_and_measures_paid_gpu_time(tmp_path, monkeypatch):
    async def run():
        async with open_cache(tmp_path) as board:
            forwarded = Condition(type=ConditionType.DISK_FILLING, node=RENTAL_1, message="low disk", forwarded=True)
            facts = {"is_leader": True, "member_conditions": (forwarded,), "silent_nodes": {"b": "silent"}}
            for name, value in facts.items():
                monkeypatch.setattr(type(board.node), name, value)
            await board.node.write(FinalizeUpgrade(schema_version=2))
            await board.node.write(Join(node=RENTAL_1, session=CLOCK_SESSION_MIN, cores=1, gpus=1, origin="rented"))
            assert board.cache.state.is_rented(RENTAL_1)
            for _ in range(6):
                board.now += 30
                await board.cache.refresh()
            assert board.cache.known_nodes().health[RENTAL_1] == "degraded: low disk"
            assert board.cache.health().nodes[0].startswith("b: silent")
            assert board.node.status.gpu_efficiency.share == 0
            assert not board.cache.status.can_finalize

            monkeypatch.setattr(type(board.node), "is_leader", False)
            await board.cache.refresh()
            assert board.cache.status.gpu_efficiency is None

    asyncio.run(run())
