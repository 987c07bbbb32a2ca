"""IdleDetection: finds rented machines that do not start, are lost, or have been idle for too long. Pure.

A machine counts as working while its node has finished games since the last check, or runs a job such as a training
run. A running process alone proves nothing. Copying files, compiling and joining count as startup, which has its own
limit.
"""

from config.rental import RentalSettings
from managers.rental.cluster_view import ClusterView, RentedNode
from managers.rental.ledger import Ledger, Phase, Rental
from managers.rental.life_cycle import failed_to_start, is_gone, moved
from managers.rental.provider import MachineStatus

SILENT_LAGS = 2  # times `lag_seconds` for which a node may be silent while its machine runs or may come back
MINUTE_S = 60.0
DEAD = frozenset({MachineStatus.FAILED, MachineStatus.STOPPED})  # no machine that starts is in these


def watched(ledger: Ledger, cluster: ClusterView, settings: RentalSettings, now: float) -> Ledger:
    """Move each machine on that has joined, does not start, is lost or idle, or has been proven to be gone."""
    if ledger.rentals:
        before = cluster.elo if ledger.elo_before is None else ledger.elo_before
        ledger = ledger.model_copy(update={"elo": cluster.elo, "elo_before": before})
    for rental in ledger.rentals.values():
        account, node = ledger.account(rental.provider), cluster.nodes.get(rental.node)
        heard = _with_news(rental, node, now)
        gone = is_gone(rental, account, settings.proof_seconds)
        if gone and rental.phase in {Phase.REQUESTED, Phase.ENDING}:
            ledger = ledger.without(rental)
        elif rental.phase is Phase.STARTING:
            ledger = _started(ledger, heard, settings, now, gone=gone)
        elif rental.phase in {Phase.JOINED, Phase.DRAINING}:
            ledger = _judged(ledger, heard, _checked(heard, cluster, settings, now), cluster, now)
    return ledger


def _judged(ledger: Ledger, before: Rental, after: Rental, cluster: ClusterView, now: float) -> Ledger:
    """Count machines that are given back because they were idle although there was work, until one does something."""
    ledger = ledger.having(after)
    if before.worked_at == now:
        return ledger.model_copy(update={"useless": 0})
    if (before.phase, after.phase) == (Phase.JOINED, Phase.DRAINING) and cluster.work:
        return ledger.model_copy(update={"useless": ledger.useless + 1, "failed_at": now})
    return ledger


def _with_news(rental: Rental, node: RentedNode | None, now: float) -> Rental:
    """The rental with what its node does now."""
    if node is None or not node.is_heard:
        return rental
    works = node.is_busy or node.games > rental.games
    changes = {"heard_at": now, "games": node.games, "worked_at": now if works else rental.worked_at}
    return rental.model_copy(update=changes)


def _started(ledger: Ledger, rental: Rental, settings: RentalSettings, now: float, *, gone: bool) -> Ledger:
    """A machine that starts: its node joins, or it is given up."""
    if rental.heard_at == now:
        joined = moved(rental, Phase.JOINED, now)
        return ledger.having(joined).model_copy(update={"failed_starts": 0})
    if rental.status in DEAD:
        why = f"the provider reported it as {rental.status} before its node joined"
    elif gone:
        why = "the provider does not list it"
    elif now - rental.since >= MINUTE_S * settings.start_minutes:
        why = f"its node has not joined within {settings.start_minutes:g} minutes"
    else:
        return ledger.having(rental)
    return failed_to_start(ledger.having(moved(rental, Phase.ENDING, now, why)), rental, now)


def _checked(rental: Rental, cluster: ClusterView, settings: RentalSettings, now: float) -> Rental:
    """A machine whose node has joined: it continues, drains because it is idle, or is lost."""
    silent_s, idle_s = now - rental.heard_at, now - max(rental.worked_at, rental.since)
    is_lost = rental.status is MachineStatus.FAILED
    if silent_s >= (settings.proof_seconds if is_lost else SILENT_LAGS * settings.lag_seconds):
        return moved(rental, Phase.ENDING, now, f"its node has been silent for {silent_s:.0f} s")
    if rental.phase is Phase.DRAINING and now - rental.since >= MINUTE_S * settings.drain_minutes:
        return moved(rental, Phase.ENDING, now, rental.why)
    if rental.phase is Phase.JOINED and idle_s >= MINUTE_S * settings.idle_minutes:
        drained = moved(rental, Phase.DRAINING, now, f"it has been idle for {idle_s / MINUTE_S:.0f} minutes")
        return drained.model_copy(update={"may_return": not cluster.work})
    return rental
