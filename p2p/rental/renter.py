"""Renter: carries out what managers/rental decides: it rents machines, watches them and destroys them.

It exists on one node at a time (service.py). Each intent is on the disk before the order is sent.
The ledger is only replaced atomically, between two awaits, so orders may be under way while machines are watched.
"""

import asyncio
import logging
from collections import Counter, deque
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from typing import Protocol

from managers.rental import actions, deadlines, ledger_updates
from managers.rental.auto_scaling import NO_OFFERS, AutoScaler, count_useful_machines
from managers.rental.billing import bills, clock_steps
from managers.rental.cluster_view import ClusterView
from managers.rental.gain_tracking import follow_gains, needs_final_tests
from managers.rental.ledger import Ledger, Rental, RentalPhase, Tunnel
from managers.rental.limits import forecast_end, release_over_limits, release_unneeded
from managers.rental.machine_health import extend_deadlines_after_pause, update_rental_phases
from managers.rental.offer_ranking import MatchedOffer
from managers.rental.proof import failure_reports, machine_checks
from managers.rental.proof.records import ProofStep, StepOutcome, StepResult
from managers.rental.proof.steps import advance_proofs
from managers.rental.proof.verdict import (
    apply_proof_verdicts,
    end_stalled_trial,
    explain_order_hold,
    explain_plan_hold,
    forget_expired_proofs,
)
from managers.rental.provider import (
    SSH_PORT,
    AccountBlockedError,
    AddressCache,
    BulkDestroyer,
    MachineLaunchSpec,
    OrderRefusedError,
    Provider,
    ProviderError,
)
from managers.rental.typed_replace import replace
from managers.runtime.condition import Condition, ConditionType
from managers.state.printable_line import one_line
from p2p.rental.concurrency import run_concurrently
from p2p.rental.offers import OfferCache
from p2p.rental.providers.refusals import RefusalTracker
from p2p.rental.renter_reports import find_account_conditions, log_ledger_changes
from ringrift_core.config.rental_section import MachineRequest, RentalSettings
from ringrift_core.errors import RingriftError, StorageError

POLL_S = 30.0  # time between two polls of all machines
SWEEP_S = 300.0  # time between two listings while nothing is rented or wanted
BILL_S = 20.0  # the longest time for which reading a bill delays a poll
REFUSALS_MAX = 10  # a check gives up on a provider after this many refused orders in a row
BATCH = 20  # the demand is read again after this many orders
ORDERING_S = 660.0  # a check stops ordering after this time; with its last order it must fit service.STEP_S
UPKEEP_S = 120.0  # after this time, a poll leaves its remaining calls to the next poll
PROVIDER_CALLS = 8  # concurrent calls to a provider; they queue for its rate limit
NODE_CALLS = 32  # concurrent calls about the nodes of rented machines
OUTPUT_S = 30.0  # the longest time for which reading a machine's output delays its destruction
STOP_TEST_S = 30.0  # the proof sets a stop time this far ahead, since it must still be in the future at the provider
INVITED_S = 3600.0  # how long a machine can join, on top of the time that it may take to start

logger = logging.getLogger(__name__)
Clock = Callable[[], float]  # unix seconds
# Asks a node to carry out a step. It returns None while that runs, and raises RingriftError without a response.
RequestCheck = Callable[[str, ProofStep], Awaitable[StepResult | None]]


