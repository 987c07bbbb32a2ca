"""A run in progress: what is not tested yet, each game's step, and the next result."""

import re

import pytest

from managers.deciders.learning.starting_net import build_bundled_promotion
from managers.rental.spending_history import SpendingHistory
from managers.report.learning.champion_strength import FinalTestWait
from managers.report.learning.next_test import measure_distance_to_test
from managers.report.learning.selfplay_turns import SelfplayTurns, measure_sample_core_s
from managers.report.node_status import StatusInputs, build_node_status
from managers.report.summary.builder import build_summary
from managers.report.summary.inputs import SummaryInputs
from managers.state.commands import Cancel
from tests.support.builders.champion_ratings import rate_champion
from tests.support.builders.cluster_state import GAME, A, B, C, StateBuilder, add_net_command, selfplay, single_node
from tests.support.builders.settings import build_settings

OTHER_GAMES = ("hex8_3p", "hex8_4p")


def improving():
    """One core, whose games have started from their bundled nets."""
    cluster = StateBuilder()
    cluster.join(cores=1)
    for game in (GAME, *OTHER_GAMES):
        cluster.do(add_net_command(C, game=game))
        cluster.do(build_bundled_promotion(cluster.learner(game), C))
    return cluster


def play(cluster, seconds, games, samples):
    job = cluster.enqueue(selfplay(GAME, cluster.learner().current))
    cluster.start_job(job)
    cluster.advance(seconds)
    cluster.count_games(games, samples)
    return job


def build_status(cluster, settings, *, running=True):
    return build_node_status(StatusInputs(cluster.state, settings, cluster.now, settings.games, running=running))


def summarize(cluster, *games, running=True, period="all"):
    settings = build_settings(GAME, *games, node={"node_id": cluster.node})
    status = build_status(cluster, settings, running=running)
    return build_summary(SummaryInputs(cluster.state, settings, status, None, SpendingHistory()), period)


def test_before_a_test_there_is_progress_and_no_verdict():
    cluster = improving()
    assert "rough guess" in summarize(cluster, *OTHER_GAMES).progress.detail
    play(cluster, 100, games=1000, samples=50_000)
    summary = summarize(cluster, *OTHER_GAMES)
    assert summary.strength.text == "No new net has been tested yet."
    assert summary.progress.text == "1,000 games played, 0 nets trained."
    assert re.fullmatch(r"First result for hex8_.p in .* min. The games take turns on 1 core.", summary.progress.detail)
    assert [(game.step_text, game.test_share) for game in summary.games] == [
        ("selfplay", pytest.approx(0.1)),
        ("waiting", 0),
        ("waiting", 0),
    ]
    assert {(game.change, game.change_text) for game in summary.games} == {("no_measured_gain", "not tested yet")}


def test_one_failed_test_is_no_verdict_on_the_other_games():
    cluster = improving()
    cluster.train_and_gate(A, "failed")
    summary = summarize(cluster, *OTHER_GAMES)
    assert summary.strength.text == "No measured gain yet, with 1 of 3 games tested."
    assert [game.change_text for game in summary.games] == ["no measured gain", "not tested yet", "not tested yet"]


def test_the_forecast_follows_samples_however_short_the_first_games_are():
    def predict_s(games):
        cluster = improving()
        play(cluster, 100, games, samples=50_000)
        result = summarize(cluster).progress.next_result
        assert result.in_s_high == pytest.approx(4 * result.in_s_low)
        return result.in_s

    assert predict_s(games=500) == pytest.approx(predict_s(games=10_000), rel=0.01)


def test_time_without_a_core_does_not_change_the_cost_of_a_sample():
    cluster = improving()
    settings = build_settings(GAME)
    job = play(cluster, 100, games=1000, samples=50_000)
    cluster.do(Cancel(job=job, reason="its turn is over"))
    cluster.advance(86_400)
    cluster.join(cores=1, session=2)
    assert measure_sample_core_s(cluster.state, settings, GAME) == pytest.approx(0.002, rel=0.05)


def test_a_game_waits_for_its_turn():
    cluster = improving()
    play(cluster, 100, games=1000, samples=50_000)
    turns = SelfplayTurns(cluster.state, build_settings(GAME, *OTHER_GAMES))
    assert turns.time_to_receive_s(GAME, 400, cluster.now) == pytest.approx(400)
    assert turns.time_to_receive_s(GAME, 600, cluster.now) >= 600 + 2 * 600
    waits_s = sorted(turns.time_to_receive_s(game, 60, cluster.now) for game in OTHER_GAMES)
    assert waits_s == pytest.approx([560, 1160], abs=5)


def test_a_young_net_needs_several_runs_before_its_test():
    cluster = single_node()
    cluster.train_net(A, samples=100_000)
    distance = measure_distance_to_test(cluster.state, build_settings(GAME), GAME)
    assert distance.runs == 7  # of 60,000 draws each, up to 500,000
    assert distance.share == pytest.approx(50 / 260, rel=0.01)


def test_a_stopped_node_names_its_untested_nets_until_they_have_a_result():
    cluster = improving()
    settings = build_settings(GAME)
    gauntlet = cluster.add_candidate(A)
    progress = summarize(cluster, *OTHER_GAMES, running=False).progress
    assert progress.detail == f"The newest net of {GAME} is untested."
    assert progress.command.endswith(" --until-tested")

    wait = FinalTestWait(build_status(cluster, settings))
    assert not wait.is_over(build_status(cluster, settings))
    cluster.finish_gauntlet(gauntlet, "failed")
    assert not summarize(cluster, running=False).progress.command
    cluster.advance(1)
    cluster.train_net(B)
    assert wait.is_over(build_status(cluster, settings)), "a later net is not waited for"


def test_a_first_champion_is_described_by_what_it_has_learned():
    cluster = single_node()
    cluster.add_champion(A)
    rate_champion(cluster, 1410)
    strength = summarize(cluster).strength
    assert strength.text == f"{GAME} has learned to beat the heuristic."
    assert strength.detail.endswith("The next goal is the bundled net, against which it wins 38 %.")
    assert summarize(cluster, *OTHER_GAMES).strength.text == strength.text, "the result stays when games are added"


def test_a_period_counts_only_its_own_work():
    cluster = improving()
    play(cluster, 100, games=1000, samples=50_000)
    assert summarize(cluster, period="1h").progress.text == "1,000 games played, 0 nets trained."
    cluster.advance(7200)
    progress = summarize(cluster, period="1h").progress
    assert progress.text == "No games were played and no nets were trained in this period."
    assert progress.detail.startswith("All time: 1,000 games played, 0 nets trained.")
    cluster.train_net(A)
    assert summarize(cluster, period="1h").progress.text == "0 games played, 1 net trained in this period."
    cluster.count_games(1234)
    assert summarize(cluster, period="1h").progress.text == "234 games played, 1 net trained in this period."


def test_a_period_that_begins_amid_counted_games_has_an_estimate():
    cluster = improving()
    play(cluster, 100, games=1000, samples=50_000)
    cluster.advance(40)
    cluster.count_games(2000)
    cluster.advance(3590)  # the hour has the last quarter of the time in which they were counted
    assert summarize(cluster, period="1h").progress.text == "About 500 games played, 0 nets trained in this period."


@pytest.mark.parametrize(("period", "text"), [("1.5h", "90 minutes"), ("12H", "12 hours"), ("24h", "24 hours")])
def test_a_period_is_any_duration(period, text):
    assert summarize(single_node(), period=period).period_text == f"Last {text}"
