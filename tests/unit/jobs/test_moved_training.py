"""A run that has begun elsewhere continues here if it is the one of the job, and else leaves no trace."""

import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import torch

from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.jobs import moved_training
from ringrift_core.jobs.moved_training import restore_run_archive
from ringrift_core.jobs.spec import TrainingSpec
from ringrift_core.storage import TEMP_PREFIX
from ringrift_core.training.run_files.migration_archive import RunArchiveHeader, pack_run
from ringrift_core.training.run_files.run_folder import read_saved_step
from tests.support.builders.training_shards import games, shard, spec, train
from tests.unit.jobs.test_training_job import events, same_weights


@pytest.fixture
def data(tmp_path: Path) -> Path:
    shard(tmp_path / "data", games(count=40, seed=3))
    return tmp_path / "data"


def copy_of(run: Path) -> Path:
    path = run.with_suffix(".zip")
    pack_run(run, path, RunArchiveHeader(job="training-1", game="hex8_2p", step=read_saved_step(run)))
    return path


def test_a_moved_run_ends_with_the_weights_that_it_would_have_had(tmp_path: Path, data: Path):
    train(spec(data, tmp_path / "straight"))
    stopped = spec(data, tmp_path / "stopped")
    train(stopped, stop_at=3)
    moved = spec(data, tmp_path / "there" / "run")
    older = spec(data, moved.out)
    train(older, stop_at=1)
    restore_run_archive(moved, copy_of(stopped.out))
    assert read_saved_step(moved.out) == 3
    reports = train(moved)
    assert events(reports)[:2] == ["window", "resumed"]
    assert reports[1]["step"] == 3
    assert same_weights(tmp_path / "straight", moved.out)


def spoiled(run: Path, how: str) -> None:
    """Let a run have a state from which nobody should continue."""
    state = torch.load(run / "state.pt", weights_only=True)
    if how == "infinite":
        next(iter(state["trainer"]["net"].values()))[:] = float("nan")
    elif how == "later":
        state["trainer"]["step"] = 1000
    elif how == "other run":
        state["run"] = "0" * 64
    else:
        state["trainer"]["net"] = {}
    torch.save(state, run / "state.pt")


@pytest.mark.parametrize(
    ("how", "changes"),
    [("infinite", {}), ("later", {}), ("other run", {}), ("no net", {}), ("", {"seed": 4}), ("", {"size": "micro"})],
)
def test_a_run_from_which_the_job_cannot_continue_changes_nothing(
    tmp_path: Path, data: Path, how: str, changes: dict[str, Any]
):
    stopped = spec(data, tmp_path / "stopped")
    train(stopped, stop_at=3)
    if how:
        spoiled(stopped.out, how)
    asked: TrainingSpec = spec(data, tmp_path / "there" / "run", **changes)
    asked.out.mkdir(parents=True)
    (asked.out / "kept").touch()
    with pytest.raises(RingriftError):
        restore_run_archive(asked, copy_of(stopped.out))
    assert [it.name for it in asked.out.parent.rglob("*")] == ["run", "kept"]


@pytest.mark.parametrize(("archive", "code", "kept", "log"), [("new", 0, "new", ""), ("bad", 2, "old", "error: bad\n")])
def test_the_command_replaces_the_whole_run_durably_or_says_why_not(
    tmp_path, monkeypatch, capsys, archive, code, kept, log
):
    def check_resumable():
        if archive == "bad":
            raise StorageError("bad")

    synced = []
    (tmp_path / "run" / "old").mkdir(parents=True)
    (tmp_path / f"{TEMP_PREFIX}run" / "left by a killed attempt").mkdir(parents=True)
    session = SimpleNamespace(check_resumable=check_resumable)
    monkeypatch.setattr(moved_training, "TrainingSession", lambda *_, **__: session)
    monkeypatch.setattr(moved_training, "unpack_run", lambda copy, folder: (folder / copy.name).mkdir(parents=True))
    monkeypatch.setattr(moved_training, "fsync_folder", synced.append)
    monkeypatch.setattr(moved_training, "lower_priority", lambda: None)
    monkeypatch.setattr(sys, "argv", ["moved_training", spec(tmp_path, tmp_path / "run").model_dump_json(), archive])
    assert moved_training.main() == code
    assert [path.name for path in tmp_path.rglob("*")] == ["run", kept]
    assert capsys.readouterr().err == log
    assert synced == ([] if code else [tmp_path])
