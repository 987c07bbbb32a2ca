"""A cluster of CPUs gives training its share of the cores, and keeps matches out of its way."""

import pytest

from managers.deciders.scheduling.cpu_trainers import count_idle_cores, find_dedicated_trainers
from managers.deciders.scheduling.gauntlet_splitter import GauntletSplitter
from managers.deciders.scheduling.job_dispatcher import Dispatcher
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.deciders.scheduling.training_coordinator import TrainingCoordinator
from managers.deciders.scheduling.training_limits import concurrent_runs_max
from managers.state.records.members import CLOCK_SESSION_MIN
from managers.state.records.tasks import CanaryTask
from tests.support.builders.cluster_state import GAME, INVITED_PREFIX, OTHER_GAME, A, B, StateBuilder
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import (
    make_ended_job,
    make_gauntlet,
    make_job,
    make_member,
    make_play,
    make_run,
    make_state,
)
from tests.unit.managers.split_gauntlet_state import ahead

SETTINGS = build_settings(GAME)


def trained_cluster(cores, gpus=0):
    """The nodes n0, n1, ... have these cores. Node n0 has trained the champion, and new games are waiting."""
    cluster = StateBuilder("n0")
    for number, count in enumerate(cores):
        cluster.join(f"n{number}", count, gpus=gpus)
    cluster.count_games(10_000)
    cluster.train_net(A, gate=None, took_s=30)
    cluster.force_promote(A)
    cluster.count_games(20_000)
    return cluster


def queue_run(cluster, settings=SETTINGS):
    return cluster.do(TrainingCoordinator(settings).dispatch_training_job(cluster.state, GAME)).job


def dispatch(cluster, settings=SETTINGS):
    cluster.apply_decision(Dispatcher(settings, SelfplayScheduler(settings)).decide(cluster.state, cluster.now))


@pytest.mark.parametrize(
    ("cores", "gpus", "expected"),
    [([2], 0, 1), ([4], 0, 1), ([8], 0, 2), ([1] * 12 + [4], 0, 4), ([1] * 16, 0, 1), ([64], 0, 4), ([16], 1, 1)],
)
def test_a_run_gets_its_share_of_the_cores_as_far_as_one_node_has_them(cores, gpus, expected):
    cluster = trained_cluster(cores, gpus)
    assert cluster.job(queue_run(cluster)).cores == expected


def test_a_run_is_not_sized_for_a_guest_that_may_not_train():
    cluster = trained_cluster([1])
    cluster.join(f"{INVITED_PREFIX}000001", 16, session=CLOCK_SESSION_MIN)
    assert cluster.job(queue_run(cluster)).cores == 1


def test_several_games_train_side_by_side_before_a_run_gets_more_cores():
    cluster = trained_cluster([8])
    settings = build_settings(GAME, OTHER_GAME, "hex8_3p")
    assert concurrent_runs_max(cluster.state, settings) == 2
    assert cluster.job(queue_run(cluster, settings)).cores == 1


def test_a_run_goes_to_the_node_that_has_its_cores():
    cluster = trained_cluster([1] * 12 + [4])
    run = queue_run(cluster)
    dispatch(cluster)
    assert cluster.job(run).node == "n12"


@pytest.mark.parametrize(("nodes", "expected"), [(3, "n0"), (4, "n1")])
def test_a_match_avoids_the_trainer_once_it_has_enough_players_to_stay_busy(nodes, expected):
    cluster = trained_cluster([1] * nodes)
    canary = cluster.enqueue(CanaryTask(game=GAME, model=A, opponents=("heuristic",), number=0, games=16, seed=1))
    dispatch(cluster)
    assert cluster.job(canary).node == expected


@pytest.mark.parametrize(("nodes", "expected"), [(3, "n1"), (4, "n0")])
def test_runs_stay_on_a_busy_trainer_although_another_node_has_played_more_games(nodes, expected):
    cluster = trained_cluster([1] * nodes)
    cluster.node = "n1"
    cluster.count_games(50_000)
    run = queue_run(cluster)
    dispatch(cluster)
    assert cluster.job(run).node == expected


@pytest.mark.parametrize(("time_share", "helpers"), [(0.25, ["n2", "n3"]), (1, ["n0", "n2", "n3"])])
def test_a_gauntlet_does_not_take_the_trainer_unless_runs_wait(time_share, helpers):
    settings = build_settings(GAME, evaluation={"time_share": time_share})
    cluster = trained_cluster([1] * 4)
    gauntlet = cluster.add_candidate(B)
    cluster.start_job(gauntlet, "n1")
    splitter = GauntletSplitter(settings, SelfplayScheduler(settings))
    parts = cluster.apply_decision(splitter.decide(cluster.state, cluster.now, {gauntlet: ahead(25, 57, 89)}, {}))
    dispatch(cluster, settings)
    assert [cluster.job(part.id).node for part in parts] == helpers


def test_no_node_is_kept_for_a_run_that_waits_for_the_gauntlet():
    settings = build_settings(GAME, evaluation={"time_share": 1})
    assert not find_dedicated_trainers(trained_cluster([1] * 4).state, settings)


def test_a_new_run_can_have_the_cores_of_selfplay_but_not_those_of_a_match():
    state = make_state(make_member(cores=8), make_job(make_play(), "a", cores=5), make_job(make_gauntlet(), "a"))
    assert count_idle_cores(state, build_settings()) == 7


def test_a_trainer_is_dedicated_only_if_its_share_of_the_training_cores_fills_it():
    state = make_state(make_member(), make_member("b", 12), make_ended_job(make_run()))
    assert find_dedicated_trainers(state, build_settings(GAME)) == {"a"}
    assert find_dedicated_trainers(state, build_settings(GAME, OTHER_GAME)) == set()
