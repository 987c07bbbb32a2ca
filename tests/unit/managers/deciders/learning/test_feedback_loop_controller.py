"""Every candidate that counts gets its verdict."""

import pytest

from managers.deciders.learning.feedback_loop_controller import FeedbackLoopController, newest_candidate
from managers.deciders.learning.recipe import TEST_DRAWS_MIN
from managers.state.commands import (
    AddNet,
    Cancel,
    Complete,
    Promote,
    QueueGauntlet,
    RequestFinalTests,
    SuspendAutoRollbacks,
)
from managers.state.records.learners import NetStatus
from tests.support.builders.champion_ratings import queue_rating
from tests.support.builders.cluster_state import GAME, START, A, B, C, StateBuilder, gauntlet_outcome, selfplay
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import make_gauntlet, make_job, make_learner, make_net, make_state

D = "d" * 64


def decide(cluster: StateBuilder, **promotion: bool) -> list[str]:
    """What the controller would do, as text: judge digest, cancel job."""
    decision = FeedbackLoopController(build_settings(promotion=promotion)).decide(cluster.state, cluster.now)
    told = []
    for body in decision.commands:
        match body:
            case QueueGauntlet():
                told.append(f"judge {body.candidate[0]}")
            case Cancel():
                told.append(f"cancel {body.job}: {body.reason}")
            case _:
                raise AssertionError(body)
    return told


def forced(cluster: StateBuilder, sha256: str) -> None:
    """A person brings a champion."""
    cluster.do(AddNet(game=GAME, sha256=sha256, size_bytes=1, version=1, parent=None))
    champion = cluster.learner().champion
    cluster.do(Promote(game=GAME, candidate=sha256, expected=champion, how="manual", reason="a person"))


@pytest.fixture
def cluster() -> StateBuilder:
    made = StateBuilder("a")
    made.join()
    return made


def test_what_is_in_order_is_left_alone(cluster: StateBuilder):
    assert decide(cluster) == []
    cluster.add_candidate(A)
    assert decide(cluster) == []
    cluster.start_job(cluster.gauntlet().id)
    assert decide(cluster) == []


@pytest.mark.parametrize("verdict", ["failed", "undecided"])
def test_a_verdict_is_final(cluster: StateBuilder, verdict):
    cluster.add_candidate(A)
    cluster.finish_gauntlet(cluster.gauntlet().id, verdict)
    cluster.advance(1e6)
    assert decide(cluster) == []


def test_a_candidate_whose_gauntlet_was_given_up_is_judged_again_after_a_pause(cluster: StateBuilder):
    cluster.add_candidate(A)
    cluster.fail_job(cluster.gauntlet().id, "no disk")
    decision = FeedbackLoopController(build_settings()).decide(cluster.state, cluster.now)
    assert [(wait.subject, wait.message) for wait in decision.waits] == [
        ("gauntlet", "failed (no disk); next attempt in 60 s")
    ]
    assert decision.commands == ()
    cluster.advance(60)
    assert decide(cluster) == ["judge a"]
    cluster.apply_decision(FeedbackLoopController(build_settings()).decide(cluster.state, cluster.now))
    assert cluster.learner().nets[A].status is NetStatus.CANDIDATE
    assert decide(cluster) == []


def test_the_reason_for_another_gauntlet_is_told(cluster: StateBuilder):
    cluster.add_candidate(B)
    cluster.finish_gauntlet(cluster.gauntlet().id)
    forced(cluster, C)
    decision = FeedbackLoopController(build_settings()).decide(cluster.state, cluster.now)
    assert [wait.message for wait in decision.waits] == ["tested again: the champion has changed"]


def test_gauntlets_take_their_share_of_the_time(cluster: StateBuilder):
    cluster.add_champion(A)
    cluster.train_net(B, samples=10**6)
    assert decide(cluster) == ["judge b"], "the last one took no time"
    cluster.apply_decision(FeedbackLoopController(build_settings()).decide(cluster.state, cluster.now))
    job = cluster.gauntlet()
    fence = cluster.start_job(job.id)
    cluster.train_net(C, samples=2 * 10**6)
    assert decide(cluster) == [], "the gauntlet of an earlier net goes on"
    cluster.start_selfplay()
    cluster.advance(150)
    cluster.do(Complete(job=job.id, fence=fence, outcome=gauntlet_outcome("failed")))
    decision = FeedbackLoopController(build_settings()).decide(cluster.state, cluster.now)
    assert [wait.message for wait in decision.waits] == [
        "the next gauntlet starts in 850 s, because gauntlets and ratings may use only 15% of the time"
    ]
    cluster.advance(851)
    assert decide(cluster) == ["judge c"]


def test_a_gauntlet_waits_for_a_running_rating_for_half_an_hour(cluster: StateBuilder):
    cluster.add_champion(A)
    cluster.start_job(queue_rating(cluster))
    cluster.train_net(B, samples=10**6)
    cluster.start_job(cluster.enqueue(selfplay(), cores=8))
    cluster.advance(1799)
    assert decide(cluster) == []
    cluster.advance(1)
    assert decide(cluster) == ["judge b"]


