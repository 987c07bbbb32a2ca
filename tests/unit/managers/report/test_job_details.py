"""Why a job stands where it stands, in words."""

from types import SimpleNamespace

import pytest

from managers.deciders.scheduling.free_capacity import ReportedCapacity
from managers.deciders.scheduling.job_dispatcher import Dispatcher
from managers.deciders.scheduling.job_resources import NET_BYTES
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.deciders.scheduling.training_coordinator import TrainingCoordinator
from managers.events.records import EventRow
from managers.report.job_details import (
    DispatchContext,
    JobFilter,
    build_job_detail,
    explain_job_status,
    find_job_node,
    list_job_rows,
)
from managers.report.learning.champion_eta import EtaEstimator
from managers.state.commands import Assign, Cancel, Complete, Drain, Fail
from managers.state.records.jobs import Job
from ringrift_core.units import GB
from tests.support.builders.cluster_state import (
    GAME,
    NODE,
    OTHER_GAME,
    START,
    A,
    B,
    StateBuilder,
    digest,
    selfplay,
    single_node,
    training,
)
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import make_ended_job, make_job, make_play, make_run, make_state
from tests.unit.managers.split_gauntlet_state import PLAYED, SplitGauntletState


def why(loop: StateBuilder, job: str, unfit: dict[str, str] | None = None) -> str:
    found = loop.state.jobs.get(job)
    assert isinstance(found, Job)
    return explain_job_status(found, DispatchContext(loop.state, loop.now, unfit or {}))


