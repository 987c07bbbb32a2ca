"""The bounds, upgrade, costs and exports of learning curves; tests/e2e/training/test_run_curves.py has real nodes."""

import asyncio
import csv
from itertools import pairwise
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from tensorboard.backend.event_processing.event_accumulator import EventAccumulator

from managers.machine.node_folder import NodeFolder
from managers.rental.ledger import Ledger
from managers.rental.spending_history import POINTS_MAX, SpendingHistory, read_spending
from managers.report.learning.curve_export import encode_csv, encode_tensorboard, tensorboard_filename
from managers.report.learning.training_curves import build_learning_curves
from managers.state.records.run_history import RUNS_MAX, SAMPLES_MAX
from p2p.cli.node_commands.learning_curves import export_tensorboard
from p2p.rental.spending_sync import SpendingSync
from tests.support.builders.cluster_state import GAME, START, StateBuilder
from tests.support.builders.run_history import BATCH, STEPS, build_example_curves, compute_losses, train_with_curve
from tests.support.nodes.lone_node import StubNode


def test_a_long_history_is_bounded_and_still_covers_its_whole_length():
    cluster = StateBuilder()
    for number in range(1, 601):
        train_with_curve(cluster, number, is_rated=number % 50 == 7, learning_rate=0.002 if number < 122 else 0.001)
    history = cluster.learner().history
    numbers = [run.number for run in history]
    assert (len(history), history[-1].samples) == (RUNS_MAX, 600 * STEPS * BATCH)
    assert {1, 122, *range(7, 600, 50), *range(590, 601)} <= set(numbers)
    assert max(later - earlier for earlier, later in pairwise(numbers)) <= 5
    assert sum(len(run.curve) for run in history) <= SAMPLES_MAX
    assert {run.curve[-1].step for run in history} == {STEPS}
    assert sum(run.elo is not None for run in history) == 12
    assert len(cluster.learner().model_dump_json(include={"history"})) < 256_000


def test_a_trainer_cannot_stretch_the_axis():
    train_with_curve(cluster := StateBuilder(), 1, steps=10**9)
    assert [(run.samples, run.curve) for run in cluster.learner().history] == [(STEPS * BATCH, ())]


def test_csv_and_tensorboard_have_the_recorded_values(tmp_path):
    curves = build_example_curves(2)
    rows = list(csv.DictReader(encode_csv(curves).decode().splitlines()))
    assert [int(row["samples"]) for row in rows] == [50 * BATCH * part for part in range(1, 65)]
    assert [(row["elo"], row["dollars"], row["hp_learning_rate"]) for row in rows if row["validation_policy"]] == [
        ("", "2.0", "0.002"),
        ("1400.0", "4.0", "0.001"),
    ]
    (tmp_path / tensorboard_filename(GAME)).write_bytes(encode_tensorboard(curves))
    events = EventAccumulator(str(tmp_path)).Reload()
    policy = [compute_losses(part / 32)["policy"] for part in range(1, 65)]
    assert [float(row["train_policy"]) for row in rows] == policy
    assert [event.value for event in events.Scalars("train/policy")] == pytest.approx(policy)
    assert [(event.step, event.value) for event in events.Scalars("elo/by_cents")] == [(400, 1400)]


def test_spending_is_bounded_keeps_its_shape_and_continues_with_a_new_ledger():
    spending = SpendingHistory()
    for minute in range(1000):
        spending = spending.record("first", min(minute, 100) + 3 * max(0, minute - 300), 60 * minute)
    spending = spending.record("first", 5, 70_000).record("restored", 3, 80_000)
    assert len(spending.points) == POINTS_MAX
    assert [spending.dollars_at(60 * minute) for minute in (50, 200, 400, 2000)] == pytest.approx(
        [50, 100, 400, 2200], abs=3
    )
    assert SpendingHistory().record("upgraded", 500, 100).dollars_at(50) is None


def test_a_node_that_takes_over_the_renting_continues_the_spending(tmp_path):
    cluster = StateBuilder()

    async def serve(node, *_, **__):
        return NodeFolder(tmp_path / node).spending.read_bytes()

    def sync(name, renter, dollars):
        ledger = Ledger(cluster="0" * 8, node=name, past_dollars=dollars)
        renting = SimpleNamespace(
            other_renting_node=renter, has_provider_key=True, ledger=ledger, copy_ledger=AsyncMock()
        )
        node = StubNode(cluster, name, folder=NodeFolder(tmp_path / name))
        cluster.advance(60)
        asyncio.run(SpendingSync(node, renting, SimpleNamespace(request=serve)).sync())
        return [dollars for _, dollars in read_spending(node.folder).points]

    cluster.join("a")
    cluster.join("b")
    assert [sync("a", None, 0), sync("a", None, 2), sync("b", "a", 1)] == [[0], [0, 2], [0, 2]]
    assert [sync("b", None, 1), sync("b", None, 5), sync("guest.1", "b", 0)] == [[0, 2], [0, 2, 5], []]


def test_an_open_tensorboard_follows_repeated_exports(tmp_path):
    events = EventAccumulator(str(tmp_path / GAME))
    for runs in (2, 3, 4):
        curves = build_example_curves(runs)
        unrated = curves.runs[-1].model_copy(update={"elo": None})
        export_tensorboard(tmp_path, GAME, curves.model_copy(update={"runs": (*curves.runs[:-1], unrated)}))
        assert len({event.step for event in events.Reload().Scalars("validation/policy")}) == runs
    assert len(EventAccumulator(str(tmp_path / GAME)).Reload().Scalars("validation/policy")) == 4


def test_the_middle_of_a_run_has_half_of_its_samples_time_and_cost():
    cluster = StateBuilder()
    train_with_curve(cluster, 1)
    spending = SpendingHistory().record("a", 0, START).record("a", 2, cluster.now)
    [run] = build_learning_curves(cluster.state, GAME, spending).runs
    middle = next(point for point in run.curve if point.step == run.steps / 2)
    assert (middle.samples, middle.at, middle.dollars) == (run.samples / 2, (run.started_at + run.ended_at) / 2, 1)
