"""What a withdrawn guest has rated decides nothing, and is not reported."""

import pytest

from managers.deciders.audit.withdrawn_ratings import without_withdrawn_ratings
from managers.deciders.learning.rating_scheduler import RatingScheduler, choose_links
from managers.rental.spending_history import SpendingHistory
from managers.rental.view_builder import FIRST_ELO, RenterObservations, build_cluster_view
from managers.report.summary.builder import build_summary
from managers.report.summary.inputs import SummaryInputs
from managers.state.commands import Complete, SetWithdrawal
from managers.state.records.withdrawals import WithdrawalRecord
from ringrift_core.config.schema import Settings
from ringrift_core.players.ladder import ladder_rungs
from tests.support.builders.champion_ratings import build_status
from tests.support.builders.cluster_state import GAME, A, B, C, StateBuilder, rating_outcome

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
    return list(without_withdrawn_ratings(cluster.state).learner(GAME).ladder_ratings)


def test_a_rating_against_an_invented_link_is_hidden_too_until_the_guest_is_restored(cluster):
    promote_and_rate(cluster, C, TOP_ELO + 420, "honest")
    withdraw(cluster)
    assert rated_nets(cluster) == [A]
    withdraw(cluster, reason="")
    assert rated_nets(cluster) == [A, B, C]


def test_the_champion_is_rated_again_without_the_invented_link(cluster):
    promote_and_rate(cluster, C, TOP_ELO + 420, "honest")
    withdraw(cluster)
    state = without_withdrawn_ratings(cluster.state)
    assert choose_links(state.learner(GAME)) == ()
    (job,) = cluster.apply_decision(RatingScheduler(SETTINGS).decide(state, cluster.now))
    cluster.complete(job.id, rating_outcome(TOP_ELO))
    assert rated_nets(cluster) == [A, C]


def test_an_invented_gain_earns_no_money_and_is_not_shown(cluster):
    def observe():
        view = build_cluster_view(cluster.state, SETTINGS, RenterObservations())
        status = build_status(cluster)
        summary = build_summary(SummaryInputs(cluster.state, SETTINGS, status, None, SpendingHistory()))
        return view.elo + FIRST_ELO, status.games[0].champion.elo, len(summary.games[0].curve)

    assert observe() == (TOP_ELO + 400, TOP_ELO + 400, 2)
    withdraw(cluster)
    assert observe() == (TOP_ELO - 200, None, 0)
