"""RefusalTracker: remembers which orders providers have refused, so that other offers get their turn. Pure.

Nothing is stored. A key without the right to rent has every offer refused, and the restart that replaces it must be
able to order them at once.
"""

import re

from managers.rental.provider import AccountBlockedError, MachineOffer, OfferRefusedError, OrderRefusedError
from managers.state.printable_line import one_line

AVOID_S = 3600.0  # how long a host is skipped after the provider has refused its offer
# How common validators say that a request has a field that their schema lacks.
UNKNOWN_FIELD = re.compile(
    r"(additional|unknown|unexpected|unrecognized|extra) (propert|field|key|input)|is not defined by type",
    re.IGNORECASE,
)


class RefusalTracker:
    """The refused orders of one renter. Times are unix seconds."""

    def __init__(self) -> None:
        self.latest_error = ""  # why the latest order was refused; "" if it was accepted
        self._avoided_until: dict[tuple[str, str], float] = {}  # by provider and host

    def record_refusal(self, offer: MachineOffer, error: OrderRefusedError, now: float) -> None:
        """Record a refused order. A blocked account is left to the ledger, which has its own condition."""
        self.latest_error = "" if isinstance(error, AccountBlockedError) else one_line(str(error))
        if isinstance(error, OfferRefusedError):
            self._avoided_until = {host: until for host, until in self._avoided_until.items() if now < until}
            self._avoided_until[offer.provider, offer.host] = now + AVOID_S

    def record_acceptance(self) -> None:
        """Record that a provider has accepted an order."""
        self.latest_error = ""

    def is_avoided(self, offer: MachineOffer, now: float) -> bool:
        """Whether the provider has recently refused an offer of this host."""
        return now < self._avoided_until.get((offer.provider, offer.host), 0.0)


def unknown_field_error(provider: str, message: str) -> AccountBlockedError:
    """Build the error for an order with a field that the provider does not know. No other offer would fare better."""
    return AccountBlockedError(
        f"{provider} does not accept a field of RingRift's orders ({one_line(message, 170)}); "
        "upgrade RingRift or use another provider"
    )
