"""No guest decides a rollback alone, and a champion is tested again when the results of a guest are withdrawn."""

import pytest

from managers.deciders.decision import Decision
from managers.deciders.learning.rollback_manager import RollbackManager
from managers.deciders.learning.shadow_tournament import ShadowTournament
from managers.deciders.scheduling.node_selector import NodeSelector
from managers.report.status_lists import render_wait_row
from managers.state.commands import Complete, Enqueue, Fail, RemoveMember, TakeRole
from managers.state.records.members import RENTER
from managers.state.records.tasks import CanaryTask
from p2p.backup.restore import build_new_cluster_state
from tests.support.builders.cluster_state import GAME, A, B, StateBuilder, canary_outcome
from tests.support.builders.settings import build_settings

RENTED, OTHER_RENTED, INVITED = "guest.12345678", "guest.87654321", "guest.00123456"
LOST, EVEN, WON = (0,) * 60, (1,) * 60, (2,) * 600  # games won in each block


def reigning(*guests: str) -> StateBuilder:
    """A cluster with the node `a` and some guests, in which B has replaced A."""
    cluster = StateBuilder("a")
    for node in ("a", *guests):
        cluster.join(node)
    cluster.add_champion(A)
    cluster.add_champion(B)
    return cluster


def queued(cluster: StateBuilder) -> str:
    cluster.advance(300)
    task = CanaryTask(game=GAME, model=B, opponents=(A,), games=120, number=cluster.learner().canaries, seed=1)
    return cluster.do(Enqueue(task=task, priority=90)).job


def plays(cluster: StateBuilder, node: str, wins: tuple[int, ...]) -> None:
    job = queued(cluster)
    cluster.do(Complete(job=job, fence=cluster.start_job(job, node), outcome=canary_outcome(wins, A)))


def fails(cluster: StateBuilder, node: str, retry_after_s: float | None = None) -> None:
    job = next(iter(cluster.state.jobs.active), None) or queued(cluster)
    cluster.advance(1)
    cluster.do(Fail(job=job, fence=cluster.start_job(job, node), reason="it broke", retry_after_s=retry_after_s))


def decided(cluster: StateBuilder, *withdrawn: str) -> Decision:
    manager = RollbackManager(build_settings(), lambda: dict.fromkeys(withdrawn, cluster.now))
    return manager.decide(cluster.state, cluster.now)


def rolls_back(cluster: StateBuilder, *withdrawn: str) -> bool:
    return [it.kind for it in decided(cluster, *withdrawn).commands] == ["roll_back"]


@pytest.mark.parametrize("witness", ["a", OTHER_RENTED])
def test_games_of_one_guest_cause_a_rollback_only_when_another_machine_confirms_them(witness: str):
    cluster = reigning(RENTED, OTHER_RENTED)
    for _ in range(3):
        plays(cluster, RENTED, LOST)
    (wait,) = decided(cluster).waits
    assert (render_wait_row(wait).is_trouble, RENTED in wait.message, rolls_back(cluster)) == (True, True, False)
    plays(cluster, witness, LOST)
    assert rolls_back(cluster)


@pytest.mark.parametrize("is_restored", [False, True])
def test_a_guest_whose_origin_is_forgotten_still_needs_a_confirmation(is_restored):
    cluster = reigning(RENTED)
    plays(cluster, RENTED, LOST)
    if is_restored:
        cluster.state = build_new_cluster_state(cluster.state, "1" * 32)
    else:
        cluster.do(RemoveMember(node=RENTED))
    assert not rolls_back(cluster)


def test_a_guest_cannot_outweigh_an_honest_machine():
    cluster = reigning(RENTED)
    plays(cluster, "a", EVEN)
    plays(cluster, RENTED, 10 * LOST)
    assert not decided(cluster).commands


@pytest.mark.parametrize("retry_after_s", [None, 0.0])
def test_a_guest_cannot_cause_a_rollback_by_failing_its_jobs(retry_after_s: float | None):
    cluster = reigning(RENTED)
    for _ in range(20):
        fails(cluster, RENTED, retry_after_s)
    assert decided(cluster).waits
    assert not rolls_back(cluster)
    for _ in range(20):
        fails(cluster, "a")
    assert rolls_back(cluster)


def test_games_that_end_at_the_same_time_keep_their_own_players():
    cluster = reigning(RENTED)
    plays(cluster, "a", EVEN)
    cluster.advance(-300)
    plays(cluster, RENTED, 10 * LOST)
    assert len({games.at for games in cluster.learner().seen}) == 1
    assert not rolls_back(cluster)


@pytest.mark.parametrize("player", [RENTED])
def test_games_whose_job_is_forgotten_confirm_nothing(player):
    cluster = reigning(RENTED)
    cluster.do(TakeRole(role=RENTER, node=cluster.node, session=1, lease_s=400.0))
    plays(cluster, RENTED, LOST)
    cluster.state = cluster.state.model_copy(update={"jobs": type(cluster.state.jobs)()})
    cluster.state = cluster.machine.load(cluster.machine.dump(cluster.state))
    assert player in decided(cluster).waits[0].message
    plays(cluster, RENTED, LOST)
    assert not rolls_back(cluster)


@pytest.mark.parametrize("guests", [(), (INVITED,), (RENTED,)])
def test_an_own_machine_needs_no_confirmation(guests: tuple[str, ...]):
    cluster = reigning(*guests)
    plays(cluster, "a", LOST)
    assert rolls_back(cluster)


def test_wins_of_a_withdrawn_guest_do_not_protect_a_weak_champion():
    cluster = reigning(RENTED)
    plays(cluster, RENTED, WON)
    plays(cluster, "a", LOST)
    assert not rolls_back(cluster)
    assert rolls_back(cluster, RENTED)


def test_the_next_canary_goes_to_another_machine_than_the_guest_that_played_the_last():
    cluster = reigning(RENTED, OTHER_RENTED)
    plays(cluster, RENTED, EVEN)
    name = queued(cluster)
    job = cluster.state.jobs.active[name]
    assert set(NodeSelector(cluster.state).refusals(job)) == {RENTED}
    cluster.complete(job.id, canary_outcome(EVEN, A))
    name = queued(cluster)
    assert not NodeSelector(cluster.state).refusals(cluster.state.jobs.active[name])


def test_a_champion_is_tested_again_once_after_a_withdrawal():
    cluster, withdrawn = reigning(RENTED), {}
    tournament = ShadowTournament(build_settings(evaluation={"shadow_interval_seconds": 3600}), lambda: withdrawn)
    plays(cluster, RENTED, EVEN)
    withdrawn[RENTED] = cluster.now + 10
    assert not tournament.decide(cluster.state, cluster.now).commands, "the accuser's clock is ahead"
    (job,) = cluster.apply_decision(tournament.decide(cluster.state, cluster.advance(10)))
    assert job.task.games * len(job.task.opponents) >= 64
    cluster.complete(job.id, canary_outcome((1,) * 32, A))
    assert not tournament.decide(cluster.state, cluster.advance(10)).commands
