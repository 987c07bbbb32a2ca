"""A cluster changes its search version when it is finalized, and never compares figures across versions."""

import pytest

from managers.deciders.learning.shadow_tournament import ShadowTournament
from managers.state.commands import FinalizeUpgrade
from managers.state.records.rating_lookups import search_adjusted_elo
from managers.state.records.tasks import AgentRating
from managers.state.versioned_codec import encode_state
from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import GAME, A, B, C, StateBuilder, canary_outcome, gauntlet_outcome


@pytest.fixture
def cluster():
    cluster = StateBuilder(schema=1)
    cluster.force_promote(C)
    cluster.add_champion(A, elo=1500)
    return cluster


def ratings(elos):
    return tuple(AgentRating(sha256=net, sims=64, elo=elo, margin=30) for net, elo in elos.items())


def queue_canary(cluster):
    (job,) = cluster.apply_decision(ShadowTournament(Settings(games=(GAME,))).decide(cluster.state, cluster.now))
    return job


def test_a_cluster_that_is_not_finalized_stays_on_version_1(cluster):
    assert cluster.job(cluster.add_candidate(B)).task.search == queue_canary(cluster).task.search == 1
    assert b"search" not in encode_state(cluster.state)


def test_canaries_keep_the_version_of_a_gauntlet_that_began_before_finalizing(cluster):
    gauntlet = cluster.add_candidate(B)
    cluster.do(FinalizeUpgrade(schema_version=2))
    cluster.finish_gauntlet(gauntlet, elo=1550)
    cluster.promote(B)
    assert queue_canary(cluster).task.search == 1


def test_the_step_in_the_ratings_is_neither_undone_nor_counted_as_learning(cluster):
    cluster.do(FinalizeUpgrade(schema_version=2))
    cluster.complete(cluster.add_candidate(B), gauntlet_outcome(ratings=ratings({A: 1700, B: 1740})))
    cluster.complete(queue_canary(cluster).id, canary_outcome().model_copy(update={"ratings": ratings({A: 1510})}))
    learner = cluster.learner()
    assert (learner.rating(A).elo, search_adjusted_elo(learner)) == (1700, 1500)
    assert not learner.is_elo_comparable(learner.current_reign.search)
    cluster.promote(B)
    assert (cluster.learner().current_reign.elo, search_adjusted_elo(cluster.learner())) == (1740, 1540)
    assert queue_canary(cluster).task.search == 2


def test_later_ratings_with_the_same_version_leave_the_step_as_it_is(cluster):
    cluster.do(FinalizeUpgrade(schema_version=2))
    cluster.complete(cluster.add_candidate(B), gauntlet_outcome(ratings=ratings({A: 1700, B: 1740})))
    cluster.promote(B)
    cluster.complete(queue_canary(cluster).id, canary_outcome().model_copy(update={"ratings": ratings({B: 1750})}))
    assert (cluster.learner().rating(B).elo, cluster.learner().search_gain) == (1750, 200)
