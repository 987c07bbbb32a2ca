"""The training job in this process: lineage, resuming, refusals before any work, states that survive trouble."""

import errno
import hashlib
import json
import os
import shutil
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import torch

import ringrift
from ringrift_core.commands.net import create_net_file
from ringrift_core.errors import RulesError, StorageError, TrainingError
from ringrift_core.game import Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs import training as job
from ringrift_core.jobs.spec import TrainingSpec
from ringrift_core.nn.autotune.speed_measurement import TunedSettings
from ringrift_core.nn.formats.checkpoint import Checkpoint, load_checkpoint, save_checkpoint
from ringrift_core.nn.net import Net
from ringrift_core.players.names import EXPERT_V1, expert_net_path
from ringrift_core.selfplay.shard_io import read_manifest
from ringrift_core.selfplay.shard_merge import _write_merged
from ringrift_core.training import autotune
from ringrift_core.training.autotune import TrainingStepBenchmark, TuningOptions
from ringrift_core.training.loading.tensors import BatchTensorBuilder
from ringrift_core.training.replay_window.window_builder import read_window
from ringrift_core.training.run_files.run_folder import lock_run_folder, parse_immutable_settings
from ringrift_core.training.run_files.train_state import read_train_state, write_train_state
from ringrift_core.training.stages import BUNDLED_DRAWS
from ringrift_core.training.trainer import Trainer
from tests.support.builders import training_shards
from tests.support.builders.training_shards import KEY, build_window, count_samples, games, shard, train
from tests.unit.nn.formats.test_saved_formats import write_overflowing
from tests.unit.nn.positions import encoded, random_positions

SIZE = "2x16"  # the fewest blocks that include one that pools


def spec(data: Path, out: Path, **changes: Any) -> TrainingSpec:
    """A short run. A new net is small, because these tests are about the job and not about what it learns."""
    if "parent" not in changes:
        changes.setdefault("size", SIZE)
    return training_shards.spec(data, out, **changes)


