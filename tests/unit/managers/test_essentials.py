"""Which nets must survive, and when a ledger accounts for all rented machines."""

import pytest

from managers.essentials import LEDGER_LAG_S, describe_missing, essential_nets, is_ledger_complete, retained_nets
from managers.state.commands import LabelNet, TakeRole
from managers.state.exclusive_role import LEASE_S
from managers.state.records.members import RENTER
from tests.support.builders.cluster_state import GAME, NETS, START, StateBuilder
from tests.unit.managers.rental.ledger_records import build_ledger, build_rental

RENTAL = build_rental("aa000001", planned_at=START - 1)
RENTED = RENTAL.node_name


def test_recent_champions_and_named_nets_are_essential_and_the_rest_of_the_line_is_retained():
    oldest, older, previous, champion, named, current = NETS
    cluster = StateBuilder()
    cluster.train_net(named)
    assert retained_nets(cluster.state) == {named}
    cluster.force_promote(oldest, older, previous, champion)
    cluster.do(LabelNet(game=GAME, sha256=named, name="keep"))
    cluster.train_net(current)

    assert {sha256: net.role for sha256, net in essential_nets(cluster.state).items()} == {
        older: "a recent champion",
        previous: "a recent champion",
        champion: "the champion",
        named: "the named net 'keep'",
    }
    assert oldest in retained_nets(cluster.state)
    assert describe_missing(cluster.state, {older, previous, named}, None) == [
        f"the champion of {GAME} ({champion[:16]}) is missing or damaged"
    ]


@pytest.mark.parametrize(
    ("guest", "ledger", "is_complete"),
    [
        ("guest.00000001", None, False),
        ("guest.00000001", build_ledger(charged_at=START - LEDGER_LAG_S), True),
        ("guest.00000001", build_ledger(charged_at=START - LEDGER_LAG_S - 1), False),
        (RENTED, build_ledger(charged_at=START - 1), False),
        (RENTED, build_ledger(RENTAL, charged_at=START - 1), True),
        (RENTED, build_ledger(charged_at=START), True),
    ],
)
def test_a_ledger_must_be_about_as_new_as_the_renters_lease_and_know_its_machines(guest, ledger, is_complete):
    cluster = StateBuilder()
    cluster.join()
    cluster.do(TakeRole(role=RENTER, node=cluster.node, session=1, lease_s=LEASE_S))
    cluster.invite(guest)
    cluster.state = cluster.state.model_copy(update={"last_rental_at": None})  # as in a migrated state
    assert is_ledger_complete(cluster.state, ledger) is is_complete
    assert (not describe_missing(cluster.state, (), ledger)) is is_complete
