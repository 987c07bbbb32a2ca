"""The trial job with real training and games."""

from types import SimpleNamespace

import pytest

from ringrift_core.errors import DivergedError, TrainingError
from ringrift_core.jobs import experiment_trial, training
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


@pytest.fixture
def scripted(monkeypatch):
    """A trial whose first variant trains longest and wins every game, and whose second variant diverges."""
    script = SimpleNamespace(windows=[], openings=[], stop_in=None)

    def train_on_rank(arm, _rank, emit, _stopped, window):
        script.windows.append((arm.out.name, window))
        emit({"event": "window"})
        emit({"event": "progress", "step": arm.steps // 2, "steps": arm.steps})
        if arm.out.name == "diverging":
            raise DivergedError("the loss is NaN")
        emit({"event": "stopped" if script.stop_in == "training" else "done"})

    def play_match(_key, players, openings, beat):
        assert players == ["longest", "base"]
        script.openings += openings
        beat()
        return SimpleNamespace(blocks=lambda: [0, 0, len(openings)])

    monkeypatch.setattr(training, "train_on_rank", train_on_rank)
    monkeypatch.setattr(experiment_trial, "read_window", lambda path: path.parent.name)
    monkeypatch.setattr(experiment_trial, "build_player_and_evaluator", lambda name, *_: (name, None))
    monkeypatch.setattr(experiment_trial, "play_match", play_match)
    monkeypatch.setattr(experiment_trial, "CHUNK_BLOCKS", 3)
    arms = {"base": (8, 16), "longest": (4, 64), "diverging": (2, 16)}
    runs = [spec("data", name, steps=steps, batch=batch) for name, (steps, batch) in arms.items()]
    script.trial = ExperimentTrialSpec(kind="trial", game=KEY, players=list(arms), runs=runs, seed=1, blocks=4)
    return script


def test_the_longest_run_chooses_the_window_and_a_diverged_variant_forfeits(scripted):
    reports = run(scripted.trial)
    assert scripted.windows == [("longest", None), ("base", "longest"), ("diverging", "longest")]
    assert reports.count({"event": "window"}) == 3
    assert (reports[-1]["counts"], reports[-1]["diverged"]) == ([[0, 0, 4], [4, 0, 0]], [2])
    assert scripted.openings == list(choose_openings(scripted.trial))


def test_progress_counts_each_run_and_each_match_as_one_stage(scripted):
    assert [(report["share"], report["stage"]) for report in run(scripted.trial) if "stage" in report] == [
        (0.1, "training variant 1, step 2 of 4"),
        (0.3, "training the base, step 4 of 8"),
        (0.5, "training variant 2, step 1 of 2"),
        (0.6, "playing variant 1, 0 of 8 games finished"),
        (0.75, "playing variant 1, 6 of 8 games finished"),
    ]


@pytest.mark.parametrize("stage", ["training", "match"])
def test_a_stopped_trial_has_no_result(scripted, stage):
    scripted.stop_in = stage
    assert run(scripted.trial, lambda: stage == "match")[-1] == {"event": "stopped"}
