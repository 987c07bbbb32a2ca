"""The tickets and results that any node rebuilds from the replicated state."""

from managers.promotion.request_tickets import build_ticket, list_tickets, ticket_number
from managers.promotion.results import last_evaluation
from managers.state.commands import QueueGauntlet
from managers.state.records.tasks import GauntletOptions
from tests.support.builders.cluster_state import GAME, NETS, A, B, C, add_net_command, rollback, single_node


def queue_gauntlet(cluster, net, **options):
    if net not in cluster.learner().nets:
        cluster.do(add_net_command(net))
    return cluster.do(QueueGauntlet(game=GAME, candidate=net, seed=1, form=GauntletOptions(asked=True, **options))).job


def rebuild(cluster, net):
    return build_ticket(cluster.state, cluster.learner(), cluster.learner().nets[net])


def test_only_what_users_requested_is_listed_newest_first_with_its_options():
    cluster = single_node()
    cluster.force_promote(A)
    cluster.add_champion(NETS[3])
    cluster.finish_gauntlet(queue_gauntlet(cluster, B, games=60), "failed")
    cluster.finish_gauntlet(queue_gauntlet(cluster, NETS[4], dry_run=True))
    job = queue_gauntlet(cluster, C, games=70)

    tickets = list_tickets(cluster.state, 10, {})
    assert [ticket.number for ticket in tickets] == [ticket_number(net) for net in (C, B, A)]
    assert [(ticket.progress, ticket.request.gauntlet_games, ticket.request.force) for ticket in tickets] == [
        ("working", 70, False),
        ("done", 60, False),
        ("done", None, True),
    ]
    cluster.fail_job(job)
    assert last_evaluation(cluster.state).sha256 == B


def test_a_rollback_does_not_change_how_a_net_was_requested():
    cluster = single_node()
    cluster.force_promote(A)
    cluster.add_champion(B)
    assert not rebuild(cluster, B).request.force
    cluster.do(rollback(expected=B, to=A))
    assert rebuild(cluster, A).request.reason == "a person wished it"


def test_a_former_champion_that_fails_a_new_gauntlet_gets_that_verdict():
    cluster = single_node()
    cluster.force_promote(A, B)
    cluster.finish_gauntlet(queue_gauntlet(cluster, A), "failed")
    cluster.force_promote(C)
    ticket = rebuild(cluster, A)
    assert (ticket.request.force, ticket.result.promoted, ticket.result.failure_reason) == (False, False, "as it went")
