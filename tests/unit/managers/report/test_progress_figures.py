"""The numbers that all nodes show of jobs and games, and their curves."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from managers.cluster.hardware_reports import OWN_VERSIONS
from managers.cluster.heartbeat_table import NodeReport, ReportedRunningJob
from managers.cluster.leader_summary import JOBS_MAX
from managers.events.transition_text import describe_transitions
from managers.jobs.progress_summary import JobProgress, ProgressMetrics, RunTimeEstimate
from managers.report.job_details import JobFilter, list_job_rows
from managers.report.learning.champion_eta import EtaEstimator
from managers.report.learning.live_curves import EVERY_S, POINTS_MAX, CurveSampler, build_live_curves
from managers.report.node_status import JobActivity, StatusInputs, build_node_status
from managers.state.commands import Assign, Join, MarkJobStarted, RequeueJob
from managers.state.records.tasks import GauntletOptions, TrainingTask
from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import (
    GAME,
    NODE,
    StateBuilder,
    digest,
    selfplay,
    single_node,
    training,
    training_outcome,
)
from tests.unit.managers.cluster.test_membership import led_by
from tests.unit.managers.test_pipeline import pipeline_of

HALF = ProgressMetrics(share=0.5, per_s=2.0, run=RunTimeEstimate(low_s=90.0, likely_s=100.0, high_s=150.0), loss=2.5)


def sight(loop: StateBuilder, **gauges: ProgressMetrics) -> StatusInputs:
    """As on a node that has none of the jobs."""
    work = {job: JobActivity(job_progress=JobProgress(gauge=it)) for job, it in gauges.items()}
    return StatusInputs(loop.state, Settings(games=(GAME,)), loop.now, (GAME,), running=True, work=work)


def test_a_job_of_another_node_has_its_bar_its_speed_and_its_end():
    loop = single_node()
    job = loop.enqueue_training()
    loop.start_job(job)
    loop.now += 40
    status = build_node_status(sight(loop, **{job: HALF}))
    (row,), (game,) = status.jobs, status.games
    assert (row.share, row.per_s, row.left_s_low, row.left_s, row.left_s_high) == (0.5, 2.0, 50.0, 60.0, 110.0)
    assert (game.step.share, game.milestones[0].in_s) == (0.5, 60.0)
    assert all(it.in_s_low is not None for it in game.milestones)


def test_the_leader_passes_on_a_training_however_many_jobs_play(tmp_path: Path):
    cluster = led_by("a")
    cluster.do(Join(node="large", session=1, cores=2 * JOBS_MAX))
    training = TrainingTask(game=GAME, seed=1, steps=9, rows_made=0, games_made=0)
    names = [cluster.enqueue(it) for it in (*[selfplay()] * JOBS_MAX, training)]
    jobs = (ReportedRunningJob(job=it, fence=cluster.lease(it, "large"), word=JobProgress(gauge=HALF)) for it in names)
    membership = pipeline_of(cluster, tmp_path).node.membership
    membership._leadership = SimpleNamespace(is_leader=True)
    membership.record_heartbeat("large", NodeReport(session=1, versions=OWN_VERSIONS, jobs=tuple(jobs)), 1.0)
    told = membership.leader_summary(cluster.state, 2.0).jobs
    assert (len(told), told[names[-1]].gauge) == (JOBS_MAX, HALF)


def test_games_count_before_their_shard_does_and_the_count_never_falls():
    loop = single_node()
    job = loop.start_selfplay()
    loop.count_games(1, 100)
    (early,) = build_node_status(sight(loop, **{job: ProgressMetrics(per_s=10.0, unsaved_games=332)})).games
    assert (early.step.text, early.games_per_h) == ("Selfplay for the next run is 22 % done", 36_000.0)
    saved = {job: ProgressMetrics(per_s=10.0, unsaved_games=5)}
    (between,) = build_node_status(replace(sight(loop, **saved), before=(early,))).games
    assert between.step == early.step, "its shard is saved, but not counted yet"
    loop.count_games(340, 34_000)
    (late,) = build_node_status(replace(sight(loop, **saved), before=(between,))).games
    assert late.step.text == "Selfplay for the next run is 23 % done"


def test_a_finished_job_has_its_end_and_is_found_by_its_net_and_its_node():
    loop = single_node()
    loop.add_champion(digest(1), elo=1400)
    loop.start_selfplay()

    def found(**asked: str) -> list[tuple[str, float | None]]:
        rows, _ = list_job_rows(EtaEstimator(loop.state, loop.now), {}, JobFilter(**asked), 10)
        return [(it.kind, it.ended_at and it.ended_at - it.started_at) for it in rows]

    assert found(net=digest(1)) == [("gauntlet", 120.0), ("training", 60.0)]
    assert (len(found(node=NODE)), found(node="another"), found(net=digest(2))) == (3, [], [])


def test_a_training_that_is_taken_up_after_a_restart_does_not_claim_to_begin_anew():
    loop = single_node()
    job = loop.enqueue_training()
    fence = loop.start_job(job)
    (first,) = describe_transitions(loop.state, loop.results[-1])
    loop.do(RequeueJob(job=job, fence=fence, reason="the node is stopping"))
    loop.do(Join(node=NODE, session=2, cores=2))
    started = loop.do(MarkJobStarted(job=job, fence=loop.do(Assign(job=job, node=NODE, session=2)).seq))
    (second,) = describe_transitions(loop.state, started)
    assert first.text == "training started: 100 steps from random weights"
    assert second.text == "training of 100 steps restarted, from its last checkpoint if it has one"


@pytest.mark.parametrize(("size", "wanted"), [("nano", []), ("micro", ["the net has grown to size micro"])])
def test_the_output_says_when_a_net_has_grown(size, wanted):
    loop = single_node()
    loop.train_net(digest(1))
    outcome = training_outcome(digest(2)).model_copy(update={"arch": size})
    result = loop.complete(loop.enqueue(training(parent=digest(1))), outcome)
    assert [line.text for line in describe_transitions(loop.state, result) if "grown" in line.text] == wanted


def test_curves_begin_with_the_first_status_and_stay_short():
    loop, sampler = single_node(), CurveSampler()
    job = loop.enqueue_training()
    loop.start_job(job)
    status = build_node_status(sight(loop, **{job: HALF}))
    for number in range(20 * POINTS_MAX):
        sampler.record(number * EVERY_S, status.games[0], status.jobs)
    samples = sampler.samples
    assert POINTS_MAX / 2 <= len(samples) <= POINTS_MAX
    assert (samples[0].at, samples[0].loss) == (0, 2.5)
    assert samples[-1].at > 19 * POINTS_MAX * EVERY_S


def test_curves_have_the_finished_trainings_from_the_state():
    loop = single_node()
    loop.add_champion(digest(1), elo=1400)
    loop.add_champion(digest(2), elo=1400)
    found = build_live_curves(loop.state, GAME, (), GauntletOptions())
    assert [(it.version, it.loss) for it in found.trainings] == [(1, 2.5), (2, 2.5)]
    assert found.heuristic_needed == 0.6


def test_the_wait_for_the_compiler_shortens_no_forecast_and_lowers_no_speed():
    loop = single_node()
    playing, training = loop.start_selfplay(), loop.enqueue_training()
    loop.start_job(training)
    gauges = {playing: ProgressMetrics(per_s=10.0), training: ProgressMetrics(compiled=0.5)}
    (early,) = build_node_status(replace(sight(loop, **gauges), games_per_h={GAME: 40.0})).games
    loop.now += 100
    (late,) = build_node_status(sight(loop, **gauges)).games
    assert (early.games_per_h, late.milestones) == (36_000.0, early.milestones)
