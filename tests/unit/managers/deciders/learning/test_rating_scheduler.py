"""Which champions are rated, when and against whom, and what a rating changes in the state."""

import numpy as np
import pytest

from managers.deciders.learning.evaluation_budget import gauntlet_cooldown_s
from managers.deciders.learning.feedback_loop_controller import FeedbackLoopController
from managers.deciders.learning.rating_scheduler import RatingScheduler, choose_links
from managers.deciders.signal_computer import UnifiedSignalComputer
from managers.state.commands import QueueGauntlet
from managers.state.records.learners import Learner, add_ladder_rating
from managers.state.records.rating_lookups import elo_at_promotion
from managers.state.records.tasks import AblationResult, required_nets
from ringrift_core.evaluation.ratings.estimates import EloEstimate
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.players.ladder import REFERENCE, ladder_rungs
from ringrift_core.players.names import expert_net_path
from tests.support.builders.cluster_state import (
    GAME,
    GATE,
    NETS,
    OTHER_GAME,
    START,
    A,
    B,
    StateBuilder,
    digest,
    gauntlet_outcome,
    rating_outcome,
)
from tests.support.builders.settings import build_settings
from tests.unit.evaluation.ratings.test_performance import simulate_rating
from tests.unit.managers.deciders.snapshots import make_learner, make_rating, make_state

TOP_ELO = ladder_rungs(GAME)[-1].elo
ABLATION = AblationResult(opponent="no_net", games=50, wins=50, share=1, low=0.9, high=1, outcome="passed")


def queue(cluster, **settings):
    scheduler = RatingScheduler(build_settings(**settings))
    return cluster.apply_decision(scheduler.decide(cluster.state, cluster.now))


def rate(cluster, elo, took_s=0, **more):
    (job,) = queue(cluster)
    cluster.complete(job.id, rating_outcome(elo, **more), took_s)
    return job.task


@pytest.mark.parametrize("game", [GAME, OTHER_GAME])
def test_a_champion_is_rated_once_even_if_its_game_is_not_trained(game):
    cluster = StateBuilder()
    cluster.force_promote(A, game=game)
    (job,) = queue(cluster)
    assert queue(cluster) == []
    cluster.complete(job.id, rating_outcome(1900))
    assert queue(cluster) == []
    assert cluster.learner(game).rating(A).elo == 1900
    assert cluster.machine.load(cluster.machine.dump(cluster.state)) == cluster.state


def test_a_champion_is_compared_with_the_first_net_the_start_of_the_rental_and_the_latest_gain():
    cluster = StateBuilder()
    tasks = []
    for net, wins in zip(NETS, (100, 104, 160, 160), strict=False):
        if wins == 160:
            cluster.invite(f"guest.1000000{len(tasks)}")  # only the first machine begins a rental
        cluster.advance(60)
        cluster.force_promote(net)
        tasks.append(rate(cluster, 2000, wins=wins))
        cluster.advance(60)
    assert [baseline.sha256 for baseline in tasks[-1].baselines] == [None, NETS[1], NETS[2]]
    assert required_nets(tasks[-1]) == (NETS[3], NETS[1], NETS[2])


@pytest.mark.parametrize(("evaluation", "lengths"), [({}, (800, 2000)), ({"rating_games": 10}, (10, 20))])
def test_written_settings_limit_the_matches_after_a_gain(evaluation, lengths):
    cluster = StateBuilder()
    cluster.force_promote(A)
    (job,) = queue(cluster, evaluation=evaluation)
    assert (job.task.long_match_games, job.task.stranger_games) == lengths


def test_a_paused_game_is_not_rated():
    cluster = StateBuilder()
    cluster.force_promote(A)
    assert queue(cluster, paused_games=(GAME,)) == []


@pytest.mark.parametrize("key", CONFIG_KEYS, ids=str)
def test_a_new_bundled_net_causes_a_new_rating(key):
    cluster = StateBuilder()
    cluster.force_promote(A, game=str(key))
    rate(cluster, 1900, bundled="expert-v3")
    if expert_net_path(key) != expert_net_path(key, "expert-v3"):
        assert rate(cluster, 1900, bundled="expert-v4").bundled == "expert-v4"
    assert queue(cluster) == []


def test_an_upgrade_rates_the_champion_again_and_the_new_scale_is_neither_loss_nor_gain():
    cluster = StateBuilder()
    cluster.add_champion(A, elo=2300)
    cluster.add_champion(B, elo=2600)
    assert cluster.learner().elo_scale == "old"
    assert rate(cluster, 1700).no_net_baseline
    learner = cluster.learner()
    assert (learner.elo_scale, learner.rating(B).elo, learner.old_scale_rating(B).elo) == ("ladder", 1700, 2600)
    assert (elo_at_promotion(learner, A), elo_at_promotion(learner, B)) == (None, 1700)
    assert not learner.is_elo_comparable(2, "old")
    signals = UnifiedSignalComputer(build_settings()).compute_signals(cluster.state, GAME, cluster.now)
    assert (signals.regression, signals.elo_per_h) == (False, 0)


