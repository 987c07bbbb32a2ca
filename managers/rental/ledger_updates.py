"""How a ledger changes with orders, their responses and the machine lists of providers. Pure.

    ledger = record_order_intent(ledger, offer, request, name, now)  # store it, then send the order
    ledger = record_order_accepted(ledger, name, machine_id, now)     # or ..._refused, or ..._unconfirmed
    ledger = reconcile_with_listing(ledger, "vast", machines, requested_at, lag_s)

An order without a response is never repeated: its machine is looked up by name until the lists would have to show it. A
machine that has this cluster's name and is not in the ledger, because its order took effect late or another node sent
it, is adopted. So every machine of the cluster is in the ledger, counts against all limits, and ends like any other.
Machines with other names are not touched. After a restore, that includes those of the cluster that made the backup.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from managers.rental.ledger import (
    MACHINE_PREFIX,
    AccountStatus,
    BadHost,
    Ledger,
    PastMachine,
    Rental,
    RentalPhase,
    Tunnel,
)
from managers.rental.plan_edits import apply_plan_at_start
from managers.rental.provider import CORES_PER_GPU, SSH_PORT, ListedMachine, MachineOffer, MachineStatus
from managers.rental.traffic_costs import FREE, TrafficCostMeter
from managers.rental.typed_replace import replace
from managers.state.printable_line import one_line
from ringrift_core.config.rental_section import MachineRequest, RentalPlan
from ringrift_core.units import HOUR_S

FORGIVEN_S = 86_400.0  # a host's failures are forgotten after this time
UNKNOWN_S_MAX = 30 * 86_400.0  # an adopted machine is charged for at most this much of its past
OTHER_MACHINES_MAX = 20  # this many machines of other clusters are named


@dataclass(frozen=True, slots=True)
class RenterRoleGrant:
    """Records that a node has acquired the renter role."""

    node: str
    seq: int  # the state's seq at this grant
    before: int  # the seq of the previous grant to any node; 0 if there was none


def record_order_intent(
    ledger: Ledger, offer: MachineOffer, request: MachineRequest, name: str, now: float, deadline: float | None = None
) -> Ledger:
    """Record the intent to rent a machine. The ledger must be stored before the order is sent."""
    rental = Rental(
        name=name,
        provider=offer.provider,
        wish=request.label,
        kind=machine_type(offer),
        host=offer.host,
        spot=offer.spot,
        offered=offer.dollars_per_hour,
        dollars_per_hour_max=request.max_dollars_per_hour,
        phase=RentalPhase.PLANNED,
        since=now,
        planned_at=now,
        gpus=offer.gpus,
        deadline=deadline,
        disk_dollars_per_hour=offer.disk_dollars_per_hour,
    )
    rental = apply_traffic_costs(rental, TrafficCostMeter.start(offer.traffic_price, now), now)
    if not ledger.rentals:
        ledger = accrue_running_costs(ledger, now)
    return ledger.with_rentals(rental)


def record_order_accepted(ledger: Ledger, name: str, machine_id: str, now: float) -> Ledger:
    """Record that the provider has accepted an order and named the machine."""
    rental = ledger.rentals[name]
    if rental.phase is not RentalPhase.PLANNED:  # a listing has already shown the machine
        return ledger
    if (account := ledger.account_status(rental.provider)).closed:
        ledger = ledger.with_account(rental.provider, replace(account, closed_at=0.0, closed=""))
    starting = with_phase(rental, RentalPhase.STARTING, now)
    return ledger.with_rentals(replace(starting, machine_id=machine_id))


def record_order_refused(ledger: Ledger, name: str, now: float, closed: str = "") -> Ledger:
    """Record that an order was refused. Pass the provider's message as `closed` if a person has to act."""
    rental = ledger.rentals[name]
    if rental.phase is not RentalPhase.PLANNED:  # a listing has shown the machine despite the refusal
        return ledger
    if closed:
        account = replace(ledger.account_status(rental.provider), closed_at=now, closed=closed)
        ledger = ledger.with_account(rental.provider, account)
    return ledger.with_rentals_closed(replace(rental, dollars=0.0, traffic_dollars=0.0, estimated_dollars=0.0))


