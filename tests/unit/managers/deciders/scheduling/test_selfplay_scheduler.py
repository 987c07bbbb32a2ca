"""Who plays what next: shares, memory, nets."""

import math
from collections.abc import Mapping

import pytest

from managers.deciders.scheduling.selfplay_scheduler import (
    SelfplayJobTargets,
    SelfplayScheduler,
    SelfplayShareBalance,
    assign_games_to_nodes,
)
from managers.state.commands import Cancel, Enqueue, QualifyCandidate, QueueGauntlet
from managers.state.records.members import Member
from managers.state.records.tasks import AgentRating, CanaryTask, GauntletOptions, SelfplayOpponent
from ringrift_core.config.schema import Settings
from ringrift_core.players.ladder import EXPERT_ELOS
from tests.support.builders.champion_ratings import rate_champion
from tests.support.builders.cluster_state import GAME, OTHER_GAME, START, A, B, StateBuilder, gauntlet_outcome, selfplay
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import (
    RENTAL_1,
    make_ended_job,
    make_job,
    make_learner,
    make_member,
    make_rating,
    make_run,
    make_state,
)

TWELVE = tuple(f"{board}_{players}p" for board in ("hex8", "hexagonal", "square19", "square8") for players in (2, 3, 4))


@pytest.fixture
def cluster() -> StateBuilder:
    made = StateBuilder("a")
    made.join()
    return made


def scheduler_of(*games: str, **sections: Mapping[str, object]) -> SelfplayScheduler:
    return SelfplayScheduler(build_settings(*games, **sections))


def member(cores: int, gpus: int = 0) -> Member:
    return Member(node="a", session=1, cores=cores, gpus=gpus, memory_bytes=0, joined_at=0.0)


# ---- cores ----


@pytest.mark.parametrize(("cores", "gpus", "targets"), [(4, 0, (0, 4)), (4, 1, (1, 0)), (1, 2, (2, 0)), (0, 1, (0, 0))])
def test_a_machine_plays_on_each_gpu_or_else_on_each_core(cores, gpus, targets):
    assert scheduler_of().get_hybrid_job_targets(member(cores, gpus)) == SelfplayJobTargets(*targets)


@pytest.mark.parametrize(
    ("cores", "share", "kept"),
    [(0, 0.5, 0), (1, 0.5, 0), (2, 0.5, 1), (3, 0.5, 2), (4, 0.0, 0), (4, 0.3, 2), (4, 1.0, 3)],
)
def test_selfplay_keeps_its_share_of_a_node_but_never_all_of_it(cores, share, kept):
    scheduler = scheduler_of(selfplay={"minimum_share_of_cores": share})
    assert scheduler.reserved_cores(member(cores)) == kept


# ---- shares ----


@pytest.mark.parametrize("games", [1, 2, 5, 12])
def test_shares_sum_to_one_and_nobody_has_less_than_the_floor(cluster: StateBuilder, games):
    cluster.count_games(10_000, game=TWELVE[0])
    cluster.advance(1e6)
    shares = scheduler_of(*TWELVE[:games]).target_shares(cluster.state, cluster.now)
    assert math.isclose(sum(shares.values()), 1.0)
    assert min(shares.values()) >= min(0.1, 1 / games) - 1e-9


def test_a_configuration_with_stale_games_gets_more(cluster: StateBuilder):
    cluster.count_games(100)
    cluster.count_games(100, game=OTHER_GAME)
    cluster.advance(7200)
    cluster.count_games(101)
    parts = [
        scheduler_of(GAME, OTHER_GAME).score_components(cluster.state, game, cluster.now) for game in (GAME, OTHER_GAME)
    ]
    assert [part["staleness"] for part in parts] == [0.0, pytest.approx(0.3 * 2 / 6)]


@pytest.mark.parametrize("ahead_s", [60.0, 1e6, 1e9])
def test_games_that_are_dated_in_the_future_are_fresh_and_no_more_than_that(cluster: StateBuilder, ahead_s):
    """Files bear the time of the machine's clock, which somebody may have put forward for a while."""
    cluster.count_games(100, newest_at=cluster.now + ahead_s)
    scheduler = scheduler_of(GAME, OTHER_GAME)
    assert scheduler.score_components(cluster.state, GAME, cluster.now)["staleness"] == 0.0
    assert all(0.1 <= share <= 0.9 for share in scheduler.target_shares(cluster.state, cluster.now).values())


