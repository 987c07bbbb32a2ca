"""When a candidate is trained, and what people read where none is."""

import pytest

from managers.deciders.learning.feedback_loop_controller import gauntlet_options
from managers.deciders.learning.game_samples import SAMPLES_PER_GAME
from managers.deciders.scheduling.training_coordinator import TrainingCoordinator
from managers.state.commands import AddNet, Enqueue, Promote
from managers.state.records.learners import NetStatus, SelfplayCount
from managers.state.records.tasks import GauntletOptions, TrainingOutcome, TrainingTask
from ringrift_core.errors import RulesError
from tests.support.builders.cluster_state import GAME, OTHER_GAME, START, A, B, StateBuilder, training, training_outcome
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import make_learner, make_member, make_net, make_state

QUICK = {"trigger_threshold_games": 100, "bootstrap_steps": 20, "steps": 10, "batch_size": 128}
FIRST = {"bootstrap_games": 200}


@pytest.fixture
def cluster() -> StateBuilder:
    made = StateBuilder("a")
    made.join()
    return made


def coordinator(*games: str, selfplay: dict[str, object] | None = None, **changes: object) -> TrainingCoordinator:
    return TrainingCoordinator(build_settings(*games, training=QUICK | changes, selfplay=FIRST | (selfplay or {})))


def why(cluster: StateBuilder, decider: TrainingCoordinator, game: str = GAME) -> str:
    """The reason for no training."""
    decision = decider.decide(cluster.state, cluster.now)
    found = [wait for wait in decision.waits if wait.game == game]
    assert [wait.subject for wait in found] == ["training"]
    return found[0].message


def runs(cluster: StateBuilder, decider: TrainingCoordinator) -> list[tuple[Enqueue, TrainingTask]]:
    bodies = decider.decide(cluster.state, cluster.now).commands
    return [(it, it.task) for it in bodies if isinstance(it, Enqueue) and isinstance(it.task, TrainingTask)]


def run_of(cluster: StateBuilder, decider: TrainingCoordinator) -> tuple[Enqueue, TrainingTask]:
    """The only run that is queued."""
    (found,) = runs(cluster, decider)
    return found


def asked(cluster: StateBuilder, decider: TrainingCoordinator) -> list[str]:
    return [task.game for _, task in runs(cluster, decider)]


def test_a_gauntlet_is_tried_as_often_as_any_job(cluster: StateBuilder):
    for attempts in (1, 5):
        form = gauntlet_options(build_settings(jobs={"attempts_max": attempts}))
        cluster.train_net(A if attempts == 1 else B, gate=form)
        assert cluster.gauntlet().attempts_max == attempts
        cluster.finish_gauntlet(cluster.gauntlet().id, "failed")


def test_a_run_has_no_more_steps_than_its_task_allows_however_many_rows_members_count(cluster: StateBuilder):
    counts = {str(number): SelfplayCount(games=1000, rows=10**13) for number in range(1000)}
    learners = {GAME: cluster.learner(GAME).model_copy(update={"data": counts})}
    state = cluster.state.model_copy(update={"learners": learners})
    assert coordinator(bootstrap_steps=0).training_task(state, GAME).steps == (1 << 31) - 1


# ---- the first run ----


def test_the_first_run_waits_for_the_games_of_the_heuristic(cluster: StateBuilder):
    cluster.count_games(199)
    assert why(cluster, coordinator()) == "199 of 200 new games"
    cluster.count_games(200)
    body, task = run_of(cluster, coordinator())
    assert (task.parent, task.size, task.steps) == (None, "nano", 20)
    assert (task.rows_made, task.games_made) == (6000, 200)
    assert (body.priority, body.attempts_max) == (70, 3)


def test_the_first_run_gets_the_cores_that_rest_until_there_is_a_net(cluster: StateBuilder):
    cluster.join("b", cores=6)
    cluster.count_games(200)
    assert run_of(cluster, coordinator())[0].cores == 6
    assert run_of(cluster, coordinator(threads=3))[0].cores == 3
    cluster.start_job(cluster.enqueue(training(OTHER_GAME), cores=3), "b")
    assert run_of(cluster, coordinator(max_concurrent_jobs=2))[0].cores == 4
    cluster.join("c", cores=1000)
    assert run_of(cluster, coordinator(max_concurrent_jobs=2))[0].cores == 256


def test_a_run_beside_selfplay_gets_one_core(cluster: StateBuilder):
    cluster.count_games(200)
    assert run_of(cluster, coordinator(GAME, OTHER_GAME))[0].cores == 1  # the other game is played
    assert run_of(cluster, coordinator(selfplay={"bootstrap": "none"}))[0].cores == 1
    cluster.train_net(A)
    cluster.count_games(400)
    assert run_of(cluster, coordinator())[0].cores == 1


