"""What is expected, and when: measured, or unknown."""

import pytest

from managers.cluster.game_rates import IDLE_S, PARTS, SHARD_S, WINDOW_S, GamesPerHourMeter
from managers.jobs.progress_summary import ProgressMetrics, RunTimeEstimate, format_progress
from managers.report.learning.champion_eta import (
    DURATIONS_MAX,
    VERDICTS_MIN,
    EtaEstimator,
    SelfplayRate,
    candidate_stage,
    pass_probability,
    predict_milestones,
)
from managers.report.learning.durations import UNKNOWN, FallbackDurationModel, TimeEstimate
from managers.report.text_format import format_short_duration
from managers.state.commands import HaltAll, Join
from managers.state.records.learners import NetStatus
from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import GAME, START, A, B, StateBuilder, digest, single_node
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import (
    make_ended_job,
    make_learner,
    make_member,
    make_net,
    make_run,
    make_state,
)


def expected(
    loop: StateBuilder, missing: int, per_h: float | None, **gauges: ProgressMetrics
) -> list[tuple[str, float | None]]:
    outlook = EtaEstimator(loop.state, loop.now, gauges)
    return [(it.what, it.in_s) for it in predict_milestones(outlook, GAME, missing, SelfplayRate(per_h))]


def test_without_a_measurement_everything_is_unknown():
    milestones = predict_milestones(EtaEstimator(single_node().state, 0.0), GAME, 300, SelfplayRate())
    assert [(it.what, it.in_s) for it in milestones] == [("training", None), ("candidate", None), ("verdict", None)]
    assert milestones[0].text == "first training starts: not known yet"


def test_games_that_lack_come_at_the_measured_rate():
    assert expected(single_node(), 300, 3600.0)[0] == ("training", 300.0)
    assert expected(single_node(), 0, None)[0] == ("training", 0.0)


def test_what_else_stands_in_the_way_of_a_training_lasts_nobody_knows_how_long():
    """After failures, or for rows: "any moment" would be said for an hour."""
    (begins, *_) = predict_milestones(EtaEstimator(single_node().state, 0.0), GAME, 0, SelfplayRate(), held=True)
    assert begins.text == "first training starts: not known yet"


def test_past_jobs_of_the_kind_say_how_long_the_next_ones_take():
    loop = single_node()
    loop.finish_gauntlet(loop.add_candidate(digest(1), took_s=50.0), "failed", elo=1400, took_s=100.0)
    assert expected(loop, 10, 3600.0) == [("training", 10.0), ("candidate", 60.0), ("verdict", 160.0)]


def test_the_duration_is_a_median_so_one_odd_job_changes_little():
    loop = single_node()
    for number, took_s in enumerate([50.0, 5000.0, 60.0], start=1):
        loop.finish_gauntlet(loop.add_candidate(digest(number), took_s=took_s), "failed", elo=1400)
    assert EtaEstimator(loop.state, loop.now).typical_job_duration(GAME, "training").likely_s == 60.0


def taught(*seconds: float) -> StateBuilder:
    """Candidates whose trainings, and gauntlets of twice that time, took so long."""
    loop = single_node()
    for number, took_s in enumerate(seconds, start=1):
        loop.finish_gauntlet(loop.add_candidate(digest(number), took_s=took_s), "failed", elo=1400, took_s=2 * took_s)
    return loop


def ranges(loop: StateBuilder, missing: int, rate: SelfplayRate) -> dict[str, tuple[float | None, float | None]]:
    outlook = EtaEstimator(loop.state, loop.now)
    return {it.what: (it.in_s_low, it.in_s_high) for it in predict_milestones(outlook, GAME, missing, rate)}


def test_a_range_goes_from_the_shortest_to_the_longest_that_was_measured():
    rate = SelfplayRate(3600.0, (1800.0, 7200.0))
    assert ranges(taught(50, 80, 60), 100, rate) == {
        "training": (50.0, 200.0), "candidate": (100.0, 280.0), "verdict": (200.0, 440.0),
    }  # fmt: skip
    found = predict_milestones(EtaEstimator(taught(50, 80, 60).state, 0.0), GAME, 100, rate)
    assert found[0].text == "next training starts in 50 s to 3 min"


def test_a_range_is_wider_while_little_was_measured():
    few = ranges(taught(60, 80), 100, SelfplayRate(3600.0, (1800.0, 7200.0)))
    assert few == {"training": (50.0, 200.0), "candidate": (90.0, 320.0), "verdict": (170.0, 560.0)}
    assert ranges(taught(50, 80, 60), 90, SelfplayRate(3600.0))["training"] == (60.0, 135.0)


