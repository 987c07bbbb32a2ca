"""Finds the promotions that made the champion measurably stronger; pure. Only these end a plateau."""

from managers.state.records.adopted_nets import list_reigns_since_adoption
from managers.state.records.learners import Learner, NetStatus, Reign
from ringrift_core.evaluation.ratings.estimates import EloEstimate

FAILED_TESTS = 4  # gauntlets without a gain after which a size has levelled off


def find_gains(learner: Learner) -> list[Reign]:
    """Return the promotions, oldest first, whose gain the gate or ratings showed and that has not been lost."""
    gains: list[Reign] = []
    reference: EloEstimate | None = None  # the rating to beat; it moves only with a gain, so that small steps add up
    latest: EloEstimate | None = None
    for reign in _list_surviving_reigns(learner):
        rating = learner.ladder_ratings.get(reign.sha256)
        latest = rating or latest
        if rating is not None and rating.fails_no_net_baseline:
            is_gain = False
        elif reign.kind == "gate":
            is_gain = not _is_stronger(reference, rating)  # it may have beaten only a weak forced champion
        else:
            is_gain = _is_stronger(rating, reference)
        if is_gain:
            gains.append(reign)
        if is_gain or reference is None:
            reference = rating

    # A gain has been lost if that champion is clearly stronger than the latest rated one.
    return [gain for gain in gains if not _is_stronger(learner.ladder_ratings.get(gain.sha256), latest)]


def has_levelled_off(learner: Learner) -> bool:
    """Whether nets of the present size have stopped gaining."""
    player = learner.nets.get(learner.player or "")
    if player is None:
        return False
    tests = sum(net.gauntlet is not None and net.arch == player.arch for net in learner.nets.values())
    return min(tests, failed_candidate_streak(learner)) >= FAILED_TESTS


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


def _list_surviving_reigns(learner: Learner) -> list[Reign]:
    """The first reign of each champion, without those that a return to an earlier champion has undone."""
    first_reigns = {reign.sha256: reign for reign in reversed(learner.reigns)}
    digests: list[str] = []
    for reign in list_reigns_since_adoption(learner):
        if reign.sha256 in digests:
            del digests[digests.index(reign.sha256) :]
        digests.append(reign.sha256)
    return [first_reigns[sha256] for sha256 in digests]


def _is_stronger(rating: EloEstimate | None, other: EloEstimate | None) -> bool:
    """Whether the whole interval of a rating lies above that of another."""
    if rating is None or other is None or rating.bound == "upper" or other.bound == "lower":
        return False
    return rating.elo - rating.margin > other.elo + other.margin
