"""AutoScaling: decides whether to rent more machines, and which. Pure.

Machines that drain for lack of work are called back first. New ones are rented while the cluster has work for them in
two checks in a row (the first ones at once), the lists of the providers are fresh, and the plan allows it. Every
machine counts against the plan until lists have proven that it is gone.

Offers are ranked by the games per dollar that their kind has delivered so far. Of a kind that is not measured yet, a
few are tried as if it were the best.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from config.rental import MachineRequest, RentalSettings
from managers.rental.cluster_view import ClusterView
from managers.rental.ledger import Ledger, Phase, Rental
from managers.rental.life_cycle import FORGIVEN_S, host_key, kind_of, planned
from managers.rental.limits import ENDING_PROOFS, MINUTE_S, money_lasts_s
from managers.rental.provider import MachineOffer

USEFUL_STARTS = 2  # times the longest start for which there must be money when a machine is rented
LISTED_S = 180.0  # age of a list at most, where more is rented
CLOSED_S = 600.0  # before a provider that wants a person to act is asked again
BAD_S = (3600.0, FORGIVEN_S)  # for which a host is left out after its first failed start, and after each further one
FAILURES = 3  # machines in a row that did not start, or did nothing; then there is a pause before the next one
PAUSE_S = 60.0  # doubles with each further one
PAUSE_MAX_S = 3600.0
MEASURED_H = 0.5  # machine-hours of a kind that say how fast it is
TRIED = 2  # machines of a kind that is not measured, while others are


class AutoScaling:
    """Remembers whether there was work at the last check."""

    def __init__(self, settings: RentalSettings) -> None:
        self._settings = settings
        self._had_work = False  # at the last check

    def growth(self, ledger: Ledger, cluster: ClusterView, now: float) -> tuple[int, str]:
        """How many machines to rent now at most, and why not more; call it once for each check."""
        had_work, self._had_work = self._had_work, bool(cluster.work)
        plan, count = ledger.plan, len(ledger.rentals)
        if ledger.end_all_at:
            why = "all machines are being shut down"
        elif not plan.machines:
            why = "no machines are wanted"
        elif cluster.obstacle:
            why = cluster.obstacle
        elif not cluster.work:
            why = "additional machines would be idle"
        elif not had_work and count:
            why = "additional machines would have been idle at the last check"
        elif now < ledger.trusted_from:
            why = (
                f"another node may have just rented machines; waiting up to {ledger.trusted_from - now:.0f} s for "
                "the providers to list them"
            )
        elif pause := _pause(ledger, now):
            why = pause
        elif count >= plan.max_nodes:
            why = f"limit reached: {count} machines are rented (maximum {plan.max_nodes})"
        else:
            return min(self._settings.nodes_per_check, plan.max_nodes - count), ""
        return 0, why

    def best(self, ledger: Ledger, choices: Iterable["Choice"], now: float) -> tuple["Choice | None", str]:
        """The best choice that the plan allows; if there is none, why the best one is not allowed."""
        first = ""
        for choice in ranked(ledger, choices):
            why = self.obstacle(ledger, choice.request, choice.offer, now)
            if not why:
                return choice, ""
            first = first or why
        return None, first or "no available machine matches the plan"

    def foreseen(self, ledger: Ledger, choices: Iterable["Choice"], count: int, now: float) -> list["Choice"]:
        """What would be rented if there were a budget."""
        found, left = list["Choice"](), list(choices)
        while len(found) < count:
            choice, _ = self.best(ledger, left, now)
            if choice is None:
                break
            ledger = planned(ledger, choice.offer, choice.request, ledger.name_of(str(len(found))), now)
            left.remove(choice)
            found.append(choice)
        return found

    def returning(self, ledger: Ledger, cluster: ClusterView) -> list[Rental]:
        """Machines that are draining only for lack of work, now that work is available again."""
        draining = (it for it in ledger.rentals.values() if it.phase is Phase.DRAINING and it.may_return)
        return list(draining) if cluster.work and money_lasts_s(ledger) > self._least_s else []

    def obstacle(self, ledger: Ledger, request: MachineRequest, offer: MachineOffer, now: float) -> str:
        """Why an offer is not taken; "" if it may be."""
        plan, account = ledger.plan, ledger.account(offer.provider)
        rate = ledger.full_rate + offer.dollars_per_hour
        same = sum(it.wish == request.text for it in ledger.rentals.values())
        bad = ledger.bad_hosts.get(host_key(offer.provider, offer.host))
        if now - account.listed_at > LISTED_S:
            return f"cannot list the machines at {offer.provider}: {account.trouble or 'they were not listed yet'}"
        if account.closed_at and now - account.closed_at < CLOSED_S:
            return f"{offer.provider} is rejecting new rentals: {account.closed}"
        if offer.dollars_per_hour > request.max_dollars_per_hour:
            return "it is too expensive"
        if rate > plan.max_dollars_per_hour:
            return f"the total cost would be {rate:.2f} dollars per hour (maximum {plan.max_dollars_per_hour:g})"
        if request.max_nodes is not None and same >= request.max_nodes:
            return f"{same} machines of this kind are rented (maximum {request.max_nodes})"
        if bad is not None and now - bad.at < BAD_S[min(bad.failures, len(BAD_S)) - 1]:
            return "machines from this host recently failed to start, or cost more than advertised"
        if plan.budget_dollars and money_lasts_s(ledger, offer.dollars_per_hour) < self._least_s:
            return "the remaining budget is too small for another machine"
        return ""

    @property
    def _least_s(self) -> float:
        """For how long the money must last when a machine is rented."""
        settings = self._settings
        minutes = USEFUL_STARTS * settings.start_minutes + settings.drain_minutes
        return MINUTE_S * minutes + ENDING_PROOFS * settings.proof_seconds


@dataclass(frozen=True, slots=True)
class Choice:
    """An offer, and the entry of the plan that it fits."""

    request: MachineRequest
    offer: MachineOffer

    @property
    def price(self) -> float:
        """Dollars per hour, at least a little: what is free may cost something after all."""
        return max(self.offer.dollars_per_hour, 0.001)


def ranked(ledger: Ledger, choices: Iterable[Choice]) -> list[Choice]:
    """The choices, those with most games for their money first, then the cheapest."""
    found = list(choices)
    speeds = {kind: it.games / it.hours for kind, it in ledger.kinds.items() if it.hours >= MEASURED_H}
    known = (speeds[kind_of(it.offer)] / it.price for it in found if kind_of(it.offer) in speeds)
    best = max(known, default=0.0)

    def worth(choice: Choice) -> float:
        kind = kind_of(choice.offer)
        if kind in speeds:
            return speeds[kind] / choice.price
        return best if sum(it.kind == kind for it in ledger.rentals.values()) < TRIED else 0.0

    return sorted(found, key=lambda it: (-worth(it), it.price))


def _pause(ledger: Ledger, now: float) -> str:
    """Why the next machine has to wait after failures in a row; "" if it need not."""
    failures = max(ledger.failed_starts, ledger.useless)
    pause_s = min(PAUSE_S * 2.0 ** min(failures - FAILURES, 30), PAUSE_MAX_S) if failures >= FAILURES else 0.0
    left_s = ledger.failed_at + pause_s - now
    if not pause_s or left_s <= 0:
        return ""
    what = (
        "failed to start or were too expensive"
        if ledger.failed_starts == failures
        else "stayed idle although there was work"
    )
    return f"{failures} machines in a row {what}; trying again in {left_s:.0f} s"
