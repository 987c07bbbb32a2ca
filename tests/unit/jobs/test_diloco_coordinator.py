"""The rounds of a run and of a helper, with a trainer whose every step adds 1 to its four weights."""

from contextlib import nullcontext
from itertools import repeat
from types import SimpleNamespace

import pytest
import torch

from ringrift_core.jobs import diloco_coordinator, training_helper
from ringrift_core.jobs.diloco_coordinator import TIMED_STEPS, DilocoCoordinator
from ringrift_core.training.diloco_deltas import read_weights, write_weights
from ringrift_core.training.diloco_files import CLOSED_FILE, DELTA_FILE, START_FILE, RoundDeliveries, RoundHeader
from ringrift_core.training.process_rank import Rank
from tests.support.builders.training_shards import spec
from tests.support.system.module_clock import ModuleClock

STEP_S = 2
ALONE = Rank()


class CountingTrainer:
    device_name = "cpu"

    def __init__(self, clock, steps=640):
        self.clock = clock
        self.weights = torch.zeros(4)
        self.net = SimpleNamespace(arch=SimpleNamespace(name="nano"), parameters=lambda: [self.weights])
        self.settings = SimpleNamespace(steps=steps)
        self.step_number = 0
        self.lr_scale = 1.0
        self.rates = []

    def step(self, rate=None):
        self.clock.advance(STEP_S)
        self.weights += 1
        self.step_number += 1
        self.rates.append(rate)

    def learning_rate_at(self, step):
        return step / 1000

    def flat_weights(self):
        return self.weights.clone()

    def load_flat_weights(self, weights):
        self.weights.copy_(weights)


class Run:
    """A run that has just reported its pace."""

    def __init__(self, folder, clock, steps=640, rank=ALONE):
        self.folder = folder / "nano"
        self.trainer = CountingTrainer(clock, steps)
        self.reports = []
        self.coordinator = DilocoCoordinator(folder, self.trainer, rank, self.report)
        self.train(TIMED_STEPS)

    def report(self, event, **values):
        self.reports.append((event, values))

    def train(self, steps):
        for _ in range(steps):
            self.trainer.step()
            self.coordinator.after_step()

    def close_round(self, helpers, **deltas):
        """Make one step, after the helpers have delivered their (round, steps, change of each weight)."""
        for name, (step, steps, change) in deltas.items():
            header = RoundHeader(step=step, steps=steps, seconds=1, learning_rate=1)
            write_weights(self.folder / name, header, torch.full([4], change))
        deliveries = RoundDeliveries(changes={name: self.folder / name for name in deltas}, helpers=helpers)
        (self.folder / CLOSED_FILE).write_text(deliveries.model_dump_json())
        self.train(1)


@pytest.fixture
def clock(monkeypatch):
    return ModuleClock(monkeypatch, diloco_coordinator, training_helper)


@pytest.mark.parametrize("rank", [Rank(0, 2), Rank(1, 2)])
def test_the_first_rank_reports_the_pace_and_discards_the_rounds_of_an_earlier_attempt(tmp_path, clock, rank):
    stale = tmp_path / "nano" / CLOSED_FILE
    stale.parent.mkdir()
    stale.touch()
    run = Run(tmp_path, clock, rank=rank)
    assert run.reports == ([("pace", {"size": "nano", "alone_s": 1260})] if rank.is_main else [])
    assert stale.exists() != rank.is_main


@pytest.mark.parametrize(
    ("run_steps", "helpers", "steps", "rate"), [(640, 1, 20, 0.021), (640, 9, 12, 0.017), (18, 1, 4, 0.013)]
)
def test_a_round_gives_each_machine_its_share_at_the_rate_of_its_middle(
    tmp_path, clock, run_steps, helpers, steps, rate
):
    run = Run(tmp_path, clock, run_steps)
    run.close_round(helpers)
    header, weights = read_weights(run.folder / START_FILE, 4)
    assert header == RoundHeader(step=11, steps=steps, seconds=3 * steps, learning_rate=rate)
    assert weights.tolist() == [11] * 4
    assert run.reports[-1] == ("round", {"machines": helpers + 1})


