"""Compares each game's champion with the one at the start of a period, and describes the result."""

from collections.abc import Sequence

from managers.deciders.learning.measured_gains import find_gains, is_stronger, list_surviving_reigns
from managers.report.summary.records import (
    GameSummary,
    StrengthChange,
    StrengthComparison,
    SummaryStatement,
    WinRatePoint,
)
from managers.report.text_format import count_with_noun, join_names
from managers.state.records.ladder_ratings import LadderRating
from managers.state.records.learners import REIGNS_MAX, Learner, Reign
from managers.state.records.rating_lookups import result_against_bundled
from ringrift_core.evaluation.ratings.estimates import BundledNetResult
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.ladder import EXPERT_ELOS

CURVE_POINTS_MAX = 24
SINGLE_GAME_TEXTS = {
    StrengthChange.STRONGER: "{game} got stronger.",
    StrengthChange.WEAKER: "{game} got weaker.",
    StrengthChange.BEHIND: "{game} has a champion, but the bundled net is still stronger.",
    StrengthChange.NO_MEASURED_GAIN: "{game} did not get measurably stronger.",
    StrengthChange.UNRATED: "{game} has a champion, but no ratings to compare yet.",
}


def compare_strength(learner: Learner, since: float) -> StrengthComparison:
    """Compare the champion with the one at `since`. Adopting the bundled net is a new start, and never a gain."""
    reigns = list_surviving_reigns(learner)
    if not reigns:
        return StrengthComparison(change=StrengthChange.NO_CHAMPION)

    ratings = learner.ladder_ratings
    new_reigns = [reign for reign in reigns if reign.at > since and reign.kind in {"gate", "manual"}]
    latest_reign = _find_latest_rated_reign(learner, reigns)
    if latest_reign is None:
        return StrengthComparison(
            change=StrengthChange.UNRATED, has_unrated_champion=True, new_champions=len(new_reigns)
        )

    now = ratings[latest_reign.sha256]
    rated_reigns = [reign for reign in new_reigns if reign.sha256 in ratings]
    start_reign = _find_start_reign(learner, reigns, since)
    earlier_ratings = [ratings[reign.sha256] for reign in rated_reigns[:-1]]
    then = _choose_baseline(learner, start_reign, earlier_ratings, now)
    has_unrated_champion = latest_reign is not reigns[-1]
    if then is None or (has_unrated_champion and new_reigns and not rated_reigns):
        change = StrengthChange.UNRATED
    elif _is_clearly_ahead(then, now):
        change = StrengthChange.BEHIND if start_reign is None else StrengthChange.WEAKER
    elif _is_clearly_ahead(now, then) and _has_second_proof(learner, since, then, now):
        change = StrengthChange.STRONGER
    elif start_reign is None and now.vs_bundled.is_weaker:
        change = StrengthChange.BEHIND
    else:
        change = StrengthChange.NO_MEASURED_GAIN

    opponent = now.vs_bundled.opponent  # an upgrade can bring another bundled net
    result_then = then.vs_bundled if then is not None and then.vs_bundled.opponent == opponent else None
    return StrengthComparison(
        change=change,
        then=None if change is StrengthChange.BEHIND else result_then,
        now=now.vs_bundled,
        elo_change=_measure_elo_change(change, then, now),
        has_unrated_champion=has_unrated_champion,
        new_champions=len(new_reigns),
        is_partial=learner.reigns[0].replaced is not None and since < learner.reigns[0].at,
        curve=_build_curve(learner, start_reign or reigns[0], opponent),
    )


def _find_latest_rated_reign(learner: Learner, reigns: Sequence[Reign]) -> Reign | None:
    """Find the latest rated champion, provided that all its successors have passed the gate."""
    for reign in reversed(reigns):
        if reign.sha256 in learner.ladder_ratings:
            return reign
        if reign.kind != "gate":
            break
    return None


def _find_start_reign(learner: Learner, surviving_reigns: Sequence[Reign], since: float) -> Reign | None:
    """Find the reign with which the period begins. Return None if the game had no champion then."""
    adoption = next((reign for reign in reversed(learner.reigns) if reign.kind == "bundled"), None)
    if adoption is not None and adoption.at > since:
        return adoption
    # The state forgets the oldest reigns. A period that reaches back further begins with the oldest one that is left.
    oldest_reign = surviving_reigns[0] if since and learner.reigns[0].replaced is not None else None
    return next((reign for reign in reversed(learner.reigns) if reign.at <= since), oldest_reign)


def _choose_baseline(
    learner: Learner, start_reign: Reign | None, earlier_ratings: Sequence[LadderRating], now: LadderRating
) -> LadderRating | None:
    """Choose the rating to compare with. `earlier_ratings` are those of the period's new champions before `now`."""
    first_rating = earlier_ratings[0] if earlier_ratings else None
    if start_reign is not None:
        return learner.ladder_ratings.get(start_reign.sha256, first_rating)
    if first_rating is not None and first_rating.vs_bundled.is_weaker:  # the game is learning from scratch
        return first_rating

    # Without a champion, the owner had the bundled net.
    even_result = BundledNetResult.for_bundled_net(now.vs_bundled.opponent, ConfigKey.parse(learner.game).players)
    return LadderRating(elo=EXPERT_ELOS[learner.game], margin=0.0, games=0, vs_bundled=even_result, at=0.0, node=None)