def guessed(loop: StateBuilder, game: str = GAME) -> list[TimeEstimate]:
    outlook = EtaEstimator(loop.state, loop.now, guess=FallbackDurationModel(loop.state, Settings(games=(game,))))
    return [
        TimeEstimate(it.in_s, it.in_s_low, it.in_s_high)
        for it in predict_milestones(outlook, game, 8000, SelfplayRate())
    ]


def test_before_any_measurement_the_cores_and_the_board_give_a_range():
    loop = single_node()
    first = guessed(loop)
    assert len(first) == 3
    assert all(0 < it.low_s < it.likely_s < it.high_s for it in first)
    assert first[-1].low_s < 19 * 60 / 2 < first[-1].high_s, "it took 19 core-minutes"
    assert guessed(loop, "hexagonal_2p")[-1].likely_s > 5 * first[-1].likely_s
    loop.do(Join(node="large", session=1, cores=32))
    assert guessed(loop)[-1].likely_s < first[-1].likely_s / 2


def test_a_measurement_replaces_the_guess():
    loop = taught(50, 80, 60)
    outlook = EtaEstimator(loop.state, loop.now, guess=FallbackDurationModel(loop.state, Settings()))
    assert outlook.typical_job_duration(GAME, "training") == TimeEstimate(60.0, 50.0, 80.0)


def test_a_job_that_runs_is_compared_with_those_that_took_longer_than_it_has():
    loop = taught(50, 80, 60)
    job = loop.add_candidate(digest(4), took_s=50)
    loop.start_job(job)
    loop.now += 130
    left = EtaEstimator(loop.state, loop.now).time_left(loop.state.jobs.active[job])
    assert (left.likely_s, left.low_s) == (30.0, 0.0), "one of three took longer than this: the range is wide"
    loop.now += 870
    assert EtaEstimator(loop.state, loop.now).time_left(loop.state.jobs.active[job]) == TimeEstimate(250.0, 0.0, 1000.0)


def test_the_chance_of_a_verdict_is_that_of_the_latest_candidates():
    loop = taught(*[50.0] * (VERDICTS_MIN - 1))
    assert pass_probability(loop.state.learner(GAME)) is None, "too few"
    loop.train_and_gate(digest(8), "passed", elo=1400)
    assert pass_probability(loop.state.learner(GAME)) == pytest.approx(2 / 7)
    found = predict_milestones(EtaEstimator(loop.state, loop.now), GAME, 100, SelfplayRate())
    assert [it.chance for it in found] == [None, None, pytest.approx(2 / 7)]


def test_the_spread_of_a_rate_is_that_of_the_parts_of_its_time():
    rate, at = GamesPerHourMeter(), 0.0
    for count in range(3 * PARTS + 1):
        rate.record(at, 10 * count)
        at += 20.0 if count < PARTS else 10.0
    assert rate.range_per_h(at) == (1800.0, 3600.0)
    assert GamesPerHourMeter().range_per_h(0.0) is None
    assert rate.range_per_h(at + 10 * WINDOW_S) is None, "nothing is played"
    assert SelfplayRate().time_to_play(5) == UNKNOWN


def test_a_training_that_runs_says_itself_when_it_is_done():
    loop = single_node()
    job = loop.enqueue_training()
    loop.start_job(job)
    assert expected(loop, 100, 1.0) == [("candidate", None), ("verdict", None)]
    gauge = ProgressMetrics(run=RunTimeEstimate(low_s=50.0, likely_s=60.0, high_s=90.0))
    assert expected(loop, 100, 1.0, **{job: gauge}) == [("candidate", 60.0), ("verdict", None)]
    loop.now += 15
    assert expected(loop, 100, 1.0, **{job: gauge})[0] == ("candidate", 45.0), "an old gauge is as good as a new one"


def test_the_next_training_waits_for_the_verdict_and_for_its_games():
    loop = single_node()
    loop.finish_gauntlet(loop.add_candidate(digest(1), took_s=50.0), "failed", elo=1400, took_s=100.0)
    gauntlet = loop.add_candidate(digest(2), took_s=50.0)
    loop.start_job(gauntlet)
    loop.now += 40
    assert expected(loop, 10, 3600.0)[:2] == [("verdict", 60.0), ("training", 60.0)]
    assert expected(loop, 600, 3600.0)[:2] == [("verdict", 60.0), ("training", 600.0)]


