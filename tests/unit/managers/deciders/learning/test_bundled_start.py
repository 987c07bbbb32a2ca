"""With the profile improve, a game continues from its bundled net, which costs no games and is not a gain."""

import pytest
from pydantic import ValidationError

from managers.deciders.learning.feedback_loop_controller import FeedbackLoopController
from managers.deciders.learning.measured_gains import find_gains
from managers.deciders.learning.rating_scheduler import RatingScheduler
from managers.deciders.learning.shadow_tournament import ShadowTournament
from managers.deciders.learning.starting_net import build_bundled_promotion, needs_bundled_net
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.deciders.scheduling.training_coordinator import TrainingCoordinator
from managers.events.transition_events import derive_events
from managers.report.diagnostics.advice import build_advice
from managers.state.records.jobs import JobStatus
from ringrift_core.config.loading import load_settings
from ringrift_core.evaluation.ratings.estimates import BundledNetResult
from ringrift_core.players.ladder import EXPERT_ELOS
from tests.support.builders.champion_ratings import build_status, bundled_result, rate_champion
from tests.support.builders.cluster_state import (
    GAME,
    A,
    B,
    add_net_command,
    digest,
    rating_outcome,
    single_node,
)

BUNDLED = digest(77)


def improve(overrides=None):
    return load_settings(profile="improve", overrides={"games": GAME, **(overrides or {})}, environment={}).settings


def adopt_bundled_net(cluster):
    """Return the events of the promotion."""
    cluster.do(add_net_command(BUNDLED))
    before = cluster.state
    result = cluster.do(build_bundled_promotion(cluster.learner(), BUNDLED))
    return derive_events(before, cluster.state, result)


def with_champion(wins=30):
    cluster = single_node()
    cluster.add_champion(A)
    rate_champion(cluster, vs_bundled=bundled_result(wins))
    return cluster


def due_run(cluster, overrides=None):
    commands = TrainingCoordinator(improve(overrides)).decide(cluster.state, cluster.now).commands
    return commands[0].task if commands else None


def test_selfplay_waits_for_the_bundled_net_and_then_uses_it():
    cluster = single_node()
    scheduler = SelfplayScheduler(improve())
    assert list(scheduler.pause_conditions(cluster.state, cluster.now))
    assert needs_bundled_net(cluster.state, GAME, improve())
    assert [event.type.value for event in adopt_bundled_net(cluster)] == ["CURRENT_NET_CHANGED"]
    assert not list(scheduler.pause_conditions(cluster.state, cluster.now))
    assert not needs_bundled_net(cluster.state, GAME, improve())
    assert scheduler.build_task(cluster.state, GAME).model == BUNDLED


@pytest.mark.parametrize("build_cluster", [single_node, with_champion])
def test_the_bundled_net_plays_no_games_and_is_not_a_gain(build_cluster):
    cluster = build_cluster()
    promotions = build_status(cluster).games[0].champions
    events = adopt_bundled_net(cluster)
    for decider in (RatingScheduler, ShadowTournament, FeedbackLoopController):
        assert not decider(improve()).decide(cluster.state, cluster.now + 9999).commands
    assert not any(getattr(event, "elo_delta", None) for event in events)
    assert not find_gains(cluster.learner())

    status = build_status(cluster)
    (game,) = status.games
    assert (game.champion.elo, game.champions, game.elo_per_h) == (EXPERT_ELOS[GAME], promotions, 0)
    headline = build_advice(status).headline
    assert headline.level == "quiet"
    assert "is the bundled net" in headline.text

    cluster.add_champion(B)
    rate_champion(cluster, EXPERT_ELOS[GAME] + 150, vs_bundled=bundled_result(70))
    assert [gain.sha256 for gain in find_gains(cluster.learner())] == [B]


@pytest.mark.parametrize(
    ("wins", "overrides", "is_replaced"),
    [
        (30, {}, True),
        (48, {}, False),
        (30, {"promotion.auto_promote": False}, False),
        (30, {"selfplay.bootstrap": "heuristic"}, False),
    ],
)
def test_only_a_measurably_weaker_champion_is_replaced(wins, overrides, is_replaced):
    assert needs_bundled_net(with_champion(wins).state, GAME, improve(overrides)) is is_replaced


@pytest.mark.parametrize("has_passed_gate", [True, False])
def test_one_rating_does_not_outweigh_the_gauntlets_that_lead_from_the_bundled_net(has_passed_gate):
    cluster = single_node()
    adopt_bundled_net(cluster)
    if has_passed_gate:
        cluster.add_champion(A)
    else:
        cluster.force_promote(A)
    rate_champion(cluster, vs_bundled=rating_outcome(2000, wins=20).vs_bundled)
    assert needs_bundled_net(cluster.state, GAME, improve()) is not has_passed_gate


def test_a_newer_bundled_net_replaces_the_earlier_one_when_it_beats_it():
    game = "hex8_4p"
    cluster = single_node()
    cluster.do(add_net_command(BUNDLED, game=game))
    cluster.do(build_bundled_promotion(cluster.learner(game), BUNDLED, "expert-v3"))
    settings = improve({"games": game})
    assert not needs_bundled_net(cluster.state, game, settings)

    (job,) = cluster.apply_decision(RatingScheduler(settings).decide(cluster.state, cluster.now))
    cluster.complete(job.id, rating_outcome(1850, wins=20, bundled=job.task.bundled))
    assert needs_bundled_net(cluster.state, game, settings)


def test_neither_the_run_nor_the_samples_of_a_replaced_champion_are_used():
    cluster = with_champion()
    cluster.count_games(9000, rows=400_000)
    old_run = cluster.enqueue_training()
    adopt_bundled_net(cluster)
    assert cluster.job(old_run).status is JobStatus.CANCELLED

    cluster.advance(3600)
    cluster.count_games(13_900, rows=645_000)
    assert due_run(cluster) is None
    cluster.count_games(14_000, rows=650_000)
    run = due_run(cluster)
    assert (run.parent, run.window) == (BUNDLED, 250_000)


def test_the_first_run_waits_for_many_samples_and_draws_them_three_times():
    cluster = single_node()
    adopt_bundled_net(cluster)
    cluster.count_games(4999, rows=249_950)
    assert due_run(cluster) is None
    cluster.count_games(5000, rows=250_000)
    run = due_run(cluster)
    assert (run.parent, run.size, run.steps, run.batch, run.learning_rate) == (BUNDLED, None, 2930, 256, 0.001)


def test_a_first_run_on_few_samples_has_a_low_rate():
    cluster = single_node()
    adopt_bundled_net(cluster)
    cluster.count_games(600, rows=30_000)
    assert due_run(cluster, {"training.trigger_threshold_games": 601}) is None
    assert due_run(cluster, {"training.trigger_threshold_games": 600}).learning_rate == pytest.approx(0.00012)


def test_only_a_start_from_scratch_mentions_the_profile():
    (hint,) = build_advice(build_status(single_node())).hints
    assert "--profile improve" in hint
    assert not build_advice(build_status(single_node(), settings=improve())).hints
    assert not build_advice(build_status(with_champion())).hints


def test_a_rating_job_cannot_claim_that_its_net_is_the_bundled_one():
    with pytest.raises(ValidationError, match="needs games"):
        rating_outcome(2000, vs_bundled=BundledNetResult.for_bundled_net("expert-v2", 2))