def record_order_unconfirmed(ledger: Ledger, name: str, now: float) -> Ledger:
    """Record that it is unknown whether an order has taken effect."""
    rental = ledger.rentals[name]
    if rental.phase is not RentalPhase.PLANNED:
        return ledger
    return ledger.with_rentals(with_phase(rental, RentalPhase.REQUESTED, now))


def take_over_ledger(ledger: Ledger, grant: RenterRoleGrant, plan: RentalPlan, now: float, lag_s: float) -> Ledger:
    """Prepare a ledger for a node that starts renting. Orders that were in flight become unconfirmed.

    Unless this node wrote the ledger under the previous grant of the role, it may lack machines, which listings show
    after `lag_s`. `plan` comes from the node's settings. If it has no budget, it leaves the plan of another node
    unchanged.
    """
    is_latest = (ledger.node, ledger.grant) == (grant.node, grant.before)
    for name in ledger.rentals:
        ledger = record_order_unconfirmed(ledger, name, now)
    if plan.budget_dollars > 0 or ledger.node == grant.node:
        ledger = apply_plan_at_start(ledger, plan)
    trusted_from = now if is_latest else now + lag_s
    return replace(ledger, node=grant.node, grant=grant.seq, trusted_from=trusted_from)


def reconcile_with_listing(
    ledger: Ledger, provider: str, machines: Sequence[ListedMachine], requested_at: float, lag_s: float
) -> Ledger:
    """Apply a provider's list of all machines; it may lack machines that are younger than `lag_s`."""
    if requested_at < ledger.account_status(provider).listed_at:  # a newer listing has already been applied
        return ledger
    ledger = accrue_running_costs(ledger, requested_at)  # charge the old prices before they are replaced

    # Match this cluster's listed machines to rentals by id, or else by name. Adopt those that match none.
    recorded = [rental for rental in ledger.rentals.values() if rental.provider == provider]
    by_id = {rental.machine_id: rental for rental in recorded}
    by_name = {rental.name: rental for rental in recorded if not rental.machine_id}
    prefixes = ledger.managed_prefixes
    own_machines = [machine for machine in machines if machine.name.startswith(prefixes) or machine.machine_id in by_id]
    rentals = dict(ledger.rentals)
    for machine in own_machines:
        rental = by_id.get(machine.machine_id) or by_name.pop(machine.name, None)
        if rental is None:
            age_s = _measure_age_s(ledger, machine, requested_at)
            ledger, rental = _reopen(ledger, _adopt_unknown_machine(rentals, machine, age_s, requested_at))
        if ssh_address := machine.addresses.get(SSH_PORT):
            tunnel = rental.tunnel or Tunnel(node=ledger.node)
            rental = replace(rental, tunnel=replace(tunnel, address=one_line(ssh_address)))
        rentals[rental.name] = _mark_listed(rental, machine, requested_at)
    ledger = replace(ledger, rentals=rentals)

    # Note which rentals the listing lacks.
    listed_ids = {machine.machine_id for machine in own_machines}
    unlisted = [
        *by_name.values(),
        *(rental for machine_id, rental in by_id.items() if machine_id and machine_id not in listed_ids),
    ]
    ledger = ledger.with_rentals(*(_mark_unlisted(rental, requested_at, lag_s) for rental in unlisted))

    foreign_machines = [machine for machine in machines if machine.machine_id not in listed_ids]
    earlier_machines = [machine for machine in foreign_machines if machine.name.startswith(ledger.earlier_prefixes)]
    ledger = _record_earlier_machines(ledger, earlier_machines, requested_at)

    account = ledger.account_status(provider)
    account = replace(
        account,
        listed_at=requested_at,
        clean_since=0.0 if own_machines else account.clean_since or requested_at,
        trouble="",
        other_machines=list_other_machines(foreign_machines),
        earlier_machines=len(earlier_machines),
    )
    return ledger.with_account(provider, account)


