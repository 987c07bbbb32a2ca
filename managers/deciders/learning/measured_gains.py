"""Finds the promotions that made the champion measurably stronger, and the plateaus between them; pure.

A plateau is measured in failed tests and trained samples, never in time: a test takes a minute on a small board and
an hour on a large one. docs/design/rental.md explains the rules.
"""

from collections.abc import Iterable, Sequence
from math import inf, sqrt

from managers.deciders.learning.net_history_cache import cache_until_nets_change
from managers.state.records.adopted_nets import list_reigns_since_adoption
from managers.state.records.ladder_ratings import LadderRating
from managers.state.records.learners import Learner, NetRecord, NetStatus, Reign
from ringrift_core.evaluation.elo_conversion import ELO_PER_UNIT, elo_to_win_rate
from ringrift_core.evaluation.ratings.estimates import EloEstimate
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.net_cost import count_parameters

GAIN_MIN_ELO = 25.0
GAIN_STANDARD_ERRORS = 1.64  # a one-sided test at 5 %
RATED_SHARE_MIN = 0.05  # Elo does not order nets that win less than this against the bundled net
UNCONFIRMED_MAX = 3  # so many promotions in a row end a plateau without ratings confirming them; small steps add up
NEAR_MISS_ELO = 15.0  # a failed candidate that was this far ahead of the champion counts as half a failed test
FAILED_TESTS = 4  # tests without a gain after which a size has levelled off
STALLED_TESTS = 2 * FAILED_TESTS  # tests without a gain after which a game has stalled
PLATEAU_SAMPLES = 1 << 23  # the shortest plateau of `nano` and larger nets; two cores need about two hours for it
# Gains slow down as training continues, so a plateau must also make up this share of all trained samples.
LEVELLED_OFF_SHARE = 0.1
STALLED_SHARE = 1 / 3


def find_gains(learner: Learner) -> list[Reign]:
    """Return the promotions, oldest first, whose gain the gate or ratings showed and that has not been lost."""
    gains: list[Reign] = []
    reference: EloEstimate | None = None  # the rating to beat; it moves only with a gain, so that small steps add up
    latest: EloEstimate | None = None
    for reign in list_surviving_reigns(learner):
        rating = learner.ladder_ratings.get(reign.sha256)
        latest = rating or latest
        if rating is not None and rating.fails_no_net_baseline:
            is_gain = False
        elif reign.kind == "gate":
            is_gain = not is_stronger(reference, rating)  # it may have beaten only a weak forced champion
        else:
            is_gain = is_stronger(rating, reference)
        if is_gain:
            gains.append(reign)
        if is_gain or reference is None:
            reference = rating

    # A gain has been lost if that champion is clearly stronger than the latest rated one.
    return [gain for gain in gains if not is_stronger(learner.ladder_ratings.get(gain.sha256), latest)]


def find_confirmed_gains(learner: Learner) -> list[Reign]:
    """Return the promotions, oldest first, whose gain also shows against frozen opponents.

    Unlike `find_gains`, this does not rely on the gate alone, since champions can beat each other in circles. The gate
    decides only while there is no usable rating to compare with, as in a cluster that is not finalized.
    """
    gains: list[Reign] = []
    reference: LadderRating | None = None  # the rating to beat
    for reign in list_surviving_reigns(learner):
        rating = learner.ladder_ratings.get(reign.sha256)
        if reference is None or reference.vs_bundled.share < RATED_SHARE_MIN:
            if reign.kind == "gate":
                gains.append(reign)
            reference = rating or reference
        elif rating is not None and rating.elo - reference.elo >= _smallest_gain_elo(rating, reference):
            gains.append(reign)
            reference = rating
    return gains


@cache_until_nets_change
def count_plateau_tests(learner: Learner) -> float:
    """Count the tests that have failed since the game last made progress. A near miss counts as half a test."""
    return _count_failed_tests(learner, _list_plateau_nets(learner))


@cache_until_nets_change
def has_levelled_off(learner: Learner) -> bool:
    """Whether nets of the present size have stopped gaining."""
    player = learner.nets.get(learner.player or "")
    if player is None:
        return False
    nets = _list_plateau_nets(learner)
    return _have_had_their_turn(learner, [net for net in nets if net.arch == player.arch])