def test_a_configuration_that_lacks_games_for_its_training_gets_more(cluster: StateBuilder):
    scheduler = scheduler_of(selfplay={"bootstrap_games": 400})
    assert scheduler.score_components(cluster.state, GAME, cluster.now)["data_deficit"] == pytest.approx(0.15)
    cluster.count_games(300)
    assert scheduler.score_components(cluster.state, GAME, cluster.now)["data_deficit"] == pytest.approx(0.15 / 4)
    cluster.count_games(800)
    assert scheduler.score_components(cluster.state, GAME, cluster.now)["data_deficit"] == 0.0


def test_canaries_that_fail_lower_the_quality(cluster: StateBuilder):
    cluster.add_champion(A)
    task = CanaryTask(game=GAME, model=A, opponents=("heuristic",), number=0, games=16, seed=1)
    name = cluster.do(Enqueue(task=task, priority=90)).job or ""
    assert scheduler_of().score_components(cluster.state, GAME, cluster.now)["quality"] == pytest.approx(0.15)
    cluster.fail_job(name)
    assert scheduler_of().score_components(cluster.state, GAME, cluster.now)["quality"] == 0.0


def test_only_the_proportions_of_the_weights_count(cluster: StateBuilder):
    one, ten = (
        SelfplayScheduler(
            Settings.model_validate({
                "games": (GAME, OTHER_GAME),
                "scheduler": {"weights": {"staleness": it, "elo_velocity": it, "curriculum": it, "quality": it,
                                          "data_deficit": it}},
            })
        )
        for it in (1.0, 10.0)
    )  # fmt: skip
    cluster.count_games(500)
    assert one.target_shares(cluster.state, cluster.now) == pytest.approx(ten.target_shares(cluster.state, cluster.now))


def relative_share_after_gain(gain, cores=2, **sections):
    """The share of a game that has gained, relative to that of the eleven which have not."""
    cluster = StateBuilder("a")
    cluster.join(cores=cores)
    cluster.force_promote(A)
    rate_champion(cluster, EXPERT_ELOS[GAME] + gain)
    cluster.force_promote(B)  # not rated yet
    scheduler = scheduler_of(*TWELVE, **{"selfplay": {"bootstrap": "expert"}, **sections})
    shares = scheduler.target_shares(cluster.state, cluster.now)
    assert sum(shares.values()) == pytest.approx(1)
    return shares[GAME] / shares[OTHER_GAME]


@pytest.mark.parametrize("options", [{"cores": 12}, {"scheduler": {"minimum_share": 0.1}}, {"selfplay": {}}])
def test_gains_do_not_count_with_enough_cores_with_shares_that_are_set_or_from_scratch(options):
    assert relative_share_after_gain(600, **options) == pytest.approx(1)


# ---- the next choice ----


def test_whoever_is_furthest_behind_its_share_plays_next(cluster: StateBuilder):
    scheduler = scheduler_of(GAME, OTHER_GAME)
    first = scheduler.pick_weighted_config(cluster.state, cluster.now)
    cluster.enqueue(selfplay(first or ""))
    second = scheduler.pick_weighted_config(cluster.state, cluster.now)
    assert {first, second} == {GAME, OTHER_GAME}


def test_the_same_state_gives_the_same_choice(cluster: StateBuilder):
    scheduler = scheduler_of(*TWELVE)
    assert len({scheduler.pick_weighted_config(cluster.state, cluster.now) for _ in range(5)}) == 1


def test_who_rests_is_not_chosen(cluster: StateBuilder):
    scheduler = scheduler_of(GAME, OTHER_GAME)
    assert scheduler.pick_weighted_config(cluster.state, cluster.now, {GAME}) == OTHER_GAME
    assert scheduler.pick_weighted_config(cluster.state, cluster.now, {GAME, OTHER_GAME}) is None


