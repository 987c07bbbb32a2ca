"""Finds rented machines that do not start, are lost or faulty, or have been idle for too long. Pure.

A machine counts as working while its node has finished games since the last check, or runs a job such as a training
run. A running process alone proves nothing. Copying files, compiling and joining count as startup, which has its own
limit.
"""

from collections.abc import Sequence

from managers.rental.cluster_view import ClusterView, RentedNodeActivity
from managers.rental.ledger import Ledger, Rental, RentalPhase
from managers.rental.ledger_updates import apply_traffic_costs, is_confirmed_gone, penalize_hosts, with_phase
from managers.rental.limits import ALIVE
from managers.rental.offer_ranking import record_work
from managers.rental.provider import MachineStatus
from managers.rental.typed_replace import replace
from ringrift_core.config.rental_section import RentalSettings
from ringrift_core.units import MINUTE_S

SILENT_LAGS = 2  # a node whose machine may still run is given up after this multiple of `lag_seconds` of silence
TRAFFIC_GB_PER_HOUR_MAX = 500  # three times the traffic of a trainer with seven helpers and the largest net
FAULT_FAILURES = 2  # failed starts that a faulty machine counts as, so that its host is avoided for a day
# A machine that reports one of these during startup will not start.
DEAD = frozenset({MachineStatus.FAILED, MachineStatus.STOPPED})


def update_rental_phases(ledger: Ledger, cluster: ClusterView, settings: RentalSettings, now: float) -> Ledger:
    """Advance each machine that has joined, does not start, is lost or idle, or is confirmed to be gone."""
    ledger = _record_elo(ledger, cluster)
    ledger = _record_traffic(ledger, cluster, now)

    ended = list[Rental]()
    faulty = list[Rental]()
    starting = list[Rental]()
    running = list[Rental]()
    for rental in ledger.rentals.values():
        node = cluster.nodes.get(rental.node_name)
        gone = is_confirmed_gone(rental, ledger.account_status(rental.provider), settings.proof_seconds)
        if gone and rental.phase in {RentalPhase.REQUESTED, RentalPhase.ENDING}:
            ended.append(rental)
        elif rental.phase is RentalPhase.STARTING:
            starting.append(_update_starting_phase(_apply_node_activity(rental, node, now), settings, now, gone=gone))
        elif rental.phase in {RentalPhase.JOINED, RentalPhase.DRAINING}:
            updated = _apply_node_activity(record_work(rental, cluster, now), node, now)
            if released := _release_if_faulty(updated, node, settings, now):
                faulty.append(released)
            else:
                running.append(_update_running_phase(updated, cluster, settings, now, gone=gone))

    ledger = _record_unproductive(ledger, running, len(faulty), now)  # compares with the old phases, so it comes first
    ledger = ledger.with_rentals(*starting, *running, *faulty)
    ledger = _record_failed_starts(ledger, starting, now)
    ledger = penalize_hosts(ledger, faulty, now, FAULT_FAILURES)
    return ledger.with_rentals_closed(*ended) if ended else ledger


def extend_deadlines_after_pause(ledger: Ledger, pause_s: float, now: float) -> Ledger:
    """Extend the limits on starting, idling and draining by a time without polls, as when the owner slept."""

    def extend(at: float) -> float:
        return at + pause_s if 0 < at < now - pause_s else at

    def postpone(rental: Rental) -> Rental:
        return replace(
            rental,
            since=extend(rental.since),
            heard_at=extend(rental.heard_at),
            worked_at=extend(rental.worked_at),
            gpu_idle_since=extend(rental.gpu_idle_since),
        )

    if pause_s <= 0:
        return ledger
    return ledger.with_rentals(*(postpone(rental) for rental in ledger.rentals.values() if rental.phase in ALIVE))


def _record_elo(ledger: Ledger, cluster: ClusterView) -> Ledger:
    """Add up the Elo that is gained while machines are rented."""
    if not ledger.rentals:
        return replace(ledger, trained_elo=None)
    gain = 0.0 if ledger.trained_elo is None else cluster.trained_elo - ledger.trained_elo
    return replace(ledger, trained_elo=cluster.trained_elo, rented_elo=ledger.rented_elo + gain)


def _record_traffic(ledger: Ledger, cluster: ClusterView, now: float) -> Ledger:
    """Apply the readings that a listing has followed. Until then, their time may come from a clock that has stepped."""
    measured = []
    for rental in ledger.rentals.values():
        node = cluster.nodes.get(rental.node_name)
        if rental.phase not in ALIVE or node is None or not node.is_heard or node.traffic is None:
            continue
        if node.traffic.at <= ledger.account_status(rental.provider).listed_at:
            measured.append(apply_traffic_costs(rental, rental.traffic.record(node.traffic), now))
    return ledger.with_rentals(*measured)


def _record_unproductive(ledger: Ledger, running: Sequence[Rental], faulty: int, now: float) -> Ledger:
    """Count machines that are released as faulty, or as idle although there was work, until one does something."""
    if any(rental.worked_at == now and not rental.gpu_idle_since for rental in running):
        return replace(ledger, useless=0)
    leaving = (rental for rental in running if rental.phase is RentalPhase.DRAINING and not rental.may_return)
    count = faulty + sum(ledger.rentals[rental.name].phase is RentalPhase.JOINED for rental in leaving)
    return replace(ledger, useless=ledger.useless + count, failed_at=now) if count else ledger