class RenterClusterProtocol(Protocol):
    """What renting needs of the cluster; its methods raise a RingriftError when they cannot be carried out now."""

    def holds_renter_role(self) -> bool:
        """Whether this node is the one that rents, and will be while an order is carried out."""

    def view(self) -> ClusterView:
        """The nodes of rented machines, and whether there is work for more."""

    async def create_join_token(self, for_s: float, *, begins_rental: bool = False) -> tuple[str, str]:
        """Invite a node for `for_s` seconds; return its name and join token. Gains count from a rental's beginning."""

    async def drain(self, node: str) -> bool:
        """Give a node no new jobs and have others copy its files; True when that is done. Repeat it until then."""

    async def resume(self, node: str) -> None:
        """Give jobs to a draining node again."""

    async def pause_games(self, games: tuple[str, ...]) -> None:
        """Keep rented machines from playing these games, and let them play all others."""

    async def announce_end(self, at: float) -> None:
        """Tell the cluster when the budget will be spent."""

    async def request_final_tests(self) -> None:
        """Have the newest nets tested now."""

    async def remove_node(self, node: str) -> None:
        """Remove a node that is gone, or never joined."""


def poll_interval_s(settings: RentalSettings) -> float:
    """The time between two calls of `Renter.manage_machines`."""
    return min(POLL_S, settings.proof_seconds / 2)