def list_other_machines(machines: Sequence[ListedMachine], own_prefixes: tuple[str, ...] = ()) -> tuple[str, ...]:
    """Describe the machines of an account that other clusters have rented."""
    others = [
        f"{one_line(machine.name, 60)} at {machine.provider} ({machine.dollars_per_hour:.2f} dollars per hour)"
        for machine in machines
        if machine.name.startswith(MACHINE_PREFIX) and not machine.name.startswith(own_prefixes)
    ]
    if len(others) > OTHER_MACHINES_MAX:
        return (*others[:OTHER_MACHINES_MAX], f"and {len(others) - OTHER_MACHINES_MAX} more")
    return tuple(others)


def record_listing_error(ledger: Ledger, provider: str, reason: str) -> Ledger:
    """Record that a provider's list could not be read. No machine changes, since this says nothing about them."""
    account = replace(ledger.account_status(provider), trouble=reason)
    return ledger.with_account(provider, account)


def record_tunnel_errors(ledger: Ledger, errors: Mapping[str, str]) -> Ledger:
    """Record why tunnels are down, by machine; "" for one that is open."""
    for machine, tunnel in ledger.tunnels.items():
        if errors.get(machine, tunnel.error) != tunnel.error:
            ledger = ledger.with_tunnel(machine, replace(tunnel, error=errors[machine]))
    return ledger


def accrue_running_costs(ledger: Ledger, now: float, *, has_renter: bool = True) -> Ledger:
    """Add what all machines have cost since they were last charged, each at most until its deadline.

    The cost of time in which nobody was watching is an estimate, until a listing shows that the machine still runs.
    """
    since = ledger.charged_at or now
    if now < since:
        return ledger
    rentals = {}
    unwatched_s = 0.0 if ledger.rentals else now - since
    estimated_until = ledger.estimated_until
    for name, rental in ledger.rentals.items():
        until = rental.charged_until(now)
        hours = max(0.0, until - max(since, rental.planned_at)) / HOUR_S
        charged = _add_costs(rental, hours * rental.hourly_cost(until), hours * rental.hourly_traffic_cost)
        if not (has_renter and ledger.is_watched(rental, now)):
            unwatched_s = now - since
            estimated_until = max(estimated_until, until)
            estimate = rental.estimated_dollars + charged.dollars - rental.dollars
            charged = replace(charged, estimated_dollars=max(0.0, estimate))
        rentals[name] = charged
    accrued = replace(ledger, charged_at=now, rentals=rentals, estimated_until=estimated_until)
    if ledger.gains is None or not unwatched_s:
        return accrued
    gains = replace(ledger.gains, unwatched_s=ledger.gains.unwatched_s + unwatched_s)
    return replace(accrued, gains=gains)


def estimate_current_costs(ledger: Ledger, now: float, *, has_renter: bool = True) -> Ledger:
    """Return the ledger to show people, charged up to `now`. Without a renter, all of that charge is an estimate."""
    if not ledger.rentals or now < ledger.charged_at:
        return ledger
    ledger = accrue_running_costs(ledger, now, has_renter=has_renter)

    # A container that never starts leaves its disk. That is not stored, since the next listing shows whether it has.
    def add_disk(rental: Rental) -> Rental:
        dollars = rental.hourly_cost(now) * (now - rental.charged_until(now)) / HOUR_S
        return replace(rental, dollars=rental.dollars + dollars, estimated_dollars=rental.estimated_dollars + dollars)

    expired = (rental for rental in ledger.rentals.values() if rental.is_presumed_gone(now))
    return ledger.with_rentals(*map(add_disk, expired))


