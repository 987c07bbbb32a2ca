"""The history of training runs stays bounded, and keeps what matters most."""

import pytest

from managers.state.migrations.old_ratings import _apply_ratings, rebuild_history
from managers.state.records import run_history
from managers.state.records.jobs import Job
from managers.state.records.run_history import LossSample, append_run
from tests.support.builders.cluster_state import (
    GAME,
    OTHER_GAME,
    digest,
    gauntlet_outcome,
    rating,
    training,
    training_outcome,
)


def finished_run(number, game=GAME, **outcome_fields):
    outcome = training_outcome(digest(number)).model_copy(update=outcome_fields)
    return Job(
        id=f"training-{number}",
        task=training(game),
        priority=0,
        cores=1,
        attempts_max=1,
        queued_at=1,
        started_at=2,
        ended_at=3,
        outcome=outcome,
    )


def curve(*steps):
    return [LossSample(step=step, total=1, policy=1, value=1, learning_rate=0.1) for step in steps]


@pytest.mark.parametrize(
    ("landmark", "kept"), [("", [1, 3, 5, 6]), *((name, [1, 2, 5, 6]) for name in ("ladder", "elo", "size"))]
)
def test_old_runs_are_thinned_evenly_but_landmarks_stay(monkeypatch, landmark, kept):
    monkeypatch.setattr(run_history, "RUNS_MAX", 4)
    monkeypatch.setattr(run_history, "RECENT_RUNS", 2)
    history = append_run((), finished_run(1, arch="micro" if landmark == "size" else "nano"), ())
    for number in range(2, 7):
        history = append_run(history, finished_run(number), (), rated={digest(2)} if landmark == "ladder" else ())
        if landmark == "elo":
            history = _apply_ratings(history, [rating(digest(2))])
    assert [run.number for run in history] == kept


def test_the_longest_earlier_curve_is_halved_and_keeps_its_final_loss(monkeypatch):
    monkeypatch.setattr(run_history, "SAMPLES_MAX", 9)
    history = ()
    for number, steps in enumerate([(1, 2), (1, 2, 3, 4), (1, 2, 3, 4, 5)]):
        history = append_run(history, finished_run(number), curve(*steps))
    assert [[sample.step for sample in run.curve] for run in history] == [[1, 2], [2, 4], [1, 2, 3, 4, 5]]


def test_a_run_is_credited_with_at_most_the_steps_of_its_task():
    (run,) = append_run((), finished_run(1, steps=10**6), curve(101, 100))
    assert (run.steps, run.samples, len(run.curve), run.started_at, run.ended_at) == (100, 25_600, 1, 2, 3)


def test_a_rebuilt_history_has_evenly_spaced_runs_with_their_strongest_search_rating(monkeypatch):
    monkeypatch.setattr("managers.state.migrations.old_ratings.RUNS_MAX", 4)
    ratings = (rating(digest(1)), rating(digest(1)).model_copy(update={"sims": None, "elo": 1.0}))
    gauntlet = finished_run(0).model_copy(update={"outcome": gauntlet_outcome(ratings=ratings)})
    history = rebuild_history([finished_run(9, OTHER_GAME), *map(finished_run, range(1, 5)), gauntlet], GAME)
    assert [(run.number, run.samples, run.elo) for run in history] == [
        (1, 25_600, 1300.5),
        (3, 76_800, None),
        (4, 102_400, None),
    ]