def test_a_job_that_waits_for_memory_says_how_much_each_node_has_left():
    cluster = StateBuilder("a")
    cluster.join("a", 4, memory_bytes=2 * NET_BYTES)
    cluster.join("b", 4, memory_bytes=NET_BYTES)
    cluster.join("c", 4, memory_bytes=64 * GB)
    cluster.start_job(cluster.enqueue(selfplay(model=A)), "b")
    player, other = cluster.enqueue(selfplay(model=A)), cluster.enqueue(training())
    machines = {"a": ReportedCapacity(GB // 10, 0, frozenset())}
    around = DispatchContext(cluster.state, cluster.now, machines=machines)
    room = "has capacity; the job will start within a second"
    small = f"a: has 0.10 GB of memory left for jobs; the job needs {NET_BYTES / GB:.2f} GB"
    assert explain_job_status(cluster.state.jobs.active[player], around) == (
        f"waiting for a node ({small}; b: has 0.00 GB of memory left for jobs; the job needs "
        f"{NET_BYTES / GB:.2f} GB; c: {room})"
    )
    text = explain_job_status(cluster.state.jobs.active[other], around)
    assert f"b: {room}" in text, "selfplay makes room for it"


def test_a_job_before_which_selfplay_gives_way_waits_for_the_dispatcher_alone():
    loop = single_node()
    loop.start_selfplay()
    loop.start_selfplay()
    assert why(loop, loop.enqueue_training()) == (
        f"waiting for a node ({NODE}: has capacity; the job will start within a second)"
    )


@pytest.mark.parametrize(
    ("cores", "reason"),
    [
        (1, "0 of 1 cores are free; the job needs 1"),
        (2, "the other cores are reserved for selfplay (selfplay.minimum_share_of_cores)"),
    ],
)
def test_the_status_and_the_job_give_the_same_reason(cores: int, reason: str):
    """Memory is short as well, but no more of it would let the job begin."""
    cluster = StateBuilder("a")
    cluster.join("a", cores, memory_bytes=NET_BYTES + GB // 10)
    cluster.start_job(cluster.enqueue(training(OTHER_GAME)), "a")
    job = cluster.enqueue(training())
    settings = build_settings(GAME, OTHER_GAME, training={"max_concurrent_jobs": 2})
    told = {
        wait.message
        for decider in (Dispatcher(settings, SelfplayScheduler(settings)), TrainingCoordinator(settings))
        for wait in decider.decide(cluster.state, cluster.now).waits
        if wait.game == GAME
    }
    why = explain_job_status(
        cluster.state.jobs.active[job], DispatchContext(cluster.state, cluster.now, settings=settings)
    )
    assert why == f"waiting for a node (a: {reason})"
    assert told == {f"{job} {why}", f"{job} is queued"}


def test_a_job_that_is_tried_again_later_says_so_in_both_places():
    cluster = StateBuilder("a")
    cluster.join("a", 4)
    job = cluster.enqueue(training())
    cluster.do(Fail(job=job, fence=cluster.start_job(job), reason="it broke", retry_after_s=10))
    settings = build_settings()
    (wait,) = Dispatcher(settings, SelfplayScheduler(settings)).decide(cluster.state, cluster.now).waits
    why = explain_job_status(cluster.state.jobs.active[job], DispatchContext(cluster.state, cluster.now))
    assert why == "next attempt in 10 s; attempt 1 failed: it broke"
    assert wait.message == f"{job}: {why}"


def test_a_job_waits_for_a_node_that_is_fit():
    loop = single_node()
    job = loop.enqueue_training()
    assert why(loop, job, {NODE: "disk: 1 GB is free"}) == f"waiting for a node ({NODE}: disk: 1 GB is free)"
    assert "has capacity; the job will start" in why(loop, job)
    loop.do(Drain(node=NODE, draining=True))
    assert why(loop, job) == f"waiting for a node ({NODE}: draining)"


def test_a_job_that_is_assigned_runs_or_has_ended_says_where_and_how():
    loop = single_node()
    job = loop.enqueue_training()
    loop.do(Assign(job=job, node=NODE, session=1))
    assert why(loop, job) == f"assigned to {NODE}, not confirmed yet"
    played = loop.start_selfplay()
    assert why(loop, played) == f"running on {NODE}: games of hex8_2p with heuristic"
    loop.do(Cancel(job=played, reason="makes room"))
    assert why(loop, played) == "cancelled: makes room"


def test_a_gauntlet_that_has_ended_says_its_verdict():
    loop = single_node()
    gauntlet = loop.add_candidate(digest(1))
    loop.finish_gauntlet(gauntlet, "failed", elo=1400)
    assert why(loop, gauntlet) == "failed: as it went"
    training = next(name for name, job in loop.state.jobs.finished.items() if job.kind == "training")
    assert why(loop, training) == "finished successfully"


def test_a_part_says_what_it_plays_and_its_gauntlet_who_has_played():
    cluster = SplitGauntletState("b")
    gauntlet, part = cluster.gauntlet(), cluster.part()
    around = DispatchContext(cluster.state, cluster.now)
    assert explain_job_status(cluster.job(part), around) == (
        "waiting for a node (a: is running that gauntlet itself; b: has capacity; the job will start within a second)"
    )
    fence = cluster.start_job(part, "b")
    around = DispatchContext(cluster.state, cluster.now)
    assert (
        explain_job_status(cluster.job(part), around)
        == f"running on b: part of {gauntlet.id}, played here so that the gauntlet finishes sooner"
    )
    cluster.do(Complete(job=part, fence=fence, outcome=PLAYED))
    around = DispatchContext(cluster.state, cluster.now)
    assert explain_job_status(cluster.gauntlet(), around).endswith("champion; parts played by other nodes: 1 by b")


@pytest.mark.parametrize(
    ("fields", "names"),
    [
        ({"status": "active"}, ["j0", "j1"]),
        ({"status": "ended"}, ["j2"]),
        ({"game": OTHER_GAME}, ["j1"]),
        ({"kind": "training"}, ["j2"]),
        ({"net": "bb"}, ["j0"]),
    ],
)
def test_each_filter_selects_its_jobs(fields, names):
    state = make_state(
        make_job(make_play(model=B), "a"), make_job(make_play(game=OTHER_GAME)), make_ended_job(make_run())
    )
    rows, _ = list_job_rows(EtaEstimator(state, START), {}, JobFilter(**fields), 10)
    assert [row.id for row in rows] == names


def test_the_events_of_a_job_are_its_history_and_name_its_last_node():
    entries = [
        SimpleNamespace(
            event=SimpleNamespace(job_id=name, node_id=node),
            row=EventRow(seq=seq, type="TEST", timestamp=1, source="a", event_id="e", payload={}),
        )
        for seq, (name, node) in enumerate([("job", "b"), ("job", None), ("other", "c")])
    ]
    detail = build_job_detail(make_ended_job(make_run()), None, DispatchContext(make_state(), START), entries)
    assert ([row.seq for row in detail.history], detail.outcome["steps"]) == ([0, 1], 100)
    assert [find_job_node(make_job(make_run(), node), entries) for node in ("a", None)] == ["a", "b"]
