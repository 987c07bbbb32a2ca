"""What the loop's objects tell each other."""

import asyncio
from pathlib import Path

from managers.cluster.hardware_reports import OWN_VERSIONS
from managers.cluster.heartbeat_table import NodeReport
from managers.cluster.self_description import OwnMemberFields, summarize_resources
from managers.events.event_router import EventRouter
from managers.local_node import NodeSession
from managers.log.local_consensus import LocalConsensus
from managers.machine.node_folder import NodeFolder
from managers.machine.resource_monitor import ResourceSnapshot
from managers.pipeline import Pipeline
from managers.promotion.installer import champion_file_condition
from managers.runtime.unschedulable_reasons import (
    DISK_PRESSURE,
    unschedulable_condition,
)
from managers.state.state_machine import StateMachine
from tests.support.builders.cluster_state import GAME, StateBuilder
from tests.support.builders.settings import build_settings
from tests.support.nodes.lone_node import lone_pipeline
from tests.support.system.virtual_time import run_virtual
from tests.unit.managers.jobs.test_job_manager import FakeLauncher

FULL = ResourceSnapshot(
    0, 1, 1, 1, 0.0, 1, 0, conditions=(unschedulable_condition(DISK_PRESSURE, "disk: 0.0 GB free"),)
)


class FakeLeadership:
    """The office of whoever leads."""

    is_leader = True


def pipeline_of(cluster: StateBuilder, folder: Path) -> Pipeline:
    return lone_pipeline(
        build_settings(node={"node_id": "a"}, jobs={"lease_seconds": 30}),
        NodeFolder(folder),
        NodeSession(OwnMemberFields(session=1), lambda: cluster.now, EventRouter("a", "1", lambda: cluster.now)),
        LocalConsensus(StateMachine(), None),
        FakeLauncher(),
    )


def test_silent_nodes_those_not_heard_yet_and_a_node_without_room_get_no_jobs_and_this_one_is_never_silent(
    tmp_path: Path,
):
    cluster = StateBuilder("a")
    pipeline = pipeline_of(cluster, tmp_path)
    cluster.join("a")
    cluster.join("b")
    pipeline.node.membership._leadership = FakeLeadership()
    pipeline.node.membership.update(cluster.state, 1000.0)
    assert pipeline.node.membership.unfit_nodes(cluster.state, 1030.0) == {"b": "it has not sent a heartbeat yet"}
    pipeline.node.membership.record_heartbeat("b", NodeReport(session=1, versions=OWN_VERSIONS), 1000.0)
    assert pipeline.node.membership.unfit_nodes(cluster.state, 1030.0) == {}
    assert pipeline.node.membership.unfit_nodes(cluster.state, 1031.0) == {"b": "silent for 31 s"}
    assert pipeline.node.unfit_nodes == {}
    pipeline.node.machine.resources = FULL
    assert pipeline.node.unfit_nodes == {"a": FULL.pressure.summary}


def test_people_are_told_what_is_wrong_with_files_and_members_but_not_of_a_net_on_its_way(tmp_path: Path):
    pipeline = pipeline_of(StateBuilder("a"), tmp_path)
    files = (
        champion_file_condition("Awaited", "it comes", GAME),
        champion_file_condition("Damaged", "it is strange", GAME),
    )
    pipeline.node.status.champion_files = files
    reliance = pipeline.node.membership.reliability
    reliance.quarantine.record_fault("guest.12345678", "its games: invented", reliance._clock())
    damaged, doubted = pipeline.conditions
    assert (damaged.game, damaged.reason, damaged.message) == (GAME, "Damaged", "it is strange")
    assert (doubted.node, doubted.type) == ("guest.12345678", "ResultsRejected")
    assert doubted.remedy.startswith("its games: invented. The node will not get training or gauntlet jobs for now; ")


def test_controllers_look_at_once_when_an_election_is_won_though_the_state_is_the_same(tmp_path: Path):
    pipeline, looks = pipeline_of(StateBuilder("a"), tmp_path), list[float]()

    async def live() -> None:
        time = asyncio.get_running_loop().time

        async def look() -> None:
            looks.append(time())

        looking = asyncio.create_task(pipeline._run_periodically(look, lambda: None))
        await asyncio.sleep(0.4)
        pipeline.wake_controllers()
        await asyncio.sleep(0.1)
        looking.cancel()

    run_virtual(live())
    assert [round(it, 3) for it in looks] == [0.0, 0.4]


def test_a_state_that_takes_the_place_of_another_is_told_and_wakes_who_decides(tmp_path: Path):
    cluster = StateBuilder("a")
    pipeline = pipeline_of(cluster, tmp_path)
    wake = asyncio.Event()
    pipeline._wakes.add(wake)
    before = cluster.state
    cluster.join("a")
    cluster.join("b")
    pipeline._on_snapshot(4, before, before)
    assert (wake.is_set(), pipeline.journal.latest(1)) == (True, ())
    pipeline._on_snapshot(4, before, cluster.state)
    (entry,) = pipeline.journal.latest(1)
    assert entry.event.payload == {"node_id": "a", "first_seq": before.seq + 1, "last_seq": cluster.state.seq}


def test_the_leader_knows_the_machines_of_all_and_another_node_its_own(tmp_path: Path):
    pipeline = pipeline_of(StateBuilder("a"), tmp_path)
    assert pipeline.node.machines == {}, "nobody has looked yet"
    pipeline.node.machine.resources = FULL
    told = summarize_resources(FULL, "")
    pipeline.node.membership.record_heartbeat("b", NodeReport(session=1, versions=OWN_VERSIONS, resources=told), 1.0)
    assert list(pipeline.node.machines) == ["a"]
    pipeline.node.membership._leadership = FakeLeadership()
    assert {node: it.memory_free_bytes for node, it in pipeline.node.machines.items()} == {
        "a": FULL.memory_free_bytes, "b": FULL.memory_free_bytes,
    }  # fmt: skip


def test_a_member_that_was_never_heard_is_not_made_a_voter(tmp_path: Path):
    cluster = StateBuilder("a")
    pipeline = pipeline_of(cluster, tmp_path)
    for name in "abcd":
        cluster.join(name)
    pipeline.node.membership.record_heartbeat("b", NodeReport(session=1, versions=OWN_VERSIONS), 1.0)
    assert pipeline.node.membership.ineligible_voters_s(cluster.state, 2.0) == {"c": 0.0, "d": 0.0}