def test_without_the_heuristic_the_first_run_waits_for_as_many_games_as_any(cluster: StateBuilder):
    cluster.count_games(99)
    assert why(cluster, coordinator(selfplay={"bootstrap": "none"})) == "99 of 100 new games"


@pytest.mark.parametrize("bootstrap_games", [0, 1])
def test_no_run_begins_without_a_game(cluster: StateBuilder, bootstrap_games):
    decider = coordinator(selfplay={"bootstrap_games": bootstrap_games})
    assert why(cluster, decider) == "0 of 1 new games"


def test_a_net_that_a_person_brought_does_not_change_how_many_games_the_first_run_needs(cluster: StateBuilder):
    """The heuristic stops at its games; a run that waited for more would wait for ever."""
    cluster.do(AddNet(game=GAME, sha256=A, size_bytes=1, version=1, parent=None))
    assert cluster.learner().current is None
    decider = coordinator(selfplay={"bootstrap_games": 60})
    assert decider.wait_reason(cluster.state, GAME, cluster.now).message == "0 of 60 new games"
    cluster.count_games(60)
    assert asked(cluster, decider) == [GAME]


# ---- later runs ----


def test_a_later_run_goes_on_from_the_current_net_and_counts_new_games_only(cluster: StateBuilder):
    cluster.train_net(A)  # of 100 games
    cluster.count_games(199)
    assert why(cluster, coordinator()) == "99 of 100 new games"
    cluster.count_games(200)
    _, task = run_of(cluster, coordinator())
    assert (task.parent, task.size, task.steps) == (A, None, 10)


def test_rows_that_were_passed_over_often_enough_are_waited_for(cluster: StateBuilder):
    cluster.train_net(A, samples=23_000)
    cluster.count_games(200)  # 6000 rows allow 24,000 samples
    assert why(cluster, coordinator()).startswith(
        "6000 rows allow 7 more steps at batch size 128: this net and its ancestors have already seen 23000 samples"
    )
    cluster.count_games(220)
    assert asked(cluster, coordinator()) == [GAME]


def test_a_cluster_learns_at_once_from_its_games_with_a_net_that_was_trained_elsewhere(cluster: StateBuilder):
    cluster.do(AddNet(game=GAME, sha256=A, size_bytes=1, version=9, parent=None, samples_total=10**7))
    cluster.do(Promote(game=GAME, candidate=A, expected=None, how="manual", reason="a net to begin with"))
    cluster.count_games(100)
    assert run_of(cluster, coordinator())[1].parent == A


@pytest.mark.parametrize(("hours", "waits"), [(48.0, True), (0.0, False)])
def test_no_run_is_queued_while_the_games_are_too_old(cluster: StateBuilder, hours, waits):
    cluster.count_games(200)
    cluster.advance(49 * 3600)
    decider = coordinator(max_age_hours=hours)
    if waits:
        assert why(cluster, decider).startswith("the newest games are 49 hours old")
    else:
        assert asked(cluster, decider) == [GAME]


def test_a_queued_run_has_no_age_limit(cluster: StateBuilder):
    cluster.count_games(200)
    assert run_of(cluster, coordinator(max_age_hours=48))[1].max_age_hours == 0


def test_a_run_as_long_as_the_rows_allow_stays_within_the_passes(cluster: StateBuilder):
    cluster.count_games(200)
    _, task = run_of(cluster, coordinator(bootstrap_steps=0, passes=1))
    assert 0 < task.steps * task.batch <= 6000


def test_runs_keep_their_distance_where_one_is_wished(cluster: StateBuilder):
    cluster.train_net(A)
    cluster.count_games(300)
    cluster.advance(100)
    assert why(cluster, coordinator(min_interval_seconds=300)) == "the next run can start in 200 s"
    cluster.advance(200)
    assert asked(cluster, coordinator(min_interval_seconds=300)) == [GAME]


def test_every_run_has_a_seed_of_its_own_and_the_same_state_gives_the_same_run(cluster: StateBuilder):
    cluster.count_games(300)
    first = coordinator().training_task(cluster.state, GAME)
    assert first == coordinator().training_task(cluster.state, GAME)
    cluster.train_net(A)
    assert coordinator().training_task(cluster.state, GAME).seed != first.seed


# ---- what else stands in the way ----


