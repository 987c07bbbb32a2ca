"""A run and its helper, with a test in the place of their nodes: what is merged, what is rejected, who waits."""

import json
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest
import torch

from ringrift_core.jobs.diloco_coordinator import ROUND_STEPS_MIN, TIMED_STEPS
from ringrift_core.jobs.training import run_training
from ringrift_core.jobs.training_helper import run_diloco_helper
from ringrift_core.nn.formats.checkpoint import load_checkpoint
from ringrift_core.nn.net_cost import count_parameters
from ringrift_core.storage import write_atomic
from ringrift_core.training.diloco_deltas import DeltaMerger, WeightDelta, read_weights, write_weights
from ringrift_core.training.diloco_files import CLOSED_FILE, DELTA_FILE, START_FILE, RoundDeliveries, RoundHeader
from ringrift_core.training.trainer import warmup_cosine_factor
from tests.e2e.programs.held_training import HELD, Hold
from tests.support.builders.training_shards import KEY, games, shard, spec, train

SIZE = "1x16"  # rounds see a net as one vector of weights, so a larger one would only cost time
COUNT = count_parameters(KEY, SIZE)
SHORT_RUN = {"size": SIZE, "steps": 20, "batch": 4}
HEAD = RoundHeader(step=5, steps=3, seconds=600, learning_rate=1e-3)


@pytest.fixture(scope="module")
def data(tmp_path_factory):
    folder = tmp_path_factory.mktemp("data")
    shard(folder, games(count=40, seed=3))
    return folder


def close(folder, helpers=1, **changes):
    write_atomic(folder / CLOSED_FILE, RoundDeliveries(changes=changes, helpers=helpers).model_dump_json().encode())


def net_of(reports):
    return torch.cat([it.detach().flatten() for it in load_checkpoint(Path(reports[-1]["candidate"])).net.parameters()])


def helped(data, out, answer, helpers_after=0):
    """The reports of a run of 20 steps with one round, which `answer(path, head)` answers, or None never does."""
    folder, reports = out / "rounds" / SIZE, []

    def node(report):
        reports.append(report)
        if report["event"] == "pace":
            close(folder)
        elif report["event"] == "round" and answer is not None:
            answer(folder / DELTA_FILE, read_weights(folder / START_FILE, COUNT)[0])
            close(folder, helpers=helpers_after, b=folder / DELTA_FILE)

    run_training(spec(data, out / "run", save_every=5, rounds=folder.parent, **SHORT_RUN), node, lambda: False)
    return reports


@pytest.fixture(scope="module")
def alone(data, tmp_path_factory):
    return net_of(train(spec(data, tmp_path_factory.mktemp("alone"), save_every=20, **SHORT_RUN)))


def answer(value=0.0, count=COUNT, **changes):
    return lambda path, head: write_weights(path, head.model_copy(update=changes), torch.full((count,), value))


@pytest.mark.parametrize("steps", [[7], [5, 5, 5, 5], [20, 3, 9]])
def test_on_a_steady_slope_a_round_goes_as_far_as_the_steps_of_all_machines(steps):
    merger = DeltaMerger()
    for _ in range(30):
        moved = merger.merge([WeightDelta(torch.tensor([merger.lr_scale * it]), it) for it in steps])
    assert float(moved) == pytest.approx(sum(steps))


def test_the_steps_of_a_helper_count_and_its_change_is_in_the_net(data, tmp_path):
    still, moved = (helped(data, tmp_path / str(it), answer(it)) for it in (1e-4, 3e-4))
    assert [it["step"] for it in moved if it["event"] == "saved"] == [5, 10, 17, 20]
    assert float((net_of(moved) - net_of(still)).median()) == pytest.approx(2e-4, rel=0.1)


def test_the_learning_rate_rises_by_the_root_of_the_number_of_machines(data, tmp_path):
    rounds = []

    def equally_fast(path, head):
        rounds.append(head)
        answer(1e-4, steps=1)(path, head)

    helped(data, tmp_path, equally_fast, helpers_after=1)
    first, second = (head.learning_rate / warmup_cosine_factor(head.step + head.steps // 2, 20) for head in rounds[:2])
    assert second / first == pytest.approx(2**0.5)


def test_a_run_whose_helpers_never_answer_ends_as_if_alone(data, tmp_path, alone):
    assert torch.equal(net_of(helped(data, tmp_path, None)), alone)


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        (answer(float("nan")), "NaN or infinite"),
        (answer(0.0), "far smaller"),
        (answer(1.0), "far larger"),
        (answer(1e38), "far larger"),
        (answer(count=COUNT - 1), "a different net"),
        (answer(step=3), "a different round"),
        (answer(steps=1000), "a different round"),
        (lambda path, _: path.write_bytes(b"\xff" * 5000), "not a file of weights"),
        (lambda *_: None, "cannot be read"),
    ],
)
def test_a_bad_change_is_rejected_and_leaves_no_trace(data, tmp_path, alone, given, reason):
    reports = helped(data, tmp_path, given)
    (rejected,) = (it for it in reports if it["event"] == "rejected")
    assert reason in rejected["reason"]
    assert torch.equal(net_of(reports), alone)


@pytest.mark.parametrize(("seconds", "steps"), [(600, 3), (0, 1)])
def test_a_helper_returns_its_change_to_the_given_weights_in_time(data, tmp_path, alone, seconds, steps):
    write_weights(tmp_path / START_FILE, HEAD.model_copy(update={"seconds": seconds}), alone)
    helper_spec = spec(data, tmp_path / "run", size=SIZE, seed=9)
    run_diloco_helper(helper_spec, tmp_path, lambda _: None, (tmp_path / DELTA_FILE).exists)
    head, change = read_weights(tmp_path / DELTA_FILE, COUNT)
    assert (head.step, head.steps) == (HEAD.step, steps)
    assert 0 < change.abs().max() < steps * HEAD.learning_rate


def test_a_run_and_a_helper_may_each_have_several_processes(data, tmp_path, monkeypatch):
    def start(name, **changes):
        path = tmp_path / f"{name}.json"
        path.write_text(spec(data, tmp_path / name, size=SIZE, steps=40, save_every=999, **changes).model_dump_json())
        words = [sys.executable, *HELD, "ringrift_core.jobs", str(path), "--processes", "2"]
        process = stack.enter_context(subprocess.Popen(words, stdout=subprocess.PIPE))
        stack.callback(process.terminate)
        return process

    def report(process, event):
        reports = (json.loads(line) for line in process.stdout if line.startswith(b"{"))
        return next(it for it in reports if it["event"] == event)

    folder = tmp_path / SIZE
    hold = Hold(tmp_path, monkeypatch, TIMED_STEPS)
    with ExitStack() as stack:
        helper = start("helper", helps=tmp_path, seed=9)
        report(helper, "ready")
        run = start("run", rounds=tmp_path)
        report(run, "pace")
        close(folder)
        hold.advance()
        report(run, "round")
        (folder / START_FILE).rename(tmp_path / START_FILE)
        report(helper, "ready")
        close(folder, helpers=0, b=tmp_path / DELTA_FILE)
        hold.release()
        assert 0 < report(run, "helped")["helper_steps"] <= ROUND_STEPS_MIN
        assert report(run, "done")["step"] == 40
        helper.terminate()
        assert (run.wait(), helper.wait()) == (0, 0)
