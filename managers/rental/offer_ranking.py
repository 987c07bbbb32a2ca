"""Ranks the offers of providers. Pure.

Offers are ranked by the work per dollar, traffic included, that their kind has delivered so far. Of a kind that is not
measured yet, a few are tried as if it were the best. The search runs on the CPU, so until then offers are ranked by
their useful cores per dollar.

Work is the number of positions that nets have evaluated in selfplay, each weighted by its cost on a GPU. A count of
games would instead favour the machines that happened to play a small board or a shallow search.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cache

from managers.rental.cluster_view import ClusterView
from managers.rental.ledger import Ledger, Rental
from managers.rental.ledger_updates import machine_type
from managers.rental.provider import CORES_PER_GPU, MachineOffer
from managers.rental.typed_replace import replace
from ringrift_core.config.rental_section import MachineRequest
from ringrift_core.game.board_types import SHAPES
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.geometry import list_cells
from ringrift_core.nn.net_cost import inference_multiplications
from ringrift_core.units import HOUR_S

MEASURED_H = 0.5  # a kind of machine counts as measured after this many machine-hours
TRIED = 2  # this many machines of an unmeasured kind rank like the best measured kind
RENTAL_H = 10.0  # offers are compared with their setup cost spread over this many hours
FULL_GPU_CORES = 10  # about this many keep a GPU busy; small boards need more, and grown nets fewer
GRANTED_CORE_SHARES = {"vast": 0.96}  # the CPU quota of a container, as a share of the cores in its offer
# Memory traffic costs a GPU as much as this many multiplications per cell; fitted to tests/fake_gpu/cost_model.py.
CELL_OVERHEAD = 450_000
HEX_PADDING = 4 / 3  # a GPU computes the whole square around a hexagonal board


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

    @property
    def useful_cores(self) -> int:
        """The whole cores that the machine's node can use, up to the number that fills its GPUs."""
        offer = self.offer
        usable_cores = max(1, int(offer.cores * GRANTED_CORE_SHARES.get(offer.provider, 1.0)))
        return min(usable_cores, FULL_GPU_CORES * offer.gpus) if offer.gpus else usable_cores

    @property
    def lacks_cores(self) -> bool:
        """Whether the machine has too few cores to keep its GPUs busy."""
        return self.offer.cores < CORES_PER_GPU * self.offer.gpus


@cache
def evaluation_work(game: str, size: str) -> float:
    """Estimate the cost of evaluating one position with a net of this size, in multiplications."""
    shape = SHAPES[ConfigKey.parse(game).board_type]
    work = inference_multiplications(game, size) + CELL_OVERHEAD * len(list_cells(shape))
    return work * HEX_PADDING if shape.hexagonal else work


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
    """Sort the choices by work per dollar, the best first. Among equals, more useful cores per dollar come first."""
    by_cores = sorted(choices, key=lambda choice: choice.price_with_traffic / choice.useful_cores)
    speeds = {
        kind: stats.work / stats.work_hours
        for kind, stats in ledger.stats_by_type.items()
        if stats.work_hours >= MEASURED_H
    }
    measured = (choice for choice in by_cores if machine_type(choice.offer) in speeds)
    best = max((speeds[machine_type(choice.offer)] / choice.price_with_traffic for choice in measured), default=0.0)
    machines = Counter(rental.kind for rental in ledger.rentals.values())

    def work_per_dollar(choice: MatchedOffer) -> float:
        kind = machine_type(choice.offer)
        if kind in speeds:
            return speeds[kind] / choice.price_with_traffic
        machines[kind] += 1
        return best if machines[kind] <= TRIED and not choice.lacks_cores else 0.0

    scored = [(work_per_dollar(choice), choice) for choice in by_cores]
    return [choice for _, choice in sorted(scored, key=lambda pair: -pair[0])]
