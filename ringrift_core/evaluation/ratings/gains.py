"""The one definition of a gain in strength (docs/design/evaluation.md#gains). Pure.

A gain must first show against the bundled net. That net is usually an ancestor, and a net can learn to beat just its
ancestors, so strangers then confirm or contradict the gain.
"""

from math import log, sqrt

from ringrift_core.evaluation.confidence_intervals import Z
from ringrift_core.evaluation.elo_conversion import DISTANCE_MAX, ELO_PER_UNIT, elo_to_win_rate
from ringrift_core.evaluation.ratings.estimates import NetStrength, StrangerResult
from ringrift_core.evaluation.ratings.gain_verdict import EloChange, Outcome, Verdict

# A night rates dozens of champions. By chance, one in 740 lies this many standard errors above an equal net.
CLEAR_STANDARD_ERRORS = 3.0
GAIN_MIN_ELO = 25.0  # a smaller gain is not worth reporting or paying for
STRANGER_MARGIN_MAX = 2 * GAIN_MIN_ELO  # strangers that measure this precisely decide by their estimate
STRANGER_SHARE_MIN = 0.05  # strangers that win less against both nets cannot tell them apart


def clear_margin(change: EloChange) -> float:
    """Return how far chance may move a change, if it is looked at many times."""
    return CLEAR_STANDARD_ERRORS * change.margin / Z


def judge_gain(then: NetStrength, now: NetStrength, players: int) -> Verdict:
    """Decide whether the net `now` is stronger than the net `then`."""
    is_direct = then.vs_bundled.opponent == now.vs_bundled.opponent and all(
        elo_to_win_rate(-DISTANCE_MAX, players) < net.vs_bundled.share < elo_to_win_rate(DISTANCE_MAX, players)
        for net in (then, now)
    )
    change = _compare_matches(then, now) if is_direct else _compare_ratings(then, now, players)
    clear_elo = max(GAIN_MIN_ELO, clear_margin(change))
    if change.elo <= -clear_elo and (is_direct or not _may_bounds_explain(then, now)):
        return Verdict(outcome=Outcome.LOSS, change=change, is_direct=is_direct)
    if change.elo < clear_elo or now.fails_no_net_baseline or (not is_direct and _may_bounds_explain(now, then)):
        return Verdict(outcome=Outcome.NO_GAIN, change=change, is_direct=is_direct)

    before = then.vs_strangers
    after = now.vs_strangers
    if before is None or after is None or before.strangers != after.strangers:
        return Verdict(outcome=Outcome.UNCONFIRMED, change=change, is_direct=is_direct)
    stranger_change = _compare_strangers(before, after)
    if stranger_change.elo - stranger_change.margin > 0:
        outcome = Outcome.CONFIRMED
    elif _is_gain_ruled_out(stranger_change):
        outcome = Outcome.CONTRADICTED
    else:
        outcome = Outcome.UNCONFIRMED
    return Verdict(
        outcome=outcome,
        change=change,
        is_direct=is_direct,
        stranger_change=stranger_change,
        are_strangers_too_weak=outcome is Outcome.UNCONFIRMED and max(before.share, after.share) < STRANGER_SHARE_MIN,
    )


def _is_gain_ruled_out(stranger_change: EloChange) -> bool:
    """Whether strangers see too small a gain. An imprecise result has the benefit of the doubt."""
    doubt = 0.0 if stranger_change.margin <= STRANGER_MARGIN_MAX else stranger_change.margin
    return stranger_change.elo + doubt < GAIN_MIN_ELO


def _compare_matches(then: NetStrength, now: NetStrength) -> EloChange:
    """Compare the odds of two nets against the bundled net, whose own odds are exact."""
    log_odds = []
    variance = 0.0
    for result in (then.vs_bundled, now.vs_bundled):
        log_odds.append(log(result.share / (1 - result.share)))
        if result.games:
            variance += 1 / (result.games * result.share * (1 - result.share))
    return _to_elo_change(log_odds[1] - log_odds[0], variance)


def _compare_ratings(then: NetStrength, now: NetStrength, players: int) -> EloChange:
    """Compare two Elos on the ladder. Their margins would overstate the error, as they share that of the opponents."""
    variance = 0.0
    for net in (then, now):
        # An Elo rests on about even matches against rungs and links, or on the match against the bundled net alone.
        games = net.games - net.vs_bundled.games if net.games > net.vs_bundled.games else net.games
        if games:
            variance += players**2 / (games * (players - 1))
    return _to_elo_change((now.elo - then.elo) / ELO_PER_UNIT, variance)


def _compare_strangers(before: StrangerResult, after: StrangerResult) -> EloChange:
    """Compare the strangers' odds. Half a win and half a loss keep the log odds ratio finite (Haldane)."""
    counts = [(result.wins + 0.5, result.games - result.wins + 0.5) for result in (before, after)]
    log_odds_before, log_odds_after = (log(wins / losses) for wins, losses in counts)
    return _to_elo_change(log_odds_before - log_odds_after, sum(1 / wins + 1 / losses for wins, losses in counts))


def _to_elo_change(log_odds_ratio: float, variance: float) -> EloChange:
    return EloChange(elo=round(ELO_PER_UNIT * log_odds_ratio, 1), margin=round(Z * ELO_PER_UNIT * sqrt(variance), 1))


def _may_bounds_explain(higher: NetStrength, lower: NetStrength) -> bool:
    """Whether one Elo may be higher only because of a bound. A bound that both have comes from a shared link."""
    return higher.bound != lower.bound and (higher.bound == "upper" or lower.bound == "lower")