def test_one_run_of_a_configuration_at_a_time(cluster: StateBuilder):
    cluster.count_games(300)
    job = cluster.enqueue(training())
    assert why(cluster, coordinator()) == f"{job} is queued"
    cluster.start_job(job)
    assert why(cluster, coordinator()) == "a training run is in progress"


def test_the_gpus_of_a_dead_member_do_not_allow_more_runs(cluster: StateBuilder):
    cluster.join("alive", gpus=1)
    cluster.join("dead", gpus=8)
    cluster.count_games(300)
    cluster.enqueue(training(OTHER_GAME))
    decider = coordinator(GAME, OTHER_GAME)
    assert asked(cluster, decider) == [GAME]
    assert not decider.decide(cluster.state, cluster.now, silent={"dead"}).commands


def test_runs_of_other_configurations_count_up_to_the_limit(cluster: StateBuilder):
    cluster.count_games(300)
    cluster.enqueue(training(OTHER_GAME))
    assert why(cluster, coordinator(GAME, OTHER_GAME)) == "another game is being trained"
    assert asked(cluster, coordinator(GAME, OTHER_GAME, max_concurrent_jobs=2)) == [GAME]


def test_a_game_that_lacks_games_does_not_blame_the_run_of_another(cluster: StateBuilder):
    cluster.count_games(10)
    cluster.enqueue(training(OTHER_GAME))
    assert why(cluster, coordinator(GAME, OTHER_GAME)).endswith("new games")


def test_two_configurations_that_are_ready_at_once_do_not_pass_the_limit_together(cluster: StateBuilder):
    cluster.count_games(300)
    cluster.count_games(300, game=OTHER_GAME)
    assert asked(cluster, coordinator(GAME, OTHER_GAME)) == [GAME]
    assert why(cluster, coordinator(GAME, OTHER_GAME), OTHER_GAME) == "another game is being trained"
    assert asked(cluster, coordinator(GAME, OTHER_GAME, max_concurrent_jobs=2)) == [GAME, OTHER_GAME]


def test_of_several_that_are_ready_the_one_that_was_trained_longest_ago_begins(cluster: StateBuilder):
    cluster.train_net(A)
    cluster.count_games(300)
    cluster.count_games(300, game=OTHER_GAME)
    assert asked(cluster, coordinator(GAME, OTHER_GAME)) == [OTHER_GAME]
    cluster.advance(10)
    cluster.train_net(B, OTHER_GAME)
    cluster.count_games(600, game=OTHER_GAME)
    assert asked(cluster, coordinator(GAME, OTHER_GAME)) == [GAME]


def test_where_each_net_has_a_gauntlet_the_last_one_is_waited_for(cluster: StateBuilder):
    each = TrainingCoordinator(build_settings(training=QUICK, selfplay=FIRST, evaluation={"time_share": 1}))
    cluster.add_candidate(A)
    cluster.count_games(300)
    assert why(cluster, each) == "the latest candidate is being tested"
    cluster.fail_job(cluster.gauntlet().id)
    assert cluster.learner().nets[A].status is NetStatus.UNJUDGED
    assert run_of(cluster, each)[1].gate is not None


def test_training_does_not_wait_for_gauntlets_that_take_a_part_of_the_time(cluster: StateBuilder):
    cluster.add_candidate(A)
    cluster.count_games(300)
    assert run_of(cluster, coordinator())[1].gate is None


def test_a_failed_run_is_followed_by_a_pause_that_says_why(cluster: StateBuilder):
    cluster.count_games(300)
    cluster.fail_job(cluster.enqueue(training()), "no disk")
    assert why(cluster, coordinator()) == "failed (no disk); next attempt in 60 s"
    cluster.advance(60)
    assert asked(cluster, coordinator()) == [GAME]


# ---- the form of a run ----


def test_without_a_gauntlet_a_run_has_no_gate(cluster: StateBuilder):
    settings = build_settings(promotion={"skip_gauntlet": True})
    cluster.count_games(300_000)
    assert TrainingCoordinator(settings).training_task(cluster.state, GAME).gate is None
    rates = {"random_win_rate": 0.9, "heuristic_win_rate": 0.7, "vs_previous_win_rate": 0.52}
    evaluation = {"games": 80, "games_max": 200, "anchors_max": 1, "time_share": 1}
    settings = build_settings(promotion=rates, evaluation=evaluation)
    gate = TrainingCoordinator(settings).training_task(cluster.state, GAME).gate
    assert gate == GauntletOptions(
        games=80, games_max=200, random=0.9, heuristic=0.7, champion=0.52, anchors_max=1, priority=80
    )


