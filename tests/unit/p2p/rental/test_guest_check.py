"""The renter's ledger tells rented machines from guests that release 0.2.0 invited."""

import asyncio
from types import SimpleNamespace

from managers.audit.unreliable_members import UnreliableMemberTracker
from managers.rental.ledger import Ledger, Rental, RentalPhase
from managers.runtime.live_settings import LiveSettings
from managers.state.records.members import RENTER
from p2p.rental.guest_check import demote_guests_not_in_ledger
from ringrift_core.config.schema import Settings
from tests.support.nodes.lone_node import StubNode
from tests.unit.managers.state.reducers.test_membership import (
    FINALIZE,
    INVITED_BY_0_2,
    RENTED,
    SESSION,
    start_cluster,
)


def test_a_guest_that_is_not_in_the_ledger_is_barred_and_after_finalization_invited():
    cluster, reliance = start_cluster(1), UnreliableMemberTracker(LiveSettings(Settings()))
    cluster.join(RENTED, session=SESSION)
    cluster.join(INVITED_BY_0_2, session=SESSION)
    rental = Rental(name="rr-1000000a", provider="vast", offered=0.1, phase=RentalPhase.STARTING, since=0, planned_at=0)
    ledger = Ledger(cluster="c" * 8, node="owner", grant=cluster.state.roles[RENTER].seq).with_rentals(rental)

    def confirm(name="owner", **changes):
        node = StubNode(cluster, name, settings=Settings(), membership=SimpleNamespace(reliability=reliance))
        asyncio.run(demote_guests_not_in_ledger(node, ledger.model_copy(update=changes), ["vast"]))
        return set(filter(cluster.state.is_rented, cluster.state.members))

    confirm()
    assert list(reliance.quarantined) == [INVITED_BY_0_2]
    cluster.do(FINALIZE)
    assert confirm("another") == confirm(grant=0) == confirm(trusted_from=cluster.now) == {RENTED, INVITED_BY_0_2}
    assert confirm() == confirm(rentals={}) == {RENTED}
    assert not reliance.quarantined