@pytest.mark.parametrize(
    ("games", "minutes", "floor"),
    [(TWELVE, 10.0, 0.1), (TWELVE[:6], 60.0, 0.1), (TWELVE[:2], 30.0, 0.02), (TWELVE[:3], 1440.0, 0.1)],
)
def test_one_core_plays_every_configuration_and_none_less_than_its_floor(games, minutes, floor):
    """One job after the other, as a single core takes them."""
    settings = Settings.model_validate({
        "games": games, "selfplay": {"minutes_per_job": minutes}, "scheduler": {"minimum_share": floor},
    })  # fmt: skip
    scheduler, cluster = SelfplayScheduler(settings), StateBuilder("a")
    cluster.join(cores=1)
    turns = max(60, int(3 / floor))
    counts = dict.fromkeys(games, 0)
    for _ in range(turns):
        game = scheduler.pick_weighted_config(cluster.state, cluster.now)
        assert game is not None
        counts[game] += 1
        name = cluster.enqueue(selfplay(game))
        cluster.start_job(name)
        cluster.advance(60 * minutes)
        cluster.count_games(10 * counts[game], game=game)
        cluster.do(Cancel(job=name, reason="over"))
    least = settings.scheduler.min_share_per_game(len(games))
    assert min(counts.values()) >= 0.7 * least * turns - 1, counts


# ---- what was received ----


def test_waiting_and_running_jobs_count_ahead_of_time(cluster: StateBuilder):
    scheduler = scheduler_of(selfplay={"minutes_per_job": 10.0})
    name = cluster.enqueue(selfplay(), cores=2)
    assert scheduler.recent_core_seconds(cluster.state, cluster.now)[GAME] == 1200
    cluster.start_job(name)
    assert scheduler.recent_core_seconds(cluster.state, cluster.advance(100))[GAME] == 1200
    assert scheduler.recent_core_seconds(cluster.state, cluster.advance(800))[GAME] == 1800


def test_ended_jobs_count_as_long_as_they_ran_until_they_are_forgotten(cluster: StateBuilder):
    scheduler = scheduler_of()
    name = cluster.enqueue(selfplay())
    cluster.start_job(name)
    cluster.advance(100)
    cluster.do(Cancel(job=name, reason="over"))
    assert scheduler.recent_core_seconds(cluster.state, cluster.now)[GAME] == 100
    assert scheduler.recent_core_seconds(cluster.state, cluster.advance(1e6))[GAME] == 0


def test_a_job_that_never_ran_received_nothing(cluster: StateBuilder):
    name = cluster.enqueue(selfplay())
    cluster.do(Cancel(job=name, reason="over"))
    assert scheduler_of().recent_core_seconds(cluster.state, cluster.now)[GAME] == 0


# ---- nets ----


def test_before_there_is_a_net_bootstrap_says_who_plays(cluster: StateBuilder):
    assert scheduler_of().choose_model(cluster.state, GAME) == "heuristic"
    assert scheduler_of(selfplay={"bootstrap": "none"}).choose_model(cluster.state, GAME) == "random"
    cluster.train_net(A)
    assert scheduler_of().choose_model(cluster.state, GAME) == A


def test_the_current_net_plays_and_not_the_champion(cluster: StateBuilder):
    cluster.add_champion(A)
    cluster.add_candidate(B)
    assert scheduler_of().choose_model(cluster.state, GAME) == A
    job = cluster.gauntlet()
    cluster.do(QualifyCandidate(job=job.id, fence=cluster.start_job(job.id), games=64, wins=40))
    assert (scheduler_of().choose_model(cluster.state, GAME), cluster.learner().champion) == (B, A)


def test_the_first_games_have_their_own_search_and_no_opponents(cluster: StateBuilder):
    selfplay_form: dict[str, object] = {
        "bootstrap_sims": 8,
        "sims": 32,
        "cheap_sims": 4,
        "full_share": 0.5,
        "heuristic_share": 0.2,
    }
    task = scheduler_of(selfplay=selfplay_form).build_task(cluster.state, GAME)
    assert (task.model, task.sims, task.cheap_sims, task.full_share, task.opponents) == ("heuristic", 8, None, None, ())
    cluster.train_net(A)
    task = scheduler_of(selfplay=selfplay_form).build_task(cluster.state, GAME)
    assert (task.model, task.sims, task.cheap_sims, task.full_share) == (A, 32, 4, 0.5)
    assert task.opponents == (SelfplayOpponent(model="heuristic", share=0.2),)


def test_a_share_against_the_previous_champion_needs_one(cluster: StateBuilder):
    scheduler = scheduler_of(selfplay={"previous_share": 0.1})
    cluster.add_champion(A)
    assert scheduler.build_task(cluster.state, GAME).opponents == ()
    cluster.add_champion(B)
    assert scheduler.build_task(cluster.state, GAME).opponents == (SelfplayOpponent(model=A, share=0.1),)


