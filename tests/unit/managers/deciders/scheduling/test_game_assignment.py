"""Rented machines play few configurations, stay with them, and together follow the shares."""

from collections import Counter

import pytest

from managers.deciders.scheduling.job_dispatcher import Dispatcher
from managers.deciders.scheduling.queue_populator import QueuePopulator
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler, assign_games_to_nodes
from managers.deciders.scheduling.training_limits import RUN_S
from managers.state.commands import Cancel, RemoveMember
from managers.state.records.members import CLOCK_SESSION_MIN
from ringrift_core.game.config_key import CONFIG_KEYS
from tests.support.builders.cluster_state import GAME, OTHER_GAME, StateBuilder, selfplay, training
from tests.support.builders.settings import build_settings

SETTINGS = build_settings(*map(str, CONFIG_KEYS))


def rent(cluster: StateBuilder, machines: int, cores: int = 16) -> list[str]:
    nodes = [f"guest.10{cluster.state.seq + number:06x}" for number in range(machines)]
    for node in nodes:
        cluster.join(node, cores, gpus=1, session=CLOCK_SESSION_MIN)
    return nodes


def settle(cluster: StateBuilder) -> dict[str, set[str]]:
    """The configurations of each machine, once all are playing one of them and nothing more is decided."""
    scheduler = SelfplayScheduler(SETTINGS)
    deciders = (QueuePopulator(SETTINGS, scheduler), Dispatcher(SETTINGS, scheduler))
    for decider in 4 * deciders:
        cluster.apply_decision(decider.decide(cluster.state, cluster.advance(20)))
    assert not any(decider.decide(cluster.state, cluster.now).commands for decider in deciders)
    jobs = cluster.state.jobs.assigned_by_node()
    assigned = scheduler.assign_games_to_rentals(cluster.state, cluster.now, ())
    assert all(jobs[node] and {job.game for job in jobs[node]} <= set(assigned[node]) for node in cluster.state.members)
    return {node: set(games) for node, games in assigned.items()}


def test_every_game_is_played_while_a_fleet_grows_and_shrinks():
    cluster, nodes = StateBuilder(), []
    for change in [1] * 14 + [-1] * 13:
        if change > 0:
            nodes += rent(cluster, 1)
        else:
            cluster.do(RemoveMember(node=nodes.pop(len(nodes) // 2)))
        played = settle(cluster)
        assert set().union(*played.values()) == set(SETTINGS.games), len(nodes)
        assert max(map(len, played.values())) == -(-12 // len(nodes))


def test_machines_keep_their_games_when_their_jobs_are_replaced():
    cluster = StateBuilder()
    rent(cluster, 24)
    before = settle(cluster)
    for job in list(cluster.state.jobs.active):
        cluster.do(Cancel(job=job, reason="its net is outdated"))
    assert settle(cluster) == before


@pytest.mark.parametrize(("share", "machines"), [(0.5, 5), (0.56, 5), (0.8, 8), (1.0, 9)])
def test_machines_move_only_for_a_clear_change_of_shares(share, machines):
    cluster = StateBuilder()
    nodes = rent(cluster, 10)
    for node, game in zip(nodes, 5 * (GAME, OTHER_GAME), strict=True):
        cluster.start_job(cluster.enqueue(selfplay(game)), node)
    assigned = assign_games_to_nodes(cluster.state, nodes, {GAME: share, OTHER_GAME: 1 - share})
    assert Counter(assigned.values())[GAME,] == machines


@pytest.mark.parametrize("is_rented_later", [True, False])
def test_a_long_run_on_cores_moves_only_to_a_gpu_that_was_rented_after_it_began(is_rented_later):
    cluster, dispatcher = StateBuilder("owner", tick_s=1.0), Dispatcher(SETTINGS, SelfplayScheduler(SETTINGS))
    rent(cluster, 0 if is_rented_later else 1)
    cluster.start_job(run := cluster.enqueue(training()))
    (gpu,) = rent(cluster, 1)
    assert not dispatcher.decide(cluster.state, cluster.now).commands
    for _ in range(3):
        cluster.apply_decision(dispatcher.decide(cluster.state, cluster.advance(RUN_S)))
    assert cluster.job(run).node == (gpu if is_rented_later else "owner")


@pytest.mark.parametrize(("share", "rented", "machines"), [(0.8, 15, 12), (0.8, 28, 16), (1.0, 28, 16), (0.8, 40, 20)])
def test_machines_that_one_trainer_cannot_use_play_another_game(share, rented, machines):
    cluster = StateBuilder()
    nodes = rent(cluster, rented)
    assigned = assign_games_to_nodes(cluster.state, nodes, {OTHER_GAME: 1 - share, GAME: share})
    assert Counter(assigned.values()) == {(GAME,): machines, (OTHER_GAME,): rented - machines}