def test_deltas_are_merged_and_raise_the_learning_rate_until_the_helpers_leave(tmp_path, clock):
    run = Run(tmp_path, clock)
    run.close_round(3)
    run.train(3)
    run.close_round(3, a=(11, 4, 4), b=(11, 4, 8), c=(11, 4, 8))
    assert run.trainer.weights.tolist() == [11 + 6 + 3] * 4, "the start, the mean delta and its momentum"
    assert (run.trainer.step_number, run.trainer.lr_scale) == (27, 2)
    assert ("helped", {"helper": "b", "helper_steps": 4}) in run.reports
    assert not (run.folder / "b").exists()

    run.close_round(0, a=(27, 1, 1))
    run.close_round(0, b=(27, 1, 1))  # too late
    assert (run.trainer.step_number, run.trainer.lr_scale) == (30, 1)
    assert run.reports[-1] == ("helped", {"helper": "a", "helper_steps": 1})


def test_the_steps_of_helpers_never_take_a_run_past_its_end(tmp_path, clock):
    run = Run(tmp_path, clock, steps=18)
    run.close_round(1)
    run.train(4)
    run.close_round(1, a=(11, 4, 4))
    assert run.trainer.step_number == 18
    assert run.reports[-1][0] == "helped"


@pytest.mark.parametrize(
    ("delta", "reason"),
    [
        ((10, 1, 1), "different round"),
        ((11, 21, 21), "different round"),
        ((11, 1, -1), "reverses"),
        ((11, 1, 100), "far larger"),
        ((11, 1, float("nan")), "NaN or infinite"),
    ],
)
def test_an_invalid_delta_changes_nothing(tmp_path, clock, delta, reason):
    run = Run(tmp_path, clock)
    run.close_round(1)
    run.close_round(0, a=delta)
    assert reason in dict(run.reports)["rejected"]["reason"]
    assert (run.trainer.step_number, run.trainer.weights.tolist()) == (12, [12] * 4)


@pytest.fixture
def session(monkeypatch, clock):
    """Stands in for a helper's TrainingSession."""
    run = SimpleNamespace(events=[], rank=ALONE, open_batches=lambda: nullcontext(repeat(())))
    run.prepare = lambda: setattr(run, "trainer", CountingTrainer(clock))
    run.report = lambda event, **_: run.events.append(event)
    run.train_to_end = lambda _stopped: run.events.append("done")
    monkeypatch.setattr(training_helper, "TrainingSession", lambda *_: run)
    monkeypatch.setattr(training_helper, "read_window", lambda _: None)
    monkeypatch.setattr(training_helper, "join_process_group", lambda _: nullcontext(run.rank))
    return run


@pytest.mark.parametrize(("round_s", "stop_at_s", "steps"), [(100, 27, 12), (5, 9, 3), (100, 5, 2)])
def test_a_helper_delivers_the_steps_that_fit_before_its_deadline(tmp_path, session, clock, round_s, stop_at_s, steps):
    header = RoundHeader(step=50, steps=12, seconds=round_s, learning_rate=10)
    write_weights(tmp_path / START_FILE, header, torch.full([4], 100))
    training_helper.run_diloco_helper(spec(tmp_path, tmp_path), tmp_path, None, lambda: clock.elapsed_s > stop_at_s)
    delivered, delta = read_weights(tmp_path / DELTA_FILE, 4)
    assert (delivered.step, delivered.steps, delta.tolist()) == (50, steps, [steps] * 4)
    assert session.trainer.rates == pytest.approx([0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 10, 10][: 1 + steps])
    assert session.events == ["device", "ready", "ready", "stopped"]


@pytest.mark.parametrize(("rank", "event", "rates"), [(ALONE, "device", [0]), (Rank(1, 2, ALONE), "done", [])])
def test_a_ddp_helper_makes_only_a_trial_step_outside_a_group(tmp_path, session, rank, event, rates):
    session.rank = rank
    training_helper.run_ddp_helper_rank(spec(tmp_path, tmp_path), None, lambda: False)
    assert (session.events, session.trainer.rates) == ([event], rates)