def test_the_ablations_are_played_unless_the_gate_has_shown_them():
    cluster = StateBuilder()
    cluster.complete(cluster.add_candidate(A), gauntlet_outcome().model_copy(update={"ablations": (ABLATION,)}))
    cluster.promote(A)
    assert not rate(cluster, 1700).no_net_baseline
    cluster.add_champion(B)
    assert not rate(cluster, 1800).no_net_baseline
    cluster.force_promote(digest(1))
    assert rate(cluster, 1400, fails_no_net_baseline=True).no_net_baseline
    cluster.add_champion(digest(2))
    assert rate(cluster, 1450).no_net_baseline


@pytest.mark.parametrize(("share", "player"), [(0.1, A), (0.45, B)])
def test_a_net_that_loses_badly_to_the_champion_leaves_selfplay_without_a_rating(share, player):
    cluster = StateBuilder()
    cluster.add_champion(A)
    cluster.train_net(B)
    job = cluster.do(QueueGauntlet(game=GAME, candidate=B, seed=1, form=GATE)).job
    cluster.complete(job, gauntlet_outcome("failed").model_copy(update={"champion_share": share}))
    assert cluster.learner().player == player


def test_a_gauntlet_and_its_rating_take_their_share_of_the_time_together():
    cluster = StateBuilder()
    cluster.finish_gauntlet(cluster.add_candidate(A), took_s=100)
    cluster.promote(A)
    rate(cluster, 1700, took_s=50)
    assert gauntlet_cooldown_s(cluster.state, GAME, 0.25, cluster.now) == 450


def test_no_gauntlet_begins_during_a_rating():
    cluster = StateBuilder()
    cluster.force_promote(A)
    cluster.train_net(B, samples=10**6)
    feedback = FeedbackLoopController(build_settings())
    (job,) = queue(cluster)
    assert feedback.decide(cluster.state, cluster.now).commands
    cluster.start_job(job.id)
    assert not feedback.decide(cluster.state, cluster.now).commands


def test_ratings_of_untested_champions_keep_to_the_time_share():
    cluster = StateBuilder()
    cluster.force_promote(A)
    rate(cluster, 1700, took_s=50)
    cluster.force_promote(B)
    cluster.advance(283)  # 50 s are 15 % of 333 s
    assert queue(cluster) == []
    cluster.advance(1)
    assert len(queue(cluster)) == 1


def test_a_rating_that_has_failed_is_repeated_without_links():
    cluster = StateBuilder()
    cluster.force_promote(A)
    rate(cluster, TOP_ELO + 250)
    cluster.force_promote(B)
    (job,) = queue(cluster)
    assert [link.sha256 for link in job.task.links] == [A]
    cluster.fail_job(job.id)
    assert queue(cluster) == []
    cluster.advance(60)
    assert rate(cluster, TOP_ELO + 300).links == ()


def rate_series(elos, rng):
    """Rate champions of these true strengths in turn; the rating of the last."""
    rungs = {rung.name: EloEstimate(elo=rung.elo, margin=0) for rung in ladder_rungs(GAME)}
    true_elos = {digest(number): elo for number, elo in enumerate(elos)}
    learner = Learner(game=GAME)
    for net, elo in true_elos.items():
        links = {link.sha256: link for link in choose_links(learner)}
        estimate, _ = simulate_rating(elo, rng, rungs | links, true_elos, first=REFERENCE)
        learner = add_ladder_rating(learner, net, rating_outcome(**estimate.model_dump()), None, 0)
    return estimate


@pytest.mark.parametrize(
    "gains", [range(0, 1001, 25), range(0, 1001, 100), [100] * 40], ids=["small steps", "large steps", "no gain"]
)
def test_ratings_above_the_ladder_do_not_drift(gains):
    rng = np.random.default_rng(1)
    elos = [TOP_ELO + gain for gain in gains]
    ratings = [rate_series(elos, rng) for _ in range(100)]
    errors = np.array([estimate.elo - elos[-1] for estimate in ratings])
    assert abs(errors.mean()) < 25
    assert np.mean(abs(errors) <= [estimate.margin for estimate in ratings]) >= 0.9
    assert sum(estimate.bound is not None for estimate in ratings) <= 10


@pytest.mark.parametrize(("how", "only_nets", "count"), [("gate", [A], 1), ("gate", [B], 0), ("manual", [A], 0)])
def test_a_restricted_pass_rates_only_the_named_nets_that_passed_the_gate(how, only_nets, count):
    state = make_state(make_learner(champions=[A], how=how))
    decision = RatingScheduler(build_settings(evaluation={"games": 20, "games_max": 100})).decide(
        state, START, only_nets
    )
    assert [command.task.games for command in decision.commands] == [100] * count


@pytest.mark.parametrize(
    ("gains", "excluded", "links"),
    [
        ([50, 90, 60], {}, []),
        ([110, 90, 120], {}, [90]),
        ([160, 200, 320], {}, [160, 320]),
        ([160], {"champions": [A]}, []),
        ([160], {"blocked": {A: "rolled back"}}, []),
    ],
)
def test_a_link_follows_a_net_that_reached_the_next_step_or_is_far_ahead_itself(gains, excluded, links):
    top = ladder_rungs(GAME)[-1].elo
    learner = make_learner(
        ladder_ratings={net: make_rating(top + gain) for net, gain in zip(NETS, gains, strict=False)},
        **excluded,
    )
    assert [link.elo - top for link in choose_links(learner)] == links
