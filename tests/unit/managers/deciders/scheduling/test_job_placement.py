"""Where the Dispatcher puts a job when one fact sets the nodes apart. Equal nodes are taken in alphabetical order."""

import pytest

from managers.deciders.scheduling.job_dispatcher import AGEING_S, Dispatcher
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.state.commands import Assign, Cancel, RequeueJob
from tests.support.builders.cluster_state import GAME, OTHER_GAME, START, A, canary, selfplay, training
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import (
    RENTAL_1,
    RENTAL_2,
    make_ended_job,
    make_gauntlet,
    make_job,
    make_member,
    make_part,
    make_play,
    make_run,
    make_state,
    make_trial,
    select_commands,
)

GPU_NODES = [make_member("a", gpus=1), make_member("b", gpus=1)]
TWO_RENTALS = [make_member(RENTAL_1), make_member(RENTAL_2), make_job(selfplay(OTHER_GAME), RENTAL_1)]


def build_dispatcher(*games):
    settings = build_settings(*games)
    return Dispatcher(settings, SelfplayScheduler(settings))


def place(*records, games=()):
    decision = build_dispatcher(*games).decide(make_state(*records), START)
    return [command.node for command in select_commands(decision, Assign)]


@pytest.mark.parametrize(
    ("records", "job", "nodes"),
    [
        ([make_member("a", 1), make_member("b", 4)], make_job(make_gauntlet(), cores=4), ["b"]),
        (
            [*GPU_NODES, make_job(make_trial(), "a", gpus=1), make_job(canary(A), "b")],
            make_job(make_run()),
            ["b"],
        ),
        (
            [
                make_member("a", 16, gpus=1),
                make_member("b", 16, gpus=1),
                make_job(training(OTHER_GAME), "a", gpus=1),
                make_job(canary(A), "b"),
            ],
            make_job(make_run()),
            ["b"],
        ),
        ([make_member(), make_member(RENTAL_1)], make_job(make_gauntlet()), [RENTAL_1]),
        (
            [make_member(), make_member(RENTAL_1), make_ended_job(make_gauntlet(), RENTAL_1)],
            make_job(make_gauntlet()),
            ["a"],
        ),
        (
            [
                make_member(),
                make_member(RENTAL_1),
                make_ended_job(make_gauntlet(), RENTAL_1, status="failed"),
                make_ended_job(selfplay(), RENTAL_1),
            ],
            make_job(make_gauntlet()),
            [RENTAL_1],
        ),
        (
            [make_member("a", 2), make_member("b", 8), make_job(make_trial(), "a"), make_job(make_trial(), "b")],
            make_job(make_trial()),
            ["b"],
        ),
        ([make_member("guest.00000000")], make_job(make_trial()), []),
        (
            [make_member("a", 16), make_member("b", 4, gpus=1), make_member("c", 8, gpus=1)],
            make_job(make_gauntlet()),
            ["c"],
        ),
        (GPU_NODES, make_job(make_gauntlet(), journal_node="b", attempts=1), ["a"]),
        ([make_member("guest.00000000")], make_job(make_run(), pinned_node="guest.00000000"), []),
    ],
    ids=[
        "enough cores",
        "no trial on the GPU",
        "no run on the GPU",
        "unproven rental",
        "proven rental",
        "failed proof",
        "least loaded",
        "untrusted",
        "most idle cores",
        "failed on its node",
        "pinned but untrusted",
    ],
)
def test_a_job_goes_to_the_node_that_suits_it(records, job, nodes):
    assert place(*records, job) == nodes


@pytest.mark.parametrize(
    ("records", "task", "nodes"),
    [
        (GPU_NODES, make_gauntlet(), ["b"]),
        ([make_member(), make_member("b", memory_bytes=1000)], make_gauntlet(), ["a"]),
        ([make_member(gpus=1), make_member("cpu")], make_run(sized_for="gpu"), ["a"]),
        ([*GPU_NODES, make_member("cpu")], make_run(sized_for="gpu"), ["b"]),
    ],
)
def test_a_job_returns_to_where_it_ran_out_of_memory_only_if_no_other_node_could_run_it(records, task, nodes):
    assert place(*records, make_job(task, exhausted_node="a")) == nodes


