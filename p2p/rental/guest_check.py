"""Compares the guests that an upgraded cluster only presumes to be rented with the renter's ledger.

The result can be stored once the upgrade is finalized. Until then it takes effect only while the renter leads.
"""

import logging
from collections.abc import Collection

from managers.deciders.audit.trust import TrustPolicy
from managers.local_node import LocalNode
from managers.rental.ledger import Ledger
from managers.state.commands import ConfirmRentals
from managers.state.records.members import RENTER, NodeTrustOrigin
from managers.state.schema import FINALIZE_COMMAND
from ringrift_core.errors import StorageError

logger = logging.getLogger(__name__)


async def demote_guests_not_in_ledger(node: LocalNode, ledger: Ledger, providers: Collection[str]) -> None:
    """Take the rights of a rented machine from guests that are not in the ledger, if this node has rented last."""
    state = node.state
    role = node.state.roles.get(RENTER)
    if not state.unconfirmed_rentals or role is None or role.node != node.name:
        _mark_not_rented(node, frozenset())
        return

    unconfirmed = frozenset(state.unconfirmed_rentals)
    confirmed = unconfirmed & {rental.node_name for rental in ledger.rentals.values()}
    _mark_not_rented(node, unconfirmed - confirmed)
    # A ledger that was copied or lost has all machines only after the providers have listed them.
    is_listed = all(ledger.account_status(name).listed_at >= ledger.trusted_from for name in providers)
    is_complete = confirmed == unconfirmed or (is_listed and ledger.grant == role.seq)
    if is_complete and state.schema_version >= ConfirmRentals.SINCE:
        try:
            await node.write(ConfirmRentals(nodes=tuple(sorted(confirmed))))
        except StorageError as error:
            logger.warning("cannot record which guests are rented, and will try again: %s", error)


def _mark_not_rented(node: LocalNode, guests: frozenset[str]) -> None:
    trust = TrustPolicy.from_settings(node.settings)
    reliability = node.membership.reliability
    if trust.trained_by is trust.judged_by is NodeTrustOrigin.INVITED:
        guests = frozenset()
    for guest in sorted(guests - reliability.not_rented - node.silent_nodes.keys()):
        logger.warning(
            "%s counts as rented but is not in the ledger; after `%s` it is an invited guest", guest, FINALIZE_COMMAND
        )
    reliability.not_rented = guests
