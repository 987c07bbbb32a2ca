"""Ranks the offers of providers. Pure.

Offers are ranked by the work per dollar, traffic included, that their kind has delivered so far. Of a kind that is not
measured yet, a few are tried as if it were the best. Until then offers are ranked by the samples per dollar that
their GPUs should play (managers/machine/gpu_rates.py).

Work is the number of positions that nets have evaluated in selfplay, each weighted by its cost on a GPU. A count of
games would instead favour the machines that happened to play a small board or a shallow search.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass

from managers.machine.gpu_rates import CORE_SELFPLAY, GPU_CORES, SELFPLAY, evaluation_work, gpu_speed
from managers.rental.cluster_view import ClusterView
from managers.rental.ledger import Ledger, Rental
from managers.rental.ledger_updates import machine_type
from managers.rental.provider import CORES_PER_GPU, MachineOffer
from managers.rental.typed_replace import replace
from ringrift_core.config.rental_section import MachineRequest
from ringrift_core.units import HOUR_S

MEASURED_H = 0.5  # a kind of machine counts as measured after this many machine-hours
TRIED = 2  # this many machines of an unmeasured kind rank like the best measured kind
RENTAL_H = 10.0  # offers are compared with their setup cost spread over this many hours
GRANTED_CORE_SHARES = {"vast": 0.96}  # the CPU quota of a container, as a share of the cores in its offer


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
        """Dollars per hour with traffic on the high side, so that a host with expensive traffic is no bargain."""
        traffic = self.offer.traffic_price
        return self.price + traffic.budgeted_dollars_per_hour + traffic.setup_download_dollars / RENTAL_H

    @property
    def speed(self) -> float:
        """How fast the machine should play, relative to one RTX 4090."""
        offer = self.offer
        usable_cores = max(1, int(offer.cores * GRANTED_CORE_SHARES.get(offer.provider, 1.0)))
        if not offer.gpus:
            return usable_cores * CORE_SELFPLAY.value / SELFPLAY.value
        return gpu_speed(offer.gpu) * min(offer.gpus, usable_cores / GPU_CORES.value)

    @property
    def lacks_cores(self) -> bool:
        """Whether the machine has too few cores to keep its GPUs busy."""
        return self.offer.cores < CORES_PER_GPU * self.offer.gpus


def record_work(rental: Rental, cluster: ClusterView, now: float) -> Rental:
    """Add a machine's work since it was last heard. Time in which it trains, tests nets or idles is not measured."""
    node = cluster.nodes.get(rental.node_name)
    if node is None or not node.is_heard:
        return rental

    if node.only_plays_with_nets and any(rental.evaluations.values()):  # measuring begins at the first count
        work = rental.work
        for game, size in cluster.net_sizes.items():
            new_evaluations = node.evaluations.get(game, 0) - rental.evaluations.get(game, 0)
            work += max(0, new_evaluations) * evaluation_work(game, size)
        work_hours = rental.work_hours + max(0.0, now - rental.heard_at) / HOUR_S
        rental = replace(rental, work=work, work_hours=work_hours)
    return replace(rental, evaluations=dict(node.evaluations))


def rank_offers(ledger: Ledger, choices: Iterable[MatchedOffer]) -> list[MatchedOffer]:
    """Sort the choices by measured work per dollar, the best first, and equal ones by expected samples per dollar."""
    by_samples = sorted(choices, key=lambda choice: choice.price_with_traffic / choice.speed)
    speeds = {
        kind: stats.work / stats.work_hours
        for kind, stats in ledger.stats_by_type.items()
        if stats.work_hours >= MEASURED_H
    }
    measured = (choice for choice in by_samples if machine_type(choice.offer) in speeds)
    best = max((speeds[machine_type(choice.offer)] / choice.price_with_traffic for choice in measured), default=0.0)
    machines = Counter(rental.kind for rental in ledger.rentals.values())

    def work_per_dollar(choice: MatchedOffer) -> float:
        kind = machine_type(choice.offer)
        if kind in speeds:
            return speeds[kind] / choice.price_with_traffic
        machines[kind] += 1
        return best if machines[kind] <= TRIED and not choice.lacks_cores else 0.0

    scored = [(work_per_dollar(choice), choice) for choice in by_samples]
    return [choice for _, choice in sorted(scored, key=lambda pair: -pair[0])]
