"""Which chunks of a gauntlet other nodes play, and when they stop."""

import pytest

from managers.deciders.scheduling.gauntlet_parts import (
    PENDING_MAX,
    PendingChunk,
    count_chunks_by_node,
    parse_pending_chunks,
)
from managers.deciders.scheduling.gauntlet_splitter import GauntletSplitter
from managers.deciders.scheduling.job_dispatcher import Dispatcher
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.state.commands import (
    Cancel,
    Complete,
    Drain,
    Enqueue,
    ExpireLeases,
    Fail,
    HaltAll,
    RequeueJob,
)
from managers.state.records.jobs import JobStatus
from managers.state.records.tasks import GauntletPartTask
from tests.support.builders.cluster_state import GAME, OTHER_GAME, START, A, StateBuilder, gauntlet_outcome, training
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import (
    RENTAL_1,
    make_ended_job,
    make_gauntlet,
    make_job,
    make_member,
    make_part,
    make_play,
    make_run,
    make_state,
)
from tests.unit.managers.split_gauntlet_state import PLAYED, SplitGauntletState, ahead


def told(
    cluster: SplitGauntletState, chunks: tuple[PendingChunk, ...] | None, unfit: str = "", split_max: int = 8
) -> list[str]:
    """What the splitter would do: +first block of a part that is queued, -job that ends; carried out."""
    settings = build_settings(GAME, evaluation={"split_max": split_max})
    job = cluster.gauntlet().id if cluster.state.jobs.active_for_game(GAME, "gauntlet") else ""
    known = {} if chunks is None else {job: chunks}
    splitter = GauntletSplitter(settings, SelfplayScheduler(settings))
    decision = splitter.decide(cluster.state, cluster.now, known, dict.fromkeys(unfit, "silent"))
    said = []
    for body in decision.commands:
        match body:
            case Cancel():
                said.append(f"-{body.job}")
            case Enqueue(task=GauntletPartTask() as task):
                assert (body.priority, body.attempts_max, body.cores) == (80, 1, 1)
                said.append(f"+{task.first}")
            case _:
                raise AssertionError(body)
    cluster.apply_decision(decision)
    return said


def test_each_other_node_gets_one_chunk_of_those_that_the_judge_will_need_next():
    cluster = SplitGauntletState("b", "c")
    assert told(cluster, ahead(25, 57, 89)) == ["+25", "+57"]
    assert told(cluster, ahead(25, 57, 89)) == []


def test_a_chunk_that_was_played_makes_room_for_the_next():
    cluster = SplitGauntletState("b")
    assert told(cluster, ahead(25, 57)) == ["+25"]
    cluster.complete(next(iter(cluster.state.jobs.active_for_game(GAME, "part"))).id, PLAYED)
    assert told(cluster, ahead(25, 57)) == ["+57"]
    assert count_chunks_by_node(cluster.state, cluster.gauntlet()) == {"a": 1}


def test_nothing_is_split_without_a_word_of_the_judge_or_without_others():
    assert told(SplitGauntletState("b"), None) == []
    assert told(SplitGauntletState("b"), ()) == []
    assert told(SplitGauntletState(), ahead(25)) == []
    assert told(SplitGauntletState("b"), ahead(25), split_max=0) == []
    assert told(SplitGauntletState("b", "c"), ahead(25, 57), split_max=1) == ["+25"]


def test_nodes_that_cannot_play_now_are_not_counted():
    assert told(SplitGauntletState("b", "c"), ahead(25, 57), unfit="b") == ["+25"]
    cluster = SplitGauntletState("b", "c")
    cluster.do(Drain(node="b"))
    assert told(cluster, ahead(25, 57)) == ["+25"]
    busy = SplitGauntletState("b", "c")
    busy.start_job(busy.enqueue(training()), "b")
    assert told(busy, ahead(25, 57)) == ["+25"]
    idle = SplitGauntletState("b")
    idle.member("c", cores=0)
    assert told(idle, ahead(25, 57)) == ["+25"]


def test_a_part_that_failed_or_was_lost_is_not_tried_again():
    cluster = SplitGauntletState("b")
    assert told(cluster, ahead(25, 57, 89)) == ["+25"]
    part = cluster.state.jobs.active_for_game(GAME, "part")[0].id
    cluster.do(Fail(job=part, fence=cluster.start_job(part, "b"), reason="no"))
    assert cluster.job(part).status is JobStatus.FAILED
    cluster.advance(100)
    assert told(cluster, ahead(25, 57, 89)) == ["+57"]
    part = cluster.state.jobs.active_for_game(GAME, "part")[0].id
    cluster.start_job(part, "b")
    cluster.do(ExpireLeases(node="b", session=1))
    assert cluster.job(part).status is JobStatus.LOST
    cluster.advance(1000)
    assert told(cluster, ahead(25, 57, 89)) == ["+89"]


def test_after_a_failure_parts_rest_as_other_jobs_do():
    cluster = SplitGauntletState("b")
    told(cluster, ahead(25, 57))
    cluster.fail_job(cluster.state.jobs.active_for_game(GAME, "part")[0].id)
    assert told(cluster, ahead(25, 57)) == []
    cluster.advance(61)
    assert told(cluster, ahead(25, 57)) == ["+57"]