def _record_failed_starts(ledger: Ledger, starting: Sequence[Rental], now: float) -> Ledger:
    """Count failed starts in a row, in the order of renting: the failures of a large batch all time out together."""
    ended = (rental for rental in starting if rental.phase is RentalPhase.ENDING)
    failed = [rental for rental in ended if not _lacked_tunnel_keys(rental, ledger.node)]
    joined = (rental.planned_at for rental in ledger.rentals.values() if rental.phase is RentalPhase.JOINED)
    latest = max(joined, default=0.0)
    count = sum(rental.planned_at >= latest for rental in failed)
    earlier = 0 if any(rental.phase is RentalPhase.JOINED for rental in starting) else ledger.failed_starts
    return replace(
        penalize_hosts(ledger, failed, now), failed_starts=earlier + count, failed_at=now if count else ledger.failed_at
    )


def _lacked_tunnel_keys(rental: Rental, renter: str) -> bool:
    """Whether a working machine could not join, because only the node that ordered it can open its tunnel."""
    if rental.tunnel is None or rental.status is not MachineStatus.RUNNING:
        return False
    is_adopted = not rental.wish
    return rental.tunnel.node != renter or is_adopted


def _apply_node_activity(rental: Rental, node: RentedNodeActivity | None, now: float) -> Rental:
    if node is None or not node.is_heard:
        return rental
    is_working = node.is_busy or node.games > rental.games
    worked_at = now if is_working else rental.worked_at
    gpu_idle_since = rental.gpu_idle_since
    if rental.gpus and node.gpu_computes is not None:
        gpu_idle_since = 0.0 if node.gpu_computes else gpu_idle_since or now
    elif gpu_idle_since:  # time in which the GPU was not needed does not count
        gpu_idle_since = min(now, gpu_idle_since + now - rental.heard_at)
    return replace(rental, heard_at=now, games=node.games, worked_at=worked_at, gpu_idle_since=gpu_idle_since)


def _release_if_faulty(
    rental: Rental, node: RentedNodeActivity | None, settings: RentalSettings, now: float
) -> Rental | None:
    """Return the rental as draining or ending if its host is at fault, and None otherwise."""
    if node is not None and node.is_withdrawn:  # it has nothing worth handing over
        return with_phase(rental, RentalPhase.ENDING, now, "its games failed verification")

    rate = rental.hourly_traffic_cost
    price = rental.traffic.price
    if rate > max(rental.running_hourly_price, TRAFFIC_GB_PER_HOUR_MAX * max(price.download, price.upload)):
        # Cap the estimate, or it would use up the budget's runway and end the other machines too.
        meter = replace(rental.traffic, dollars_per_hour=rental.running_hourly_price)
        ending = with_phase(rental, RentalPhase.ENDING, now, f"its traffic costs {rate:.2f} dollars per hour")
        return replace(ending, traffic=meter)

    gpu_idle_s = rental.heard_at - rental.gpu_idle_since if rental.gpu_idle_since else 0.0
    if rental.phase is RentalPhase.JOINED and gpu_idle_s >= MINUTE_S * settings.idle_minutes:
        reason = f"its GPU has not computed for {gpu_idle_s / MINUTE_S:.0f} minutes"
        return with_phase(rental, RentalPhase.DRAINING, now, reason)
    return None


def _update_starting_phase(rental: Rental, settings: RentalSettings, now: float, *, gone: bool) -> Rental:
    """Mark a starting machine as joined once its node is heard, or give it up."""
    if rental.heard_at == now:
        return with_phase(rental, RentalPhase.JOINED, now)
    if rental.status in DEAD:
        reason = f"the provider reported it as {rental.status} before its node joined"
        reason += f" ({rental.status_message})" if rental.status_message else ""
    elif gone:
        reason = "the provider does not list it"
    elif now - rental.since >= MINUTE_S * settings.start_minutes:
        reason = f"its node has not joined within {settings.start_minutes:g} minutes"
    else:
        return rental
    return with_phase(rental, RentalPhase.ENDING, now, reason)


def _update_running_phase(
    rental: Rental, cluster: ClusterView, settings: RentalSettings, now: float, *, gone: bool
) -> Rental:
    """Drain a joined machine that is idle, and end one that is lost or has run out of time to drain."""
    silent_s = now - rental.heard_at
    idle_s = now - max(rental.worked_at, rental.since)
    is_lost = gone or rental.status is MachineStatus.FAILED
    if silent_s >= (settings.proof_seconds if is_lost else SILENT_LAGS * settings.lag_seconds):
        return with_phase(rental, RentalPhase.ENDING, now, f"its node has been silent for {silent_s:.0f} s")
    if rental.phase is RentalPhase.DRAINING and now - rental.since >= MINUTE_S * settings.drain_minutes:
        return with_phase(rental, RentalPhase.ENDING, now, rental.why)
    if rental.phase is RentalPhase.JOINED and idle_s >= MINUTE_S * settings.idle_minutes + cluster.count_delay_s:
        drained = with_phase(rental, RentalPhase.DRAINING, now, f"it has been idle for {idle_s / MINUTE_S:.0f} minutes")
        return replace(drained, may_return=not cluster.work)
    return rental
