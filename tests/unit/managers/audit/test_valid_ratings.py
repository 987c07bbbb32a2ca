"""A rating decides nothing, and is not reported, if a withdrawn guest played it or if it contradicts the gate."""

import pytest

from managers.audit.valid_ratings import with_valid_ratings
from managers.deciders.learning.rating_scheduler import RatingScheduler, choose_links
from managers.deciders.scheduling.node_selector import NodeSelector
from managers.rental.spending_history import SpendingHistory
from managers.rental.view_builder import RenterObservations, build_cluster_view
from managers.report.learning.listings import list_elo_rows
from managers.report.summary.builder import build_summary
from managers.report.summary.inputs import SummaryInputs
from managers.state.commands import Complete, SetWithdrawal
from managers.state.records.withdrawals import WithdrawalRecord
from ringrift_core.config.schema import Settings
from ringrift_core.players.ladder import ladder_rungs
from tests.support.builders.champion_ratings import build_status
from tests.support.builders.cluster_state import GAME, A, B, C, StateBuilder, gauntlet_outcome, rating_outcome

TOP_ELO = ladder_rungs(GAME)[-1].elo
SETTINGS = Settings(games=(GAME,))
LIAR = "guest.00000001"


def promote_and_rate(cluster, net, elo, node):
    cluster.force_promote(net)
    (job,) = cluster.apply_decision(RatingScheduler(SETTINGS).decide(cluster.state, cluster.now))
    cluster.do(Complete(job=job.id, fence=cluster.start_job(job.id, node), outcome=rating_outcome(elo, wins=150)))
    cluster.advance(3600)


def withdraw(cluster, reason="it lies"):
    cluster.advance(1)
    cluster.do(SetWithdrawal(node=LIAR, withdrawal=WithdrawalRecord(at=cluster.now, reason=reason)))


@pytest.fixture
def cluster():
    """The liar has rated the second champion far too high."""
    cluster = StateBuilder()
    promote_and_rate(cluster, A, TOP_ELO - 200, "honest")
    promote_and_rate(cluster, B, TOP_ELO + 400, LIAR)
    return cluster


def rated_nets(cluster):
    return list(with_valid_ratings(cluster.state).learner(GAME).ladder_ratings)


def test_a_rating_against_an_invented_link_is_hidden_too_until_the_guest_is_restored(cluster):
    promote_and_rate(cluster, C, TOP_ELO + 420, "honest")
    withdraw(cluster)
    assert rated_nets(cluster) == [A]
    withdraw(cluster, reason="")
    assert rated_nets(cluster) == [A, B, C]


def test_lists_leave_out_the_ratings_of_a_withdrawn_guest(cluster):
    assert {row.sha256 for row in list_elo_rows(cluster.state, GAME)} >= {A, B}
    withdraw(cluster)
    assert B not in {row.sha256 for row in list_elo_rows(cluster.state, GAME)}


def test_the_champion_is_rated_again_without_the_invented_link(cluster):
    promote_and_rate(cluster, C, TOP_ELO + 420, "honest")
    withdraw(cluster)
    state = with_valid_ratings(cluster.state)
    assert choose_links(state.learner(GAME)) == ()
    (job,) = cluster.apply_decision(RatingScheduler(SETTINGS).decide(state, cluster.now))
    cluster.complete(job.id, rating_outcome(TOP_ELO))
    assert rated_nets(cluster) == [A, C]


def test_an_invented_gain_earns_no_money_and_is_not_shown(cluster):
    def observe():
        view = build_cluster_view(cluster.state, SETTINGS, RenterObservations())
        status = build_status(cluster)
        summary = build_summary(SummaryInputs(cluster.state, SETTINGS, status, None, SpendingHistory()))
        return view.progress[GAME].is_champion_unrated, status.games[0].champion.elo, len(summary.games[0].curve)

    assert observe() == (False, TOP_ELO + 400, 2)
    withdraw(cluster)
    assert observe() == (True, None, 0)


def queue_rating(cluster):
    return cluster.apply_decision(RatingScheduler(SETTINGS).decide(with_valid_ratings(cluster.state), cluster.now))


def rate_on(cluster, node, wins):
    (job,) = queue_rating(cluster)
    cluster.do(Complete(job=job.id, fence=cluster.start_job(job.id, node), outcome=rating_outcome(2000, wins=wins)))


def rate_successor(wins, share=0.55):
    """The first champion won half of its games against the bundled net, and its successor 55 % against it."""
    cluster = StateBuilder()
    cluster.force_promote(A)
    rate_on(cluster, "a", 100)
    cluster.complete(cluster.add_candidate(B), gauntlet_outcome().model_copy(update={"champion_share": share}))
    cluster.promote(B)
    rate_on(cluster, "b", wins)
    return cluster


@pytest.mark.parametrize(("wins", "is_repeated"), [(60, True), (90, False), (140, False), (168, True)])
def test_a_rating_that_contradicts_the_gate_is_played_again(wins, is_repeated):
    cluster = rate_successor(wins)
    assert (B not in rated_nets(cluster), bool(queue_rating(cluster))) == (is_repeated, is_repeated)


def test_a_gain_that_the_verified_gauntlet_has_not_shown_is_rated_again():
    assert B not in rated_nets(rate_successor(135, share=0.51))
    assert B in rated_nets(rate_successor(135))


def test_another_machine_repeats_a_rating():
    cluster = rate_successor(60)
    (job,) = queue_rating(cluster)
    assert set(NodeSelector(cluster.state).refusals(job)) == {"b"}


def test_a_repeated_rating_stands_whatever_it_says():
    cluster = rate_successor(60)
    rate_on(cluster, "a", 60)
    assert (rated_nets(cluster), queue_rating(cluster)) == ([A, B], [])
