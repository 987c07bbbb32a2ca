"""Counts of what ever happened: each thing once, whatever is forgotten later."""

from managers.state.commands import Cancel, ExpireLeases, Fail
from managers.state.records.jobs import LOSSES_MAX
from managers.state.records.learners import Learner
from tests.support.builders.cluster_state import GAME, NODE, StateBuilder, digest, rollback, single_node


def tally(loop: StateBuilder) -> dict[str, int]:
    return dict(loop.state.learner(GAME).tally)


def test_nothing_is_counted_where_nothing_happened():
    assert Learner(game=GAME).tally == {}
    loop = single_node()
    loop.count_games(10, 100)
    loop.start_selfplay()
    assert tally(loop) == {}


def test_trainings_verdicts_promotions_and_rollbacks_are_counted_once_each():
    loop = single_node()
    loop.add_champion(digest(1), elo=1400)
    loop.add_champion(digest(2), elo=1400)
    loop.train_and_gate(digest(3), "failed", elo=1400)
    loop.train_and_gate(digest(4), "undecided", elo=1400)
    loop.do(rollback(expected=digest(2), to=digest(1)))
    assert tally(loop) == {
        "training.succeeded": 4,
        "verdict.passed": 2,
        "verdict.failed": 1,
        "verdict.undecided": 1,
        "promotion.gate": 2,
        "rollback.auto_elo": 1,
    }


def test_a_training_that_is_tried_again_has_not_ended():
    loop = single_node()
    job = loop.enqueue_training()
    loop.do(Fail(job=job, fence=loop.start_job(job), reason="out of memory"))
    assert tally(loop) == {}
    for _ in range(2):
        loop.advance(100)
        fence = loop.start_job(job)
        loop.do(Fail(job=job, fence=fence, reason="out of memory"))
    assert tally(loop) == {"training.failed": 1}


def test_a_training_that_loses_its_node_is_lost_when_it_is_given_up():
    loop = single_node()
    job = loop.enqueue_training()
    for _ in range(LOSSES_MAX):
        loop.start_job(job)
        loop.do(ExpireLeases(node=NODE, session=1))
    assert tally(loop) == {}
    loop.start_job(job)
    loop.do(ExpireLeases(node=NODE, session=1))
    assert tally(loop) == {"training.lost": 1}


def test_a_cancelled_training_is_counted_as_such():
    loop = single_node()
    loop.do(Cancel(job=loop.enqueue_training(), reason="a person said so"))
    assert tally(loop) == {"training.cancelled": 1}


def test_a_reign_remembers_the_rating_it_began_with():
    loop = single_node()
    loop.add_champion(digest(1), elo=1410.0)
    loop.train_and_gate(digest(2), "failed", elo=1300.0)
    reign = loop.state.learner(GAME).current_reign
    assert reign is not None
    assert reign.elo == 1410.0
