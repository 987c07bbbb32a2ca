"""How the cost model scales with the work, the cores and the number of games."""

import pytest

from managers.deciders.learning.game_samples import SAMPLES_PER_GAME
from managers.report.learning import durations
from tests.support.builders.cluster_state import START, A, StateBuilder, training
from tests.support.builders.settings import build_settings

GAME = "square8_2p"  # the costs were measured on this board
STEP_S = durations.STEP[0]


def build_model(cores=1, gpus=0, games=(GAME,), has_net=False, **training):
    cluster = StateBuilder()
    cluster.join(cores=cores, gpus=gpus)
    if has_net:
        cluster.train_net(A, GAME)
    return durations.FallbackDurationModel(cluster.state, build_settings(*games, training=training))


def work_s(estimate):
    return estimate.likely_s - durations.RUN_OVERHEAD_S


@pytest.mark.parametrize(
    ("cluster", "game_s"),
    [
        ({"cores": 2}, durations.HEURISTIC_GAME[0]),
        ({"cores": 2, "has_net": True}, SAMPLES_PER_GAME * durations.SAMPLE[0]),
        ({"cores": 8, "games": (GAME, "square8_3p")}, durations.HEURISTIC_GAME[0] / 2),
    ],
)
def test_selfplay_is_shared_among_the_cores_and_the_games(cluster, game_s):
    assert work_s(build_model(**cluster).selfplay_time(GAME, 1000, START)) == pytest.approx(1000 * game_s)


@pytest.mark.parametrize(
    ("cluster", "steps"),
    [
        ({"steps": 800}, 800),
        ({"steps": 800, "cores": 32}, 100),
        ({"steps": 800, "cores": 32, "threads": 1}, 800),
        ({"steps": 800, "cores": 32, "games": (GAME, "hex8_2p")}, 800),
        ({"steps": 800, "trigger_threshold_samples": 50 * durations.BATCH_MIN}, 800),
        ({"trigger_threshold_samples": 50 * durations.BATCH_MIN}, 100),
        ({"steps": 0}, durations.USUAL_STEPS),
    ],
)
def test_the_next_run_takes_as_long_as_so_many_steps_on_one_core(cluster, steps):
    estimate = build_model(has_net=True, **cluster).job_duration(GAME, "training")
    assert work_s(estimate) == pytest.approx(steps * STEP_S)


def test_a_larger_batch_counts_as_more_steps():
    cluster = StateBuilder()
    job = cluster.enqueue(training(GAME).model_copy(update={"batch": 4 * durations.BATCH_MIN}))
    assert work_s(build_model().job_duration(GAME, "training", cluster.job(job))) == pytest.approx(400 * STEP_S)


def test_a_gpu_lowers_only_the_best_case_of_work_with_a_net():
    cpu = build_model()
    gpu = build_model(gpus=1)
    assert gpu.job_duration(GAME, "gauntlet").low_s < cpu.job_duration(GAME, "gauntlet").low_s
    assert gpu.compile_time_left(0.75) == cpu.compile_time_left(0.75)
    compiling = cpu.compile_time_left(0.75)
    assert work_s(compiling) == durations.COMPILE_S / 4
    assert compiling.high_s == durations.SLOWER * compiling.likely_s


def test_a_gauntlet_takes_longer_on_a_larger_board():
    model = build_model()
    assert model.job_duration("square19_2p", "gauntlet").likely_s > 2 * model.job_duration(GAME, "gauntlet").likely_s


def test_the_range_of_a_guess_includes_a_fast_cpu():
    """These are the times of the demo's first training run and gauntlet on an EPYC with AVX-512 and bf16."""
    model = build_model(bootstrap_steps=400)
    assert model.job_duration(GAME, "training").low_s <= 12
    assert model.job_duration(GAME, "gauntlet").low_s <= 14