def test_a_part_that_the_judge_needs_no_more_ends():
    cluster = SplitGauntletState("b", "c")
    told(cluster, ahead(25, 57))
    waiting, running = (job.id for job in cluster.state.jobs.active_for_game(GAME, "part"))
    cluster.start_job(running, "b")
    assert told(cluster, None) == [], "a leader who has not heard the judge ends nothing"
    assert told(cluster, ahead(89, row=1)) == [f"-{waiting}", f"-{running}", "+89"]


def test_the_parts_of_a_gauntlet_that_is_over_or_given_back_end():
    for end in ("over", "back"):
        cluster = SplitGauntletState("b")
        told(cluster, ahead(25))
        part, gauntlet = cluster.state.jobs.active_for_game(GAME, "part")[0].id, cluster.gauntlet().id
        if end == "over":
            outcome = gauntlet_outcome("failed")
            cluster.do(Complete(job=gauntlet, fence=cluster.fence, outcome=outcome))
        else:
            cluster.do(RequeueJob(job=gauntlet, fence=cluster.fence, reason="the node is shutting down"))
        assert told(cluster, None) == [f"-{part}"]


def test_a_part_that_came_to_the_judge_itself_ends():
    cluster = SplitGauntletState("b")
    told(cluster, ahead(25))
    part = cluster.state.jobs.active_for_game(GAME, "part")[0].id
    cluster.start_job(part, "a")
    assert told(cluster, ahead(25)) == [f"-{part}"]


def test_nothing_is_decided_while_all_is_halted():
    cluster = SplitGauntletState("b")
    cluster.do(HaltAll(by="me", reason="a look"))
    assert told(cluster, ahead(25)) == []


# ---- what a judge says ----


def test_a_report_says_which_chunks_come():
    report = {"event": "progress", "row": 2, "first": 0, "last": 25, "ahead": [[25, 57], [57, 89]]}
    assert parse_pending_chunks(report) == ahead(25, 57, row=2)


@pytest.mark.parametrize(
    "report",
    [
        {},
        {"row": 1, "ahead": "25"},
        {"row": 1, "ahead": [25]},
        {"row": 1, "ahead": [[25]]},
        {"row": "x", "ahead": [[25, 57]]},
        {"row": 1, "ahead": [[-1, 57]]},
        {"row": 1, "ahead": [[0, 1]] * (PENDING_MAX + 1)},
    ],
)
def test_a_report_that_cannot_be_understood_says_nothing(report):
    assert parse_pending_chunks(report) == ()


@pytest.mark.parametrize(
    ("records", "queued", "wait_count"),
    [
        ([make_member("b"), make_job(make_run(), "b")], 1, 0),
        ([make_member("b"), make_job(make_run(), "b", cores=2)], 0, 0),
        ([make_member("b"), make_job(make_play(game=OTHER_GAME), "b")], 1, 0),
        ([make_member(RENTAL_1)], 1, 0),
        ([make_member(RENTAL_1), make_job(make_play(), RENTAL_1)], 1, 0),
        ([make_member(RENTAL_1), make_job(make_play(game=OTHER_GAME), RENTAL_1)], 0, 0),
        ([make_member("guest.00000000")], 0, 0),
        ([make_member("b"), make_ended_job(make_part("other"), "b")], 1, 0),
        ([make_member("b"), make_ended_job(make_part(), "b", status="failed")], 0, 1),
        ([make_ended_job(make_part(), "b", status="failed")], 0, 0),
    ],
)
def test_a_part_needs_a_trusted_node_with_a_spare_core_that_is_not_paid_for_another_game(records, queued, wait_count):
    configured = build_settings(selfplay={"minimum_share_of_cores": 0.5})
    state = make_state(make_member(), make_job(make_gauntlet(dry_run=True), "a"), *records)
    decision = GauntletSplitter(configured, SelfplayScheduler(configured)).decide(
        state, START, {"j0": (PendingChunk(row=0, first=0, last=1),)}, {}
    )
    assert (len(decision.commands), len(decision.waits)) == (queued, wait_count)
    assert count_chunks_by_node(state, state.jobs.get("j0")) == {}


@pytest.mark.parametrize(("cores", "gpus", "parts"), [(8, 0, 0), (4, 1, 1), (8, 1, 5), (32, 1, 8)])
def test_the_idle_cores_of_a_machine_with_a_gpu_play_parts_of_its_own_gauntlet(cores, gpus, parts):
    settings = build_settings()
    scheduler = SelfplayScheduler(settings)
    splitter = GauntletSplitter(settings, scheduler)
    cluster = StateBuilder("a")
    cluster.join(cores=cores, gpus=gpus)
    cluster.start_job(gauntlet := cluster.add_candidate(A))
    chunks = {gauntlet: ahead(*range(0, 320, 32))}
    cluster.apply_decision(splitter.decide(cluster.state, cluster.now, chunks, {}))
    cluster.apply_decision(Dispatcher(settings, scheduler).decide(cluster.state, cluster.now))
    assert [job.kind for job in cluster.state.jobs.on("a")].count("part") == parts
    assert not splitter.decide(cluster.state, cluster.now, chunks, {}).commands
