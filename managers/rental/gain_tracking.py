"""Sizes the fleet by measured gains in strength, pauses games without them, and ends renting. Pure.

Each gain lets the fleet grow, and renews the *stake*: the money that may be spent on the next gain. While no game
gains, the fleet shrinks so that the stake lasts for the tests that decide on pauses (docs/design/rental.md).
"""

from collections.abc import Mapping

from managers.rental.cluster_view import ClusterView, GameProgress
from managers.rental.ledger import HOUR_S, GainTracking, Ledger, RentalEndCause, RentalPhase
from managers.rental.useful_machines import PROBES

FLEET_GROWTH = 4  # a gain allows this many times the machines that are working
MACHINES_PER_GAME = 16  # about as many as one training GPU can use at 64 simulations
# The stake is the largest of these three.
STAKE_DOLLARS = 8.0
STAKE_BUDGET_SHARE = 0.04
STAKE_SPENT_SHARE = 0.25
GROWTH_RUNWAY_S = 1800.0  # the fleet grows only as far as a whole stake pays for this long
RUNWAY_MIN_S = 600.0  # the rest of the stake must last at least this long, which covers draining
USUAL_WAIT_S = 900.0  # a wait for the next gain that is no sign of a plateau
LATE_GROWTH_RUNWAY_S = 2 * HOUR_S  # replaces GROWTH_RUNWAY_S after a longer wait
PATIENCE_S = 3 * HOUR_S  # time for a gain however expensive the machines are; one test can take over an hour


def follow_gains(ledger: Ledger, cluster: ClusterView, now: float) -> Ledger:
    """Update the machines that gains have earned and the paused games. End renting if no game is worth more money."""
    if cluster.progress is None:
        return ledger.model_copy(update={"gains": None})
    if ledger.end is not None or ledger.end_all_at or not ledger.rentals:
        return ledger

    tracking = ledger.gains
    terms = (ledger.plan.budget_dollars, cluster.settings_revision)
    if tracking is None or (tracking.budget_dollars, tracking.settings_revision) != terms:
        if not _count_working(ledger):
            return ledger
        tracking = _start_tracking(ledger, cluster, now)

    paused_games = tuple(game for game, progress in cluster.progress.items() if _is_paused(progress, tracking))
    tracking = tracking.model_copy(update={"paused_games": paused_games})
    tracking = _renew_stake(tracking, ledger, cluster.progress, now)
    tracking = _grow_fleet(tracking, ledger, cluster.progress)
    tracking = _shrink_fleet(tracking, ledger, now)
    return _end_if_futile(ledger.model_copy(update={"gains": tracking}), tracking, cluster.progress, now)


def count_earned_machines(ledger: Ledger, cluster: ClusterView) -> int | None:
    """Return how many machines the gains so far justify, or None if gains do not limit them."""
    if cluster.progress is None or not ledger.plan.budget_dollars:
        return None
    return max(PROBES, _count_working(ledger)) if ledger.gains is None else ledger.gains.machines


def _start_tracking(ledger: Ledger, cluster: ClusterView, now: float) -> GainTracking:
    return GainTracking(
        since=now,
        budget_dollars=ledger.plan.budget_dollars,
        settings_revision=cluster.settings_revision,
        start_dollars=ledger.spent_dollars,
        renewed_at=now,
        renewed_dollars=ledger.spent_dollars,
        machines=max(PROBES, _count_working(ledger)),
    )


def _is_paused(progress: GameProgress, tracking: GainTracking) -> bool:
    return max(progress.stalled_since, progress.failed_at) > tracking.since


def _renew_stake(tracking: GainTracking, ledger: Ledger, games: Mapping[str, GameProgress], now: float) -> GainTracking:
    """Let the stake begin at the latest gain, or at the promotion that followed a gain.

    That promotion counts without its rating, or else the fleet would shrink while ratings are being played.
    """
    gaining = (progress for progress in games.values() if progress.gained_at > tracking.since)
    promoted_at = max((max(progress.gained_at, progress.next_promoted_at) for progress in gaining), default=0.0)
    if not tracking.renewed_at < promoted_at <= now:
        return tracking

    # Interpolate what had been spent at that time.
    elapsed_share = (promoted_at - tracking.renewed_at) / (now - tracking.renewed_at)
    dollars = tracking.renewed_dollars + elapsed_share * (ledger.spent_dollars - tracking.renewed_dollars)
    return tracking.model_copy(update={"renewed_at": promoted_at, "renewed_dollars": dollars})