def test_selfplay_that_avoids_a_node_fills_only_the_free_cores_of_the_others():
    job = make_job(selfplay(), exhausted_node="a", not_before=START)
    assert place(make_member(), make_member("b", 2), job, job, job) == ["b", "b"]


@pytest.mark.parametrize(
    ("task", "node"), [(selfplay(), RENTAL_2), (canary(A), RENTAL_2), (make_play(games=5), RENTAL_1)]
)
def test_rented_machines_keep_to_their_games_except_for_requested_selfplay(task, node):
    assert place(*TWO_RENTALS, make_job(task), games=(GAME, OTHER_GAME)) == [node]


@pytest.mark.parametrize(
    ("waiting", "memory_bytes"),
    [(make_trial(needs_gpu=True), 0), (make_run(sized_for="gpu"), 0), (training("hexagonal_2p"), 10**9)],
)
def test_an_old_job_does_not_reserve_a_node_that_could_never_run_it(waiting, memory_bytes):
    assert place(
        make_member(memory_bytes=memory_bytes), make_job(waiting, ago_s=2 * AGEING_S), make_job(make_gauntlet())
    ) == ["a"]


@pytest.mark.parametrize(
    ("job", "records", "reason"),
    [
        (make_job(make_gauntlet()), [make_member(cores=1), make_job(make_run(), priority=90)], "0 of 1 cores"),
        (make_job(make_run(sized_for="gpu")), [make_member()], "no GPU"),
        (make_job(selfplay()), TWO_RENTALS, "plays other configurations"),
        (make_job(make_run(), exhausted_node="a"), GPU_NODES, "ran out of memory"),
        (make_job(make_run(), exhausted_node="a"), [make_member(draining=True), make_member("b")], "draining"),
    ],
)
def test_a_node_says_why_it_does_not_take_a_job(job, records, reason):
    state = make_state(job, *records)
    reasons = build_dispatcher(GAME, OTHER_GAME).unschedulable_reasons(state.jobs.get("j0"), state, START)
    assert reasons[records[0].node].startswith(reason)


@pytest.mark.parametrize(
    ("task", "pinned_node", "gpus", "newcomer", "moves"),
    [
        (make_run(), None, 0, RENTAL_1, True),
        (make_gauntlet(), None, 0, RENTAL_1, False),
        (make_run(), "a", 0, RENTAL_1, False),
        (make_run(), None, 1, RENTAL_1, False),
        (make_run(), None, 0, "b", False),
    ],
)
def test_only_an_unpinned_run_on_cpus_moves_to_a_newly_rented_gpu(task, pinned_node, gpus, newcomer, moves):
    state = make_state(
        make_member(gpus=gpus),
        make_member(newcomer, gpus=1, joined_at=START),
        make_job(task, "a", 3600, pinned_node=pinned_node),
    )
    assert len(select_commands(build_dispatcher().decide(state, START), RequeueJob)) == moves


def test_a_draining_machine_gives_back_its_trials_only_if_it_is_rented():
    jobs = [make_job(make_trial(), RENTAL_1), make_job(make_trial(), "a"), make_job(make_run(), RENTAL_1)]
    state = make_state(make_member(draining=True), make_member(RENTAL_1, draining=True), *jobs)
    assert [command.job for command in build_dispatcher().decide(state, START).commands] == ["j0"]


def test_only_selfplay_may_wait_for_its_busy_node_without_a_limit():
    waiting = [make_job(task, ago_s=3600, pinned_node="a") for task in (make_run(), selfplay())]
    state = make_state(make_member(cores=1), *waiting, make_job(make_gauntlet(), "a"))
    assert [command.job for command in select_commands(build_dispatcher().decide(state, START), Cancel)] == ["j0"]


def test_a_part_does_not_interrupt_the_node_that_is_kept_for_training():
    assert (
        place(
            make_member(),
            make_member("b", 12),
            make_job(make_gauntlet(), "b"),
            make_ended_job(make_run()),
            make_job(make_part()),
        )
        == []
    )
