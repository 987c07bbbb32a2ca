"""The spending rule: sizes the fleet by the gains in strength, pauses games without them, and ends renting. Pure.

`describe_spending_rule` states the rule, and docs/design/rental.md gives its reasons.
"""

from collections.abc import Mapping
from math import inf

from managers.rental.cluster_view import ClusterView, GameProgress
from managers.rental.ledger import GainTracking, Ledger, RentalEndCause
from managers.rental.typed_replace import replace
from ringrift_core.units import HOUR_S

FIRST_MACHINES = 2  # one trains while the other plays, and each can test the other's nets
FIRST_GAIN_H = 10
NEXT_GAIN_H = 3  # a game counts as gaining for this long
PENDING_TESTS_H = 5  # a gauntlet and a rating on a large board fit, even on a busy machine
FINAL_TESTS_S = 1200.0  # tests are requested this long before the wait for a gain is over, and at most this often
FINAL_TESTS_SHARE = 1 / 10  # they are also requested when the money left is this share of what was spent
SPENDING_H = 10  # a full fleet spends the allowance in one night
MACHINES_PER_GAME = 16  # one trainer, and the players that were measured to speed it up


def describe_spending_rule(allowance_dollars: float, first_dollars_per_hour: float) -> str:
    """State the rule with its amounts. `first_dollars_per_hour` is the price of the first machines."""
    return (
        f"two machines until the first gain, for at most {FIRST_GAIN_H} hours (about "
        f"{min(allowance_dollars, FIRST_GAIN_H * first_dollars_per_hour):.2f} dollars). Then "
        f"{allowance_dollars / SPENDING_H:.2f} dollars per hour, for at least two machines and at most "
        f"{MACHINES_PER_GAME} per gaining game, within the plan's limits. After {NEXT_GAIN_H} hours without a gain, "
        "two machines finish the pending tests, and renting ends unless those show one"
    )


def follow_gains(ledger: Ledger, cluster: ClusterView, now: float) -> Ledger:
    """Update the allowed machines and the paused games. End renting if no game is worth more money."""
    games = cluster.progress
    if games is None:
        return replace(ledger, gains=None)
    has_begun = ledger.gains is not None or ledger.rentals
    if ledger.end is not None or ledger.end_all_at or not has_begun:
        return ledger

    # A new budget or changed settings give every game a new chance.
    tracking = ledger.gains
    terms = (ledger.plan.budget_dollars, cluster.settings_revision)
    if tracking is None or (tracking.budget_dollars, tracking.settings_revision) != terms:
        tracking = begin_tracking(ledger, cluster.settings_revision, now)
    tracking = _record_gains(tracking, ledger, games, now)

    gaining_count = sum(now - at < NEXT_GAIN_H * HOUR_S for at in tracking.gained_at.values())
    failing = {game for game, progress in games.items() if progress.failed_at > tracking.since}
    stalled = {game for game, progress in games.items() if progress.stalled_since > tracking.since}

    # A stalled game may still recover, so it gives up its machines only to a game that is gaining.
    paused = failing | stalled if gaining_count and games.keys() - failing - stalled else failing
    machines = max(FIRST_MACHINES, MACHINES_PER_GAME * gaining_count)
    tracking = replace(tracking, machines=machines, paused_games=tuple(sorted(paused)))
    ledger = replace(ledger, gains=tracking)

    if not ledger.rentals:
        return ledger
    if failing and games.keys() <= failing | stalled:
        return ledger.with_end(RentalEndCause.LEARNING_BROKEN, games[min(failing)].failure, now)
    reason = _explain_end(tracking, ledger.unspent_dollars, games, now)
    return ledger.with_end(RentalEndCause.NO_GAINS, reason, now) if reason else ledger


def count_allowed_machines(ledger: Ledger, cluster: ClusterView) -> int | None:
    """Return how many machines the gains so far justify, or None if gains do not limit them."""
    if cluster.progress is None or not ledger.plan.budget_dollars:
        return None
    return FIRST_MACHINES if ledger.gains is None else ledger.gains.machines