@pytest.fixture(scope="module")
def data(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A shard of a net, with games to validate on."""
    folder = tmp_path_factory.mktemp("data")
    shard(folder, games(count=40, seed=3), evaluations=4321)
    return folder


@pytest.fixture(scope="module")
def straight(data: Path, tmp_path_factory: pytest.TempPathFactory) -> TrainingSpec:
    """A run without a stop."""
    torch.set_num_threads(1)
    asked = spec(data, tmp_path_factory.mktemp("straight"))
    train(asked)
    return asked


def candidate(asked: TrainingSpec) -> Checkpoint:
    return load_checkpoint(asked.out / "candidate.pth")


def events(reports: list[dict[str, Any]]) -> list[str]:
    return [report["event"] for report in reports]


def listing(folder: Path) -> dict[str, bytes]:
    return {str(path.relative_to(folder)): path.read_bytes() for path in sorted(folder.rglob("*")) if path.is_file()}


def same_weights(one: Path, other: Path) -> bool:
    nets = [load_checkpoint(folder / "candidate.pth").net.state_dict() for folder in (one, other)]
    return all(torch.equal(nets[0][name], nets[1][name]) for name in nets[0])


def assert_nothing_begun(out: Path) -> None:
    assert not out.exists() or list(out.iterdir()) == []


# ---- a run and its candidate ----


def test_a_run_writes_a_candidate_with_its_lineage(tmp_path, data):
    asked = spec(data, tmp_path / "run")
    reports = train(asked)
    made, window = candidate(asked), read_window(asked.out / "window.json")
    assert (made.head.version, made.head.parent, made.head.elo, made.head.gauntlet) == (1, None, None, {})
    assert made.head.data == {
        "window": window.sha256,
        "shards": len(window.shards),
        "rows": window.sample_count,
        "games": 40,
        "rows_total": window.sample_count,
        "games_total": 40,
        "evaluations": 4321,
        "newest_at": "2026-01-31T12:00:00+00:00",
        "shard_draws": {"total": 96, "by_shard": {window.shards[0].stem: 96}},
    }
    record = dict(made.head.train)
    validation = record.pop("validation")
    assert record == {
        "steps": 6,
        "samples": 96,
        "samples_total": 96,
        "draws": 96,
        "batch": 16,
        "learning_rate": 0.002,
        "ema": 0.999,
        "seed": 3,
        "root_share": 0.05,
    }
    assert set(validation) == {"total", "policy", "value", "ownership", "score"}
    assert reports[-1] == {
        "event": "done",
        "step": 6,
        "steps": 6,
        "candidate": str(asked.out / "candidate.pth"),
        "sha256": made.sha256,
        "size_bytes": (asked.out / "candidate.pth").stat().st_size,
        "arch": SIZE,
        "version": 1,
        "rows": window.sample_count,
        "evaluations": 4321,
        "samples_total": 96,
        "validation": validation,
    }
    assert (reports[0]["event"], reports[0]["sha256"]) == ("window", window.sha256)
    assert events(reports).count("saved") == 3


def test_a_run_from_a_parent_continues_its_lineage(tmp_path, data):
    first = spec(data, tmp_path / "1")
    train(first)
    second = spec(data, tmp_path / "2", parent=first.out / "candidate.pth", steps=4)
    train(second)
    made = candidate(second)
    assert (made.head.version, made.head.parent) == (2, candidate(first).sha256)
    assert (made.head.train["samples"], made.head.train["samples_total"]) == (64, 160)
    third = spec(data, tmp_path / "3", parent=second.out / "candidate.pth", steps=2)
    train(third)
    assert (candidate(third).head.version, candidate(third).head.train["samples_total"]) == (3, 192)


def test_a_run_from_a_parent_begins_with_its_weights(tmp_path, data):
    first = spec(data, tmp_path / "1")
    train(first)
    second = spec(data, tmp_path / "2", parent=first.out / "candidate.pth", steps=1, learning_rate=1e-9, ema=0.0)
    train(second)
    parent, made = (candidate(it).net.state_dict() for it in (first, second))
    assert all(torch.allclose(parent[name], made[name], atol=1e-6) for name in parent)


def test_a_run_with_a_larger_size_enlarges_its_parent_and_continues_its_lineage(tmp_path, data, straight):
    larger = {"parent": straight.out / "candidate.pth", "size": "nano", "steps": 4}
    asked = spec(data, tmp_path / "run", **larger, learning_rate=1e-9, ema=0.0)
    assert train(asked)[-1]["arch"] == "nano"
    parent, made = candidate(straight), candidate(asked)
    assert (made.net.arch.name, made.head.version, made.head.parent) == ("nano", 2, parent.sha256)
    assert made.head.train["samples_total"] == parent.head.train["samples_total"] + 64
    inputs = encoded(random_positions(KEY, 4, 40))
    torch.testing.assert_close(made.net(inputs).logits, parent.net(inputs).logits, atol=1e-4, rtol=0)


def test_a_run_that_enlarges_its_parent_resumes_with_the_same_weights(tmp_path, data, straight):
    larger = {"parent": straight.out / "candidate.pth", "size": "nano", "steps": 4}
    whole, stopped = (spec(data, tmp_path / name, **larger) for name in ("whole", "stopped"))
    train(whole)
    train(stopped, stop_at=1)
    train(stopped)
    assert same_weights(whole.out, stopped.out)


def test_a_run_with_the_size_of_its_parent_begins_with_its_weights_and_a_smaller_one_is_refused(
    tmp_path, data, straight
):
    parent = straight.out / "candidate.pth"
    runs = [spec(data, tmp_path / str(size), parent=parent, size=size, steps=1) for size in (None, SIZE)]
    for asked in runs:
        train(asked)
    assert same_weights(runs[0].out, runs[1].out)
    create_net_file(tmp_path / "micro.pth", KEY, "micro", 1)
    smaller = spec(data, tmp_path / "smaller", parent=tmp_path / "micro.pth", size="nano")
    with pytest.raises(RulesError, match="choose micro, small, base, large, huge"):
        train(smaller)
    assert_nothing_begun(smaller.out)


def test_what_ancestors_have_drawn_counts_against_the_rows(tmp_path, data):
    first = spec(data, tmp_path / "1", steps=0, batch=64, passes=2.0)
    train(first)
    again = spec(data, tmp_path / "2", parent=first.out / "candidate.pth", batch=64, steps=5, passes=2.0)
    with pytest.raises(RulesError, match=r"allow 0 more steps at batch size 64: .* seen \d+ samples"):
        train(again)
    assert_nothing_begun(again.out)


@pytest.mark.parametrize("kept", ["none", "shard", "merged shard"])
def test_only_the_shards_that_a_lineage_has_read_count_as_used(tmp_path, kept):
    old = [shard(tmp_path / "old", games(count=20, seed=seed)) for seed in (1, 2)]
    first = spec(tmp_path / "old", tmp_path / "1", batch=64, steps=4, passes=0.5)
    train(first)
    first_share = count_samples(old[0]) / count_samples(*old)
    shard(tmp_path / "new", games(count=20, seed=5))
    if kept == "shard":
        shard(tmp_path / "new", games(count=20, seed=1))
    elif kept == "merged shard":
        merged = _write_merged(tmp_path / "old", [read_manifest(path) for path in old])
        for path in merged.parent.glob(f"{merged.stem}.*"):
            shutil.copy(path, tmp_path / "new")
    used = {"none": 0, "shard": 4 * 64 * first_share, "merged shard": 4 * 64}[kept]

    second = spec(tmp_path / "new", tmp_path / "2", parent=first.out / "candidate.pth", batch=16, steps=0, passes=0.5)
    window, *_, stopped = train(second, stop_at=1)
    assert window["spent_draws"] == pytest.approx(used, abs=1)
    assert stopped["steps"] == (window["rows_total"] // 2 - window["spent_draws"]) // 16
    shard(tmp_path / "new", games(count=20, seed=2))
    assert train(second, stop_at=1)[-1]["steps"] == stopped["steps"], "a resumed run keeps its plan"


def test_a_run_that_is_refused_by_the_lock_writes_nothing(tmp_path, data):
    asked = spec(data, tmp_path)
    with lock_run_folder(tmp_path):
        before = listing(tmp_path)
        with pytest.raises(StorageError, match="another process is training"):
            train(asked)
        assert listing(tmp_path) == before


def test_a_net_from_elsewhere_begins_with_the_rows_here(tmp_path, data):
    """Its samples do not count, nor for the nets that follow it."""
    create_net_file(tmp_path / "new.pth", KEY, SIZE, 1)
    plain = load_checkpoint(tmp_path / "new.pth")
    save_checkpoint(tmp_path / "old.pth", plain.net, replace(plain.head, train={"samples_total": 10**7}))
    asked = spec(data, tmp_path / "run", parent=tmp_path / "old.pth", batch=64, steps=5)
    train(asked)
    assert candidate(asked).head.train["samples_total"] == 5 * 64


def test_the_cost_of_selfplay_grows_from_the_parents_by_what_was_made_since(tmp_path, data):
    """Half of the rows ever made are not here; the parent was trained when there were these."""
    rows = build_window(data).sample_count
    create_net_file(tmp_path / "new.pth", KEY, SIZE, 1)
    plain = load_checkpoint(tmp_path / "new.pth")
    past = {"rows_total": rows, "evaluations": 10**6}
    save_checkpoint(tmp_path / "parent.pth", plain.net, replace(plain.head, data=past))
    asked = spec(data, tmp_path / "run", parent=tmp_path / "parent.pth", steps=1, rows_made=2 * rows)
    train(asked)
    made = candidate(asked).head.data
    assert (made["rows_total"], made["games_total"], made["evaluations"]) == (2 * rows, 80, 10**6 + 4321)


def test_rows_that_were_deleted_count_towards_what_may_be_drawn(tmp_path, data):
    """As many as are there by default, and never fewer."""
    rows = build_window(data).sample_count
    asked = spec(data, tmp_path / "run", batch=64, steps=2 * rows // 64, passes=1.0)
    with pytest.raises(RulesError, match=f"{rows} rows allow"):
        train(asked)
    with pytest.raises(RulesError, match=f"{rows} rows allow"):
        train(asked.model_copy(update={"rows_made": rows - 1}))
    assert_nothing_begun(asked.out)
    reports = train(asked.model_copy(update={"rows_made": 2 * rows}), stop_at=1)
    assert events(reports)[-1] == "stopped"
    assert reports[-1]["steps"] == 2 * rows // 64


def test_without_a_number_of_steps_a_run_goes_twice_over_the_window(tmp_path, data):
    asked = spec(data, tmp_path / "run", steps=0, batch=128)
    train(asked)
    rows = read_window(asked.out / "window.json").sample_count
    assert candidate(asked).head.train["steps"] == 2 * rows // 128


def test_the_candidate_is_the_average_and_not_the_trained_net(straight):
    trainer, made = read_train_state(straight.out / "state.pt").trainer, candidate(straight).net.state_dict()
    assert all(torch.equal(made[name], trainer["average"][name]) for name in made)
    assert not all(torch.equal(made[name], trainer["net"][name]) for name in made)


def test_every_step_turns_its_rows_anew_and_a_resumed_one_as_before(tmp_path, data, monkeypatch):
    drawn: list[bytes] = []
    plan_batches = BatchTensorBuilder.plan_batches

    def record(self: Any, samples: Any, draws: Any, symmetries: Any) -> Any:
        drawn.extend(row.tobytes() for row in symmetries)
        return plan_batches(self, samples, draws, symmetries)

    monkeypatch.setattr(BatchTensorBuilder, "plan_batches", record)
    train(spec(data, tmp_path / "run", save_every=4))
    straight = drawn[:6]
    assert len(set(straight)) == 6
    stopped = spec(data, tmp_path / "stopped", save_every=4)
    train(stopped, stop_at=3)
    drawn.clear()
    train(stopped)
    assert drawn[:3] == straight[3:]


def test_the_journal_and_the_curves_tell_the_run(tmp_path, data):
    asked = spec(data, tmp_path / "run")
    train(asked)
    lines = [json.loads(line) for line in (asked.out / "train.jsonl").read_text().splitlines()]
    assert [(line["step"], line["kind"]) for line in lines] == [
        *((step, "train") for step in (2, 4, 6)),
        (6, "validation"),
    ]
    assert lines[-1]["policy"] == pytest.approx(candidate(asked).head.train["validation"]["policy"], abs=1e-6)
    assert list((asked.out / "tensorboard").iterdir())


# ---- again and on ----


def test_a_rerun_says_done_and_changes_nothing(tmp_path, data):
    asked = spec(data, tmp_path / "run")
    first = train(asked)
    before = listing(asked.out)
    again = train(asked)
    assert events(again) == ["window", "resumed", "done"]
    assert again[-1] == first[-1]
    assert listing(asked.out) == before


@pytest.mark.parametrize("stop", [1, 3, 4])
def test_a_stopped_run_goes_on_to_the_same_weights(tmp_path, data, stop, straight):
    """Stopped at a step with a regular state and at others."""
    stopped = spec(data, tmp_path / "stopped")
    assert events(train(stopped, stop_at=stop))[-2:] == ["saved", "stopped"]
    assert not (stopped.out / "candidate.pth").exists()
    reports = train(stopped)
    assert ("resumed", stop) in [(report["event"], report.get("step")) for report in reports]
    assert same_weights(straight.out, stopped.out)
    records = [candidate(it).head.train for it in (straight, stopped)]
    assert records[0] == records[1]
    journals = [(it.out / "train.jsonl").read_text().splitlines()[-1] for it in (straight, stopped)]
    assert journals[0] == journals[1]


def test_where_memory_is_short_a_batch_is_split_once_and_for_the_whole_run(tmp_path, data, monkeypatch):
    """In bf16, which takes the way of a GPU; 16 rows need 4 parts."""
    full, forward = [], Net.forward

    def small(self: Net, inputs: Any, **options: Any) -> Any:
        if torch.is_grad_enabled() and len(inputs.counts) > 5:
            full.append(len(inputs.counts))
            raise torch.OutOfMemoryError("CUDA out of memory")
        return forward(self, inputs, **options)

    monkeypatch.setattr(Net, "forward", small)
    assert events(train(spec(data, tmp_path / "run", precision="bf16")))[-1] == "done"
    assert full == [16, 8]


def test_a_run_killed_after_its_state_goes_back_to_it(tmp_path, data, straight):
    """The folder as kill -9 leaves it: a state of step 4, a journal of step 5."""
    killed = spec(data, tmp_path / "killed")
    train(killed, stop_at=4)
    with (killed.out / "train.jsonl").open("a") as file:
        file.write('{"step": 5, "kind": "train", "policy": 99}\n{"step": 6, "ki')
    train(killed)
    assert same_weights(straight.out, killed.out)
    assert '"policy": 99' not in (killed.out / "train.jsonl").read_text()


def test_a_run_killed_before_its_candidate_writes_it(tmp_path, data):
    asked = spec(data, tmp_path / "run")
    train(asked)
    before = (asked.out / "candidate.pth").read_bytes(), (asked.out / "train.jsonl").read_text()
    (asked.out / "candidate.pth").unlink()
    train(asked)
    made = torch.load(asked.out / "candidate.pth", weights_only=True)["state_dict"]
    (tmp_path / "before.pth").write_bytes(before[0])
    kept = torch.load(tmp_path / "before.pth", weights_only=True)["state_dict"]
    assert all(torch.equal(made[name], kept[name]) for name in kept)
    assert (asked.out / "train.jsonl").read_text() == before[1]


def test_a_run_reads_its_own_window_although_the_folder_has_grown(tmp_path, data, straight):
    folder = tmp_path / "data"
    shutil.copytree(data, folder)
    stopped = spec(folder, tmp_path / "stopped")
    train(stopped, stop_at=3)
    shard(folder, games(seed=5), hour=9)
    train(stopped)
    assert same_weights(straight.out, stopped.out)


CHANGES: list[dict[str, Any]] = [
    *({"steps": 7}, {"batch": 8}, {"learning_rate": 0.001}, {"weight_decay": 0.0}, {"ema": 0.9}, {"seed": 4}),
    *({"root_share": 0.0}, {"ownership_weight": 0.0}, {"score_weight": 0.0}, {"passes": 5.0}),
    {"size": "micro"},
    {"rows_made": 10**6},
]


def test_a_run_with_other_settings_does_not_go_on_in_the_same_folder(tmp_path, data):
    asked = spec(data, tmp_path / "run", steps=3)
    train(asked)
    before = listing(asked.out)
    for change in CHANGES:
        with pytest.raises(
            StorageError, match=r"run\.json: the run in this folder has different settings, a different"
        ):
            train(asked.model_copy(update=change))
    create_net_file(tmp_path / "net.pth", KEY, SIZE, 1)
    with pytest.raises(StorageError, match="different settings, a different parent or a different data window"):
        train(asked.model_copy(update={"size": None, "parent": tmp_path / "net.pth"}))
    assert listing(asked.out) == before


def test_threads_folders_and_intervals_may_change(tmp_path, data, straight):
    moved = tmp_path / "moved"
    shutil.copytree(data, moved)
    stopped = spec(data, tmp_path / "stopped")
    train(stopped, stop_at=3)
    shutil.move(stopped.out, tmp_path / "elsewhere")
    changes = {"data": (tmp_path, moved), "out": tmp_path / "elsewhere", "save_every": 1, "max_age_hours": 1.0}
    train(stopped.model_copy(update=changes))
    assert same_weights(straight.out, tmp_path / "elsewhere")
    again = stopped.model_copy(update={**changes, "precision": "bf16", "device": "auto"})
    assert events(train(again))[-1] == "done"


@pytest.fixture
def measured(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[TunedSettings]:
    """What is measured, in this order; the last one is the latest."""
    monkeypatch.setenv("RINGRIFT_CACHE_DIR", str(tmp_path / "cache"))
    found: list[TunedSettings] = []

    def fake(steps: TrainingStepBenchmark, _allowed: TuningOptions) -> TunedSettings:
        steps.sample(steps.batch)
        found.append(TunedSettings("fp32" if found else "bf16", steps.batch, 1.0, 2))
        return found[-1]

    monkeypatch.setattr(autotune, "benchmark_training", fake)
    return found


def test_a_run_keeps_its_precision_when_it_goes_on_and_another_machine_measures_its_own(
    tmp_path, data, measured, monkeypatch
):
    threads: list[int] = []
    monkeypatch.setattr(torch, "set_num_threads", threads.append)
    asked = spec(data, tmp_path / "run", precision="auto", threads=2)
    train(asked, stop_at=1)
    assert threads == [2]
    shutil.rmtree(tmp_path / "cache")
    train(asked, stop_at=1)
    assert [it.precision for it in measured] == ["bf16"]
    monkeypatch.setattr(autotune, "describe_hardware", lambda _device: "another machine")
    assert events(train(asked))[-1] == "done"
    assert [it.precision for it in measured] == ["bf16", "fp32"]


def test_a_run_goes_on_that_an_older_version_has_begun_in_its_own_precision(tmp_path, data, straight):
    asked = spec(data, tmp_path / "run")
    train(asked, stop_at=3)
    begun = asked.out / "run.json"
    form = json.loads(begun.read_text())
    form["spec"]["precision"] = "bf16"
    begun.write_text(json.dumps(form, indent=1) + "\n")
    state = read_train_state(asked.out / "state.pt")
    write_train_state(asked.out / "state.pt", replace(state, run=hashlib.sha256(begun.read_bytes()).hexdigest()))
    train(asked)
    assert same_weights(straight.out, asked.out)


def test_another_game_in_the_same_folder_is_refused(tmp_path, data):
    asked = spec(data, tmp_path / "run", steps=1)
    train(asked)
    with pytest.raises(StorageError, match="its game is hex8_2p"):
        train(asked.model_copy(update={"game": "hex8_3p"}))


# ---- refused before any work ----


def truncated(path: Path) -> None:
    create_net_file(path, KEY, "nano", 1)
    path.write_bytes(path.read_bytes()[:-100])


@pytest.mark.parametrize(
    ("make", "message"),
    [
        (lambda path: None, r"parent\.pth: this file does not exist"),
        (truncated, r"parent\.pth: damaged"),
        (lambda path: path.write_text("no net"), r"parent\.pth: damaged"),
        (
            lambda path: create_net_file(path, "square8_2p", "nano", 1),
            "config_key is 'square8_2p', but it must be 'hex8_2p'",
        ),
        (lambda path: create_net_file(path, "hex8_3p", "nano", 1), "config_key is 'hex8_3p'"),
    ],
)
def test_a_parent_that_does_not_fit_is_refused_before_any_work(tmp_path, data, make, message):
    path = tmp_path / "parent.pth"
    make(path)
    asked = spec(data, tmp_path / "run", parent=path)
    with pytest.raises(StorageError, match=message):
        train(asked)
    assert_nothing_begun(asked.out)


@pytest.mark.parametrize(
    ("changes", "error", "message"),
    [
        ({"size": "pico"}, RulesError, "unknown net size 'pico'"),
        ({"steps": 10**9}, RulesError, "play new games first, or raise --passes"),
        ({"batch": 512, "steps": 1}, RulesError, "74 rows allow 0 more steps at batch size 512"),
        ({"game": "hex8_3p"}, StorageError, "no rows of hex8_3p"),
        ({"max_age_hours": 0.5}, StorageError, "or use --max-age-hours 0"),
    ],
)
def test_what_cannot_be_trained_leaves_the_folder_free(tmp_path, data, changes, error, message):
    few = tmp_path / "few"
    shard(few, games(count=4) if "batch" in changes else games(count=40))
    asked = spec(few, tmp_path / "run", **changes)
    with pytest.raises(error, match=message):
        train(asked)
    assert_nothing_begun(asked.out)
    fitting = spec(data, tmp_path / "run", steps=1)
    assert events(train(fitting))[-1] == "done"


def test_a_window_that_does_not_fill_a_batch_leaves_the_folder_free(tmp_path):
    shard(tmp_path / "data", games(count=16))
    asked = spec(tmp_path / "data", tmp_path / "run", batch=350, steps=1)
    with pytest.raises(StorageError, match="do not fill a batch of 350"):
        train(asked)
    assert_nothing_begun(asked.out)


@pytest.mark.parametrize("name", ["run.json", "window.json", "state.pt"])
@pytest.mark.parametrize("content", [b"", b"{}", b"[" * 100_000, b"\xff\x00garbage"])
def test_damaged_files_of_a_run_are_said_by_name(tmp_path, data, name, content):
    asked = spec(data, tmp_path / "run", steps=2)
    train(asked, stop_at=1)
    (asked.out / name).write_bytes(content)
    with pytest.raises(StorageError, match=name.replace(".", r"\.")):
        train(asked)


def test_another_window_in_the_folder_is_refused(tmp_path, data):
    asked = spec(data, tmp_path / "run", steps=2)
    train(asked, stop_at=1)
    path = asked.out / "window.json"
    path.write_bytes(read_window(path).model_copy(update={"games_total": 41}).to_json())
    with pytest.raises(StorageError, match="a different parent or a different data window"):
        train(asked)


def test_a_state_of_another_run_is_refused(tmp_path, data):
    one, other = spec(data, tmp_path / "1", steps=2), spec(data, tmp_path / "2", steps=2, seed=9)
    train(one, stop_at=1)
    train(other, stop_at=1)
    shutil.copy(one.out / "state.pt", other.out / "state.pt")
    with pytest.raises(StorageError, match="belongs to another run"):
        train(other)


def without_a_weight(trainer: dict[str, Any]) -> None:
    trainer["net"].popitem()


def of_another_shape(trainer: dict[str, Any]) -> None:
    trainer["average"] = {name: torch.zeros(3) for name in trainer["average"]}


SPOILERS: list[Callable[[dict[str, Any]], object]] = [
    *(without_a_weight, of_another_shape),
    *(lambda trainer, name=name: trainer.pop(name) for name in ("net", "average", "optimiser", "step")),
    *(lambda trainer, name=name: trainer.update({name: None}) for name in ("net", "optimiser", "step")),
    lambda trainer: trainer["optimiser"]["param_groups"].pop(),
    lambda trainer: trainer["optimiser"]["param_groups"].clear(),
    lambda trainer: trainer["optimiser"].update(param_groups=[{}, {}]),
    lambda trainer: trainer.update(step="many"),
    lambda trainer: trainer.update(step=-5),
]


@pytest.mark.parametrize("spoil", SPOILERS, ids=range(len(SPOILERS)))
def test_a_state_that_does_not_fit_the_net_is_refused(tmp_path, data, spoil):
    asked = spec(data, tmp_path / "run", steps=2)
    train(asked, stop_at=1)
    state = read_train_state(asked.out / "state.pt")
    spoil(state.trainer)
    write_train_state(asked.out / "state.pt", state)
    with pytest.raises(StorageError, match=r"state\.pt does not match the net"):
        train(asked)


# ---- trouble on the way ----


def poisoned(step: int) -> Callable[..., Any]:
    """The real step, but from a number on the value target is no number."""
    real = Trainer.step

    def stepping(self: Trainer, inputs: Any, targets: Any, starts: Any) -> Any:
        if self.step_number >= step:
            targets = replace(targets, value=targets.value * torch.nan)
        return real(self, inputs, targets, starts)

    return stepping


def test_a_loss_that_is_no_number_ends_the_run_and_the_last_state_is_kept(tmp_path, data, monkeypatch, straight):
    asked = spec(data, tmp_path / "run")
    monkeypatch.setattr(Trainer, "step", poisoned(2))
    with pytest.raises(TrainingError, match=r"NaN or infinite at step 4; the last good state is saved"):
        train(asked)
    assert read_train_state(asked.out / "state.pt").trainer["step"] == 2
    assert "NaN" not in (asked.out / "train.jsonl").read_text()
    monkeypatch.undo()
    train(asked)  # from the last state, without what was wrong
    assert same_weights(straight.out, asked.out)


def test_a_parent_that_overflows_is_named_and_no_saved_state_is_claimed(tmp_path, data):
    asked = spec(data, tmp_path / "run", parent=write_overflowing(tmp_path / "parent.pth"))
    with pytest.raises(TrainingError, match=r"no state was saved: check the parent: .*outputs overflow"):
        train(asked)
    assert not (asked.out / "state.pt").exists()


def test_a_weight_that_is_no_number_after_a_finite_loss_is_not_saved(tmp_path, data, monkeypatch):
    real = Trainer.step

    def stepping(self: Trainer, inputs: Any, targets: Any, starts: Any) -> Any:
        losses = real(self, inputs, targets, starts)
        if self.step_number == 6:
            with torch.no_grad():
                next(self.net.parameters()).fill_(torch.inf)
        return losses

    monkeypatch.setattr(Trainer, "step", stepping)
    asked = spec(data, tmp_path / "run")
    with pytest.raises(TrainingError, match="the loss became NaN or infinite at step 6"):
        train(asked)
    assert read_train_state(asked.out / "state.pt").trainer["step"] == 4
    assert not (asked.out / "candidate.pth").exists()


def test_a_learning_rate_of_one_ends_in_a_candidate_or_an_error_but_never_in_a_broken_net(tmp_path, data):
    asked = spec(data, tmp_path / "run", learning_rate=1.0, steps=30, save_every=5)
    try:
        train(asked)
    except TrainingError:
        assert not (asked.out / "candidate.pth").exists()
    else:
        assert candidate(asked).head.train["steps"] == 30


def full_after(writes: int) -> Callable[[Path, Path], Path]:
    """Path.replace on a disk that is full after so many files."""
    rename, calls = Path.replace, []

    def renaming(path: Path, to: Path) -> Path:
        calls.append(to)
        if len(calls) > writes:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        return rename(path, to)

    return renaming


@pytest.mark.parametrize("writes", range(11))
def test_a_full_disk_at_any_file_is_said_and_the_run_goes_on_afterwards(tmp_path, data, monkeypatch, writes, straight):
    """A run writes the replay cache, window.json, run.json, three states with their steps, and the candidate."""
    asked = spec(data, tmp_path / "run")
    monkeypatch.setattr(Path, "replace", full_after(writes))
    if writes < 10:
        with pytest.raises(StorageError, match="the disk is full: free some space"):
            train(asked)
    else:
        train(asked)
    monkeypatch.undo()
    assert not list(asked.out.rglob(".tmp-*"))
    train(asked)
    assert same_weights(straight.out, asked.out)


def test_what_killed_writers_left_in_the_folder_does_not_pile_up(tmp_path, data):
    asked = spec(data, tmp_path / "run", steps=2)
    train(asked, stop_at=1)
    for name in ("state.pt-0badcafe", "candidate.pth-0badcafe"):
        (asked.out / f".tmp-{name}").write_bytes(b"half")
    train(asked)
    assert not list(asked.out.glob(".tmp-*"))


def test_an_output_folder_that_cannot_be_made_is_said(tmp_path, data):
    (tmp_path / "file").write_text("")
    with pytest.raises(StorageError, match="the path is a file, not a folder"):
        train(spec(data, tmp_path / "file"))
    with pytest.raises(StorageError, match="cannot be written"):
        train(spec(data, Path("/proc/nowhere")))


def test_a_shard_that_vanishes_under_a_run_is_said_by_name(tmp_path, data):
    folder = tmp_path / "data"
    shutil.copytree(data, folder)
    asked = spec(folder, tmp_path / "run")
    train(asked, stop_at=3)
    (gone,) = folder.glob("*.npz")
    gone.unlink()
    with pytest.raises(StorageError, match=gone.name):
        train(asked)
    shutil.copytree(data, folder, dirs_exist_ok=True)
    assert events(train(asked))[-1] == "done"


# ---- small parts ----


def test_samples_of_ancestors_are_a_number_or_none(tmp_path):
    create_net_file(tmp_path / "net.pth", KEY, "nano", 1)
    plain = load_checkpoint(tmp_path / "net.pth")
    assert job.lineage_samples_trained(None) == job.lineage_samples_trained(plain) == 0
    for recorded, expected in ((7, 7), ("7", 0), (-7, 0), (True, 0), (None, 0)):
        head = replace(plain.head, train={"samples_total": recorded})
        save_checkpoint(tmp_path / "again.pth", plain.net, head)
        assert job.lineage_samples_trained(load_checkpoint(tmp_path / "again.pth")) == expected


def test_a_stored_run_of_version_1_continues_with_its_weights_in_version_2(tmp_path: Path, data: Path):
    run = spec(data, tmp_path, steps=4, size="nano", learning_rate=1e-9)
    train(run, stop_at=2)
    old = load_checkpoint(expert_net_path(ConfigKey.parse(KEY), EXPERT_V1)).net
    state = torch.load(tmp_path / "state.pt")
    state["trainer"] |= {
        "net": old.state_dict(),
        "average": old.state_dict(),
        "optimiser": torch.optim.AdamW(old.parameters()).state_dict(),
    }
    torch.save(state, tmp_path / "state.pt")

    assert [report["step"] for report in train(run) if report["event"] == "resumed"] == [2]
    net = load_checkpoint(tmp_path / "candidate.pth").net
    assert (old.arch.version, net.arch.version) == (1, 2)
    game = Game.start(KEY)
    assert ringrift.evaluate(net, game).policy == pytest.approx(ringrift.evaluate(old, game).policy, abs=1e-4)
    assert ringrift.evaluate(net, game).win == pytest.approx(ringrift.evaluate(old, game).win, abs=1e-4)


def test_a_parent_of_version_1_is_converted_and_passes_on_its_draws(tmp_path: Path, data: Path):
    run = spec(data, tmp_path, steps=2, size=None, parent=expert_net_path(ConfigKey.parse(KEY), EXPERT_V1))
    train(run)
    candidate = load_checkpoint(tmp_path / "candidate.pth")
    assert candidate.net.arch.version == 2
    assert candidate.head.train["draws"] >= BUNDLED_DRAWS + 2 * run.batch


def test_retired_settings_in_a_stored_run_do_not_keep_it_from_resuming():
    stored = json.dumps({"spec": {"seed": 1, "net_version": 2, "rival": None}}).encode()
    assert parse_immutable_settings(stored) == {"spec": {"seed": 1}}
