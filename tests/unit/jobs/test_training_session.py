"""The bookkeeping of a training run: what it saves, logs and reports, and on which rank. The steps are scripted."""

import json
from contextlib import nullcontext
from dataclasses import fields
from itertools import repeat
from types import SimpleNamespace

import pytest
import torch

from ringrift_core.errors import DivergedError, StorageError
from ringrift_core.jobs import training
from ringrift_core.jobs.ddp import step_rate
from ringrift_core.nn.autotune.speed_measurement import TunedSettings
from ringrift_core.nn.formats.checkpoint import load_checkpoint
from ringrift_core.storage import TEMP_PREFIX
from ringrift_core.training.loading.batch_stream import SampleStream, StreamCursor
from ringrift_core.training.losses import Losses
from ringrift_core.training.process_rank import Rank
from ringrift_core.training.run_files.run_folder import CANDIDATE_FILE, METRICS_FILE, read_saved_step
from tests.support.builders.training_shards import all_samples, build_window, games, shard, spec
from tests.support.system.module_clock import ModuleClock

ALONE = Rank()
STEP_S = 0.25


def equal_losses(value):
    return Losses(*[torch.tensor(float(value))] * len(fields(Losses)))


class ScriptedTrainer:
    """The loss of a step is its number, and that of a validation batch its size."""

    device_name = "cpu"
    learning_rate = 0.1

    def __init__(self, net, _settings, _device, **options):
        self.average = net
        self.options = options
        self.step_number = 0

    def step(self):
        self.step_number += 1
        return equal_losses(self.step_number)

    def validation_losses(self, inputs, _targets):
        return equal_losses(len(inputs.counts))

    def has_finite_weights(self):
        return True

    def state_dict(self):
        return {"step": self.step_number, "net": self.average.state_dict()}

    def load_state_dict(self, state):
        self.step_number = state["step"]


class Machine:
    """Runs one rank at a time. The other ranks agree with its votes, and their losses add up to 10."""

    def __init__(self, folder, window, monkeypatch):
        self.out = folder / "run"
        self.window = window
        self.clock = ModuleClock(monkeypatch, training, step_rate)
        self.precision = "fp32"
        self.tuner_steps = 0
        dist = SimpleNamespace(barrier=lambda: self.stages.append("barrier"), all_reduce=lambda sums: sums.add_(10))
        vote = training.CollectiveStopVote(ALONE)
        monkeypatch.setattr(training, "dist", dist)
        monkeypatch.setattr(training, "CollectiveStopVote", lambda _: vote)
        monkeypatch.setattr(training, "broadcast_file", lambda path, _: self.stages.append(path.name))
        monkeypatch.setattr(training, "Trainer", ScriptedTrainer)
        monkeypatch.setattr(training, "open_batch_feed", lambda stream, *_: nullcontext(self.feed(stream)))
        monkeypatch.setattr(training, "tune_training_settings", self.tune)
        monkeypatch.setattr(training, "ThreadTuner", self.start_tuner)

    def prepare(self, rank=ALONE, **changes):
        self.reports = []
        self.stages = []
        run = spec(self.out, self.out, **{"size": "1x8", "batch": 4, "save_every": 100, **changes})
        session = training.TrainingSession(run, rank, self.reports.append, self.window)
        session.prepare()
        return session

    def train(self, rank=ALONE, stop_at=None, **changes):
        session = self.prepare(rank, **changes)
        session.train_to_end(lambda: session.trainer.step_number == stop_at)

    def feed(self, stream):
        while True:
            self.clock.sleep(STEP_S)
            self.cursor = stream.cursor = StreamCursor(batch=stream.cursor.batch + 1)
            yield ()

    def tune(self, benchmark, options, _path):
        self.stages.append("tuning")
        self.timed = (benchmark.batch, options.threads)
        return TunedSettings(self.precision, benchmark.batch, 1.0, threads=2)

    def start_tuner(self, first, most):
        self.threads = (first, most)
        return self

    def after_step(self):
        self.tuner_steps += 1

    def reported(self, event, field="step"):
        return [report[field] for report in self.reports if report["event"] == event]

    def logged(self, field):
        lines = map(json.loads, (self.out / METRICS_FILE).read_text().splitlines())
        return [(line["step"], line[field]) for line in lines if field in line]