def test_until_there_is_a_champion_they_take_half_of_it(cluster: StateBuilder):
    cluster.add_candidate(A)
    job = cluster.gauntlet()
    fence = cluster.start_job(job.id)
    cluster.train_net(B, samples=10**6)
    cluster.start_selfplay()
    cluster.advance(100)
    cluster.do(Complete(job=job.id, fence=fence, outcome=gauntlet_outcome("failed")))
    cluster.advance(99)
    assert decide(cluster) == []
    cluster.advance(1)
    assert decide(cluster) == ["judge b"]


def test_without_gauntlets_nobody_is_judged(cluster: StateBuilder):
    cluster.train_net(A)
    assert decide(cluster, skip_gauntlet=True) == []


def test_one_that_passed_against_a_former_champion_is_judged_again(cluster: StateBuilder):
    cluster.add_champion(A)
    cluster.add_candidate(B)
    cluster.finish_gauntlet(cluster.gauntlet().id)
    assert decide(cluster) == [], "it may be promoted"
    forced(cluster, C)
    assert decide(cluster) == ["judge b"]


def test_only_the_newest_candidate_is_judged_again(cluster: StateBuilder):
    cluster.train_net(A, samples=TEST_DRAWS_MIN)
    cluster.train_net(B, samples=TEST_DRAWS_MIN)
    assert decide(cluster) == ["judge b"]


def test_a_net_that_has_learned_little_is_tested_only_once_before_the_end(cluster: StateBuilder):
    cluster.train_net(A, samples=80_000)
    controller = FeedbackLoopController(build_settings())
    (wait,) = controller.decide(cluster.state, cluster.now).waits
    assert "420,000 more samples" in wait.message

    cluster.do(RequestFinalTests())
    cluster.advance(1)
    cluster.train_net(B, samples=90_000)
    (gauntlet,) = cluster.apply_decision(controller.decide(cluster.state, cluster.now))
    assert gauntlet.task.candidate == B
    cluster.finish_gauntlet(gauntlet.id, "failed")
    cluster.train_net(C, samples=100_000)
    assert not controller.decide(cluster.state, cluster.now).commands


def test_a_net_that_a_person_brought_is_not_judged(cluster: StateBuilder):
    cluster.do(AddNet(game=GAME, sha256=A, size_bytes=1, version=1, parent=None))
    assert newest_candidate(cluster.learner()) is None
    assert decide(cluster) == []


def test_a_gauntlet_against_a_former_champion_ends(cluster: StateBuilder):
    cluster.add_champion(A)
    cluster.add_candidate(B)
    job = cluster.gauntlet()
    cluster.start_job(job.id)
    forced(cluster, C)
    assert decide(cluster)[0] == f"cancel {job.id}: the champion changed, so this gauntlet is out of date"
    cluster.apply_decision(FeedbackLoopController(build_settings()).decide(cluster.state, cluster.now))
    assert decide(cluster) == ["judge b"]


def test_a_gauntlet_that_waits_ends_when_a_newer_candidate_is_there(cluster: StateBuilder):
    cluster.add_candidate(A)
    old = cluster.gauntlet().id
    cluster.add_candidate(B)
    assert decide(cluster) == [f"cancel {old}: a newer candidate will be tested instead"]


def test_a_gauntlet_that_runs_may_end_although_a_newer_candidate_is_there(cluster: StateBuilder):
    cluster.add_candidate(A)
    cluster.start_job(cluster.gauntlet().id)
    cluster.add_candidate(B)
    assert decide(cluster) == []


def test_another_gauntlet_has_another_seed(cluster: StateBuilder):
    cluster.train_net(A, samples=TEST_DRAWS_MIN)
    seeds = set()
    for reason in ("x", "y"):
        decision = FeedbackLoopController(build_settings()).decide(cluster.state, cluster.now)
        seeds |= {body.seed for body in decision.commands if isinstance(body, QueueGauntlet)}
        cluster.do(SuspendAutoRollbacks(game=GAME, reason=reason))
    assert len(seeds) == 2


@pytest.mark.parametrize(
    ("verdict", "reasons"), [("not_passed", ["tested again: its gauntlet failed verification"]), ("promoted", [])]
)
def test_a_refuted_verdict_is_replayed_beside_a_dry_run_of_another_net(verdict, reasons):
    state = make_state(
        make_learner(make_net(B, status=NetStatus[verdict.upper()]), champions=[A]),
        make_job(make_gauntlet(C, None, dry_run=True)),
    )
    decision = FeedbackLoopController(build_settings(), lambda *_: True).decide(state, START)
    assert [wait.message for wait in decision.waits] == reasons
    assert [command.candidate for command in decision.commands] == [B] * len(reasons)
