"""The trial job with real training and games."""

import pytest

from ringrift_core.errors import TrainingError
from ringrift_core.jobs.experiment_trial import choose_openings, run_trial
from ringrift_core.jobs.spec import ExperimentTrialSpec
from ringrift_core.training.trainer import Trainer
from tests.support.builders.training_shards import KEY, games, shard, spec

DIVERGING = 1.0


@pytest.fixture(autouse=True)
def diverge_at_once(monkeypatch):
    """A real run would need many steps for that."""
    monkeypatch.setattr(Trainer, "has_finite_weights", lambda trainer: trainer.settings.learning_rate < DIVERGING)


def build_trial(folder, *changes):
    shard(folder / "data")
    runs = [spec(folder / "data", folder / str(arm), steps=4).model_copy(update=own) for arm, own in enumerate(changes)]
    players = [f"{run.out}/candidate.pth:0" for run in runs]
    return ExperimentTrialSpec(kind="trial", game=KEY, players=players, runs=runs, seed=1, blocks=3)


def run(trial, stopped=lambda: False):
    reports = []
    run_trial(trial, reports.append, stopped)
    return reports


def test_all_arms_learn_from_one_window_even_if_games_arrive_during_a_restart(tmp_path):
    trial = build_trial(tmp_path, {}, {"steps": 5}, {"learning_rate": DIVERGING})
    first = run(trial, lambda: True)
    assert first[-1] == {"event": "stopped"}
    shard(tmp_path / "data", games(seed=2))
    second = run(trial)
    windows = [report["sha256"] for report in first + second if report["event"] == "window"]
    assert windows == windows[:1] * 4
    played, forfeited = second[-1]["counts"]
    assert (sum(played), forfeited[0], second[-1]["diverged"]) == (3, 3, [2])


def test_a_diverging_base_fails_the_trial(tmp_path):
    with pytest.raises(TrainingError, match="the base cannot be trained"):
        run(build_trial(tmp_path, {"learning_rate": DIVERGING}, {}))


def test_a_timed_player_meets_copies_of_the_base():
    trial = ExperimentTrialSpec(
        kind="trial", game="square8_3p", players=["random", "heuristic:0.001s"], seed=1, blocks=2
    )
    (counts,) = run(trial)[-1]["counts"]
    assert (len(counts), sum(counts)) == (4, 2)


@pytest.mark.parametrize("blocks", [256, 300])
def test_trials_play_different_openings(blocks):
    fields = {"kind": "trial", "game": KEY, "players": ["random"] * 2, "seed": 1, "trials": 4, "blocks": blocks}
    openings = {
        opening.choices for n in range(4) for opening in choose_openings(ExperimentTrialSpec(**fields, number=n))
    }
    assert len(openings) >= (1024 if blocks == 256 else 1190)  # random ones may coincide
