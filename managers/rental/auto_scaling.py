"""AutoScaler: decides whether to rent more machines, and which. Pure.

Machines that drain for lack of work are resumed first. New ones are rented up to the plan, or to the number that is
useful (useful_machines.py), while the cluster has work in two checks in a row (the first ones at once) and the
providers' lists are fresh. Every machine counts against the plan until lists have proven that it is gone.
"""

from collections import Counter
from collections.abc import Iterable

from managers.rental.cluster_view import ClusterView
from managers.rental.gain_tracking import count_allowed_machines, hourly_dollars_max
from managers.rental.ledger import Ledger, Rental, RentalPhase
from managers.rental.ledger_updates import FORGIVEN_S, host_key
from managers.rental.limits import budget_runway_s, exceeds_limit, order_runway_s
from managers.rental.offer_ranking import MatchedOffer, rank_offers
from managers.rental.proof.verdict import explain_plan_hold
from managers.rental.traffic_costs import TrafficCostMeter
from managers.rental.useful_machines import PROBES
from ringrift_core.backoff import backoff_s
from ringrift_core.config.rental_section import RentalSettings
from ringrift_core.units import HOUR_S

LISTED_S = 180.0  # renting needs a machine list at most this old, plus the time for two listings
BILLED_S = 600.0  # and, while the bill cannot be read, one that is at most this old
CLOSED_S = 600.0  # pause before retrying a provider that needs a person to act
HOST_BAN_S = (3600.0, FORGIVEN_S)  # how long a host is left out after its first failed start, and after later ones
FAILURES = 3  # renting pauses after this many machines in a row have failed to start or stayed idle
PAUSE_S = 60.0  # the first such pause, which doubles with each further failure
PAUSE_MAX_S = 3600.0
NO_OFFERS = "no available machine matches the plan and the hardware requirements"


class _PlanUsageTotals:
    """The sums that a plan limits, kept up to date so that checking an offer does not scan the ledger."""

    def __init__(self, ledger: Ledger) -> None:
        self.dollars = ledger.spent_dollars + ledger.unspent_dollars - ledger.spendable_dollars
        self.rate = ledger.running_hourly_price
        self.traffic_rate = ledger.budgeted_hourly_cost - self.rate  # with the reserve for unreported costs
        self.machines = Counter(rental.wish for rental in ledger.rentals.values())  # by entry of the plan

    def add(self, choice: MatchedOffer) -> None:
        meter = TrafficCostMeter.start(choice.offer.traffic_price, 0.0)
        self.dollars += meter.settled_dollars
        self.rate += choice.offer.dollars_per_hour
        self.traffic_rate += meter.dollars_per_hour + meter.price.reserve_dollars_per_hour
        self.machines[choice.request.label] += 1


class AutoScaler:
    """Decides how many machines to rent and chooses their offers."""

    def __init__(self, settings: RentalSettings) -> None:
        self._settings = settings
        self._had_work = False  # whether the cluster had work at the last check

    def decide_scale_up(self, ledger: Ledger, cluster: ClusterView, now: float) -> tuple[int, str]:
        """Return the most machines to rent now, and the reason if that is 0. Call it once for each check."""
        had_work = self._had_work
        self._had_work = bool(cluster.work)
        count, message = self.count_rentable_machines(ledger, cluster, now)
        if count and not had_work and ledger.rentals:
            return 0, "additional machines would have been idle at the last check"
        return min(self._settings.nodes_per_check, count), message

    def count_rentable_machines(self, ledger: Ledger, cluster: ClusterView, now: float) -> tuple[int, str]:
        """Return how many more machines are allowed and useful, and the reason if that is 0."""
        plan = ledger.plan
        count = len(ledger.rentals)
        useful = count_useful_machines(ledger, cluster)
        if stop_reason := _explain_no_renting(ledger, cluster):
            message = stop_reason
        elif not cluster.work:
            message = ": ".join(filter(None, ("additional machines would be idle", cluster.limit_reason)))
        elif now < ledger.trusted_from:
            message = "another node may have just rented machines; waiting for the providers to list them"
        elif pause := _failure_backoff_reason(ledger, now):
            message = pause
        elif count >= plan.max_nodes:
            message = f"limit reached: {count} machines are rented (maximum {plan.max_nodes})"
        elif count >= useful == count_allowed_machines(ledger, cluster):
            proof_hold = explain_plan_hold(ledger, self._settings)
            message = proof_hold or f"more than {useful} machines are rented only after a measured gain in strength"
        elif count >= useful:
            message = f"only {useful} of {plan.max_nodes} machines are useful now: {cluster.limit_reason}"
        elif max(ledger.failed_starts, ledger.useless) < FAILURES:
            return useful - count, ""
        else:
            # After failures in a row, only a few machines at a time test whether renting works again.
            probes = sum(rental.planned_at > ledger.failed_at for rental in ledger.rentals.values())
            if probes < PROBES:
                return min(PROBES - probes, useful - count), ""
            message = f"several machines in a row have failed; waiting to see whether the next {PROBES} work"
        return 0, message

    def best_offer(
        self, ledger: Ledger, choices: Iterable[MatchedOffer], now: float
    ) -> tuple[MatchedOffer | None, str]:
        """Return the best choice that the plan allows, or None and the reason why the best one is not allowed."""
        selected, message = self.select_offers(ledger, choices, 1, now)
        return next(iter(selected), None), message

    def preview_offers(
        self, ledger: Ledger, choices: Iterable[MatchedOffer], count: int, now: float
    ) -> list[MatchedOffer]:
        """Return the choices that would be rented if there were a budget."""
        return self.select_offers(ledger, choices, count, now)[0]

    def select_offers(
        self, ledger: Ledger, choices: Iterable[MatchedOffer], count: int, now: float
    ) -> tuple[list[MatchedOffer], str]:
        """Return the best `count` choices that the plan allows together, and the reason if there are fewer."""
        selected = list[MatchedOffer]()
        totals = _PlanUsageTotals(ledger)
        reason = ""
        for choice in rank_offers(ledger, choices):
            available = count if choice.offer.is_pool else 1
            for _ in range(min(count - len(selected), available)):
                message = _offer_rejection(ledger, choice, now) or self._plan_violation(ledger, totals, choice)
                if message:
                    reason = reason or message
                    break
                selected.append(choice)
                totals.add(choice)
                reason = ""
        return selected, "" if len(selected) == count else reason or NO_OFFERS

    def machines_to_resume(self, ledger: Ledger, cluster: ClusterView) -> list[Rental]:
        """Machines that are draining only for lack of work, now that work is available again."""
        draining = (
            rental for rental in ledger.rentals.values() if rental.phase is RentalPhase.DRAINING and rental.may_return
        )
        can_resume = cluster.work and budget_runway_s(ledger) > order_runway_s(self._settings, len(ledger.rentals))
        return list(draining) if can_resume and ledger.end is None else []

    def _plan_violation(self, ledger: Ledger, totals: _PlanUsageTotals, choice: MatchedOffer) -> str:
        plan = ledger.plan
        request = choice.request
        meter = TrafficCostMeter.start(choice.offer.traffic_price, 0.0)
        rate = totals.rate + choice.offer.dollars_per_hour
        entry_count = totals.machines[request.label]
        if exceeds_limit(rate, plan.max_dollars_per_hour):
            return (
                f"the total cost would be {rate:.2f} dollars per hour (maximum {plan.max_dollars_per_hour:g}); "
                "raise rental.max_dollars_per_hour to rent more"
            )
        if exceeds_limit(rate, rate_max := hourly_dollars_max(ledger, totals.machines.total() + 1)):
            return f"this rental spends at most {rate_max:.2f} dollars per hour, a tenth of its allowance"
        if request.max_nodes is not None and entry_count >= request.max_nodes:
            return f"{entry_count} machines of this kind are rented (maximum {request.max_nodes})"

        runway_s = order_runway_s(self._settings, totals.machines.total() + 1)
        traffic_rate = totals.traffic_rate + meter.price.reserve_dollars_per_hour
        needed_dollars = (rate + traffic_rate) * runway_s / HOUR_S + meter.dollars_until(runway_s)
        if plan.budget_dollars and totals.dollars + needed_dollars > plan.budget_dollars:
            return "the remaining budget is too small for another machine"
        return ""


