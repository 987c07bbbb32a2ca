"""What one node has left for jobs, and why a job does not fit."""

import pytest

from managers.deciders.scheduling.free_capacity import HAS_GPU, NO_GPU, SELFPLAY_SHARE, SMALL_BOARD_CORE, FreeCapacity
from managers.deciders.scheduling.job_resources import uses_gpu
from tests.support.builders.cluster_state import OTHER_GAME, selfplay
from tests.unit.managers.deciders.snapshots import (
    make_gauntlet,
    make_helper,
    make_job,
    make_member,
    make_play,
    make_run,
    make_trial,
)

LONG_MATCH = make_gauntlet(game="hexagonal_2p")


def build_capacity(*tasks, gpus=0, kept=0, **member):
    running = [
        make_job(task, "a", ago_s=index, id=f"j{index}", gpus=int(gpus > 0 and uses_gpu(task)))
        for index, task in enumerate(tasks)
    ]
    return FreeCapacity.from_member(make_member(gpus=gpus, **member), running, kept, None)


@pytest.mark.parametrize(
    ("running", "node", "task", "reason"),
    [
        ([make_run()], {"kept": 3}, make_gauntlet(), SELFPLAY_SHARE.message),
        ([make_run()], {"kept": 3}, make_trial(), ""),
        ([make_run()], {"cores": 1}, make_gauntlet(), "0 of 1 cores are free; the job needs 1"),
        ([make_run()], {"gpus": 1, "cores": 1}, make_gauntlet(), ""),
        ([make_gauntlet()], {"gpus": 1, "cores": 1}, make_run(), ""),
        ([make_trial()], {"gpus": 1}, make_helper(), NO_GPU.message),
        ([make_play()], {"gpus": 1}, make_helper(devices=2), NO_GPU.message),
        ([LONG_MATCH], {"gpus": 1, "kept": 2}, LONG_MATCH, SMALL_BOARD_CORE.message),
        ([LONG_MATCH], {"gpus": 1, "kept": 2}, make_gauntlet(), ""),
        ([], {"gpus": 1, "kept": 3}, LONG_MATCH, ""),
        ([], {"gpus": 1}, make_play(), HAS_GPU.message),
        ([], {}, make_trial(needs_gpu=True), NO_GPU.message),
        ([make_run()], {"gpus": 1}, make_trial(), NO_GPU.message),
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


def test_assigned_jobs_are_booked_for_the_rest_of_the_decision():
    capacity = build_capacity(gpus=2)
    for task in (selfplay(), make_gauntlet(), make_trial()):
        capacity.reserve_and_assign(make_job(task))
    assert (capacity.free_gpus, capacity.assigned_cores, capacity.gauntlet_cores, capacity.trials) == (1, 2, 1, 1)


def test_a_match_never_stops_a_gpu_even_if_memory_is_short():
    capacity = build_capacity(make_play(), gpus=1, cores=1)
    (assignment,) = capacity.reserve_and_assign(make_job(make_gauntlet()))
    assert assignment.gpus == 0
    assert not build_capacity(make_play(), gpus=1, memory_bytes=2 * 10**9).can_fit(make_job(make_gauntlet()))


@pytest.mark.parametrize(
    ("own_games", "batch", "cancelled", "gpus"),
    [
        ([False, True, False], 256, {"j1"}, 1),
        ([True, True, False], 8192, {"j0", "j1"}, 2),
        ([False, False, False], 8192, {"j2"}, 1),  # the oldest
        ([False], 8192, set(), 2),
    ],
)
def test_a_run_takes_the_gpus_of_its_game_and_at_most_one_of_another(own_games, batch, cancelled, gpus):
    capacity = build_capacity(*(make_play() if is_own else make_play(game=OTHER_GAME) for is_own in own_games), gpus=3)
    *cancellations, assignment = capacity.reserve_and_assign(make_job(make_run(batch=batch)))
    assert ({cancellation.job for cancellation in cancellations}, assignment.gpus) == (cancelled, gpus)