def apply_traffic_costs(rental: Rental, meter: TrafficCostMeter, now: float) -> Rental:
    """Replace a rental's traffic meter, and correct its charges up to `now` to match."""
    if meter is rental.traffic:
        return rental
    correction = meter.dollars_until(now) - rental.traffic_dollars
    return replace(_add_costs(rental, 0.0, correction), traffic=meter)


def _add_costs(rental: Rental, machine_dollars: float, traffic_dollars: float) -> Rental:
    return replace(  # rounding must not make a corrected sum negative
        rental,
        dollars=max(0.0, rental.dollars + machine_dollars + traffic_dollars),
        traffic_dollars=max(0.0, rental.traffic_dollars + traffic_dollars),
    )


def with_phase(rental: Rental, phase: RentalPhase, now: float, reason: str = "") -> Rental:
    """Begin a new phase of a rental. Only listings after this count as proof that its machine is gone."""
    return replace(rental, phase=phase, since=now, why=reason, may_return=False, absent_at=0.0)


def is_confirmed_gone(rental: Rental, account: AccountStatus, proof_s: float) -> bool:
    """Whether listings confirm that the machine is gone: two without it, `proof_s` apart, and none with it."""
    return bool(rental.absent_at) and account.listed_at - rental.absent_at >= proof_s


def record_failed_start(ledger: Ledger, rental: Rental, now: float) -> Ledger:
    """Blame the host of a machine that did not start."""
    return replace(penalize_hosts(ledger, [rental], now), failed_starts=ledger.failed_starts + 1, failed_at=now)


def penalize_hosts(ledger: Ledger, rentals: Sequence[Rental], now: float, failures: int = 1) -> Ledger:
    """Count failures against the hosts of machines, so that their offers are avoided for a while."""
    if not rentals:
        return ledger
    hosts = {name: host for name, host in ledger.bad_hosts.items() if now - host.at < FORGIVEN_S}
    for name in (host_key(rental.provider, rental.host) for rental in rentals if rental.host):
        hosts[name] = BadHost(failures=failures + (hosts[name].failures if name in hosts else 0), at=now)
    return replace(ledger, bad_hosts=hosts)


def host_key(provider: str, host: str) -> str:
    """How the ledger names a host."""
    return f"{provider}/{host}"


def machine_type(offer: MachineOffer) -> str:
    """Name the kind of an offered machine. Its cores, rounded down to a power of two, count if they limit it."""
    cores = 1 << max(0, offer.cores.bit_length() - 1)
    if not offer.gpus:
        return f"{cores} cores"
    gpus = f"{offer.gpus}x {offer.gpu}"
    return f"{gpus}, {cores} cores" if offer.cores < CORES_PER_GPU * offer.gpus else gpus


def _mark_listed(rental: Rental, machine: ListedMachine, at: float) -> Rental:
    if rental.phase in {RentalPhase.PLANNED, RentalPhase.REQUESTED}:
        rental = with_phase(rental, RentalPhase.STARTING, at)
    if machine.traffic_price not in (FREE, rental.traffic.price):
        is_new = rental.traffic.price == FREE  # the machine was adopted
        meter = TrafficCostMeter.start(machine.traffic_price, rental.planned_at) if is_new else rental.traffic
        rental = apply_traffic_costs(rental, replace(meter, price=machine.traffic_price), at)

    # A machine is not charged after its deadline, or while it is ending and unlisted. If it is there, charge that gap.
    charged_until = max(rental.charged_until(at), rental.listed_at)
    if not rental.is_still_billed:
        charged_until = min(charged_until, rental.absent_at)
    return replace(
        rental,
        dollars=rental.dollars + max(0.0, at - charged_until) / HOUR_S * _billed_price(machine),
        estimated_dollars=0.0 if machine.status is MachineStatus.RUNNING else rental.estimated_dollars,
        disk_dollars_per_hour=machine.loading_dollars_per_hour or 0.0,
        status_message=machine.status_message,
        machine_id=machine.machine_id,
        status=machine.status,
        listed=machine.dollars_per_hour,
        listed_at=at,
        absent_at=0.0,
    )


