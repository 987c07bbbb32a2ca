"""Each GPU plays one game or trains, and every game gets its turn."""

import pytest

from managers.deciders.scheduling.free_capacity import ReportedCapacity
from managers.deciders.scheduling.gpu_turns import IDLE_S, gpu_turn_left_s
from managers.deciders.scheduling.queue_populator import QueuePopulator
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.state.commands import Cancel, Enqueue
from tests.support.builders.cluster_state import GAME, OTHER_GAME, START, A, selfplay
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import (
    make_ended_job,
    make_job,
    make_learner,
    make_member,
    make_net,
    make_play,
    make_run,
    make_state,
    select_commands,
)

LEARNERS = [make_learner(make_net(), game=game) for game in (GAME, OTHER_GAME)]
OTHER_PLAY = selfplay(OTHER_GAME, model=A)


def populate(*records, games=(GAME,), usable_gpus=None):
    """Return the game and GPUs of each new job, and the cancelled jobs."""
    settings = build_settings(*games, selfplay={"sims": make_play().sims})
    machines = {} if usable_gpus is None else {"a": ReportedCapacity(1 << 40, usable_gpus, frozenset())}
    decision = QueuePopulator(settings, SelfplayScheduler(settings)).decide(make_state(*records), START, {}, machines)
    queued = [(command.task.game, command.gpus) for command in select_commands(decision, Enqueue)]
    return queued, [command.job for command in select_commands(decision, Cancel)]


@pytest.mark.parametrize(
    ("records", "queued"),
    [
        (LEARNERS, [(GAME, 1)] * 2),
        ([*LEARNERS, make_job(make_run(), "a", gpus=1)], [(GAME, 1)]),
        ([*LEARNERS, make_job(make_play(), "a", gpus=1), make_job(make_play(), gpus=1)], []),
        ([], [(GAME, 0)] * 4),  # the heuristic
    ],
)
def test_a_machine_with_gpus_plays_nets_only_on_them(records, queued):
    assert populate(make_member(gpus=2), *records) == (queued, [])


def test_selfplay_moves_to_the_cores_while_the_gpu_is_unusable_and_back():
    machine = (make_member(cores=2, gpus=1), *LEARNERS)
    assert populate(*machine, make_job(make_play(), gpus=1), usable_gpus=0) == ([(GAME, 0)] * 2, ["j0"])
    assert populate(*machine, make_job(make_play(), "a"), usable_gpus=1) == ([(GAME, 1)], ["j0"])


def test_hours_on_a_core_do_not_cost_a_game_its_turn_on_a_gpu():
    earlier = make_ended_job(OTHER_PLAY, took_s=2000), make_ended_job(make_play(), took_s=75, gpus=1)
    assert populate(make_member(gpus=1), *LEARNERS, *earlier, games=(GAME, OTHER_GAME)) == ([(OTHER_GAME, 1)], [])


@pytest.mark.parametrize(
    ("runs", "jobs", "left_s"),
    [
        (0, [make_job(make_play(), "a", 10)], 0),
        (0, [make_job(make_play(), "a", 10, gpus=1)], 65),
        (1, [make_job(make_play(), "a", 10, gpus=1)], 140),
        (9, [make_job(make_play(), "a", 100, gpus=1)] * 2, 250),
        (9, [make_ended_job(make_run(), took_s=50), make_job(make_play(), "a", 999, gpus=1)], 400),
        (9, [make_ended_job(make_run(), took_s=50, gpus=2), make_job(make_play(), "a", 999, gpus=1)], 850),
        (9, [make_ended_job(make_play(), took_s=10, ago_s=999, gpus=1), make_job(OTHER_PLAY, "a", gpus=1)], 440),
        (9, [make_ended_job(make_play(), took_s=10, ago_s=IDLE_S + 1, gpus=1)], 0),
    ],
    ids=["cores", "first", "second", "two GPUs", "since the run", "wide run", "another's turn", "no GPU is left"],
)
def test_a_run_waits_for_the_end_of_its_games_turn(runs, jobs, left_s):
    learner = LEARNERS[0].model_copy(update={"history": (None,) * runs})
    assert gpu_turn_left_s(make_state(learner, *jobs), build_settings(), GAME, START) == left_s
