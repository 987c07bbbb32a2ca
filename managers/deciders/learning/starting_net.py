"""Chooses a net to continue from: the bundled net, a related champion, or the ancestor of a lost net; pure.

The leader decides as if lost nets did not exist: selfplay and the next run continue from the last available net.

Once adapted (ringrift_core/nn/weight_transfer.py), a net works on every board of its shape and with any number of
players. Such a net passes its gauntlet long before one that begins with games of the heuristic.
"""

from collections.abc import Collection, Iterator, Mapping

from managers.audit.valid_ratings import with_valid_ratings
from managers.deciders.decision import wait_condition
from managers.deciders.learning.growth import can_serve
from managers.runtime.condition import Condition, ConditionType
from managers.state.cluster_state import ClusterState
from managers.state.commands import Promote
from managers.state.records.adopted_nets import BundledNet, is_bundled_net
from managers.state.records.ladder_ratings import LadderRating
from managers.state.records.learners import Learner, NetRecord, NetStatus
from managers.state.records.rating_lookups import list_surviving_reigns, result_against_bundled
from ringrift_core.config.schema import Settings
from ringrift_core.evaluation.ratings.strangers import find_bundled_strength
from ringrift_core.game.board_types import SHAPES
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import NEWEST_EXPERT


def replace_lost_nets(state: ClusterState, lost: Collection[str]) -> ClusterState:
    """The state that the leader's deciders see: each lost current net is replaced by the last available one."""
    learners = {game: learner for game, learner in state.learners.items() if learner.current in lost}
    if not learners:
        return state
    resumed = {
        game: learner.model_copy(update={"current": last_available_net(learner, lost)})
        for game, learner in learners.items()
    }
    return state.model_copy(update={"learners": {**state.learners, **resumed}})


def last_available_net(learner: Learner, lost: Collection[str]) -> str | None:
    """The nearest ancestor of the current net that is not lost, else the champion; None if there is neither."""
    seen = set[str]()
    sha256 = learner.current
    while sha256 is not None and sha256 in lost and sha256 not in seen:
        seen.add(sha256)
        net = learner.nets.get(sha256)
        sha256 = None if net is None else net.parent
    if sha256 is None or sha256 in lost:
        sha256 = learner.champion
    return None if sha256 in lost else sha256


def lost_net_conditions(state: ClusterState, lost: Mapping[str, str]) -> Iterator[Condition]:
    """Yield a condition for each lost current net. `lost` maps configurations to the digests of those nets."""
    for game, sha256 in lost.items():
        fallback = last_available_net(state.learner(game), lost.values())
        text = f"the newest net of {game}, {sha256[:16]}, is only on machines that are not responding"
        detail = f"selfplay and training continue with {fallback[:16] if fallback else 'heuristic-v1'}"
        yield Condition(
            type=ConditionType.NET_UNAVAILABLE, message=text, game=game, detail=detail, remedy="restart those machines"
        )


def needs_bundled_net(state: ClusterState, game: str, settings: Settings) -> bool:
    """Whether the bundled net should become champion, because the game has none or a measurably weaker one."""
    if settings.selfplay.bootstrap != "expert":
        return False
    learner = with_valid_ratings(state).learner(game)
    if learner.champion is None:
        return True
    result = result_against_bundled(learner, learner.champion)
    if not settings.promotion.auto_promote or result is None or not result.is_weaker:
        return False
    return not _descends_from_bundled_net(learner, result.opponent)


def _descends_from_bundled_net(learner: Learner, name: str) -> bool:
    """Whether only verified gauntlets lead from this bundled net to the champion. One rating does not outweigh them."""
    first_reign, *later_reigns = list_surviving_reigns(learner)
    start = result_against_bundled(learner, first_reign.sha256)
    is_bundled_start = start is not None and start.is_bundled_net and start.opponent == name
    return is_bundled_start and all(reign.kind == "gate" for reign in later_reigns)


def build_bundled_promotion(learner: Learner, sha256: str, name: str = NEWEST_EXPERT) -> Promote:
    """Build the command that makes a bundled net champion without any games. `sha256` is that net's digest."""
    strength = find_bundled_strength(learner.game, name)
    result = result_against_bundled(learner, learner.champion)
    reason = "selfplay.bootstrap is expert" if result is None else f"the previous champion {result.summary}"
    return Promote(
        game=learner.game,
        candidate=sha256,
        expected=learner.champion,
        how="manual",
        reason=reason,
        bundled=BundledNet(name=strength.vs_bundled.opponent, elo=strength.elo, margin=strength.margin),
    )