def _billed_price(machine: ListedMachine) -> float:
    """The dollars per hour for the time before a listing, if the machine has been in its present state since."""
    if machine.status is MachineStatus.STARTING and machine.loading_dollars_per_hour is not None:
        return machine.loading_dollars_per_hour
    return machine.dollars_per_hour


def _mark_unlisted(rental: Rental, at: float, lag_s: float) -> Rental:
    """Note that a machine is missing from a listing, unless it is too new to have been listed yet."""
    if rental.absent_at or (not rental.listed_at and at - rental.since < lag_s):
        return rental
    return replace(rental, absent_at=at)


def _adopt_unknown_machine(names: Collection[str], machine: ListedMachine, age_s: float, at: float) -> Rental:
    """Build a rental for a machine that the ledger lacks. If its name is already taken, it is to be destroyed."""
    is_duplicate = machine.name in names
    return Rental(
        name=f"{machine.name}.{machine.machine_id}" if is_duplicate else machine.name,
        provider=machine.provider,
        machine_id=machine.machine_id,
        host=machine.host,
        spot=machine.spot,
        offered=machine.dollars_per_hour,
        phase=RentalPhase.ENDING if is_duplicate else RentalPhase.STARTING,
        since=at,
        planned_at=at - age_s,
        why="another machine has the same name" if is_duplicate else "",
        dollars=age_s / HOUR_S * _billed_price(machine),
    )


def _measure_age_s(ledger: Ledger, machine: ListedMachine, at: float) -> float:
    if machine.started_at is None:
        return 0.0
    age_s = ledger.account_status(machine.provider).provider_time(at) - machine.started_at
    return min(max(0.0, age_s), UNKNOWN_S_MAX)


def _find_past_name(ledger: Ledger, provider: str, machine_id: str, name: str) -> str | None:
    """The key of a machine in `past_machines`, if it has one."""
    for key, past in ledger.past_machines.items():
        if past.provider == provider and (past.machine_id == machine_id or (key == name and not past.machine_id)):
            return key
    return None


def _reopen(ledger: Ledger, adopted: Rental) -> tuple[Ledger, Rental]:
    """If an adopted machine is already in the totals of past ones, move its cost from there to the rental."""
    name = _find_past_name(ledger, adopted.provider, adopted.machine_id, adopted.name)
    if name is None:
        return ledger, adopted
    past_machines = dict(ledger.past_machines)
    past = past_machines.pop(name)
    ledger = replace(
        ledger,
        past_machines=past_machines,
        past_dollars=max(0.0, ledger.past_dollars - past.dollars),
        past_traffic_dollars=max(0.0, ledger.past_traffic_dollars - past.traffic_dollars),
        past_estimated_dollars=max(0.0, round(ledger.past_estimated_dollars - past.estimated_dollars, 9)),
    )
    return ledger, replace(adopted, dollars=max(adopted.dollars, past.dollars), minimum_dollars=past.minimum_dollars)


def _record_earlier_machines(ledger: Ledger, machines: Sequence[ListedMachine], at: float) -> Ledger:
    """Keep the bills open for the machines of a cluster whose backup was restored, for as long as they are listed."""
    seen = {}
    for machine in machines:
        name = _find_past_name(ledger, machine.provider, machine.machine_id, machine.name)
        if name is None:  # it was ordered after the backup
            ordered_at = at - _measure_age_s(ledger, machine, at)
            seen[f"{machine.name}.{machine.machine_id}"] = PastMachine(
                provider=machine.provider, machine_id=machine.machine_id, ordered_at=ordered_at, seen_at=at, dollars=0
            )
        else:
            seen[name] = replace(ledger.past_machines[name], machine_id=machine.machine_id, seen_at=at, is_final=False)
    return replace(ledger, past_machines=ledger.past_machines | seen) if seen else ledger
