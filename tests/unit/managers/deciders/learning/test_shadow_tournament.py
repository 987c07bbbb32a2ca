"""The champion meets those it is held to."""

import pytest

from managers.deciders.learning.shadow_tournament import ShadowTournament, canary_opponents
from managers.state.commands import AddNet, Cancel, Enqueue, Promote
from managers.state.records.tasks import CanaryTask
from tests.support.builders.cluster_state import GAME, A, B, C, StateBuilder, canary_outcome
from tests.support.builders.settings import build_settings

EVALUATION: dict[str, float] = {"shadow_games_per_config": 15, "proving_games": 64, "shadow_interval_seconds": 300}


def tournament(game: str = GAME, **evaluation: float) -> ShadowTournament:
    return ShadowTournament(build_settings(game, evaluation=EVALUATION | evaluation))


def due(cluster: StateBuilder, decider: ShadowTournament | None = None) -> CanaryTask | None:
    """The canary that is queued now."""
    tasks = [
        body.task
        for body in (decider or tournament()).decide(cluster.state, cluster.now).commands
        if isinstance(body, Enqueue) and isinstance(body.task, CanaryTask)
    ]
    assert len(tasks) <= 1
    return tasks[0] if tasks else None


def played(cluster: StateBuilder, blocks: int) -> None:
    """Queue what is due and play it, with so many blocks."""
    cluster.apply_decision(tournament().decide(cluster.state, cluster.now))
    (job,) = cluster.state.jobs.active_for_game(GAME, "canary")
    cluster.complete(job.id, canary_outcome((1,) * blocks, A))


@pytest.fixture
def cluster() -> StateBuilder:
    made = StateBuilder("a")
    made.join()
    return made


def test_without_a_champion_nobody_is_watched(cluster: StateBuilder):
    cluster.train_net(A)
    assert due(cluster) is None


def test_a_first_champion_is_held_to_the_heuristic(cluster: StateBuilder):
    cluster.add_champion(A)
    task = due(cluster)
    assert task is not None
    assert (task.model, task.opponents, task.games, task.number) == (A, ("heuristic",), 64, 0)


def test_a_later_champion_is_held_to_the_one_before_and_to_the_heuristic(cluster: StateBuilder):
    cluster.add_champion(A)
    cluster.add_champion(B)
    assert canary_opponents(cluster.learner()) == (A, "heuristic")


def test_a_champion_that_was_measured_against_nobody_is_held_to_nobody(cluster: StateBuilder):
    cluster.do(AddNet(game=GAME, sha256=C, size_bytes=1, version=1, parent=None))
    cluster.do(Promote(game=GAME, candidate=C, expected=None, how="manual", reason="a person"))
    assert due(cluster) is None


@pytest.mark.parametrize(("game", "proving", "later"), [("hex8_2p", 64, 16), ("hex8_3p", 66, 15), ("hex8_4p", 64, 16)])
def test_games_come_in_whole_blocks_first_all_that_prove_a_champion_then_those_of_a_tournament(
    cluster: StateBuilder, game, proving, later
):
    cluster.add_champion(A, game)
    decider = tournament(game)
    (job,) = cluster.apply_decision(decider.decide(cluster.state, cluster.now))
    assert isinstance(job.task, CanaryTask)
    assert job.task.games == proving
    cluster.complete(job.id, canary_outcome((1,) * 32, A))
    cluster.advance(300)
    task = due(cluster, decider)
    assert task is not None
    assert task.games == later


def test_the_games_that_prove_a_champion_are_shared_by_its_opponents_and_what_is_missing_comes_next(
    cluster: StateBuilder,
):
    cluster.add_champion(A)
    cluster.add_champion(B)
    task = due(cluster)
    assert task is not None
    assert (len(task.opponents), task.games) == (2, 32)
    played(cluster, 10)  # 20 games of 64
    task = due(cluster)
    assert task is not None
    assert task.games == 22


def test_one_at_a_time(cluster: StateBuilder):
    cluster.add_champion(A)
    cluster.apply_decision(tournament().decide(cluster.state, cluster.now))
    assert due(cluster) is None


def test_a_new_champion_plays_on_until_it_has_proven_itself_then_at_intervals(cluster: StateBuilder):
    cluster.add_champion(A)
    for _ in range(4):
        assert due(cluster) is not None
        played(cluster, 8)  # 16 games
    decision = tournament().decide(cluster.state, cluster.now + 100)
    assert decision.commands == ()
    assert [wait.message for wait in decision.waits] == ["the next check of the champion starts in 200 s"]
    cluster.advance(300)
    assert due(cluster) is not None


def test_a_new_reign_begins_with_proving_again(cluster: StateBuilder):
    cluster.add_champion(A)
    for _ in range(4):
        played(cluster, 8)
    cluster.add_champion(B)
    assert due(cluster) is not None


def test_each_has_openings_of_its_own_and_a_reign_has_its_seed(cluster: StateBuilder):
    cluster.add_champion(A)
    first = due(cluster)
    played(cluster, 8)
    second = due(cluster)
    assert first is not None
    assert second is not None
    assert (first.number, second.number, first.seed == second.seed) == (0, 1, True)
    cluster.add_champion(B)
    third = due(cluster)
    assert third is not None
    assert (third.number, third.seed != first.seed) == (0, True)


def test_one_that_fails_is_followed_by_a_pause(cluster: StateBuilder):
    cluster.add_champion(A)
    cluster.apply_decision(tournament().decide(cluster.state, cluster.now))
    cluster.fail_job(cluster.state.jobs.active_for_game(GAME, "canary")[0].id, "no such net")
    decision = tournament().decide(cluster.state, cluster.now)
    assert [wait.message for wait in decision.waits] == ["failed (no such net); next attempt in 60 s"]
    cluster.advance(60)
    assert due(cluster) is not None


def test_one_of_a_former_champion_ends_and_makes_way_for_the_new_one(cluster: StateBuilder):
    cluster.add_champion(A)
    cluster.apply_decision(tournament().decide(cluster.state, cluster.now))
    (old,) = cluster.state.jobs.active_for_game(GAME, "canary")
    cluster.add_champion(B)
    decision = tournament().decide(cluster.state, cluster.now)
    assert decision.commands == (Cancel(job=old.id, reason="the tested net is no longer champion"),)
    cluster.apply_decision(decision)
    task = due(cluster)
    assert task is not None
    assert task.model == B
