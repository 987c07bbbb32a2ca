"""When the status of a running node is rebuilt, and what it collects."""

import json
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from managers.report.status_cache import FRESH_S, SETTLED_S, StatusCache
from managers.runtime.condition import Condition, ConditionType
from managers.state.commands import HaltAll, Join
from managers.state.records.members import CLOCK_SESSION_MIN
from tests.support.builders.cluster_state import GAME
from tests.support.builders.settings import build_settings
from tests.support.nodes.unstarted_node import unstarted_node
from tests.support.system.threadless_loop import InlineExecutor, threadless
from tests.unit.managers.deciders.snapshots import RENTAL_1, make_member, make_state


@pytest.fixture(autouse=True)
def inline_log_writer(monkeypatch):
    """The consensus closes its log without going through the loop's executor."""
    monkeypatch.setattr("managers.log.local_consensus.ThreadPoolExecutor", InlineExecutor)


@asynccontextmanager
async def open_cache(folder):
    async with unstarted_node(build_settings(node={"node_id": "a", "data_dir": folder})) as node:
        board = SimpleNamespace(now=1000.0, shown=[], node=node.pipeline.node)
        board.cache = StatusCache(node.pipeline, node, board.shown.append, lambda: board.now)
        try:
            yield board
        finally:
            board.cache.close()


@threadless
async def test_a_request_rebuilds_only_a_stale_status(tmp_path):
    async with open_cache(tmp_path) as board:
        cache = board.cache
        assert cache.curve_samples(GAME) == ()
        uptimes = []
        for _ in range(3):
            board.now += FRESH_S / 2
            await cache.refresh_if_stale()
            await cache.refresh(older_than_s=60)
            uptimes.append(cache.status.uptime_s)
        assert uptimes == [0, FRESH_S, FRESH_S]
        assert len(cache.curve_samples(GAME)) == 1


@threadless
async def test_notes_and_outcomes_reach_the_status_but_routine_steps_do_not(tmp_path):
    async with open_cache(tmp_path) as board:
        cache = board.cache
        cache.add_permanent_note("the port was taken")
        await board.node.write(HaltAll(by="ann", reason="test"))
        cache.log_activity_line(board.shown[-1].model_copy(update={"weight": "step"}))
        await cache.refresh()
        assert "the port was taken" in json.loads(cache.content)["notes"]
        assert list(cache.status.recent) == board.shown[:-1]


@threadless
async def test_risks_join_the_conditions_only_after_other_nodes_had_time_to_copy_the_state(tmp_path):
    async with open_cache(tmp_path) as board:
        cache = board.cache
        board.node.status.state_risks = (Condition(type=ConditionType.STATE_NOT_REPLICATED, message="one copy"),)
        await board.node.write(HaltAll(by="ann", reason="test"))
        await cache.refresh()
        assert "one copy" not in [condition.message for condition in cache.health_conditions()]

        board.now += SETTLED_S
        await cache.refresh()
        types = {condition.type for condition in cache.health_conditions()}
        assert {ConditionType.HALTED, ConditionType.STATE_NOT_REPLICATED} <= types


@pytest.mark.parametrize(
    ("members", "is_leader", "age_s"), [(100, False, 50), (200, False, 60), (100, True, 0), (3, False, 0)]
)
@threadless
async def test_only_the_followers_of_a_large_cluster_let_their_status_age(
    tmp_path, monkeypatch, members, is_leader, age_s
):
    state = make_state(*(make_member(str(number)) for number in range(members)))
    async with open_cache(tmp_path) as board:
        monkeypatch.setattr(StatusCache, "state", state)
        monkeypatch.setattr(type(board.node), "is_leader", is_leader)
        assert board.cache.idle_refresh_s == age_s


async def lead_rented_machine(node, monkeypatch):
    monkeypatch.setattr(type(node), "is_leader", True)
    await node.write(Join(node=RENTAL_1, session=CLOCK_SESSION_MIN, cores=1, gpus=1, origin="rented"))
    assert node.state.is_rented(RENTAL_1)


@threadless
async def test_the_leader_reports_the_problems_of_members(tmp_path, monkeypatch):
    forwarded = Condition(type=ConditionType.DISK_FILLING, node=RENTAL_1, message="low disk", forwarded=True)
    async with open_cache(tmp_path) as board:
        await lead_rented_machine(board.node, monkeypatch)
        monkeypatch.setattr(type(board.node), "member_conditions", (forwarded,))
        monkeypatch.setattr(type(board.node), "silent_nodes", {"b": "silent"})
        await board.cache.refresh()
        assert board.cache.known_nodes().health[RENTAL_1] == "degraded: low disk"
        assert board.cache.health().nodes[0].startswith("b: silent")


@threadless
async def test_a_node_measures_paid_gpu_time_only_while_it_leads(tmp_path, monkeypatch):
    async with open_cache(tmp_path) as board:
        await lead_rented_machine(board.node, monkeypatch)
        for _ in range(6):
            board.now += 30
            await board.cache.refresh()
        assert board.node.status.gpu_efficiency.share == 0

        monkeypatch.setattr(type(board.node), "is_leader", False)
        await board.cache.refresh()
        assert board.cache.status.gpu_efficiency is None


@threadless
async def test_a_node_is_down_in_the_status_as_soon_as_its_outage_is_reported(tmp_path):
    outages = []
    async with open_cache(tmp_path) as board:
        board.node.conditions.add_source(lambda: outages)
        await board.node.write(Join(node="b", session=CLOCK_SESSION_MIN, cores=1))
        await board.cache.refresh()
        assert board.cache.status.alive_peers == ("b",)

        outages.append(Condition(type=ConditionType.NODE_DOWN, node="b", message="b is down."))
        await board.cache.refresh()
        assert not board.node.silent_nodes, "its lease has not expired"
        assert board.cache.status.alive_peers == ()