@cache_until_nets_change
def find_stall_time(learner: Learner, *, can_grow: bool) -> float | None:
    """Return the time since which STALLED_TESTS nets have been trained and tested in vain.

    Return None if the game may still gain, which includes that a larger net has yet to have its turn.
    """
    best = _find_last_progress(learner)
    nets = _list_plateau_nets(learner)
    if _count_failed_tests(learner, nets) < STALLED_TESTS:
        return None
    if _count_samples(learner, nets) < STALLED_SHARE * _count_all_samples(learner):
        return None

    # The smallest nets can become a first champion, so without one there is no point in waiting for a larger net.
    if best is not None:
        larger_nets = [net for net in nets if net.arch != best.arch]
        if (can_grow or larger_nets) and not _have_had_their_turn(learner, larger_nets):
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


def _smallest_gain_elo(rating: LadderRating, reference: LadderRating) -> float:
    """Return the smallest difference that counts as a gain.

    The ratings' margins would overstate its error, because they include errors of the opponents that both share.
    """
    variance = 0.0
    for match in (rating.vs_bundled, reference.vs_bundled):
        games = 2 * match.games  # a rating rests on two matches of this length
        if games:  # the Elo of the bundled net is exact
            variance += 1 / (games * match.even_share * (1 - match.even_share))
    return max(GAIN_MIN_ELO, GAIN_STANDARD_ERRORS * ELO_PER_UNIT * sqrt(variance))


def _find_last_progress(learner: Learner) -> NetRecord | None:
    """Return the latest champion that is at most UNCONFIRMED_MAX promotions after a confirmed gain or the start."""
    reigns = list_surviving_reigns(learner)
    if not reigns:
        return None
    gains = find_confirmed_gains(learner)
    confirmed_index = reigns.index(gains[-1]) if gains else 0
    index = min(confirmed_index + UNCONFIRMED_MAX, len(reigns) - 1)
    return learner.nets.get(reigns[index].sha256)


@cache_until_nets_change
def _list_plateau_nets(learner: Learner) -> Sequence[NetRecord]:
    """List the nets that the cluster has trained since the game last made progress, or all if it never did."""
    start = _find_last_progress(learner)
    start_at = -inf if start is None else start.at
    return [net for net in learner.nets.values() if net.at > start_at and net.job is not None]


def _have_had_their_turn(learner: Learner, nets: Sequence[NetRecord]) -> bool:
    """Whether these nets without a gain have had enough tests and enough training."""
    if _count_failed_tests(learner, nets) < FAILED_TESTS:
        return False
    relative_size = count_parameters(learner.game, nets[0].arch) / count_parameters(learner.game, "nano")
    total_samples = _count_all_samples(learner)
    needed_samples = max(PLATEAU_SAMPLES * min(1.0, relative_size), LEVELLED_OFF_SHARE * total_samples)
    return _count_samples(learner, nets) >= needed_samples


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


@cache_until_nets_change
def _count_all_samples(learner: Learner) -> int:
    return _count_samples(learner, learner.nets.values())


def _count_samples(learner: Learner, nets: Iterable[NetRecord]) -> int:
    """Count the samples of the runs that made these nets from their parents."""
    samples = 0
    for net in nets:
        if net.job is not None and net.parent in learner.nets:
            samples += max(0, net.samples_total - learner.nets[net.parent].samples_total)
    return samples


def list_surviving_reigns(learner: Learner) -> list[Reign]:
    """The first reign of each champion, without those that a return to an earlier champion has undone."""
    first_reigns = {reign.sha256: reign for reign in reversed(learner.reigns)}
    digests: list[str] = []
    for reign in list_reigns_since_adoption(learner):
        if reign.sha256 in digests:
            del digests[digests.index(reign.sha256) :]
        digests.append(reign.sha256)
    return [first_reigns[sha256] for sha256 in digests]


def is_stronger(rating: EloEstimate | None, other: EloEstimate | None) -> bool:
    """Whether the whole interval of a rating lies above that of another."""
    if rating is None or other is None or rating.bound == "upper" or other.bound == "lower":
        return False
    return rating.elo - rating.margin > other.elo + other.margin