@pytest.fixture(scope="module")
def data(tmp_path_factory):
    folder = tmp_path_factory.mktemp("data")
    shard(folder, games()[:3])
    return build_window(folder), all_samples(folder).select([0, 1, 2, 3, 4])


@pytest.fixture
def machine(tmp_path, data, monkeypatch):
    window, samples = data
    monkeypatch.setattr(SampleStream, "batches", lambda _: repeat(samples))
    monkeypatch.setattr(SampleStream, "validation_samples", lambda _: samples)
    monkeypatch.setattr(training, "VALIDATION_BATCH", 3)
    monkeypatch.setattr(training, "LOG_EVERY", 3)
    return Machine(tmp_path, window, monkeypatch)


def test_a_run_logs_and_reports_the_means_of_each_interval(machine):
    machine.train(steps=11, save_every=5, group={"network": "127.0.0.0/8", "folder": machine.out})
    assert machine.reported("saved") == [5, 10, 11]
    assert machine.logged("total")[:-1] == [(3, 2), (5, 4.5), (6, 6), (9, 8), (10, 10), (11, 11)]
    assert machine.logged("total")[-1] == (11, pytest.approx(2.6)), "validation batches count by their sizes, 3 and 2"
    assert {speed for _, speed in machine.logged("rows_per_s")} == {16}
    assert machine.reported("progress") == [5, 9]
    assert machine.reported("progress", "samples_per_s") == [16, 16]
    assert machine.reported("speed", "remaining_steps") == [6, 2]
    assert machine.tuner_steps == 11


def test_a_stopped_run_resumes_at_its_cursor_and_a_finished_one_only_reports(machine):
    machine.train(stop_at=2)
    assert [report["event"] for report in machine.reports] == ["window", "device", "saved", "stopped"]
    assert read_saved_step(machine.out) == 2
    (machine.out / CANDIDATE_FILE).touch()
    (machine.out / f"{TEMP_PREFIX}state").touch()

    machine.train()
    assert (machine.reported("resumed"), machine.cursor.batch) == ([2], 6)
    assert not (machine.out / f"{TEMP_PREFIX}state").exists()
    done = machine.reports[-1]
    machine.train()
    assert machine.reports[2:] == [done]

    (machine.out / CANDIDATE_FILE).unlink()
    machine.train()
    assert (machine.out / CANDIDATE_FILE).exists()


def test_a_candidate_continues_the_lineage_of_its_parent(machine, tmp_path):
    machine.train()
    (parent,) = machine.reported("done", "candidate")
    (parent_digest,) = machine.reported("done", "sha256")
    machine.out = tmp_path / "second"
    machine.train(parent=parent, size="2x8", steps=2)
    candidate = load_checkpoint(machine.out / CANDIDATE_FILE)
    assert (candidate.head.version, candidate.head.parent, candidate.net.arch.name) == (2, parent_digest, "2x8")
    assert (candidate.head.train["samples"], candidate.head.train["samples_total"]) == (8, 32)


def test_a_diloco_round_that_jumps_over_a_save_still_saves(machine, monkeypatch):
    def coordinate(_folder, trainer, *_):
        return SimpleNamespace(after_step=trainer.step)

    monkeypatch.setattr(training, "DilocoCoordinator", coordinate)
    machine.train(rounds=machine.out, steps=10, save_every=5, stop_at=8)
    assert machine.reported("saved") == [6, 8]


