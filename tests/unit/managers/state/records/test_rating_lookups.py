"""Which Elo counts for a net, before and after the change to the ladder."""

import pytest

from managers.state.records.learners import Learner
from managers.state.records.rating_lookups import elo_at_promotion, find_rating
from managers.state.records.tasks import AgentRating
from tests.support.builders.champion_ratings import rate_champion
from tests.support.builders.cluster_state import GAME, A, B, C, StateBuilder, gauntlet_outcome


def rated(net, elo, sims=64):
    return AgentRating(sha256=net, sims=sims, elo=elo, margin=1)


def test_a_net_is_rated_by_its_strongest_search():
    ratings = (rated(A, 900, None), rated(A, 1300), rated(A, 1100, 8), rated(B, 2000, 800))
    assert find_rating(ratings, A).elo == Learner(game=GAME, ratings=ratings).rating(A).elo == 1300


def test_each_reign_keeps_the_elo_of_its_promotion():
    cluster = StateBuilder()
    first_seq = cluster.add_champion(A, elo=1000).seq
    cluster.add_champion(B, elo=1100)
    assert elo_at_promotion(cluster.learner(), A) == 1000
    assert elo_at_promotion(cluster.learner(), A, first_seq) == 1000
    assert elo_at_promotion(cluster.learner(), B, first_seq) is None


def test_the_two_scales_are_not_comparable():
    cluster = StateBuilder()
    assert cluster.learner().is_elo_comparable(search=2)
    cluster.add_champion(A, elo=1000)
    assert not cluster.learner().is_elo_comparable(2, "ladder")
    for net, elo in ((B, 1800), (C, 1850)):
        cluster.force_promote(net)
        rate_champion(cluster, elo)
    assert elo_at_promotion(cluster.learner(), B) == 1800
    assert not cluster.learner().is_elo_comparable(2, "old")


@pytest.mark.parametrize(
    ("share", "elo", "champion", "player"),
    [(0.2, 1000, A, A), (0.45, 700, A, B), (None, 700, A, A), (None, 950, A, B), (0.2, 700, C, B)],
)
def test_a_far_weaker_current_net_gives_way_to_the_champion_that_it_was_measured_against(share, elo, champion, player):
    cluster = StateBuilder()
    outcome = gauntlet_outcome("failed", ratings=(rated(A, 1000), rated(B, elo))).model_copy(
        update={"champion_share": share}
    )
    cluster.force_promote(A)
    cluster.complete(cluster.add_candidate(B), outcome)
    if champion != A:
        cluster.force_promote(champion)
    assert cluster.learner().model_copy(update={"current": B}).player == player