# ---- the heuristic stops ----

BOOTSTRAP: dict[str, object] = {"bootstrap_games": 100}
SHORT: dict[str, object] = {"bootstrap_steps": 10, "batch_size": 128}


def test_the_heuristic_stops_when_its_games_are_played(cluster: StateBuilder):
    scheduler = scheduler_of(selfplay=BOOTSTRAP, training=SHORT)
    cluster.count_games(99)
    assert not scheduler.has_enough_bootstrap_games(cluster.state, GAME, cluster.now)
    cluster.count_games(100)
    assert scheduler.has_enough_bootstrap_games(cluster.state, GAME, cluster.now)
    cluster.train_net(A)
    assert not scheduler.has_enough_bootstrap_games(cluster.state, GAME, cluster.now)


def test_the_heuristic_plays_on_while_its_rows_do_not_allow_the_first_training(cluster: StateBuilder):
    """Or nobody would ever play again: the training waits for rows."""
    scheduler = scheduler_of(selfplay=BOOTSTRAP, training={"bootstrap_steps": 100, "batch_size": 256})
    cluster.count_games(100)  # 3000 rows allow 12,000 samples
    assert not scheduler.has_enough_bootstrap_games(cluster.state, GAME, cluster.now)
    cluster.count_games(220)
    assert scheduler.has_enough_bootstrap_games(cluster.state, GAME, cluster.now)


def test_the_heuristic_plays_on_when_its_games_are_too_old_for_the_first_training(cluster: StateBuilder):
    """A loop that stood still for days before its first net: the training waits for new games, who else plays them?"""
    scheduler = scheduler_of(selfplay=BOOTSTRAP, training=SHORT | {"max_age_hours": 48})
    cluster.count_games(100)
    assert scheduler.has_enough_bootstrap_games(cluster.state, GAME, cluster.advance(48 * 3600))
    assert not scheduler.has_enough_bootstrap_games(cluster.state, GAME, cluster.advance(1))
    cluster.count_games(101)
    assert scheduler.has_enough_bootstrap_games(cluster.state, GAME, cluster.now)


def test_without_the_heuristic_nothing_stops(cluster: StateBuilder):
    cluster.count_games(10_000_000)
    assert not scheduler_of(selfplay={"bootstrap": "none"}).has_enough_bootstrap_games(cluster.state, GAME, cluster.now)


def test_choosing_changes_nothing(cluster: StateBuilder):
    before = cluster.state.model_dump_json()
    scheduler_of(*TWELVE).pick_weighted_config(cluster.state, cluster.now)
    assert cluster.state.model_dump_json() == before


def test_a_current_net_that_is_rated_as_a_disaster_leaves_selfplay_to_the_champion(cluster: StateBuilder):
    cluster.add_champion(A)
    cluster.train_net(B)
    assert scheduler_of().choose_model(cluster.state, GAME) == B
    cluster.do(QueueGauntlet(game=GAME, candidate=B, seed=1, form=GauntletOptions()))
    ratings = tuple(AgentRating(sha256=net, sims=64, elo=elo, margin=5) for net, elo in ((A, 1300.0), (B, 1149.0)))
    cluster.complete(cluster.gauntlet().id, gauntlet_outcome("failed", ratings=ratings))
    assert scheduler_of().choose_model(cluster.state, GAME) == A


def test_a_night_in_which_the_cluster_was_off_does_not_cost_a_game_its_turns():
    cluster = StateBuilder("a")
    cluster.join(cores=1)
    scheduler = SelfplayScheduler(build_settings(GAME, OTHER_GAME))
    job = cluster.enqueue(scheduler.build_task(cluster.state, GAME))
    cluster.start_job(job)
    cluster.advance(12 * 3600)
    cluster.do(Cancel(job=job, reason="its time is up"))
    assert scheduler.recent_core_seconds(cluster.state, cluster.now)[GAME] == 40 * 60


@pytest.mark.parametrize(("received", "behind"), [((800, 200), "a"), ((950, 50), "b"), ((1, 0), "a")])
def test_the_next_game_is_the_one_furthest_behind_its_share_and_not_the_one_with_the_least(received, behind):
    assert (
        SelfplayShareBalance({"a": 0.9, "b": 0.1}, dict(zip("ab", received, strict=True))).most_underserved() == behind
    )


