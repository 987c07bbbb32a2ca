"""How much a run learns and how deeply selfplay searches, by what the latest runs showed."""

import pytest

from managers.deciders.learning.pacing import (
    BATCH_MAX,
    GROWTH_RUN_S,
    NET_S,
    RUN_OVERHEAD_S,
    RUN_S,
    LearningLoopTuner,
    StepsAndBatch,
)
from managers.state.commands import Complete
from managers.state.records.jobs import SoloTrainingTime
from managers.state.records.members import CLOCK_SESSION_MIN
from managers.state.records.tasks import SelfplayTask, TrainingOutcome, TrainingTask
from ringrift_core.nn.net_cost import WEIGHT_BYTES, count_parameters
from tests.support.builders.cluster_state import GAME, INVITED_PREFIX, OTHER_GAME, A, StateBuilder
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import (
    RENTAL_1,
    make_ended_job,
    make_helper,
    make_job,
    make_learner,
    make_member,
    make_net,
    make_play,
    make_run,
    make_state,
)


class LearningState(StateBuilder):
    """A cluster whose nets have had runs."""

    def __init__(self) -> None:
        super().__init__("a")
        self.rows = 0

    def run(self, rows, between_s, took_s, samples, game=GAME, *, size="nano", batch=256, sized_for=None) -> None:
        """New rows come for a while, then a run learns from them."""
        self.rows += rows
        self.count_games(self.rows // 30, self.rows, game)
        self.advance(between_s - took_s)
        steps = samples // batch
        task = TrainingTask(
            game=game, parent=self.learner(game).current, seed=1, steps=steps, rows_made=self.rows,
            games_made=self.rows // 30, batch=batch, sized_for=sized_for,
        )  # fmt: skip
        job = self.enqueue(task)
        fence = self.start_job(job)
        self.advance(took_s)
        made = TrainingOutcome(
            candidate=f"{self.state.seq:064x}", size_bytes=WEIGHT_BYTES * count_parameters(game, size), arch=size,
            version=1, steps=steps, samples_total=1, rows=1, evaluations=0,
        )  # fmt: skip
        self.do(Complete(job=job, fence=fence, outcome=made))

    def plays(self, sims: int) -> str:
        """A selfplay job of the current net begins."""
        job = self.enqueue(SelfplayTask(game=GAME, model=self.learner().current or A, sims=sims))
        self.start_job(job)
        return job


@pytest.fixture
def cluster() -> LearningState:
    made = LearningState()
    made.join(cores=2)
    return made


def pace(*games: str, **changes: object) -> LearningLoopTuner:
    return LearningLoopTuner(build_settings(*games, **changes))


def test_each_new_row_is_drawn_about_twice(cluster: LearningState):
    cluster.run(rows=500_000, between_s=600, took_s=300, samples=640_000)
    cluster.count_games(cluster.rows // 30 + 600, cluster.rows + 38_400)
    assert pace().choose_run_size(cluster.state, GAME) == StepsAndBatch(300, 256)


def test_a_run_that_grows_a_net_has_fewer_steps(cluster: LearningState):
    cluster.run(rows=5_000_000, between_s=600, took_s=100 + RUN_OVERHEAD_S, samples=256_000)
    run = pace().choose_run_size(cluster.state, GAME, cost=6)
    assert 6 * run.steps * run.batch / 2560 == pytest.approx(GROWTH_RUN_S, abs=1)


def test_the_speed_of_a_smaller_net_does_not_count_once_it_has_grown(cluster: LearningState):
    cluster.run(rows=500_000, between_s=600, took_s=100 + RUN_OVERHEAD_S, samples=1_024_000)
    cluster.run(rows=500_000, between_s=600, took_s=100 + RUN_OVERHEAD_S, samples=256_000, size="micro")
    cluster.count_games(10**6, 10**9)
    assert pace().choose_run_size(cluster.state, GAME) == StepsAndBatch(3000, 256)


@pytest.mark.parametrize(
    ("rows", "cost", "batch"), [(10**9, 1, 4096), (10**9, 5, 4096), (400_000, 1, 2048), (9, 1, 256)]
)
def test_a_smaller_batch_which_gets_fewer_gpus_is_chosen_only_if_there_is_time(
    cluster: LearningState, rows, cost, batch
):
    cluster.run(rows=500_000, between_s=600, took_s=100 + RUN_OVERHEAD_S, samples=819_200, batch=4096)
    cluster.count_games(10**6, cluster.rows + rows)
    assert pace().choose_run_size(cluster.state, GAME, cost).batch == batch


@pytest.mark.parametrize(
    ("gpus", "samples", "batch"),
    [
        ([16] * 40, 1_024_000, 8192),
        ([8] * 12, 512_000, 4096),
        ([8] * 5, 512_000, 2048),  # the others play
        ([2] * 50, 512_000, 2048),
        ([1] * 50, 512_000, 512),  # as without GPUs
        ([8] * 12, 51_200, 1024),  # a larger batch would leave too few steps
    ],
)
def test_a_slow_net_is_trained_on_several_gpus_where_the_cluster_has_many(cluster: LearningState, gpus, samples, batch):
    for number, count in enumerate(gpus):
        cluster.join(f"n{number}", gpus=count)
    cluster.run(rows=500_000, between_s=600, took_s=100 + RUN_OVERHEAD_S, samples=samples)
    cluster.count_games(10**6, 10**9)
    assert pace().choose_run_size(cluster.state, GAME).batch == batch


@pytest.mark.parametrize(
    ("prefix", "gpus", "batch"), [("guest.10", [200], 256), (INVITED_PREFIX, [8] * 5, 256), ("guest.10", [8] * 5, 2048)]
)
def test_plausible_gpus_of_guests_that_may_train_enlarge_the_batch(cluster: LearningState, prefix, gpus, batch):
    for number, count in enumerate(gpus):
        cluster.join(f"{prefix}{number:06x}", gpus=count, session=CLOCK_SESSION_MIN)
    cluster.run(rows=500_000, between_s=600, took_s=100 + RUN_OVERHEAD_S, samples=256_000)
    cluster.count_games(10**6, 10**9)
    assert pace().choose_run_size(cluster.state, GAME).batch == batch


def test_a_run_takes_no_longer_than_a_new_net_may_and_then_has_larger_batches(cluster: LearningState):
    cluster.run(rows=500_000, between_s=600, took_s=300, samples=640_000)
    cluster.run(rows=500_000, between_s=100, took_s=10 + RUN_OVERHEAD_S, samples=256_000)
    cluster.count_games(10**6, 10**9)
    size = pace().choose_run_size(cluster.state, GAME)
    assert size.steps * size.batch == pytest.approx(25_600 * RUN_S, rel=0.01)
    assert size.batch == 2048


@pytest.mark.parametrize(
    ("training", "size"),
    [({"steps": 7}, StepsAndBatch(7, 256)), ({"steps": 7, "batch_size": 64}, StepsAndBatch(7, 64)),
     ({"steps": 0}, StepsAndBatch(0, 256)), ({"batch_size": 64}, StepsAndBatch(1200, 64))],
)  # fmt: skip
def test_what_a_person_has_set_stays(cluster: LearningState, training, size):
    cluster.run(rows=500_000, between_s=600, took_s=300, samples=640_000)
    cluster.count_games(cluster.rows // 30 + 600, cluster.rows + 38_400)
    assert pace(training=training).choose_run_size(cluster.state, GAME) == size


def test_runs_begin_some_minutes_apart_unless_a_person_has_set_their_size(cluster: LearningState):
    assert pace().next_run_at(cluster.state, GAME) == 0
    cluster.run(rows=500_000, between_s=600, took_s=30, samples=640_000)
    assert pace().next_run_at(cluster.state, GAME) == cluster.now - 30 + NET_S
    assert pace(training={"steps": 9}).next_run_at(cluster.state, GAME) == cluster.now - 30
    slow = pace(training={"min_interval_seconds": 1000})
    assert slow.next_run_at(cluster.state, GAME) == cluster.now + 970


def busy(cluster: LearningState, sims: int, rows: int) -> None:
    """Two runs between which so many rows came; a run learns from 3 million samples in 300 s."""
    cluster.run(rows=500_000, between_s=600, took_s=300, samples=640_000)
    cluster.plays(sims)
    cluster.run(rows=rows, between_s=300, took_s=300, samples=3_000_000)
    cluster.run(rows=rows, between_s=300, took_s=300, samples=3_000_000)


@pytest.mark.parametrize(
    ("sims", "rows", "wanted"),
    [
        (16, 100_000, 16),  # of 1.5 million that training can use
        (16, 2_000_000, 16),
        (16, 4_000_000, 32),
        (16, 40_000_000, 256),
        (16, 10**12, 2048),
        (32, 1_000_000, 32),  # with 16 there would be three times as many
        (32, 200_000, 16),
        (256, 100_000, 32),
        (20, 100_000, 16),  # as a person had set it before
        (0, 100_000, 16),
    ],
)
def test_selfplay_searches_as_deeply_as_training_can_use_its_rows(cluster: LearningState, sims, rows, wanted):
    busy(cluster, sims, rows)
    assert pace().choose_sims(cluster.state, GAME) == wanted


def test_the_chosen_search_is_kept_where_it_leads(cluster: LearningState):
    """Rows fall with the simulations as foretold, so the next choice is the same."""
    busy(cluster, 16, 40_000_000)
    chosen = pace().choose_sims(cluster.state, GAME)
    again = LearningState()
    again.join(cores=2)
    busy(again, chosen, round(40_000_000 * pace()._samples_per_sim(chosen) / pace()._samples_per_sim(16)))
    assert pace().choose_sims(again.state, GAME) == chosen


@pytest.mark.parametrize(("rows", "sims"), [(1000, 256), (40_000_000, 256), (10**9, 2048)])
def test_rows_of_mixed_searches_are_all_attributed_to_the_shallowest_and_only_deepen(
    cluster: LearningState, rows, sims
):
    busy(cluster, 16, 40_000_000)
    cluster.plays(256)
    assert pace().choose_sims(cluster.state, GAME) == 256
    cluster.run(rows=rows, between_s=300, took_s=300, samples=3_000_000)
    assert pace().choose_sims(cluster.state, GAME) == sims


def test_with_rented_machines_searches_deepen_until_new_rows_fit_into_the_window(cluster: LearningState):
    cluster.plays(16)
    for _ in range(2):
        cluster.run(rows=20_000_000, between_s=300, took_s=200, samples=40_000_000)
    assert pace().choose_sims(cluster.state, GAME) == 16
    cluster.join("guest.10000000", session=CLOCK_SESSION_MIN)
    assert pace().choose_sims(cluster.state, GAME) == 64


def test_with_rented_machines_large_nets_are_made_less_often(cluster: LearningState):
    cluster.run(rows=500_000, between_s=100, took_s=100, samples=256_000, size="huge")
    assert pace().next_run_at(cluster.state, GAME) < cluster.now
    cluster.join("guest.10000000", session=CLOCK_SESSION_MIN)
    assert pace().next_run_at(cluster.state, GAME) > cluster.now + 200


def test_the_rows_of_a_smaller_net_are_not_compared_with_the_training_of_a_larger_one(cluster: LearningState):
    busy(cluster, 16, 1_500_000)
    for wanted in (16, 16, 64):  # the larger net plays from the end of its first run on
        cluster.run(rows=1_500_000, between_s=300, took_s=300, samples=500_000, size="micro")
        assert pace().choose_sims(cluster.state, GAME) == wanted


@pytest.mark.parametrize(("gpus", "batch", "wanted"), [(8, 2048, 64), (8, 8192, 256), (2, 2048, 256)])
def test_more_gpus_train_before_selfplay_searches_deeply(cluster: LearningState, gpus, batch, wanted):
    cluster.join(session=2, gpus=gpus)
    for number in range(20):
        cluster.join(f"n{number}", gpus=8)
    cluster.run(rows=500_000, between_s=600, took_s=300, samples=640_000)
    cluster.plays(256)
    for _ in range(2):
        cluster.run(rows=1_400_000, between_s=300, took_s=300, samples=3_000_000, batch=batch)
    assert pace().choose_sims(cluster.state, GAME) == wanted
    assert pace(training={"batch_size": batch}).choose_sims(cluster.state, GAME) == 256


def test_a_trainer_that_several_configurations_share_counts_for_all_of_them(cluster: LearningState):
    busy(cluster, 16, 2_000_000)
    assert pace(GAME, OTHER_GAME).choose_sims(cluster.state, GAME) == 16
    for _ in range(2):
        cluster.run(rows=2_000_000, between_s=300, took_s=300, samples=3_000_000, game=OTHER_GAME)
    assert pace(GAME, OTHER_GAME).choose_sims(cluster.state, GAME) == 32


@pytest.mark.parametrize(("gpus", "sims"), [(0, 16), (1, 32)])
def test_the_rates_of_games_that_take_turns_on_two_cores_do_not_add_up(gpus, sims):
    cluster = LearningState()
    cluster.join(cores=2, gpus=gpus)
    busy(cluster, 16, 2_000_000)
    for _ in range(2):
        cluster.run(rows=2_000_000, between_s=300, took_s=300, samples=3_000_000, game=OTHER_GAME)
    assert pace(GAME, OTHER_GAME, "hex8_4p").choose_sims(cluster.state, GAME) == sims


def test_the_search_stays_when_the_net_of_another_configuration_grows(cluster: LearningState):
    busy(cluster, 32, 200_000)
    for _ in range(2):
        cluster.run(rows=1_000_000, between_s=300, took_s=300, samples=3_000_000, game=OTHER_GAME)
    assert pace(GAME, OTHER_GAME).choose_sims(cluster.state, GAME) == 32
    cluster.run(rows=1_000_000, between_s=300, took_s=300, samples=500_000, game=OTHER_GAME, size="micro")
    assert pace(GAME, OTHER_GAME).choose_sims(cluster.state, GAME) == 32


def test_simulations_that_a_person_has_set_stay(cluster: LearningState):
    busy(cluster, 16, 40_000_000)
    assert pace(selfplay={"sims": 20}).choose_sims(cluster.state, GAME) == 20


@pytest.mark.parametrize(("sized_for", "sims"), [("gpu", 128), ("cpu", 16)])
def test_searches_deepen_during_a_run_when_new_machines_flood_it_with_rows(cluster: LearningState, sized_for, sims):
    """The speed of a CPU says nothing about the GPUs that have just joined."""
    for _ in range(2):
        cluster.run(rows=100_000, between_s=100, took_s=20 + RUN_OVERHEAD_S, samples=1_024_000, sized_for=sized_for)
    cluster.plays(16)
    cluster.start_job(cluster.enqueue(TrainingTask(game=GAME, seed=1, steps=1, rows_made=cluster.rows, games_made=1)))
    cluster.advance(60)
    cluster.count_games(10**6, 40_000_000)
    assert pace().choose_sims(cluster.state, GAME) == sims


def test_one_short_interval_with_few_counts_does_not_make_searches_shallower(cluster: LearningState):
    cluster.plays(64)
    for rows, sims in ((300_000, 64), (300_000, 64), (300_000, 64), (140_000, 64), (9000, 64), (9000, 32)):
        cluster.run(rows=rows, between_s=60, took_s=40 + RUN_OVERHEAD_S, samples=409_600)
        assert pace().choose_sims(cluster.state, GAME) == sims


def test_one_low_count_of_rows_between_long_runs_leaves_the_search_as_deep(cluster: LearningState):
    def run_with(rows):
        cluster.run(rows=rows, between_s=200, took_s=100 + RUN_OVERHEAD_S, samples=2_400_000)
        return pace().choose_sims(cluster.state, GAME)

    run_with(1_800_000)
    cluster.plays(64)
    assert [run_with(rows) for rows in (1_800_000, 1_800_000, 1_000_000, 1_000_000)] == [64, 64, 64, 32]


def test_many_runs_of_one_game_do_not_hide_the_speed_of_another(cluster: LearningState):
    cluster.run(rows=50_000, between_s=600, took_s=30, samples=64_000, game=OTHER_GAME)
    for _ in range(int(RUN_S / NET_S) + 1):
        cluster.run(rows=50_000, between_s=60, took_s=30, samples=64_000)
    assert pace(GAME, OTHER_GAME).learning_speeds(cluster.state).keys() == {GAME, OTHER_GAME}


def two_runs(rows_per_s, *, between_s=100, **fields):
    """Two runs at 10,240 samples per second, between which selfplay had this speed."""
    first = make_run(steps=800, rows_made=1000, **fields)
    second = first.model_copy(update={"rows_made": 1000 + between_s * rows_per_s})
    return [make_ended_job(first, took_s=30, ago_s=between_s + 100), make_ended_job(second, took_s=30, ago_s=100)]


def full_search_tuner(*games):
    return LearningLoopTuner(build_settings(*games, selfplay={"full_share": 1.0}))


@pytest.mark.parametrize(("alone_s", "helpers", "speedup"), [(60, 1, 3), (60, 0, 1), (5, 1, 1), (6000, 1, 8)])
def test_the_speedup_of_a_shared_run_compares_it_with_its_time_alone(alone_s, helpers, speedup):
    job = make_ended_job(make_run(), took_s=30, queued_at=0, pace=SoloTrainingTime(size="nano", alone_s=alone_s))
    state = make_state(job, *[make_ended_job(make_helper())] * helpers, make_ended_job(make_run(game=OTHER_GAME)))
    assert full_search_tuner().learning_speeds(state)[GAME].speedup == pytest.approx(speedup)


@pytest.mark.parametrize(
    ("earlier", "latest", "samples_per_s"), [("gpu", "cpu", 256), ("gpu", "gpu", 1280), ("cpu", "cpu", 1280)]
)
def test_the_faster_of_two_runs_counts_unless_the_gpu_was_lost_between_them(earlier, latest, samples_per_s):
    state = make_state(
        make_ended_job(make_run(sized_for=earlier), took_s=30, ago_s=200),
        make_ended_job(make_run(sized_for=latest), took_s=110),
    )
    assert full_search_tuner().learning_speeds(state)[GAME].samples_per_s == samples_per_s


@pytest.mark.parametrize(("cores", "samples"), [(1, 2_000_000), (8, 51_200)])
def test_a_young_loop_with_many_cores_skips_a_backlog(cores, samples):
    state = make_state(make_member(cores=cores), make_learner(make_net(), rows=10**6), *two_runs(1, sized_for="cpu"))
    size = full_search_tuner().choose_run_size(state, GAME, has_gpu=False)
    assert size.steps * size.batch == pytest.approx(samples, rel=0.001)


@pytest.mark.parametrize(("rows", "batch"), [(250_000, 256), (500_000, 2048)])
def test_only_a_long_run_gets_the_batch_that_fills_a_group(rows, batch):
    members = [make_member(node, gpus=1, trusted_address="10.0.0.1") for node in "ab"]
    state = make_state(*members, make_learner(make_net(), rows=rows), *two_runs(1))
    grouped = LearningLoopTuner(build_settings(training={"trusted_network": "10.0.0.0/24"}))
    assert grouped.choose_run_size(state, GAME).batch == batch


@pytest.mark.parametrize(("gpus", "sims"), [(2, 32), (4, 16)])
def test_the_loads_of_games_add_up_only_while_they_take_turns_at_training(gpus, sims):
    state = make_state(make_member(gpus=gpus), *two_runs(5120), *two_runs(5120, game=OTHER_GAME))
    assert full_search_tuner(GAME, OTHER_GAME).choose_sims(state, GAME) == sims


@pytest.mark.parametrize(("between_s", "sims"), [(100, 16), (300, 32)])
def test_rented_machines_search_deeper_if_their_samples_would_overflow_the_window(between_s, sims):
    state = make_state(
        make_member(RENTAL_1, gpus=1), make_learner(make_net(), rows=250_000), *two_runs(2000, between_s=between_s)
    )
    assert full_search_tuner().choose_sims(state, GAME) == sims


@pytest.mark.parametrize(
    ("earlier", "sims"),
    [(make_play(sims=64), 16), (make_play(sims=32), 64), (make_play(sims=32, model="heuristic"), 16)],
)
def test_searches_get_shallower_only_after_a_measurement_at_one_depth(earlier, sims):
    state = make_state(make_member(gpus=1), *two_runs(10), make_job(earlier, "a"), make_job(make_play(sims=64), "a"))
    assert full_search_tuner().choose_sims(state, GAME) == sims


def test_a_surge_during_a_run_is_attributed_to_the_shallowest_search():
    """Samples have come four times as fast as training can use them."""
    jobs = [
        make_job(make_run(rows_made=10**7), "a", ago_s=40),
        make_job(make_play(sims=32), "a"),
        make_job(make_play(sims=64), "a"),
    ]
    state = make_state(
        make_member(gpus=1), make_learner(make_net(), rows=12_048_000), *two_runs(10, sized_for="gpu"), *jobs
    )
    assert full_search_tuner().choose_sims(state, GAME) == 128


@pytest.mark.parametrize(
    ("cores", "values", "search"),
    [
        (32, {}, (64, 1, 1.0)),
        (1, {"bootstrap": "expert"}, (32, 2, 1.0)),
        (1, {"bootstrap": "expert", "full_share": 0.5}, (32, 2, 0.5)),
    ],
)
def test_surplus_cores_and_a_bundled_start_get_deeper_full_searches(cores, values, search):
    state = make_state(make_member(cores=cores))
    chooser = LearningLoopTuner(build_settings(selfplay=values))
    assert (
        chooser.choose_sims(state, GAME),
        chooser.choose_search_version(state, GAME),
        chooser.choose_full_share(state, GAME),
    ) == search


def test_a_very_long_run_gets_more_steps_once_its_batch_is_at_the_limit():
    state = make_state(make_member(gpus=1), make_learner(make_net(), rows=10**8), *two_runs(1, batch=8192))
    assert full_search_tuner().choose_run_size(state, GAME).batch == BATCH_MAX


def test_a_large_fleet_gets_the_batch_that_fills_its_largest_machine():
    state = make_state(make_member(gpus=1), make_member("b", gpus=32), make_learner(make_net(), rows=200_000))
    assert full_search_tuner().choose_run_size(state, GAME).batch == 2048
