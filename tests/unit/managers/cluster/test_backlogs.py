"""Games and samples leave their queues oldest first, as delivered or overdue."""

from managers.cluster.backlogs import (
    FIRST_GAME_S,
    TRAINED_S,
    SampleUsageCounts,
    UncountedGames,
    UntrainedSamples,
    list_collecting_games,
)
from tests.support.builders.cluster_state import GAME, A, StateBuilder, training, training_outcome
from tests.support.builders.settings import build_settings


def test_counted_games_bring_the_gpu_time_of_their_batches_oldest_first():
    backlog = UncountedGames(counted=100)
    backlog.add(at=10, gpu_s=40, games=4)
    backlog.add(at=20, gpu_s=6, games=2)
    backlog.add(at=20, gpu_s=10, games=6)
    assert [backlog.pop_counted_gpu_s(total) for total in (100, 101, 106, 200, 300)] == [0, 10, 34, 12, 0]


def test_time_without_a_finished_game_is_charged_to_the_next_games():
    backlog = UncountedGames(counted=0)
    backlog.add(at=10, gpu_s=30, games=0)
    assert backlog.pop_counted_gpu_s(0) == 0
    backlog.add(at=20, gpu_s=10, games=4)
    assert backlog.pop_counted_gpu_s(1) == 10
    assert [backlog.pop_overdue_gpu_s(before) for before in (20, 21)] == [0, 30]


def test_the_first_game_has_a_longer_deadline_from_the_start_of_the_job():
    backlog = UncountedGames(counted=0)
    backlog.add(at=10, gpu_s=5, games=0)
    backlog.add(at=20, gpu_s=5, games=0)
    assert backlog.pop_overdue_gpu_s(2 * FIRST_GAME_S, configurations=2) == 0
    assert [backlog.pop_overdue_gpu_s(FIRST_GAME_S + at) for at in (10, 11)] == [0, 10]


def test_each_sample_is_reported_once_as_overdue_trained_or_skipped():
    cluster = StateBuilder()
    cluster.join()
    backlog = UntrainedSamples(cluster.learner())
    cluster.count_games(10, rows=224)
    assert backlog.update(0, cluster.state, GAME) == SampleUsageCounts()
    cluster.count_games(50, rows=1024)
    assert backlog.update(TRAINED_S + 1, cluster.state, GAME) == SampleUsageCounts(overdue=224)

    short_run = training(rows_made=1024).model_copy(update={"steps": 2, "batch": 128})
    cluster.complete(cluster.enqueue(short_run), training_outcome(A))
    assert backlog.update(TRAINED_S + 2, cluster.state, GAME) == SampleUsageCounts(trained=200, skipped=600)
    assert backlog.update(9 * TRAINED_S, cluster.state, GAME) == SampleUsageCounts()


def test_samples_are_not_overdue_while_they_are_too_few_for_a_run():
    cluster = StateBuilder()
    cluster.join()
    backlog = UntrainedSamples(cluster.learner())
    cluster.count_games(10, rows=224)
    assert list_collecting_games(cluster.state, build_settings()) == [GAME]
    for at in (0, 2 * TRAINED_S):
        assert backlog.update(at, cluster.state, GAME, is_due=False) == SampleUsageCounts()
    assert backlog.update(3 * TRAINED_S + 1, cluster.state, GAME) == SampleUsageCounts(overdue=224)
