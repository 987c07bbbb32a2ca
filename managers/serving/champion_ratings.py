"""The ratings of nets as lists of players show them, and the conditions of a weak or unmeasured champion."""

from collections.abc import Iterable, Iterator
from itertools import dropwhile
from typing import Literal

from managers.runtime.condition import Condition, ConditionType, Severity
from managers.state.records.learners import Learner
from managers.state.records.rating_lookups import last_old_scale_elo, result_against_bundled
from ringrift_core.play.schemas import PlayerRating
from ringrift_core.players.ladder import list_rated_experts

# Champions per game whose ratings are listed, since a canonical file holds a former one until the new net arrives.
RECENT_REIGNS = 8


def build_player_rating(learner: Learner, sha256: str) -> PlayerRating:
    """Return a net's rating for a list of players. Only ratings on the ladder compare with the built-in players."""
    if (rating := learner.ladder_ratings.get(sha256)) is not None:
        result = rating.vs_bundled
        return PlayerRating(
            elo=rating.elo, elo_bound=rating.bound, vs_bundled=result, weaker_than_bundled=result.is_weaker
        )
    approved_by = _find_approval(learner, sha256)
    return PlayerRating(
        old_scale_elo=last_old_scale_elo(learner, sha256),
        weaker_than_bundled=approved_by != "owner" and _has_weak_predecessor(learner, sha256),
        approved_by=approved_by,
    )


def recent_champion_ratings(learners: Iterable[Learner]) -> dict[str, PlayerRating]:
    """Return the ratings of the latest champions by digest."""
    return {
        reign.sha256: build_player_rating(learner, reign.sha256)
        for learner in learners
        for reign in learner.reigns[-RECENT_REIGNS:]
    }


def champion_strength_conditions(game: str, rating: PlayerRating) -> Iterator[Condition]:
    """Yield the conditions that tell callers of `/move` that a game's champion is weak or unmeasured."""
    if rating.vs_bundled is None:
        yield Condition(
            type=ConditionType.CHAMPION_UNMEASURED,
            severity=Severity.INFO,  # every champion begins like this
            message=f"The champion of {game} has no result against the bundled net, so it may be weaker.",
            detail="" if rating.approved_by else "The web game uses the bundled net until then.",
            remedy="A cluster rates each champion shortly after its promotion.",
            game=game,
        )
    if not rating.weaker_than_bundled:
        return
    # One condition covers both cases, so that a promotion does not resolve it and notify again.
    if rating.vs_bundled is None:
        reason = "Predecessor"
        message = f"The latest rated champion of {game} was weaker than the bundled net."
    else:
        reason = "Measured"
        message = f"The champion of {game} {rating.vs_bundled.summary}."
    yield Condition(
        type=ConditionType.CHAMPION_WEAKER,
        reason=reason,
        message=message,
        detail="The web game uses the bundled net, but /move and /analysis use the champion.",
        remedy='Keep training, or send "player": "expert" in those requests.',
        game=game,
    )


def node_strength_conditions(learners: Iterable[Learner]) -> Iterator[Condition]:
    """Yield all champions' strength conditions for `/health`, as INFO: weak champions are normal early in training."""
    for learner in learners:
        reign = learner.current_reign
        if reign is None:
            continue
        for condition in champion_strength_conditions(learner.game, build_player_rating(learner, reign.sha256)):
            yield condition.model_copy(update={"severity": Severity.INFO, "since": reign.at})


def _find_approval(learner: Learner, sha256: str) -> Literal["gate", "owner"] | None:
    """Return what speaks for a champion that has no rating."""
    promotions = {reign.sha256: reign for reign in learner.reigns if reign.kind != "rollback"}
    reign = promotions.get(sha256)
    if reign is not None and reign.kind == "manual" and not reign.is_automatic:
        return "owner"

    # Follow the gauntlets back. Each promotion is taken only once, because a net can be champion twice.
    while reign is not None and reign.kind == "gate":
        reign = promotions.pop(reign.replaced or "", None)
    start = None if reign is None else result_against_bundled(learner, reign.sha256)
    # A descendant of an older bundled net may be weaker than the present one.
    is_present_net = (
        start is not None and start.is_bundled_net and start.opponent == list_rated_experts(learner.game)[-1]
    )
    return "gate" if is_present_net else None


def _has_weak_predecessor(learner: Learner, sha256: str) -> bool:
    """Return whether the latest rated champion before this one was weaker than the bundled net."""
    for reign in dropwhile(lambda reign: reign.sha256 != sha256, reversed(learner.reigns)):
        if (rating := learner.ladder_ratings.get(reign.sha256)) is not None:
            return rating.vs_bundled.is_weaker
    return False
