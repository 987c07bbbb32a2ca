"""Matches leave most of the cores' time to learning, even where games take turns on a few cores."""

import pytest

from managers.deciders.learning.evaluation_budget import gauntlet_cooldown_s, learning_owed_s
from managers.deciders.learning.feedback_loop_controller import FeedbackLoopController
from managers.deciders.learning.shadow_tournament import ShadowTournament
from managers.report.learning.champion_eta import EtaEstimator, SelfplayRate, predict_milestones
from managers.report.learning.durations import FallbackDurationModel
from managers.state.commands import RequestFinalTests
from ringrift_core.config.loading import load_settings
from tests.support.builders.cluster_state import (
    GAME,
    OTHER_GAME,
    START,
    A,
    B,
    C,
    StateBuilder,
    canary_outcome,
    selfplay,
    selfplay_outcome,
)
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import (
    make_ended_job,
    make_gauntlet,
    make_learner,
    make_member,
    make_part,
    make_play,
    make_rating,
    make_state,
)

GAMES = (GAME, "hex8_3p", "hexagonal_2p")
HOUR_S = 3600.0
QUARTER = {"time_share": 0.25}


def cluster_with_imported_champion(cores):
    cluster = StateBuilder("a")
    cluster.join(cores=cores)
    cluster.force_promote(A)
    return cluster


def cluster_after_gauntlet(took_s):
    """A cluster with an untested net, which has been switched off for a day since its last gauntlet."""
    cluster = cluster_with_imported_champion(cores=2)
    play(cluster, 10 * HOUR_S)
    cluster.finish_gauntlet(cluster.add_candidate(B), "failed", took_s=took_s)
    cluster.train_net(C, samples=10**6)
    cluster.advance(24 * HOUR_S)
    return cluster


def play(cluster, seconds, game=GAME):
    cluster.complete(cluster.enqueue(selfplay(game)), selfplay_outcome(), seconds)


def decide_gauntlets(cluster, **evaluation):
    settings = build_settings(*GAMES, evaluation=QUARTER | evaluation)
    return FeedbackLoopController(settings).decide(cluster.state, cluster.now)


def test_a_game_that_shares_its_core_learns_for_three_times_as_long_as_its_last_gauntlet_took():
    cluster = cluster_after_gauntlet(took_s=2400)
    play(cluster, 2 * HOUR_S, game="hex8_3p")
    play(cluster, 1.5 * HOUR_S)
    (wait,) = decide_gauntlets(cluster).waits
    assert "after 30 more core-minutes of learning" in wait.message

    cluster.start_selfplay()
    cluster.advance(0.5 * HOUR_S)
    assert decide_gauntlets(cluster).commands


def predict_seconds(cluster, **training):
    model = FallbackDurationModel(cluster.state, build_settings(*GAMES, training=training, evaluation=QUARTER))
    milestones = predict_milestones(EtaEstimator(cluster.state, cluster.now, guess=model), GAME, 0, SelfplayRate())
    return {milestone.what: milestone.in_s for milestone in milestones}


def test_the_predicted_verdict_includes_the_wait_during_which_other_games_have_the_cores():
    cluster = cluster_after_gauntlet(took_s=2400)
    assert predict_seconds(cluster)["verdict"] == pytest.approx(3 * HOUR_S + 2400, rel=0.05)


def test_the_predicted_verdict_comes_closer_as_the_net_learns():
    def verdict_in_s(draws):
        cluster = cluster_with_imported_champion(cores=2)
        cluster.train_net(B, samples=draws)
        return predict_seconds(cluster)["verdict"]

    assert verdict_in_s(80_000) > verdict_in_s(400_000) > verdict_in_s(500_000)


def test_there_is_no_wait_if_every_net_is_tested():
    assert decide_gauntlets(cluster_after_gauntlet(took_s=2400), time_share=1).commands


def test_a_final_test_does_not_wait_for_the_time_share():
    cluster = cluster_after_gauntlet(took_s=2400)
    assert not decide_gauntlets(cluster).commands
    cluster.do(RequestFinalTests())
    assert decide_gauntlets(cluster).commands


def test_a_gauntlet_during_which_the_machine_slept_does_not_block_tests_for_days():
    cluster = cluster_after_gauntlet(took_s=20 * HOUR_S)
    play(cluster, 3 * HOUR_S)
    assert decide_gauntlets(cluster).commands


@pytest.mark.parametrize(
    ("cores", "took_s", "settings", "wait_s"),
    [
        (2, 20, load_settings(environment={}).settings, 280),
        (2, 600, load_settings(environment={}).settings, 5400),
        (2, 600, build_settings(*GAMES), 17_400),
        (2, 200, build_settings(evaluation={"shadow_interval_seconds": 300}), 100),
        (32, 200, build_settings(), 100),
        (2, 20 * HOUR_S, build_settings(), 14_400),
    ],
)
def test_slow_canaries_come_less_often_unless_their_interval_is_set(cores, took_s, settings, wait_s):
    cluster = StateBuilder("a")
    cluster.join(cores=cores)
    cluster.add_champion(A)
    tournament = ShadowTournament(settings)
    (job,) = cluster.apply_decision(tournament.decide(cluster.state, cluster.now))
    cluster.complete(job.id, canary_outcome((1,) * 32), took_s)

    (wait,) = tournament.decide(cluster.state, cluster.now).waits
    assert wait.message == f"the next check of the champion starts in {wait_s} s"


def test_a_match_is_owed_for_all_its_cores_until_its_learning_jobs_are_forgotten(monkeypatch):
    configured = build_settings(GAME, OTHER_GAME, evaluation={"time_share": 0.5})
    jobs = [
        make_ended_job(make_gauntlet(), took_s=100, ago_s=500, cores=2),
        make_ended_job(make_play(), ago_s=300),
        make_ended_job(make_play(), ago_s=200),
        make_ended_job(make_part(), took_s=5, ago_s=100),
    ]
    state = make_state(make_member(cores=1), *jobs)
    assert learning_owed_s(state, configured, GAME, START) == 185
    monkeypatch.setattr("managers.deciders.learning.evaluation_budget.RECENT_JOBS", 2)
    assert learning_owed_s(state, configured, GAME, START) == 5


@pytest.mark.parametrize(("is_bundled", "judged", "pause_s"), [(True, 2, 0), (True, 3, 10), (False, 1, 10)])
def test_no_pause_follows_the_first_gauntlets_against_the_bundled_net(is_bundled, judged, pause_s):
    result = make_rating(2000).vs_bundled.model_copy(update={"games": 0, "wins": 0})
    ratings = {A: make_rating(2000).model_copy(update={"vs_bundled": result})} if is_bundled else {}
    state = make_state(
        make_learner(champions=(A,), judged=judged, ladder_ratings=ratings), make_ended_job(make_gauntlet())
    )
    assert gauntlet_cooldown_s(state, GAME, 0.5, START) == pause_s


def test_the_gauntlet_of_another_game_causes_no_pause():
    assert gauntlet_cooldown_s(make_state(make_ended_job(make_gauntlet())), OTHER_GAME, 0.5, START) == 0