def count_useful_machines(ledger: Ledger, cluster: ClusterView) -> int:
    """How many of the plan's machines the cluster can use now."""
    wanted = ledger.plan.max_nodes if cluster.work else 0
    if (allowed := count_allowed_machines(ledger, cluster)) is not None:
        wanted = min(wanted, allowed)
    return wanted if cluster.useful_machines is None else min(wanted, cluster.useful_machines)


def explain_missing_bill(ledger: Ledger, provider: str, now: float) -> str:
    """Return why a provider's bill is too old to order machines there, or "" if it is not."""
    account = ledger.account_status(provider)
    if not account.bill_error or now - account.billed_at < BILLED_S:
        return ""
    return f"cannot read the bill at {provider}, which the API key must be allowed to do: {account.bill_error}"


def _offer_rejection(ledger: Ledger, choice: MatchedOffer, now: float) -> str:
    offer = choice.offer
    account = ledger.account_status(choice.offer.provider)
    bad_host = ledger.bad_hosts.get(host_key(offer.provider, offer.host))
    if now - account.listed_at > LISTED_S + 2 * ledger.listing_allowance_s:
        return f"cannot list the machines at {offer.provider}: {account.trouble or 'they were not listed yet'}"
    if missing_bill := explain_missing_bill(ledger, offer.provider, now):
        return missing_bill
    if account.closed_at and now - account.closed_at < CLOSED_S:
        return f"{offer.provider} is rejecting new rentals: {account.closed}"
    if offer.dollars_per_hour > choice.request.max_dollars_per_hour:
        return "it is too expensive"
    if choice.price_with_traffic > 2 * choice.price:
        return "the traffic of the best remaining offer would cost more than the machine"
    if bad_host is not None and now - bad_host.at < HOST_BAN_S[min(bad_host.failures, len(HOST_BAN_S)) - 1]:
        return "machines from this host recently failed to start, were faulty, or cost more than advertised"
    return ""


def _explain_no_renting(ledger: Ledger, cluster: ClusterView) -> str:
    """Return why no machine is rented until a person acts, or "" if there is no such reason."""
    if ledger.end_all_at:
        return "all machines are being shut down"
    if ledger.end is not None:
        return f"renting has ended with {ledger.unspent_dollars:.2f} dollars unspent: {ledger.end.reason}"
    if not ledger.plan.machines:
        return "no machines are wanted"
    if cluster.join_problem:
        return cluster.join_problem
    if ledger.is_exhausted:
        return "the budget is used up, except for its reserve; raise it to continue"
    return ""


def _failure_backoff_reason(ledger: Ledger, now: float) -> str:
    """Why the next machine has to wait after failures in a row; "" if it need not."""
    failures = max(ledger.failed_starts, ledger.useless)
    pause_s = backoff_s(PAUSE_S, failures - FAILURES, PAUSE_MAX_S) if failures >= FAILURES else 0.0
    if not pause_s or now >= ledger.failed_at + pause_s:
        return ""
    problem = "stayed idle although there was work, or were faulty"
    if ledger.failed_starts == failures:
        problem = "failed to start or were too expensive"
    return f"{failures} machines in a row {problem}; pausing for {pause_s:.0f} s"