def _grow_fleet(tracking: GainTracking, ledger: Ledger, games: Mapping[str, GameProgress]) -> GainTracking:
    """Allow more machines if a game has gained since the last call."""
    new_gains = {
        game: progress.gained_at
        for game, progress in games.items()
        if progress.gained_at > tracking.gained_at.get(game, tracking.since)
    }
    if not new_gains:
        return tracking

    tracking = tracking.model_copy(update={"gained_at": tracking.gained_at | new_gains})
    affordable = _count_affordable(ledger, _stake_dollars(tracking), GROWTH_RUNWAY_S)
    grown = min(FLEET_GROWTH * _count_working(ledger), affordable)
    gaining_games = (tracking.gained_at.keys() & games.keys()) - set(tracking.paused_games)
    machines = min(max(tracking.machines, grown), MACHINES_PER_GAME * len(gaining_games))
    return tracking.model_copy(update={"machines": machines})


def _shrink_fleet(tracking: GainTracking, ledger: Ledger, now: float) -> GainTracking:
    """Keep the machines that the stake can pay for as long again as the next gain is overdue."""
    overdue_s = now - tracking.renewed_at - USUAL_WAIT_S
    left_dollars = _stake_left_dollars(tracking, ledger)
    affordable = _count_affordable(ledger, left_dollars, max(RUNWAY_MIN_S, overdue_s))
    if overdue_s > 0:
        # Do not pay for the start of machines that would soon be released again.
        worth_starting = _count_affordable(ledger, left_dollars, LATE_GROWTH_RUNWAY_S)
        affordable = min(affordable, max(len(ledger.rentals), worth_starting))
    machines = max(PROBES, min(tracking.machines, affordable))
    return tracking.model_copy(update={"machines": machines})


def _end_if_futile(ledger: Ledger, tracking: GainTracking, games: Mapping[str, GameProgress], now: float) -> Ledger:
    if games and len(tracking.paused_games) == len(games):
        failures = [progress.failure for progress in games.values() if progress.failed_at > tracking.since]
        if failures:
            return ledger.with_end(RentalEndCause.LEARNING_BROKEN, failures[0], now)
        reason = "the nets are not getting stronger: repeated tests have shown no gain in any game"
        return ledger.with_end(RentalEndCause.NO_GAINS, reason, now)

    waited_s = now - tracking.renewed_at
    if _stake_left_dollars(tracking, ledger) <= 0 and waited_s >= PATIENCE_S:
        used_dollars = ledger.spent_dollars - tracking.renewed_dollars
        reason = f"the last {used_dollars:.2f} dollars and {waited_s / HOUR_S:.1f} hours have bought no measured gain"
        return ledger.with_end(RentalEndCause.NO_GAINS, reason, now)
    return ledger


def _stake_dollars(tracking: GainTracking) -> float:
    budget_dollars = tracking.budget_dollars - tracking.start_dollars
    spent_dollars = tracking.renewed_dollars - tracking.start_dollars
    return max(STAKE_DOLLARS, STAKE_BUDGET_SHARE * budget_dollars, STAKE_SPENT_SHARE * spent_dollars)


def _stake_left_dollars(tracking: GainTracking, ledger: Ledger) -> float:
    return tracking.renewed_dollars + _stake_dollars(tracking) - ledger.spent_dollars


def _count_affordable(ledger: Ledger, dollars: float, duration_s: float) -> int:
    """Return how many machines like the rented ones this money pays for during this time."""
    hourly_price = ledger.running_hourly_price / len(ledger.rentals)
    return int(dollars / hourly_price * HOUR_S / duration_s) if hourly_price else ledger.plan.max_nodes


def _count_working(ledger: Ledger) -> int:
    return sum(rental.phase is RentalPhase.JOINED for rental in ledger.rentals.values())
