"""A ledger step by step, for tests of the rules of renting."""

from managers.rental.auto_scaling import AutoScaler
from managers.rental.cluster_view import ClusterView, RentedNodeActivity
from managers.rental.ledger import Ledger, Rental, RentalPhase
from managers.rental.ledger_updates import (
    accrue_running_costs,
    reconcile_with_listing,
    record_order_accepted,
    record_order_intent,
)
from managers.rental.limits import release_over_limits
from managers.rental.machine_health import update_rental_phases
from managers.rental.offer_ranking import MatchedOffer
from managers.rental.provider import ListedMachine, MachineOffer, MachineStatus
from ringrift_core.config.rental_section import MachineRequest, RentalPlan, RentalSettings

HOUR = 3600.0
WISH = MachineRequest(provider="vast")
PLAN = RentalPlan(machines=(WISH,), max_nodes=4, max_dollars_per_hour=2.0, budget_dollars=10.0)


class LedgerHarness:
    """One cluster with a plan; time passes by `later`."""

    def __init__(self, **settings) -> None:
        self.settings = RentalSettings(
            **{"source": "http://127.0.0.1/x.tar", "lag_seconds": 300.0, "proof_seconds": 60.0, **settings}
        )
        self.now = 1_000_000.0
        self.ledger = Ledger(cluster="0123abcd", node="a", plan=PLAN)

    def later(self, seconds: float) -> None:
        self.now += seconds

    def offer(self, price: float = 0.5, host: str = "h1", **more) -> MachineOffer:
        values = {"offer_id": host, "gpu": "RTX 4090", "gpus": 1, "cores": 16, "spot": False, **more}
        return MachineOffer(provider="vast", dollars_per_hour=price, host=host, **values)

    def order(self, token: str, price: float = 0.5, host: str = "h1") -> str:
        """Plan a machine whose order gets no answer yet; returns its name."""
        name = f"rr-0123abcd-{token}"
        self.ledger = record_order_intent(self.ledger, self.offer(price, host), WISH, name, self.now)
        return name

    def rent(self, token: str, price: float = 0.5, host: str = "h1") -> str:
        """Rent a machine; its id is the token."""
        name = self.order(token, price, host)
        self.ledger = record_order_accepted(self.ledger, name, token, self.now)
        return name

    def join(self, token: str, price: float = 0.5) -> str:
        """Rent a machine whose node joins at once."""
        name = self.rent(token, price)
        self.list(token)
        self.look(**{token: 0})
        assert self.phase(name) is RentalPhase.JOINED
        return name

    def machine(
        self, token: str, status: MachineStatus = MachineStatus.RUNNING, price: float = 0.5, **more
    ) -> ListedMachine:
        values = {"machine_id": token, "name": f"rr-0123abcd-{token}", "started_at": None, **more}
        return ListedMachine(provider="vast", status=status, dollars_per_hour=price, **values)

    def list(self, *machines: str | ListedMachine) -> None:
        """The provider lists these machines."""
        found = [it if isinstance(it, ListedMachine) else self.machine(it) for it in machines]
        self.ledger = reconcile_with_listing(self.ledger, "vast", found, self.now, self.settings.lag_seconds)

    def look(self, work: str = "games", busy: str = "", **games: int) -> None:
        """One look at all machines; `games`: how many each node has played, by token; others are silent."""
        nodes = {
            f"guest.{it}": RentedNodeActivity(True, is_busy=it in busy.split(), games=count)
            for it, count in games.items()
        }
        self.watch(nodes, work)

    def watch(self, nodes: dict[str, RentedNodeActivity], work: str = "games") -> None:
        ledger = update_rental_phases(
            accrue_running_costs(self.ledger, self.now), ClusterView(nodes, work), self.settings, self.now
        )
        self.ledger = release_over_limits(ledger, self.settings, self.now)

    def rental(self, name: str) -> Rental:
        return self.ledger.rentals[name]

    def phase(self, name: str) -> RentalPhase | None:
        """None: it is gone."""
        rental = self.ledger.rentals.get(name)
        return None if rental is None else rental.phase


def offer_rejection_reason(
    scaler: AutoScaler, ledger: Ledger, request: MachineRequest, offer: MachineOffer, now: float
) -> str:
    """Why an offer is not taken; "" if it may be."""
    return scaler.best_offer(ledger, [MatchedOffer(request, offer)], now)[1]