def hourly_dollars_max(ledger: Ledger, machines: int) -> float:
    """Return the most that this many machines may cost together, without traffic."""
    tracking = ledger.gains
    if tracking is None or machines <= FIRST_MACHINES:
        return inf
    return _hourly_allowance(tracking)


def needs_final_tests(ledger: Ledger, cluster: ClusterView, now: float) -> bool:
    """Whether the newest nets should be tested now, because renting may soon end for lack of money or of gains."""
    if now < cluster.final_tests_at + FINAL_TESTS_S or not ledger.rentals:
        return False
    spent_dollars = ledger.spent_dollars - (0.0 if ledger.allowance is None else ledger.allowance.spent_before)
    if ledger.unspent_dollars <= FINAL_TESTS_SHARE * spent_dollars:
        return True
    return ledger.gains is not None and now >= _find_deadline(ledger.gains) - FINAL_TESTS_S


def begin_tracking(ledger: Ledger, settings_revision: int, now: float) -> GainTracking:
    """Begin to wait for a gain. A rental that is under way keeps its gains, and its allowance unless that is new."""
    before = ledger.gains
    allowance = ledger.allowance
    start_dollars = ledger.spent_dollars
    if before is not None and before.budget_dollars == ledger.plan.budget_dollars:
        start_dollars = before.start_dollars
    elif allowance is not None and allowance.chosen_plan.budget_dollars == ledger.plan.budget_dollars:
        start_dollars = allowance.spent_before  # machines have cost something since the user allowed the amount
    return GainTracking(
        since=now,
        budget_dollars=ledger.plan.budget_dollars,
        settings_revision=settings_revision,
        start_dollars=start_dollars,
        renewed_at=now,
        renewed_dollars=ledger.spent_dollars,
        machines=FIRST_MACHINES,
        gained_at={} if before is None else before.gained_at,
    )


def _hourly_allowance(tracking: GainTracking) -> float:
    return (tracking.budget_dollars - tracking.start_dollars) / SPENDING_H


def _record_gains(
    tracking: GainTracking, ledger: Ledger, games: Mapping[str, GameProgress], now: float
) -> GainTracking:
    """Take each game's latest gain from the verdicts. One that was rolled back or withdrawn no longer counts."""
    gained_at = {game: at for game, at in tracking.gained_at.items() if at <= tracking.since}
    gained_at |= {game: progress.gained_at for game, progress in games.items() if progress.gained_at > tracking.since}
    renewed_at = max([tracking.since, *gained_at.values()])
    if renewed_at > tracking.renewed_at:
        unwatched_s = min(tracking.unwatched_s, max(0.0, now - renewed_at))
        tracking = replace(tracking, renewed_dollars=ledger.spent_dollars, unwatched_s=unwatched_s)
    return replace(tracking, gained_at=gained_at, renewed_at=renewed_at)


def _find_deadline(tracking: GainTracking) -> float:
    """Return when the wait for the next gain is over."""
    wait_h = NEXT_GAIN_H if tracking.gained_at else FIRST_GAIN_H
    return tracking.renewed_at + tracking.unwatched_s + wait_h * HOUR_S


def _explain_end(tracking: GainTracking, unspent_dollars: float, games: Mapping[str, GameProgress], now: float) -> str:
    """Return why renting ends for lack of gains, or "" if it continues."""
    due_at = _find_deadline(tracking)
    if now < due_at:
        return ""
    if not tracking.gained_at:
        return f"the nets are not getting stronger: no game has gained in {FIRST_GAIN_H} hours"

    has_pending_test = any(game.is_champion_unrated or 0 < game.untested_since < due_at for game in games.values())
    # The wait is no longer than the rest of the allowance would have lasted, so that it does not prolong the night.
    waited_h = (now - due_at) / HOUR_S
    if has_pending_test and waited_h < PENDING_TESTS_H and waited_h * _hourly_allowance(tracking) < unspent_dollars:
        return ""
    return f"the nets have stopped getting stronger: no game has gained for over {NEXT_GAIN_H} hours"
