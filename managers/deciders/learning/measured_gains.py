"""Finds the promotions that are gains by the verdict of gains.py, and the plateaus between them; pure.

A plateau is measured in failed tests and trained samples, never in time: a test takes a minute on a small board and
an hour on a large one. docs/design/rental.md explains the rules.
"""

from collections.abc import Iterable, Sequence
from math import inf

from managers.deciders.learning.game_samples import count_run_draws
from managers.deciders.learning.growth import DRAWS_TO_REACH, next_size
from managers.state.net_history_cache import cache_until_nets_change
from managers.state.records.adopted_nets import list_reigns_since_adoption
from managers.state.records.learners import Learner, NetRecord, NetStatus, Reign
from managers.state.records.rating_lookups import find_start_strength, list_strengths, list_surviving_reigns
from ringrift_core.evaluation.elo_conversion import elo_to_win_rate
from ringrift_core.evaluation.ratings.gain_verdict import Outcome, Verdict
from ringrift_core.evaluation.ratings.gains import judge_gain
from ringrift_core.game.config_key import ConfigKey

SMALL_STEPS_MAX = 3  # so many promotions in a row end a plateau without being a gain, since small steps add up
NEAR_MISS_ELO = 15.0  # a failed candidate that was this far ahead of the champion counts as half a failed test
STALLED_TESTS = 4  # tests without a gain after which a game has stalled
# Gains slow down as training continues, so a plateau must also make up this share of all trained samples.
STALLED_SHARE = 1 / 3


@cache_until_nets_change
def judge_champion(learner: Learner) -> Verdict | None:
    """Compare the champion with the net that the game began with. Return None unless both are rated."""
    then = find_start_strength(learner, 0.0)
    now = list_strengths(learner).get(learner.champion or "")
    return None if then is None or now is None else judge_gain(then, now, ConfigKey.parse(learner.game).players)


@cache_until_nets_change
def find_gains(learner: Learner, rental_began_at: float = 0.0) -> Sequence[Reign]:
    """Return the promotions, oldest first, that are a gain over the previous gain and over the start of their period.

    A rental begins a new period, so that it gets no credit for earlier progress.
    """
    players = ConfigKey.parse(learner.game).players
    strengths = list_strengths(learner)
    gains = []
    latest = None
    for since, until in ((0.0, rental_began_at), (rental_began_at, inf)):
        start = previous = find_start_strength(learner, since)
        for reign in (reign for reign in list_surviving_reigns(learner) if since < reign.at <= until):
            strength = strengths.get(reign.sha256)
            latest = strength or latest
            if reign.kind == "gate" and reign.elo is not None:  # on the old scale, only the gate measures a champion
                gains.append(reign)
            elif strength is None or start is None or previous is None:
                continue
            elif all(judge_gain(baseline, strength, players).is_gain for baseline in (start, previous)):
                gains.append(reign)
                previous = strength

    def is_lost(gain: Reign) -> bool:
        strength = strengths.get(gain.sha256)
        return bool(strength and latest and judge_gain(strength, latest, players).outcome is Outcome.LOSS)

    return [gain for gain in gains if not is_lost(gain)]


@cache_until_nets_change
def find_stall_time(learner: Learner, *, can_grow: bool) -> float | None:
    """Return the time since which STALLED_TESTS nets of the present size have been trained and tested in vain.

    Return None if the game may still gain, which includes that its net grows before its training has doubled.
    """
    player = learner.nets.get(learner.player or "")
    if player is None:
        return None
    nets = [net for net in _list_plateau_nets(learner) if net.arch == player.arch]
    if _count_failed_tests(learner, nets) < STALLED_TESTS:
        return None
    if _count_samples(learner, nets) < STALLED_SHARE * _count_samples(learner, learner.nets.values()):
        return None

    # The smallest nets can become a first champion, so without one there is no point in waiting for a larger net.
    larger_size = next_size(learner.game, player.arch) if can_grow else None
    draws = player.samples_total
    if learner.champion and larger_size and DRAWS_TO_REACH[larger_size] / 2 <= draws < DRAWS_TO_REACH[larger_size]:
        return None
    return _select_tested(nets)[-STALLED_TESTS].at


def failed_candidate_streak(learner: Learner) -> int:
    """How many candidates in a row did not pass. A forced promotion ends the streak only if it was a gain."""
    proven = {reign.sha256 for reign in learner.reigns if reign.kind == "gate"}
    proven.update(gain.sha256 for gain in find_gains(learner))
    count = 0
    for net in reversed(learner.nets.values()):
        if net.status is NetStatus.NOT_PASSED:
            count += 1
        elif net.status is NetStatus.PASSED or (net.status is NetStatus.PROMOTED and net.sha256 in proven):
            break
    return count


def elo_with_margin(learner: Learner, sha256: str | None) -> tuple[float, float] | None:
    """A net's Elo and 95 % margin with the search that gauntlets use; None when it is not rated."""
    rating = learner.rating(sha256)
    return None if rating is None else (rating.elo, rating.margin)


def elo_gain_per_hour(learner: Learner) -> float:
    """Elo gained per hour from the first to the latest rated champion, by their latest ratings; 0 if unknown."""
    rated = [(reign.at, elo_with_margin(learner, reign.sha256)) for reign in list_reigns_since_adoption(learner)]
    points = [(at, rating[0]) for at, rating in rated if rating is not None]
    if not points:
        return 0.0
    first_at, first_elo = points[0]
    last_at, last_elo = points[-1]
    hours = (last_at - first_at) / 3600
    return (last_elo - first_elo) / hours if hours > 0 else 0.0


def _find_last_progress(learner: Learner) -> NetRecord | None:
    """Return the latest champion that is at most SMALL_STEPS_MAX promotions after a gain or the start."""
    reigns = list_surviving_reigns(learner)
    if not reigns:
        return None
    gains = find_gains(learner)
    gain_index = reigns.index(gains[-1]) if gains else 0
    index = min(gain_index + SMALL_STEPS_MAX, len(reigns) - 1)
    return learner.nets.get(reigns[index].sha256)


def _list_plateau_nets(learner: Learner) -> Sequence[NetRecord]:
    """List the nets that the cluster has trained since the game last made progress, or all if it never did."""
    start = _find_last_progress(learner)
    start_at = -inf if start is None else start.at
    return [net for net in learner.nets.values() if net.at > start_at and net.job is not None]


def _select_tested(nets: Iterable[NetRecord]) -> list[NetRecord]:
    """Select the nets with a verdict, except those that are waiting for their promotion."""
    return [net for net in nets if net.gauntlet is not None and net.status is not NetStatus.PASSED]


def _count_failed_tests(learner: Learner, nets: Iterable[NetRecord]) -> float:
    near_miss_share = elo_to_win_rate(NEAR_MISS_ELO, ConfigKey.parse(learner.game).players)
    count = 0.0
    for net in _select_tested(nets):
        is_near_miss = net.status is NetStatus.NOT_PASSED and (net.champion_share or 0.0) >= near_miss_share
        count += 0.5 if is_near_miss else 1.0
    return count


def _count_samples(learner: Learner, nets: Iterable[NetRecord]) -> int:
    """Count the samples of the runs that made these nets from their parents."""
    return sum(count_run_draws(learner, net) for net in nets if net.parent in learner.nets)