def test_a_halted_loop_expects_nothing():
    loop = single_node()
    loop.do(HaltAll(by="admin", reason="a test"))
    assert expected(loop, 10, 3600.0) == []


def test_progress_in_words():
    assert format_progress("selfplay", {"games": 12}) == "12 games"
    assert format_progress("training", {"step": 3, "steps": 9, "total": 2.0}) == "step 3 of 9, loss 2.000"
    assert format_progress("canary", {"met": 1, "opponents": 2}) == "1 of 2 opponents played"
    report = {"opponent": "random", "games": 20, "wins": 18, "cap": 300}
    assert format_progress("gauntlet", report) == "won 18 of 20 games against random (up to 300 are played)"
    assert format_progress("canary", {"device": "cpu"}) == "playing"
    assert all(format_progress(kind, {}) == "" for kind in ("selfplay", "training", "gauntlet", "canary"))


@pytest.mark.parametrize(("seconds", "text"), [(12.4, "12 s"), (89.0, "89 s"), (120.0, "2 min"), (7200.0, "2.0 h")])
def test_times_as_people_say_them(seconds: float, text: str):
    assert format_short_duration(seconds) == text


def test_a_rate_is_unknown_until_games_have_come_twice():
    rate = GamesPerHourMeter()
    rate.record(0.0, 100)
    assert rate.games_per_h(50.0) is None
    rate.record(60.0, 160)
    assert rate.games_per_h(60.0) == 3600.0


def test_a_rate_is_measured_from_count_to_count_and_does_not_sink_between_two():
    rate = GamesPerHourMeter()
    for at, games in [(0, 0), (30, 30), (45, 30), (60, 60)]:
        rate.record(float(at), games)
    assert rate.games_per_h(60.0) == rate.games_per_h(60.0 + SHARD_S) == 3600.0


def test_a_rate_sinks_to_nothing_when_no_games_come_any_more():
    rate = GamesPerHourMeter()
    rate.record(0.0, 0)
    rate.record(60.0, 60)
    assert rate.games_per_h(240.0) == 900.0
    assert rate.games_per_h(61.0 + WINDOW_S) == 0.0


def test_what_was_long_ago_counts_no_more():
    rate = GamesPerHourMeter()
    rate.record(0.0, 0)
    for step in range(100):
        rate.record(1000.0 + 30 * step, 1000 + 10 * step)
    assert rate.games_per_h(1000.0 + 30 * 99) == pytest.approx(1200.0)


def test_a_rate_is_zero_soon_after_selfplay_has_ended_and_the_pause_is_not_measured():
    rate = GamesPerHourMeter()
    rate.record(0.0, 0)
    rate.record(60.0, 60)
    rate.record(60.0 + IDLE_S, 60, is_playing=False)
    assert rate.games_per_h(60.0 + IDLE_S) == 3600.0, "the next job may be about to start"
    rate.record(61.0 + IDLE_S, 60, is_playing=False)
    assert rate.games_per_h(61.0 + IDLE_S) == 0.0
    rate.record(300.0, 60, is_playing=False)
    rate.record(330.0, 120)
    assert rate.games_per_h(330.0) == 7200.0


def test_the_guess_for_a_run_uses_the_bootstrap_steps_only_without_a_net():
    def guess_s(loop: StateBuilder, **training: int) -> float:
        settings = Settings.model_validate({"training": training})
        return FallbackDurationModel(loop.state, settings).job_duration(GAME, "training").likely_s

    new, trained = single_node(), taught(60)
    assert guess_s(new, bootstrap_steps=10) < guess_s(new, steps=10) == guess_s(new)
    assert guess_s(trained, steps=10) < guess_s(trained, bootstrap_steps=10) == guess_s(trained)


def test_only_the_latest_runs_and_the_measured_rate_count():
    state = make_state(
        make_member(), make_ended_job(make_run(), took_s=9000), *[make_ended_job(make_run())] * DURATIONS_MAX
    )
    estimator = EtaEstimator(state, START, guess=FallbackDurationModel(state, build_settings()))
    assert estimator.typical_job_duration(GAME, "training").high_s == 10
    assert estimator.time_to_play_games(GAME, 5, SelfplayRate(per_h=60)).likely_s == 300


def test_a_pass_against_a_former_champion_is_not_the_last_stage():
    state = make_state(make_learner(make_net(B, status=NetStatus.PASSED), champions=[A]))
    assert candidate_stage(EtaEstimator(state, START), GAME, 1, 10, {}).number == 0