def bundled_net_wait(state: ClusterState, game: str, settings: Settings) -> Condition | None:
    """Return the condition of a game that has no net yet and is waiting for the bundled one, or None."""
    learner = state.learner(game)
    if settings.selfplay.bootstrap != "expert" or learner.current is not None or learner.champion is not None:
        return None
    return wait_condition(game, "selfplay", "the bundled net is being installed")


def list_related_champions(state: ClusterState, game: str) -> list[tuple[str, str]]:
    """List the configurations and digests of the champions that are worth adapting to `game`, the best first.

    A game that has had no net takes any champion. Later, a champion must have clearly outpaced the game's own, and must
    not come from more players. A larger board changes less than another player does, so the nearest number of players
    comes first.
    """
    state = with_valid_ratings(state)
    learner = state.learner(game)
    if _has_pending_import(learner):
        return []

    key = ConfigKey.parse(game)
    distances = {}
    for source in state.learners.values():
        source_key = ConfigKey.parse(source.game)
        if source.game == game or source.champion is None or not _has_same_board_shape(source_key, key):
            continue
        champion = source.nets[source.champion]
        is_promising = not learner.has_learning_started or (
            source_key.players <= key.players and _has_outpaced(source, champion, learner)
        )
        if is_promising and can_serve(game, champion.arch):
            distances[source.game, champion.sha256] = abs(source_key.players - key.players), -champion.samples_total
    return sorted(distances, key=distances.__getitem__)


def is_adapted_champion(state: ClusterState, game: str, net: NetRecord) -> bool:
    """Whether a net of `game` was adapted from a present or former champion of another game."""
    return net.job is None and has_reigned_elsewhere(state, game, net.parent)


def has_reigned_elsewhere(state: ClusterState, game: str, sha256: str | None) -> bool:
    """Whether a net is or was the champion of a game other than `game`."""
    other_learners = (learner for learner in state.learners.values() if learner.game != game)
    return any(reign.sha256 == sha256 for learner in other_learners for reign in learner.reigns)


def _has_pending_import(learner: Learner) -> bool:
    return any(net.job is None and net.status is NetStatus.CANDIDATE for net in learner.nets.values())


def _has_outpaced(source: Learner, champion: NetRecord, target: Learner) -> bool:
    """Whether the champion of `source` has clearly gained more Elo than that of `target` since the last attempt.

    Gains are compared because each game has its own Elo scale. Before the first attempt, they count from the start.
    """
    rating = source.ladder_ratings.get(champion.sha256)
    if champion.job is None or rating is None or rating.bound == "upper":  # only what `source` has trained is new
        return False

    attempts = [net for net in target.nets.values() if net.parent in source.nets and net.gauntlet is not None]
    if attempts:
        attempt = attempts[-1]
        source_before = _find_baseline_rating(source, attempt.parent)
        target_before = _find_baseline_rating(target, attempt.sha256, attempt.against)
    else:
        source_before = _find_baseline_rating(source)
        target_before = _find_baseline_rating(target)
    assert source_before is not None, "its champion is rated"

    target_gain = 0.0
    if target.champion is not None:
        target_rating = target.ladder_ratings.get(target.champion)
        if target_rating is None or target_before is None:
            return False
        target_gain = max(0.0, target_rating.elo - target_before.elo)
    return rating.elo - source_before.elo > target_gain + rating.margin + source_before.margin


def _find_baseline_rating(learner: Learner, *nets: str | None) -> LadderRating | None:
    """Return the rating of the first of `nets` that has one, else that of the bundled net, else the earliest one."""
    ratings = learner.ladder_ratings
    bundled_nets = [sha256 for sha256 in ratings if is_bundled_net(learner, sha256)]
    return next((ratings[sha256] for sha256 in (*nets, *bundled_nets, *ratings) if sha256 in ratings), None)


def _has_same_board_shape(one: ConfigKey, other: ConfigKey) -> bool:
    return SHAPES[one.board_type].hexagonal == SHAPES[other.board_type].hexagonal
