"""Ranks the offers of providers. Pure.

Offers are ranked by the games per dollar, traffic included, that their kind has delivered so far. Of a kind that is not
measured yet, a few are tried as if it were the best.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass

from managers.rental.ledger import Ledger
from managers.rental.ledger_updates import machine_type
from managers.rental.provider import MachineOffer
from ringrift_core.config.rental_section import MachineRequest

MEASURED_H = 0.5  # a kind of machine counts as measured after this many machine-hours
TRIED = 2  # this many machines of an unmeasured kind rank like the best measured kind
RENTAL_H = 10.0  # offers are compared with their setup cost spread over this many hours


@dataclass(frozen=True, slots=True)
class MatchedOffer:
    """An offer, and the entry of the plan that it fits."""

    request: MachineRequest
    offer: MachineOffer

    @property
    def price(self) -> float:
        """Dollars per hour, with a small floor, since an offer that is listed as free may still cost something."""
        return max(self.offer.dollars_per_hour, 0.001)

    @property
    def price_with_traffic(self) -> float:
        """Dollars per hour with the expected traffic."""
        traffic = self.offer.traffic_price
        return self.price + traffic.expected_dollars_per_hour + traffic.setup_download_dollars / RENTAL_H


def rank_offers(ledger: Ledger, choices: Iterable[MatchedOffer]) -> list[MatchedOffer]:
    """Sort the choices by games per dollar, the best first, and equal ones by price."""
    by_price = sorted(choices, key=lambda choice: choice.price_with_traffic)
    speeds = {
        kind: stats.games / stats.hours for kind, stats in ledger.stats_by_type.items() if stats.hours >= MEASURED_H
    }
    measured = (choice for choice in by_price if machine_type(choice.offer) in speeds)
    best = max((speeds[machine_type(choice.offer)] / choice.price_with_traffic for choice in measured), default=0.0)
    machines = Counter(rental.kind for rental in ledger.rentals.values())

    def games_per_dollar(choice: MatchedOffer) -> float:
        kind = machine_type(choice.offer)
        if kind in speeds:
            return speeds[kind] / choice.price_with_traffic
        machines[kind] += 1
        return best if machines[kind] <= TRIED else 0.0

    scored = [(games_per_dollar(choice), choice) for choice in by_price]
    return [choice for _, choice in sorted(scored, key=lambda pair: -pair[0])]