def test_without_gauntlets_every_run_goes_on_from_the_newest_net(cluster: StateBuilder):
    """No first games qualify anybody then, and without this the first net would play and be trained from for ever."""
    cluster.train_net(A)
    cluster.do(Promote(game=GAME, candidate=A, expected=None, how="manual", reason="promotion.skip_gauntlet is set"))
    cluster.train_net(B)
    cluster.count_games(300)
    assert coordinator().training_task(cluster.state, GAME).parent == B


def test_a_run_asks_for_the_cores_that_it_may_use(cluster: StateBuilder):
    cluster.count_games(300)
    assert coordinator(threads=3).dispatch_training_job(cluster.state, GAME).cores == 3


def test_a_run_that_the_rows_do_not_allow_cannot_be_ordered_either(cluster: StateBuilder):
    with pytest.raises(RulesError, match="0 rows allow 0 more steps"):
        coordinator().dispatch_training_job(cluster.state, GAME)


def test_the_time_of_the_state_is_no_obstacle(cluster: StateBuilder):
    cluster.count_games(300)
    assert coordinator().wait_reason(cluster.state, GAME, START - 1000) is None


def test_learning_goes_on_where_a_person_allows_each_row_only_once(cluster: StateBuilder):
    """Steps that are left to the loop stay below what the rows allow, or it would wait for more rows for ever."""
    cluster.count_games(1000, 1_000_000)
    task = training().model_copy(update={"rows_made": 1_000_000, "games_made": 1000})
    made = TrainingOutcome(
        candidate=A, size_bytes=1, version=1, steps=10, samples_total=1_000_000, rows=1000, evaluations=0
    )
    cluster.complete(cluster.enqueue(task), made)
    cluster.count_games(2000, 2_000_000)
    cluster.advance(3600)
    assert run_of(cluster, coordinator(passes=1, steps="auto"))[1].steps > 0


@pytest.mark.parametrize(
    ("samples", "rows", "rate"), [(10**7, 25_000, 1e-4), (10**7, 300_000, 1e-3), (0, 25_000, 1e-3)]
)
def test_a_net_trained_elsewhere_learns_slowly_until_the_window_fills(cluster: StateBuilder, samples, rows, rate):
    cluster.do(AddNet(game=GAME, sha256=A, size_bytes=1, version=9, parent=None, samples_total=samples))
    cluster.do(Promote(game=GAME, candidate=A, expected=None, how="manual", reason="a net to begin with"))
    cluster.count_games(100, rows)
    first = coordinator().training_task(cluster.state, GAME)
    cluster.complete(cluster.enqueue(first), training_outcome(B, 10, 1000), 1.0)
    second = coordinator().training_task(cluster.state, GAME)
    assert second.parent == B
    assert first.learning_rate == second.learning_rate == pytest.approx(rate)


@pytest.mark.parametrize(
    ("nets", "steps", "gpus", "device"),
    [([make_net()], "auto", 1, "gpu"), ([make_net()], 50, 1, None), ([], "auto", 0, "cpu")],
)
def test_a_run_names_a_device_if_its_length_assumes_one(nets, steps, gpus, device):
    state = make_state(make_member(gpus=gpus), make_learner(*nets, rows=10**6))
    assert TrainingCoordinator(build_settings(training={"steps": steps})).training_task(state, GAME).sized_for == device


@pytest.mark.parametrize("steps", ["auto", 900])
def test_a_run_does_not_reach_back_to_outdated_samples(steps):
    state = make_state(make_learner(make_net(), rows=302_400, outdated_rows=200_000))
    assert TrainingCoordinator(build_settings(training={"steps": steps})).training_task(state, GAME).window == 102_400


def test_a_first_run_has_the_requested_size_and_does_not_count_on_lost_samples():
    planner = TrainingCoordinator(build_settings(training={"bootstrap_steps": 0}))
    intact = planner.training_task(make_state(make_learner(rows=50_000)), GAME)
    damaged = planner.training_task(make_state(make_learner(rows=80_000, lost_rows=30_000)), GAME, "micro")
    assert (damaged.steps, damaged.size) == (intact.steps, "micro")


def test_skipped_gauntlets_are_not_queued_with_their_runs():
    planner = TrainingCoordinator(build_settings(evaluation={"time_share": 1.0}, promotion={"skip_gauntlet": True}))
    assert planner.training_task(make_state(make_learner(rows=10**6)), GAME).gate is None


def test_a_threshold_in_samples_assumes_typical_games_until_there_are_any():
    planner = TrainingCoordinator(build_settings(training={"trigger_threshold_samples": 100 * SAMPLES_PER_GAME}))
    assert planner.wait_reason(make_state(make_learner(make_net())), GAME, 0.0).message == "0 of 100 new games"
