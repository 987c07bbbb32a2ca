"""How many machines share a run, and which are asked."""

import pytest

from managers.deciders.scheduling.training_limits import (
    active_run_count,
    concurrent_runs_max,
    diloco_group_size,
    gpu_trainers,
    rank_helper_nodes,
    trainers_max,
)
from managers.state.commands import Drain
from managers.state.records.members import CLOCK_SESSION_MIN
from ringrift_core.config.loading import load_settings
from ringrift_core.game.config_key import CONFIG_KEYS
from tests.support.builders.cluster_state import (
    GAME,
    INVITED_PREFIX,
    OTHER_GAME,
    A,
    StateBuilder,
    training,
    training_outcome,
)
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import IMPLAUSIBLE_BYTES, make_member, make_state


@pytest.mark.parametrize(
    ("gpus", "batch", "alone_s", "asked", "machines"),
    [
        ([0] * 50, 256, 999, "auto", 1),
        ([1] * 9, 256, 999, "auto", 1),
        ([1] * 10, 4096, 999, "auto", 2),
        ([1] * 99, 256, 60, "auto", 1),  # one keeps up
        ([1] * 99, 256, 250, "auto", 3),
        ([1] * 99, 256, 9999, "auto", 8),
        ([8] * 12, 4096, 999, "auto", 4),
        ([16], 256, 999, "auto", 1),
        ([1] * 99, 256, 999, 1, 1),
        ([0] * 3, 256, 1, 5, 3),
    ],
)
def test_a_long_run_gets_a_fifth_of_the_gpus_unless_a_person_has_chosen(gpus, batch, alone_s, asked, machines):
    cluster = StateBuilder("a")
    for number, count in enumerate(gpus):
        cluster.join(f"n{number}", gpus=count)
    job = cluster.job(cluster.enqueue(training().model_copy(update={"batch": batch})))
    request = {"diloco": True} if asked == "auto" else {"machines": asked}
    assert diloco_group_size(cluster.state, build_settings(training=request), job, alone_s) == machines
    assert diloco_group_size(cluster.state, build_settings(), job, alone_s) == 1, "DiLoCo runs only on request"


def test_only_free_nodes_that_are_trusted_with_training_help():
    cluster, invited = StateBuilder("a"), INVITED_PREFIX.ljust(len("guest.") + 8, "1")
    for node, gpus in {"a": 8, "one": 1, "four": 4, "cpu": 0, "busy": 8, "leaving": 8, invited: 2}.items():
        cluster.join(node, gpus=gpus, session=CLOCK_SESSION_MIN)
    cluster.do(Drain(node="leaving"))
    cluster.start_job(cluster.enqueue(training(OTHER_GAME)), "busy")
    cluster.start_job(name := cluster.enqueue(training().model_copy(update={"batch": 4096})))
    assert rank_helper_nodes(cluster.state, build_settings(), cluster.job(name)) == ["four", "one"]
    trusting = build_settings(jobs={"trained_by": "invited"})
    assert rank_helper_nodes(cluster.state, trusting, cluster.job(name)) == ["four", invited, "one"]


@pytest.mark.parametrize(
    ("prefix", "gpus", "training_settings", "runs"),
    [
        ("own.10", [0], {}, 1),
        ("own.10", [0] * 5, {}, 5),  # each has four cores
        ("own.10", [1] * 3, {}, 3),
        ("own.10", [8], {}, 8),
        ("guest.10", [1] * 10, {}, 10),
        ("guest.10", [1] * 99, {}, 12),
        ("guest.10", [200], {}, 8),
        (INVITED_PREFIX, [1] * 24, {}, 1),
        ("guest.10", [1] * 24, {"max_concurrent_jobs": 1}, 1),
        ("own.10", [0], {"max_concurrent_jobs": 3}, 3),
    ],
)
def test_each_gpu_may_train_a_different_game_unless_a_limit_is_set(prefix, gpus, training_settings, runs):
    cluster = StateBuilder("a")
    for number, count in enumerate(gpus):
        cluster.join(f"{prefix}{number:06x}", gpus=count, session=CLOCK_SESSION_MIN)
    assert (
        concurrent_runs_max(cluster.state, build_settings(*map(str, CONFIG_KEYS), training=training_settings)) == runs
    )


def test_loaded_default_settings_set_no_limit():
    assert load_settings(environment={}).settings.training.max_concurrent_jobs == "auto"


@pytest.mark.parametrize(("prefix", "machines"), [("own.10", 8), ("guest.10", 2)])
def test_rented_helpers_are_limited_by_their_traffic(prefix, machines):
    cluster = StateBuilder("a")
    cluster.complete(
        cluster.enqueue(training()), training_outcome(A).model_copy(update={"size_bytes": 196_000_000, "arch": "huge"})
    )
    for number in range(100):
        cluster.join(f"{prefix}{number:06x}", gpus=1, session=CLOCK_SESSION_MIN)
    job = cluster.job(cluster.enqueue(training(parent=A)))
    assert diloco_group_size(cluster.state, build_settings(training={"diloco": True}), job, 9999) == machines


@pytest.mark.parametrize(("fields", "count"), [({}, 1), ({"cores": 0}, 0), ({"memory_bytes": IMPLAUSIBLE_BYTES}, 0)])
def test_a_gpu_trains_only_on_a_credible_machine_with_cores(fields, count):
    assert len(gpu_trainers(make_state(make_member(gpus=1, **fields)), build_settings())) == count


def test_a_run_on_many_gpus_of_each_machine_gets_fewer_machines():
    state = make_state(make_member(gpus=1), *(make_member(node, gpus=4) for node in "bcdef"))
    assert [trainers_max(state, build_settings(), devices) for devices in (1, 4)] == [4, 1]


def test_an_empty_cluster_is_planned_for_one_run():
    assert active_run_count(make_state(), build_settings(GAME, OTHER_GAME)) == 1