@pytest.mark.parametrize(("save_every", "saved", "message"), [(2, 2, "last good state is saved"), (3, 0, "no state")])
def test_a_diverged_state_is_never_saved(machine, monkeypatch, save_every, saved, message):
    monkeypatch.setattr(ScriptedTrainer, "has_finite_weights", lambda trainer: trainer.step_number < 3)
    with pytest.raises(DivergedError, match=message):
        machine.train(save_every=save_every)
    assert read_saved_step(machine.out) == saved


def test_a_net_that_diverges_in_validation_is_not_a_candidate(machine, monkeypatch):
    monkeypatch.setattr(ScriptedTrainer, "validation_losses", lambda *_: equal_losses("nan"))
    with pytest.raises(DivergedError):
        machine.train()
    assert not (machine.out / CANDIDATE_FILE).exists()


@pytest.mark.parametrize("changes", [{"config_key": "hex8_3p"}, {"rules_digest": "0" * 64}])
def test_a_window_of_another_game_or_other_rules_is_refused(machine, changes):
    machine.window = machine.window.model_copy(update=changes)
    with pytest.raises(StorageError, match="a different game or different rules"):
        machine.prepare()


@pytest.mark.parametrize(
    ("rank", "precision", "timed", "threads"),
    [(ALONE, "fp32", (4, 8), (8, 8)), (ALONE, "bf16", (4, 8), (2, 8)), (Rank(0, 2), "fp32", (2, 4), (2, 1))],
)
def test_only_a_rank_that_has_the_cores_to_itself_tries_other_thread_counts(machine, rank, precision, timed, threads):
    machine.precision = precision
    options = machine.prepare(rank, threads=8).trainer.options
    assert (machine.timed, machine.threads) == (timed, threads)
    assert options == {"bf16": precision == "bf16", "fp16": False, "distributed": rank != ALONE, "loss_weight": 1}


@pytest.mark.parametrize(
    ("rank", "stages", "resumed"),
    [(Rank(1, 2), ["barrier", "tuning"], []), (Rank(1, 2, ALONE), ["tuning", "barrier", "state.pt"], [3])],
)
def test_other_ranks_wait_for_the_files_of_the_first_and_write_none(machine, rank, stages, resumed):
    machine.train(Rank(0, 2), stop_at=3)
    assert machine.stages == ["barrier", "barrier", "tuning", "barrier"]
    assert machine.logged("total") == [(3, 6)], "the mean of 2 and 10"
    files = {path: path.read_bytes() for path in machine.out.iterdir() if path.is_file()}
    machine.train(rank)
    assert machine.stages == ["barrier", "barrier", *stages]
    assert machine.reported("resumed") == resumed
    assert {path: path.read_bytes() for path in machine.out.iterdir() if path.is_file()} == files


def test_a_restart_keeps_the_window_and_the_initial_weights(machine):
    first = machine.prepare().trainer.average
    window = machine.reported("window", "sha256")
    machine.window = machine.window.model_copy(update={"rows_total": 10**6})
    torch.rand(1)
    second = machine.prepare().trainer.average
    assert machine.reported("window", "sha256") == window
    assert all(map(torch.equal, first.parameters(), second.parameters(), strict=True))


@pytest.mark.parametrize(("weights_min", "is_rounded"), [(1, True), (10**9, False)])
def test_a_candidate_is_registered_and_only_a_large_one_is_rounded(machine, monkeypatch, weights_min, is_rounded):
    registered = []
    registry = SimpleNamespace(register=lambda path, _now: registered.append(load_checkpoint(path).net.win.weight))
    monkeypatch.setattr(training, "ModelRegistry", lambda _: registry)
    monkeypatch.setattr(training, "ROUNDED_WEIGHTS_MIN", weights_min)
    session = machine.prepare(registry=machine.out)
    torch.nn.init.constant_(session.trainer.average.win.weight, 1025)
    session.train_to_end(lambda: False)
    assert [weight.max() for weight in registered] == [1024 if is_rounded else 1025]