def _is_clearly_ahead(rating: LadderRating, other: LadderRating) -> bool:
    """Whether a net's whole interval lies above that of another.

    A direct match with the bundled net settles that comparison. Two trained nets may also be told apart by their Elo,
    since win rates stop moving near 0 and 100 %.
    """
    result = rating.vs_bundled
    other_result = other.vs_bundled
    if result.opponent == other_result.opponent:
        if result.low > other_result.high:
            return True
        if result.is_bundled_net or other_result.is_bundled_net or other_result.low > result.high:
            return False
    return is_stronger(rating, other)


def _has_second_proof(learner: Learner, since: float, then: LadderRating, now: LadderRating) -> bool:
    """Whether the gate or the Elo also shows a gain. Among twelve games, one interval is often too high by chance."""
    return is_stronger(now, then) or any(gain.at > since for gain in find_gains(learner))


def _measure_elo_change(change: StrengthChange, then: LadderRating | None, now: LadderRating) -> float | None:
    if then is None or then.bound or now.bound or change not in {StrengthChange.STRONGER, StrengthChange.WEAKER}:
        return None
    # The Elo also rests on other opponents, so it can disagree with the match against the bundled net.
    elo_change = now.elo - then.elo
    agrees = elo_change > 0 if change is StrengthChange.STRONGER else elo_change < 0
    return elo_change if agrees else None


def _build_curve(learner: Learner, start_reign: Reign, opponent: str) -> tuple[WinRatePoint, ...]:
    """List the win rates against `opponent` from `start_reign` on. Thinning keeps the first and the last."""
    points = []
    for reign in learner.reigns:
        result = result_against_bundled(learner, reign.sha256)
        if reign.seq >= start_reign.seq and result is not None and result.opponent == opponent:
            points.append(WinRatePoint(at=reign.at, share=result.share, low=result.low, high=result.high))
    if len(points) <= CURVE_POINTS_MAX:
        return tuple(points)
    stride = (len(points) - 1) / (CURVE_POINTS_MAX - 1)
    return tuple(points[round(index * stride)] for index in range(CURVE_POINTS_MAX))


def describe_strength_changes(games: Sequence[GameSummary]) -> SummaryStatement:
    """Answer whether the players got stronger."""
    if all(game.change is StrengthChange.NO_CHAMPION for game in games):
        subject = games[0].game if len(games) == 1 else f"any of the {len(games)} games"
        return SummaryStatement(text=f"No champion yet for {subject}.")

    champion_count = sum(game.new_champions for game in games)
    details = [f"{count_with_noun(champion_count, 'new champion')}." if champion_count else "No new champions."]
    if any(game.is_partial for game in games):
        details.append(f"This covers only the latest {REIGNS_MAX} champions of a game.")
    if len(games) == 1:
        details += _describe_results(games[0])
        text = SINGLE_GAME_TEXTS[games[0].change].format(game=games[0].game)
        return SummaryStatement(text=text, detail=" ".join(details))

    elo_gains = sorted({round(game.elo_change, -1) for game in games if game.elo_change and game.elo_change > 0})
    if len(elo_gains) > 1:
        details.insert(0, f"The measured gains are about {elo_gains[0]:.0f} to {elo_gains[-1]:.0f} Elo.")
    elif elo_gains:
        details.insert(0, f"The measured gain is about {elo_gains[0]:.0f} Elo.")
    caveats = {
        "Weaker than before": [game.game for game in games if game.change is StrengthChange.WEAKER],
        "Below the bundled net": [game.game for game in games if game.now is not None and game.now.is_weaker],
        "Latest champion not rated yet": [game.game for game in games if game.has_unrated_champion],
    }
    details += [f"{caveat}: {join_names(names)}." for caveat, names in caveats.items() if names]
    stronger_count = sum(game.change is StrengthChange.STRONGER for game in games)
    if stronger_count:
        text = f"{stronger_count} of {len(games)} games got stronger."
    elif all(game.now is None for game in games):
        text = "No champion has been rated against the bundled net yet."
    else:
        text = "No game got measurably stronger."
    return SummaryStatement(text=text, detail=" ".join(details))


def _describe_results(game: GameSummary) -> list[str]:
    if game.now is None:
        return []
    sentences = []
    if game.then is not None and game.then != game.now:
        rates = f"from {100 * game.then.share:.0f} % to {100 * game.now.share:.0f} %"
        sentences.append(f"Wins against the bundled net went {rates}.")
    if game.now.is_weaker and game.change is not StrengthChange.BEHIND:
        sentences.append("The bundled net is still stronger.")
    if game.has_unrated_champion and game.new_champions:
        sentences.append("The latest champion is not rated yet.")
    return sentences
