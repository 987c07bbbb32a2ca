"""Matches leave most of the cores' time to learning, even where games take turns on a few cores."""

import pytest

from managers.deciders.learning.evaluation_budget import compute_learning_owed, gauntlet_cooldown_s
from managers.deciders.learning.feedback_loop_controller import FeedbackLoopController
from managers.deciders.learning.rating_scheduler import RatingScheduler
from managers.deciders.learning.shadow_tournament import ShadowTournament
from managers.report.learning.champion_eta import EtaEstimator, SelfplayRate, predict_milestones
from managers.report.learning.durations import FallbackDurationModel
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
    make_member,
    make_part,
    make_play,
    make_state,
)

GAMES = (GAME, "hex8_3p", "hexagonal_2p")
HOUR_S = 3600.0


def cluster_with_imported_champion(cores):
    cluster = StateBuilder("a")
    cluster.join(cores=cores)
    cluster.force_promote(A)
    return cluster


def cluster_after_gauntlet(cores, took_s):
    """A cluster with an untested net, which has been switched off for a day since its last gauntlet."""
    cluster = cluster_with_imported_champion(cores)
    play(cluster, 10 * HOUR_S)
    cluster.finish_gauntlet(cluster.add_candidate(B), "failed", took_s=took_s)
    cluster.train_net(C)
    cluster.advance(24 * HOUR_S)
    return cluster


def play(cluster, seconds, game=GAME):
    cluster.complete(cluster.enqueue(selfplay(game)), selfplay_outcome(), seconds)


def decide_gauntlets(cluster, **evaluation):
    return FeedbackLoopController(build_settings(*GAMES, evaluation=evaluation)).decide(cluster.state, cluster.now)


def test_a_game_that_shares_its_core_learns_for_three_times_as_long_as_its_last_gauntlet_took():
    cluster = cluster_after_gauntlet(cores=2, took_s=2400)
    play(cluster, 2 * HOUR_S, game="hex8_3p")
    play(cluster, 1.5 * HOUR_S)
    (wait,) = decide_gauntlets(cluster).waits
    assert "after 30 more core-minutes of selfplay and training" in wait.message

    cluster.start_selfplay()
    cluster.advance(0.5 * HOUR_S)
    assert decide_gauntlets(cluster).commands


def predict_seconds(cluster, **training):
    model = FallbackDurationModel(cluster.state, build_settings(*GAMES, training=training))
    milestones = predict_milestones(EtaEstimator(cluster.state, cluster.now, guess=model), GAME, 0, SelfplayRate())
    return {milestone.what: milestone.in_s for milestone in milestones}


def test_the_predicted_verdict_includes_the_wait_during_which_other_games_have_the_cores():
    cluster = cluster_after_gauntlet(cores=2, took_s=2400)
    assert predict_seconds(cluster)["verdict"] == pytest.approx(3 * HOUR_S + 2400, rel=0.01)


def test_the_first_predicted_verdict_comes_closer_as_selfplay_pays_for_it():
    cluster = cluster_with_imported_champion(cores=2)
    before = predict_seconds(cluster, steps=100)["verdict"]
    cluster.count_games(2400)
    assert predict_seconds(cluster, steps=100)["verdict"] < before - 600


def test_a_run_that_waits_for_samples_is_predicted_to_draw_each_twice():
    cluster = cluster_with_imported_champion(cores=2)
    assert predict_seconds(cluster, trigger_threshold_samples=25_600) == predict_seconds(cluster, steps=200)


def test_a_gauntlet_during_which_the_machine_slept_does_not_block_tests_for_days():
    cluster = cluster_after_gauntlet(cores=2, took_s=20 * HOUR_S)
    play(cluster, 3 * HOUR_S)
    assert decide_gauntlets(cluster).commands


@pytest.mark.parametrize(("cores", "evaluation"), [(3, {}), (2, {"time_share": 1})])
def test_there_is_no_such_wait_with_a_core_per_game_or_if_every_net_is_tested(cores, evaluation):
    assert decide_gauntlets(cluster_after_gauntlet(cores, took_s=2400), **evaluation).commands


@pytest.mark.parametrize(("cores", "games", "is_tested"), [(2, 400, False), (2, 2400, True), (3, 400, True)])
def test_selfplay_pays_for_the_first_gauntlet_in_advance(cores, games, is_tested):
    cluster = cluster_with_imported_champion(cores)
    cluster.count_games(games)
    cluster.train_net(B)
    decision = decide_gauntlets(cluster)
    assert bool(decision.commands) == is_tested
    assert any("after 2,000 more selfplay games" in wait.message for wait in decision.waits) != is_tested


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


def test_small_rented_machines_are_not_kept_waiting_for_the_gauntlet_of_their_proof():
    cluster = cluster_with_imported_champion(cores=1)
    cluster.join("rented-1", cores=1, gpus=1, origin="rented")
    cluster.count_games(400)
    cluster.train_net(B)
    assert decide_gauntlets(cluster).commands


@pytest.mark.parametrize(
    ("game", "cores", "evaluation", "games_max"),
    [
        ("hexagonal_2p", 2, {}, 256),
        ("hexagonal_2p", 3, {}, None),
        ("hexagonal_2p", 2, {"games_max": 1000}, 1000),
        ("hexagonal_2p", 2, {"games": 256}, None),
        (GAME, 2, {}, None),
    ],
)
def test_a_gauntlet_on_a_large_board_does_not_keep_a_shared_core_for_hours(game, cores, evaluation, games_max):
    cluster = StateBuilder("a")
    cluster.join(cores=cores)
    cluster.force_promote(A, game=game)
    cluster.count_games(20_000, game=game)
    cluster.train_net(B, game)
    (command,) = decide_gauntlets(cluster, **evaluation).commands
    assert command.form.games_max == games_max


@pytest.mark.parametrize(
    ("game", "cores", "games"), [(GAME, 2, 200), ("hex8_3p", 2, 100), ("hex8_3p", 3, 200), ("hexagonal_3p", 2, 64)]
)
def test_ratings_with_more_than_two_players_are_shorter_on_shared_cores(game, cores, games):
    cluster = StateBuilder("a")
    cluster.join(cores=cores)
    cluster.force_promote(A, game=game)
    (command,) = RatingScheduler(build_settings(*GAMES)).decide(cluster.state, cluster.now).commands
    assert command.task.games == games
    assert command.task.quick == (cores < len(GAMES))


def test_a_match_is_owed_for_all_its_cores_until_its_learning_jobs_are_forgotten(monkeypatch):
    configured = build_settings(GAME, OTHER_GAME, evaluation={"time_share": 0.5})
    jobs = [
        make_ended_job(make_gauntlet(), took_s=100, ago_s=500, cores=2),
        make_ended_job(make_play(), ago_s=300),
        make_ended_job(make_play(), ago_s=200),
        make_ended_job(make_part(), took_s=5, ago_s=100),
    ]
    state = make_state(make_member(cores=1), *jobs)
    assert compute_learning_owed(state, configured, GAME, START).core_s == 185
    monkeypatch.setattr("managers.deciders.learning.evaluation_budget.RECENT_JOBS", 2)
    assert compute_learning_owed(state, configured, GAME, START).core_s == 5


def test_the_gauntlet_of_another_game_causes_no_pause():
    assert gauntlet_cooldown_s(make_state(make_ended_job(make_gauntlet())), OTHER_GAME, 0.5, START) == 0