@pytest.mark.parametrize(("gain", "velocity"), [(-50, 0), (50, 0.5), (500, 1)])
def test_the_parts_of_a_score_are_scaled_to_their_weights(gain, velocity):
    configured = build_settings(curriculum={"weight_min": 0.5, "weight_max": 2.5})
    learner = make_learner(champions=[A, B], ladder_ratings={A: make_rating(1000), B: make_rating(1000 + gain)})
    parts = SelfplayScheduler(configured).score_components(make_state(learner), GAME, START)
    weights = configured.scheduler.weights.normalised
    assert parts["elo_velocity"] == pytest.approx(velocity * weights.elo_velocity)
    assert parts["curriculum"] == pytest.approx(weights.curriculum / 4)


def test_a_game_that_is_short_of_games_gets_the_larger_share():
    state = make_state(make_learner(rows=10**6), make_job(selfplay("hexagonal_2p"), "a"))
    balance = SelfplayScheduler(build_settings(GAME, OTHER_GAME)).share_balance(state, START)
    assert balance.shares[OTHER_GAME] > balance.shares[GAME]


@pytest.mark.parametrize(
    ("member", "unfit", "games"),
    [({}, (), (GAME,)), ({}, (RENTAL_1,), None), ({"cores": 0}, (), None), ({"draining": True}, (), None)],
)
def test_a_working_rental_gets_the_games_that_the_renter_has_not_paused(member, unfit, games):
    state = make_state(
        make_member(), make_member(RENTAL_1, **member), make_job(selfplay(), "a"), rental_paused_games=(OTHER_GAME,)
    )
    chooser = SelfplayScheduler(build_settings(GAME, OTHER_GAME))
    assert chooser.assign_games_to_rentals(state, START, unfit).get(RENTAL_1) == games
    assert chooser.pick_config_per_node(state, START, unfit) == {
        "a": OTHER_GAME,
        RENTAL_1: GAME if games else OTHER_GAME,
    }


@pytest.mark.parametrize(("failing", "chosen"), [([OTHER_GAME], GAME), ([GAME, OTHER_GAME], OTHER_GAME)])
def test_a_failing_game_is_chosen_only_if_all_are_failing(failing, chosen):
    failures = [make_ended_job(selfplay(game), status="failed") for game in failing]
    state = make_state(make_member(), make_job(selfplay(), "a"), *failures)
    assert SelfplayScheduler(build_settings(GAME, OTHER_GAME)).pick_config_per_node(state, START, ()) == {"a": chosen}


def test_only_its_own_selfplay_ties_a_machine_to_a_game():
    state = make_state(
        make_job(selfplay(OTHER_GAME), "a"),
        make_job(make_run(), "a"),
        make_job(selfplay(), "x"),
        make_job(selfplay(), "y"),
    )
    assert assign_games_to_nodes(state, ["a", "b"], {GAME: 0.5, OTHER_GAME: 0.5}) == {"a": (OTHER_GAME,), "b": (GAME,)}


def test_a_machine_that_joins_a_few_takes_games_that_are_not_being_played():
    games = ["hex8_2p", "hex8_3p", "hex8_4p", "square8_2p"]
    ended = (make_ended_job(selfplay(game), node) for game, node in zip(games, "ab", strict=False))
    state = make_state(*ended, make_job(selfplay("hex8_4p"), "a"), make_job(selfplay("square8_2p"), "b"))
    shares = dict.fromkeys(games, 0.25)
    assert assign_games_to_nodes(state, "ab", shares) == {"a": ("hex8_4p", "hex8_2p"), "b": ("square8_2p", "hex8_3p")}
    assert assign_games_to_nodes(state, "abc", shares) == {
        "a": ("hex8_4p",),
        "b": ("square8_2p", "hex8_3p"),
        "c": ("hex8_2p",),
    }


def test_the_heuristic_plays_all_its_games_with_the_first_search():
    chooser = SelfplayScheduler(build_settings(selfplay={"bootstrap_games": 5000, "search_version": 2}))
    state = make_state(make_learner(rows=50 * 4999))
    assert not chooser.has_enough_bootstrap_games(state, GAME, START)
    assert chooser.build_task(state, GAME).search_version == 1
