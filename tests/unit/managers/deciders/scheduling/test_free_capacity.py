"""What one node has left for jobs, and why a job does not fit."""

import pytest

from managers.deciders.scheduling.free_capacity import NO_GPU, SELFPLAY_SHARE, FreeCapacity, ReportedCapacity
from tests.support.builders.cluster_state import selfplay
from tests.unit.managers.deciders.snapshots import (
    make_gauntlet,
    make_helper,
    make_job,
    make_member,
    make_play,
    make_run,
    make_trial,
)


def build_capacity(*tasks, slots=0, kept=0, machine=None, **member):
    running = [make_job(task, "a", ago_s=index, id=f"j{index}") for index, task in enumerate(tasks)]
    return FreeCapacity.from_member(make_member(**{"gpus": min(1, slots)} | member), running, kept, slots, machine)


@pytest.mark.parametrize(
    ("running", "node", "task", "reason"),
    [
        ([make_run()], {"kept": 3}, make_gauntlet(), SELFPLAY_SHARE.message),
        ([make_run()], {"kept": 3}, make_trial(), ""),
        ([make_run()], {"cores": 1}, make_gauntlet(), "0 of 1 cores are free; the job needs 1"),
        ([make_gauntlet()], {"slots": 1}, make_helper(), NO_GPU.message),
        ([], {}, make_trial(needs_gpu=True), NO_GPU.message),
        ([make_gauntlet()], {"slots": 1}, make_trial(), NO_GPU.message),
        ([make_trial()], {"slots": 4}, make_trial(), NO_GPU.message),
        (
            [selfplay()],
            {"memory_bytes": 700 * 10**6},
            make_run(),
            "has 0.70 GB of memory left for jobs; the job needs 0.75 GB",
        ),
        (
            [selfplay()],
            {"memory_bytes": 700 * 10**6},
            make_play(),
            "has 0.50 GB of memory left for jobs; the job needs 0.75 GB",
        ),
    ],
)
def test_a_job_that_does_not_fit_is_told_what_is_missing(running, node, task, reason):
    assert build_capacity(*running, **node).explain_unschedulable(make_job(task)) == reason


def test_a_job_for_several_cores_is_told_how_many_are_free():
    assert build_capacity(make_run()).explain_unschedulable(make_job(make_gauntlet(), cores=4)).startswith("3 of 4")


@pytest.mark.parametrize(("running", "suits"), [([make_play()], True), ([selfplay()], False)])
def test_games_without_a_net_leave_a_core_for_each_free_gpu_slot(running, suits):
    assert build_capacity(*running, slots=3).uses_gpu_slots_well(make_job(selfplay())) == suits


def test_assigned_jobs_are_booked_for_the_rest_of_the_decision():
    capacity = build_capacity(slots=2)
    for name, task in {
        "cpu": selfplay(),
        "gauntlet": make_gauntlet(),
        "trial": make_trial(),
        "late": make_play(),
    }.items():
        capacity.reserve_and_assign(make_job(task, id=name))
    assert list(capacity.on_gpu) == ["gauntlet", "trial"]
    assert (capacity.assigned_cores, capacity.gauntlet_cores, capacity.trials) == (4, 1, 1)
    assert capacity.has_gpu_without_training
    assert not build_capacity(make_run(), slots=2).has_gpu_without_training


@pytest.mark.parametrize(
    ("slots", "pinned_node", "on_gpu"), [(1, "a", ["job"]), (2, "a", ["j0", "job"]), (1, None, ["j0"])]
)
def test_only_requested_selfplay_takes_the_gpu_slot_of_other_selfplay(slots, pinned_node, on_gpu):
    capacity = build_capacity(make_play(), slots=slots)
    capacity.reserve_and_assign(make_job(make_play(), pinned_node=pinned_node))
    assert list(capacity.on_gpu) == on_gpu


def test_jobs_since_the_last_heartbeat_get_the_remaining_slots_in_the_order_of_their_start():
    machine = ReportedCapacity(10**12, 1, jobs=frozenset({"j0"}), on_gpu=frozenset({"j0"}))
    assert list(build_capacity(*[make_play()] * 3, slots=2, machine=machine).on_gpu) == ["j0", "j2"]