class Renter:
    """Rents for one cluster with the accounts of one node."""

    def __init__(
        self,
        settings: RentalSettings,
        providers: Mapping[str, Provider],
        cluster: RenterClusterProtocol,
        order: Callable[[MachineRequest, str, str], MachineLaunchSpec],
        save: Callable[[Ledger], Awaitable[None]],
        clock: Clock,
        ledger: Ledger,
    ) -> None:
        """`order` makes the order for a machine from an entry of the plan, its name, and its node's token.

        `save` stores a ledger; StorageError if it cannot. The renter continues from `ledger`.
        """
        self._settings = settings
        self._providers = providers
        self._cluster = cluster
        self._build_order = order
        self._save = save
        self._clock = clock
        self._storing = asyncio.Lock()
        self._stored: Ledger | None = None
        self._scaling = AutoScaler(settings)
        self._offers = OfferCache(providers, clock)

        used_providers = {rental.provider for rental in ledger.rentals.values()}
        used_providers.update(request.provider for request in ledger.plan.machines)
        for name in used_providers - providers.keys():
            ledger = ledger_updates.record_listing_error(ledger, name, "this node has no API key for this provider")
        self.ledger = deadlines.assume_deadlines(ledger, settings)
        self._watched_at = ledger.charged_at or clock()
        self._next_deadline: float | None = None  # what a renewal grants; None before the first poll
        self._has_listed = False  # until then, the time since the ledger was stored may come from a wrong clock
        self._refusals = Counter[str]()  # consecutive refused orders in the present check, by provider
        self._refused = RefusalTracker()
        self._refusal = ""  # why the latest order was refused; "" if it was not
        self._error = ""  # the error that prevents renting in the present check
        self._recent_errors = deque(("", ""), maxlen=2)  # errors of the last two checks; one alone raises no alarm
        self.useful: int | None = None  # how many of the plan's machines the cluster could use at the latest check
        self.waits = ""  # why no more machines are rented
        self.would_rent: tuple[MatchedOffer, ...] = ()  # the offers that would be rented if there were a budget

    async def save_ledger(self) -> None:
        """Write the present ledger to disk, unless it is stored already."""
        async with self._storing:
            ledger = self.ledger
            if self._stored is not ledger:
                await self._save(ledger)
                self._stored = ledger

    # ---- AUTO_SCALING ----

    async def scale_up(self) -> None:
        """Rent more machines if they are wanted and allowed; without a budget only say which."""
        self.would_rent = ()
        if not self._cluster.holds_renter_role():
            self.waits = "this node is waiting for the cluster to renew its renter role"
            return
        cluster = self._cluster.view()
        now = self._clock()
        self.ledger = forget_expired_proofs(self.ledger, now)
        to_resume = self._scaling.machines_to_resume(self.ledger, cluster)
        await run_concurrently(to_resume, self._undrain_machine, NODE_CALLS)

        count, reason = self._scaling.decide_scale_up(self.ledger, cluster, now)
        self.waits = reason or self.waits or "searching for offers"  # the last reason stands while offers are read
        self.useful = count_useful_machines(self.ledger, cluster)
        self._refusals.clear()
        self._error = cluster.join_problem if reason == cluster.join_problem else ""
        try:
            if count:
                await self._refresh_machine_lists(age_s=2 * self.ledger.listing_allowance_s)
                await self._rent_machines(count, now + ORDERING_S, uses_tunnels=cluster.uses_tunnels)
                self.waits = self.waits or self._scaling.count_rentable_machines(self.ledger, cluster, self._clock())[1]
                if self._refused.latest_error and not self._error and not self.ledger.rentals:
                    self._error = f"no order has succeeded; the latest was refused: {self._refused.latest_error}"
                    self.waits = one_line(self._error)
        except RingriftError as error:  # the next check tries again
            logger.warning("not renting a machine: %s", error)
            self.waits = self._error = one_line(str(error))
        self.ledger = end_stalled_trial(self.ledger, self._refusal or self.waits, self._settings, self._clock())
        self._recent_errors.append(self._error if self.ledger.plan.budget_dollars else "")

    async def _rent_machines(self, count: int, deadline: float, *, uses_tunnels: bool) -> None:
        """Rent the best machines that are allowed, or only name them if no budget is set."""
        while count and self._may_order(deadline):
            plan = self.ledger.plan
            if plan.budget_dollars and (hold := explain_plan_hold(self.ledger, self._settings)):
                self.waits = hold
                return
            choices, self._error = await self._offers.fetch(plan.machines, uses_tunnels=uses_tunnels)
            if self.ledger.plan != plan:  # the offers may be for other machines
                continue
            if not plan.budget_dollars:
                self.would_rent = tuple(self._scaling.preview_offers(self.ledger, choices, count, self._clock()))
                self.waits = "no budget is set, so this is a dry run"
                return
            if not choices:
                causes = (self._error,) if self._error else (NO_OFFERS, await self._offers.explain_no_offers())
                self.waits = "; ".join(filter(None, causes))
                return
            choices = [choice for choice in choices if not self._refused.is_avoided(choice.offer, self._clock())]
            ordered = await self._rent_batch(choices, min(count, BATCH), deadline)
            if not ordered:
                self.waits = self._error or self.waits
                return
            count -= ordered

    async def _rent_batch(self, choices: list[MatchedOffer], count: int, deadline: float) -> int:
        """Order up to `count` machines; returns how many. The limits may change while an order is under way."""
        cluster = self._cluster.view()
        plan = self.ledger.plan
        ordered = 0
        self.useful = count_useful_machines(self.ledger, cluster)
        while ordered < count and self.ledger.plan == plan and self._may_order(deadline):
            headroom, self.waits = self._scaling.count_rentable_machines(self.ledger, cluster, self._clock())
            if not headroom:
                break
            holds = {provider: self._explain_order_hold(provider) for provider in self._providers}
            allowed_choices = [choice for choice in choices if not holds[choice.request.provider]]
            if choices and not allowed_choices:
                self.waits = holds[choices[0].request.provider]
                break
            choice, self.waits = self._scaling.best_offer(self.ledger, allowed_choices, self._clock())
            if choice is None:
                break

            is_rented = await self._rent(choice)
            provider = choice.request.provider
            ordered += is_rented
            self._refusals[provider] = 0 if is_rented else self._refusals[provider] + 1
            if not (is_rented and choice.offer.is_pool):
                choices.remove(choice)
                self._offers.discard(choice)
        return ordered

    def _explain_order_hold(self, provider: str) -> str:
        if self._refusals[provider] >= REFUSALS_MAX:
            return self._refusal or f"{provider} has refused {REFUSALS_MAX} orders in a row"
        return explain_order_hold(self.ledger, provider, self._settings)

    def _may_order(self, deadline: float) -> bool:
        return self._clock() < deadline and self._cluster.holds_renter_role()

    async def _rent(self, choice: MatchedOffer) -> bool:
        """Order one machine. Return False only if it is certain that none was created."""
        invited_s = INVITED_S + 60 * self._settings.start_minutes
        begins_rental = self.ledger.gains is None and not self.ledger.rentals  # an empty fleet alone ends no rental
        node, token = await self._cluster.create_join_token(invited_s, begins_rental=begins_rental)
        name = self.ledger.machine_name(node)
        offer = choice.offer
        order = self._build_order(choice.request, name, token)
        now = self._clock()
        deadline = deadlines.first_deadline(self._settings, now)
        self.ledger = ledger_updates.record_order_intent(self.ledger, offer, choice.request, name, now, deadline)
        if SSH_PORT in order.ports:
            self.ledger = self.ledger.with_tunnel(name, Tunnel(node=self.ledger.node))

        try:
            machine_id = await self._send_order(choice, order)
        except (OrderRefusedError, StorageError) as error:
            logger.warning("no machine was rented: %s", error)
            self.waits = one_line(str(error))
            self._refusal = self.waits
            if isinstance(error, OrderRefusedError):  # offers are often taken by others
                self._refused.record_refusal(offer, error, self._clock())
            else:
                self._error = self.waits
            closed = one_line(str(error)) if isinstance(error, AccountBlockedError) else ""
            self.ledger = ledger_updates.record_order_refused(self.ledger, name, self._clock(), closed)
            await self._remove_node(node)
            return False
        except ProviderError as error:
            logger.warning("%s may or may not have been rented: %s", name, error)
            self.ledger = ledger_updates.record_order_unconfirmed(self.ledger, name, self._clock())
        else:
            self._refused.record_acceptance()
            gpu = offer.gpu or "no GPU"
            logger.info("rented %s: %s at %s, %.3f dollars per hour", name, gpu, offer.provider, offer.dollars_per_hour)
            self.ledger = ledger_updates.record_order_accepted(self.ledger, name, machine_id, self._clock())
        self._refusal = ""
        await self.save_ledger()
        return True

    async def _send_order(self, choice: MatchedOffer, order: MachineLaunchSpec) -> str:
        """Store the intent, then send the order; returns the id of the machine."""
        await self.save_ledger()
        if not self._cluster.holds_renter_role():
            raise OrderRefusedError("another node may have taken over renting machines")
        if self.ledger.end is not None or self.ledger.end_all_at:
            raise OrderRefusedError("renting has just ended")
        return await self._providers[choice.offer.provider].rent(choice.offer, order)

    async def _undrain_machine(self, rental: Rental) -> None:
        try:
            await self._cluster.resume(rental.node_name)
        except RingriftError as error:
            logger.warning("rented machine %s could not be put back to work yet: %s", rental.node_name, error)
        else:
            self.ledger = actions.mark_resumed(self.ledger, rental, self._clock())

    def conditions(self) -> Iterator[Condition]:
        """Why machines cannot be rented. The rental duty watches machines that are already rented."""
        ledger = self.ledger
        if all(self._recent_errors):
            yield Condition(
                type=ConditionType.RENTAL_BLOCKED,
                reason="Failing",
                message="The planned machines cannot be rented.",
                detail=self._recent_errors[-1],
                remedy="Fix the cause; renting is retried automatically.",
                node=ledger.node,
            )
        yield from find_account_conditions(ledger, self._clock())

    # ---- RENTAL_PROOF ----

    async def check_machines(self, request_check: RequestCheck) -> None:
        """Ask machines to carry out their steps of the proof, and record their results."""
        for rental, step in machine_checks.list_due_checks(self.ledger):
            if not self._cluster.holds_renter_role():
                return
            if step is ProofStep.SHUTDOWN:  # recorded first, because the machine may be gone before it responds
                self.ledger = machine_checks.record_shutdown_request(self.ledger, rental)
            try:
                result = await request_check(rental.node_name, step)
            except RingriftError as error:
                self.ledger = machine_checks.record_call_error(self.ledger, rental, one_line(str(error)))
                continue
            if result is None:
                continue
            is_refused = step is ProofStep.SHUTDOWN and result.outcome is StepOutcome.FAILED
            stop_at = self._clock() + min(STOP_TEST_S, self._settings.lag_seconds / 2)
            if is_refused and await self._schedule_shutdown(rental, stop_at):
                self.ledger = machine_checks.record_scheduled_stop(self.ledger, rental, result.detail)
            else:
                self.ledger = machine_checks.record_check_result(self.ledger, rental.name, result, self._clock())

    # ---- IDLE_SHUTDOWN ----

    async def manage_machines(self) -> None:
        """Read the lists of all machines, update their phases, and end those that are not wanted."""
        if not self._cluster.holds_renter_role():
            return
        await self._refresh_machine_lists()

        # Decide. Time beyond the usual gap between polls, as when this machine slept, counts toward no limit.
        before = self.ledger
        now = self._clock()
        pause_s = now - self._watched_at - 2 * poll_interval_s(self._settings) - before.listing_allowance_s
        ledger = ledger_updates.accrue_running_costs(before, now)
        ledger = deadlines.assume_deadlines(ledger, self._settings)
        if self._has_listed:
            ledger = deadlines.release_expired(ledger, now, pause_s)
        ledger = extend_deadlines_after_pause(ledger, pause_s, now)
        self._watched_at = now
        cluster = self._cluster.view()
        ledger = update_rental_phases(ledger, cluster, self._settings, now)
        ledger = advance_proofs(ledger, cluster, self._settings, now)
        ledger = apply_proof_verdicts(ledger, self._settings, now)
        ledger = follow_gains(ledger, cluster, now)
        ledger = release_unneeded(ledger, cluster, now)
        ledger = release_over_limits(ledger, self._settings, now)
        self._next_deadline = deadlines.next_deadline(ledger, self._settings)
        self.ledger = deadlines.postpone_deadlines(ledger, self._next_deadline, now)
        log_ledger_changes(before, self.ledger)
        try:
            await self.save_ledger()
        except StorageError as error:  # machines must still be destroyed
            logger.error("%s", error)  # noqa: TRY400

        if self._cluster.holds_renter_role():  # it may have been lost in the meantime
            await self._carry_out_decisions(before, cluster, now)

    async def _carry_out_decisions(self, before: Ledger, cluster: ClusterView, now: float) -> None:
        departed_nodes = [
            rental.node_name for name, rental in before.rentals.items() if name not in self.ledger.rentals
        ]
        ending = actions.machines_to_destroy(self.ledger, now, self._settings.proof_seconds)
        failed = failure_reports.choose_machines_to_report(self.ledger, ending, cluster)
        ending = [rental for rental in ending if rental not in failed]
        stop_times = actions.shutdowns_to_postpone(self.ledger, self._settings)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._publish_paused_games(cluster))
            tasks.create_task(self._arrange_final_tests(cluster, now))
            tasks.create_task(run_concurrently(departed_nodes, self._remove_node, NODE_CALLS, UPKEEP_S))
            for name, provider in self._providers.items():
                tasks.create_task(self._destroy_all(provider, [rental for rental in ending if rental.provider == name]))
                to_report = [rental for rental in failed if rental.provider == name]
                tasks.create_task(run_concurrently(to_report, self._report_and_destroy, PROVIDER_CALLS))
                due = [(rental, until) for rental, until in stop_times if rental.provider == name]
                tasks.create_task(run_concurrently(due, self._postpone_shutdown, PROVIDER_CALLS, UPKEEP_S))

    def grant_deadline(self, node: str) -> float | None:
        """Return the seconds after which a node's machine must shut itself down, or None if that is unknown.

        Store the ledger before telling the machine.
        """
        rental = self.ledger.rentals.get(self.ledger.machine_name(node))
        if rental is None or self._next_deadline is None or not self._has_listed:
            return None
        deadline = deadlines.current_deadline(rental, self._next_deadline)
        if rental.phase is RentalPhase.STARTING and deadlines.is_listed(self.ledger, rental):
            # Its node has joined since the last poll, which may not even have counted the machine's price.
            latest = deadlines.next_deadline(self.ledger, self._settings)
            deadline = min(latest, max(deadline, deadlines.limit_renewal(self.ledger, latest)))
        if deadline != rental.deadline:  # only this brings one forward, since the machine had the later one
            self.ledger = self.ledger.with_rentals(replace(rental, deadline=deadline))
        return max(0.0, deadline - deadlines.shutdown_margin_s(self._settings) - self._clock())

    async def _publish_paused_games(self, cluster: ClusterView) -> None:
        games = self.ledger.paused_games
        if cluster.paused_games == games:
            return
        try:
            await self._cluster.pause_games(games)
        except RingriftError as error:  # the next poll tries again
            logger.warning("could not change the games of rented machines yet: %s", error)
        else:
            logger.info("games that are paused on rented machines: %s", ", ".join(games) or "none")

    async def _arrange_final_tests(self, cluster: ClusterView, now: float) -> None:
        ends_at = forecast_end(self.ledger, cluster.rental_ends_at, now)
        try:
            if needs_final_tests(self.ledger, cluster, now):
                await self._cluster.request_final_tests()
            if ends_at != cluster.rental_ends_at:
                await self._cluster.announce_end(ends_at)
        except RingriftError as error:  # the next poll tries again
            logger.warning("could not arrange the final tests yet: %s", error)

    async def _refresh_machine_lists(self, age_s: float = 0.0) -> None:
        """Read the machine lists that are older than `age_s`. An unused account is read only every SWEEP_S."""
        now = self._clock()
        ledger = self.ledger = clock_steps.leave_the_future(self.ledger, now)
        wants_machines = bool(ledger.plan.machines) and not ledger.end_all_at
        awaits_bill = any(not past.is_final for past in ledger.past_machines.values())
        is_in_use = bool(ledger.rentals) or wants_machines or awaits_bill
        async with asyncio.TaskGroup() as tasks:
            for name, provider in self._providers.items():
                account = ledger.account_status(name)
                if account.listed_at > max(now - age_s, ledger.trusted_from):
                    continue
                known_since = max(account.clean_since, ledger.trusted_from)  # lists before that prove nothing
                is_quiet = account.listed_at - known_since > self._settings.lag_seconds
                if is_in_use or not is_quiet or now - account.listed_at >= SWEEP_S:
                    tasks.create_task(self._refresh_machine_list(name, provider, now))

    async def _refresh_machine_list(self, name: str, provider: Provider, now: float) -> None:
        if isinstance(provider, AddressCache):
            for rental in self.ledger.rentals.values():
                if rental.provider == name and rental.tunnel is not None and rental.tunnel.error:
                    provider.expire_addresses(rental.machine_id)
        try:
            machines = await provider.list_machines()
        except ProviderError as error:
            logger.warning("cannot list the machines at %s: %s", name, error)
            self.ledger = ledger_updates.record_listing_error(self.ledger, name, one_line(str(error)))
            return
        if (provider_time := provider.responded_at) is not None:
            self.ledger, step_s = clock_steps.follow_provider_clock(
                self.ledger, name, provider_time, now, self._clock()
            )
            if step_s:
                logger.warning(
                    "this node's clock has stepped by %+.0f s against %s's, which costs follow", step_s, name
                )
                self._watched_at = min(now, self._watched_at + step_s)
        self._has_listed = True
        self.ledger = ledger_updates.reconcile_with_listing(
            self.ledger, name, machines, now, self._settings.lag_seconds
        )
        if bills.is_bill_due(self.ledger, name, self._settings, now):
            await self._read_bill(name, provider)

    async def _read_bill(self, name: str, provider: Provider) -> None:
        now = self._clock()
        try:
            async with asyncio.timeout(BILL_S + self.ledger.listing_allowance_s):
                charges = await provider.read_bill(*bills.choose_bill_period(self.ledger, name, now))
        except (ProviderError, TimeoutError) as error:
            reason = one_line(str(error)) or "no response"
            logger.warning("cannot read the bill at %s: %s", name, reason)
            self.ledger = bills.record_bill_error(self.ledger, name, reason)
        else:
            self.ledger = bills.apply_bill(self.ledger, name, charges, now, self._settings.lag_seconds)

    async def _destroy_all(self, provider: Provider, rentals: Sequence[Rental]) -> None:
        """Destroy machines in bulk where possible; those that survive it are also destroyed one by one."""
        if len(rentals) > 1 and isinstance(provider, BulkDestroyer):
            try:
                await provider.destroy_many([rental.machine_id for rental in rentals])
            except ProviderError as error:
                logger.warning("could not destroy %d machines at once; trying one by one: %s", len(rentals), error)
            else:
                for rental in rentals:
                    self.ledger = actions.record_destroy_call(self.ledger, rental, self._clock())
                rentals = [rental for rental in rentals if rental.called_at and not rental.absent_at]
        await run_concurrently(rentals, self._destroy, PROVIDER_CALLS, UPKEEP_S)

    async def _report_and_destroy(self, rental: Rental) -> None:
        output = ""
        problem = ""
        try:
            async with asyncio.timeout(OUTPUT_S):
                provider = self._providers[rental.provider]
                output = await provider.read_output(rental.machine_id, failure_reports.READ_LINES)
        except (ProviderError, TimeoutError) as error:
            problem = one_line(str(error)) or f"no response within {OUTPUT_S:g} s"
        self.ledger = failure_reports.record_failure_report(self.ledger, rental, output, problem)
        await self._destroy(rental)

    async def _destroy(self, rental: Rental) -> None:
        self.ledger = actions.record_destroy_call(self.ledger, rental, self._clock())
        try:
            await self._providers[rental.provider].destroy(rental.machine_id)
        except ProviderError as error:
            logger.warning("rented machine %s has not been destroyed yet: %s", rental.name, error)

    async def drain(self) -> None:
        """Have the nodes of machines that drain hand over their work and their files.

        That takes time, during which `manage_machines` keeps running: it destroys them when their time is up.
        """
        await run_concurrently(actions.machines_to_drain(self.ledger), self._drain, NODE_CALLS)

    async def _drain(self, rental: Rental) -> None:
        current = self.ledger.rentals.get(rental.name)
        if current is None or current.phase is not rental.phase:  # it changed while waiting for its turn
            return
        try:
            if self._cluster.holds_renter_role() and await self._cluster.drain(rental.node_name):
                self.ledger = actions.mark_drained(self.ledger, rental, self._clock())
        except RingriftError as error:
            logger.warning("could not start draining rented machine %s yet: %s", rental.node_name, error)

    async def _postpone_shutdown(self, stop_time: tuple[Rental, float]) -> None:
        await self._schedule_shutdown(*stop_time)

    async def _schedule_shutdown(self, rental: Rental, until: float) -> bool:
        """Set the time at which the provider stops a machine. Return whether it will."""
        stop_at = self.ledger.account_status(rental.provider).provider_time(until)
        try:
            is_scheduled = await self._providers[rental.provider].schedule_shutdown(rental.machine_id, stop_at)
        except ProviderError as error:
            logger.warning("could not set the stop time of %s: %s", rental.name, error)
            return False
        self.ledger = actions.record_scheduled_shutdown(self.ledger, rental, until)
        return is_scheduled

    async def _remove_node(self, node: str) -> None:
        try:
            await self._cluster.remove_node(node)
        except RingriftError as error:  # the leader forgets it later, because it is silent
            logger.info("rented machine %s has not been removed from the cluster yet: %s", node, error)
