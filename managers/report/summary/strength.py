"""Compares each game's champion with the one at the start of a period, and describes the result."""

from collections.abc import Iterable, Mapping, Sequence

from managers.report.status_records import ChampionStatus
from managers.report.summary.records import (
    GameSummary,
    StrengthChange,
    StrengthComparison,
    SummaryStatement,
    WinRatePoint,
)
from managers.report.text_format import count_with_noun, join_names
from managers.state.records.learners import REIGNS_MAX, Learner, Reign
from managers.state.records.rating_lookups import (
    find_start_reign,
    find_start_strength,
    list_strengths,
    list_surviving_reigns,
    result_against_bundled,
)
from managers.state.records.tasks import AblationResult, OpponentResult
from ringrift_core.evaluation.ratings.gain_verdict import Outcome
from ringrift_core.evaluation.ratings.gains import judge_gain
from ringrift_core.game.config_key import ConfigKey

CURVE_POINTS_MAX = 24
FIRST_OPPONENTS = {"heuristic": "the heuristic", "no_net": "the same search without a net"}  # by role in a gauntlet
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

    new_reigns = [reign for reign in reigns if reign.at > since and reign.kind in {"gate", "manual"}]
    latest_reign = _find_latest_rated_reign(learner, reigns)
    if latest_reign is None:
        return StrengthComparison(
            change=StrengthChange.UNRATED, has_unrated_champion=True, new_champions=len(new_reigns)
        )

    now = list_strengths(learner)[latest_reign.sha256]
    then = find_start_strength(learner, since)
    start_reign = find_start_reign(learner, since)
    is_only_rated_net = then is None or (bool(new_reigns) and then.sha256 == now.sha256)
    verdict = (
        None if then is None or is_only_rated_net else judge_gain(then, now, ConfigKey.parse(learner.game).players)
    )
    is_loss = verdict is not None and verdict.outcome is Outcome.LOSS
    # A short match against the bundled net may be undecided, although the Elo is clearly below that net's.
    is_below_bundled = now.vs_bundled.is_weaker or (is_loss and then is not None and then.sha256 is None)
    if verdict is not None and verdict.is_gain:
        change = StrengthChange.STRONGER
    elif start_reign is None and is_below_bundled:
        change = StrengthChange.BEHIND
    elif verdict is None:
        change = StrengthChange.UNRATED
    elif is_loss:
        change = StrengthChange.WEAKER
    else:
        change = StrengthChange.NO_MEASURED_GAIN

    opponent = now.vs_bundled.opponent  # an upgrade can bring another bundled net
    result_then = None
    elo_change = None
    if then is not None and verdict is not None and change is not StrengthChange.BEHIND:
        result_then = then.vs_bundled if then.vs_bundled.opponent == opponent else None
        if change is not StrengthChange.NO_MEASURED_GAIN and not (then.bound or now.bound):
            elo_change = verdict.change.elo
    return StrengthComparison(
        change=change,
        then=result_then,
        now=now.vs_bundled,
        elo_change=elo_change,
        has_unrated_champion=latest_reign is not reigns[-1],
        new_champions=len(new_reigns),
        is_partial=learner.reigns[0].replaced is not None and since < learner.reigns[0].at,
        curve=_build_curve(learner, start_reign or reigns[0], opponent),
        verdict=verdict,
    )


def _find_latest_rated_reign(learner: Learner, reigns: Sequence[Reign]) -> Reign | None:
    """Find the latest rated champion, provided that all its successors have passed the gate."""
    for reign in reversed(reigns):
        if reign.sha256 in learner.ladder_ratings:
            return reign
        if reign.kind != "gate":
            break
    return None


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


def describe_strength(games: Sequence[GameSummary], champions: Mapping[str, ChampionStatus]) -> SummaryStatement:
    """Answer whether the players got stronger. The first wins of a net from scratch are a result too."""
    changes = describe_strength_changes(games)
    first_wins = {
        game.game: statement
        for game in games
        if game.game in champions and (game.is_tested or len(games) == 1)
        if (statement := describe_first_wins(game, champions[game.game]))
    }
    if not first_wins:
        return changes
    first, *others = first_wins.values()
    if len(games) == 1:
        return first
    other_texts = [statement.text for statement in others]
    if any(game.change is StrengthChange.STRONGER for game in games):
        return SummaryStatement(text=changes.text, detail=" ".join([changes.detail, first.text, *other_texts]))
    untested = [game.game for game in games if not game.is_tested]
    caveats = [f"Not tested yet: {join_names(untested)}."] if untested else []
    return SummaryStatement(text=first.text, detail=" ".join([first.detail, *other_texts, changes.detail, *caveats]))


def describe_strength_changes(games: Sequence[GameSummary]) -> SummaryStatement:
    """Compare the ratings of the champions at the start of the period and now."""
    if all(game.change is StrengthChange.NO_CHAMPION for game in games):
        subject = games[0].game if len(games) == 1 else f"any of the {len(games)} games"
        return SummaryStatement(text=f"No champion yet for {subject}.")
    untested = [game.game for game in games if not game.is_tested]
    if len(untested) == len(games):
        return SummaryStatement(text="No new net has been tested yet.")

    champion_count = sum(game.new_champions for game in games)
    details = [f"{count_with_noun(champion_count, 'new champion')}." if champion_count else "No new champions."]
    if any(game.is_partial for game in games):
        details.append(f"This covers only the latest {REIGNS_MAX} champions of a game.")
    unconfirmed = _select_by_outcome(games, Outcome.UNCONFIRMED)
    if len(games) == 1:
        text = SINGLE_GAME_TEXTS[games[0].change].format(game=games[0].game)
        if unconfirmed:
            text = f"{games[0].game} got stronger (unconfirmed)."
        return SummaryStatement(text=text, detail=" ".join([*details, *_describe_results(games[0])]))

    stronger = [game for game in games if game.change is StrengthChange.STRONGER]
    caveats = {
        "Not confirmed by strangers": unconfirmed,
        "Contradicted by strangers": _select_by_outcome(games, Outcome.CONTRADICTED),
        "Weaker than before": [game.game for game in games if game.change is StrengthChange.WEAKER],
        "Below the bundled net": [game.game for game in games if game.now is not None and game.now.is_weaker],
        "Latest champion not rated yet": [game.game for game in games if game.has_unrated_champion],
        "Not tested yet": untested if stronger else [],
    }
    details += [f"{caveat}: {join_names(names)}." for caveat, names in caveats.items() if names]
    if stronger:
        label = f" ({len(unconfirmed)} unconfirmed)" if unconfirmed else ""
        text = f"{len(stronger)} of {len(games)} games got stronger{label}."
    elif all(game.now is None for game in games):
        text = "No champion has been rated against the bundled net yet."
    elif untested:
        text = f"No measured gain yet, with {len(games) - len(untested)} of {len(games)} games tested."
    else:
        text = "No game got measurably stronger."
    return SummaryStatement(text=text, detail=" ".join([*_describe_gains(stronger), *details]))


def describe_first_wins(game: GameSummary, champion: ChampionStatus) -> SummaryStatement | None:
    """Say whom a net from scratch has learned to beat. Return None if it has a gain, or is not behind."""
    if game.change is not StrengthChange.BEHIND and game.now is not None:
        return None
    even_share = 1 / ConfigKey.parse(game.game).players
    matchups: list[OpponentResult | AblationResult] = [*champion.win_rates, *champion.ablations]
    shares = {matchup.opponent: matchup.share for matchup in matchups if matchup.low > even_share}
    beaten = {name: shares[role] for role, name in FIRST_OPPONENTS.items() if role in shares}
    if not beaten:
        return None

    wins = join_names([f"{100 * share:.0f} % against {name}" for name, share in beaten.items()])
    goal = "" if game.now is None else f", against which it wins {100 * game.now.share:.0f} %"
    return SummaryStatement(
        text=f"{game.game} has learned to beat {next(iter(beaten))}.",
        detail=f"Its champion wins {wins}. The next goal is the bundled net{goal}.",
    )


def _select_by_outcome(games: Sequence[GameSummary], outcome: Outcome) -> list[str]:
    return [game.game for game in games if game.verdict is not None and game.verdict.outcome is outcome]


def _describe_gains(games: Sequence[GameSummary]) -> list[str]:
    """Give the range of the gains, and of what strangers have seen of them."""
    gains = _format_range(game.elo_change for game in games if game.elo_change is not None)
    if not gains:
        return []
    verdicts = (game.verdict for game in games if game.verdict and not game.verdict.are_strangers_too_weak)
    stranger_gains = _format_range(verdict.stranger_change.elo for verdict in verdicts if verdict.stranger_change)
    subject = "gains are" if " to " in gains else "gain is"
    second_figure = f", and {stranger_gains} against strangers" if stranger_gains else ""
    return [f"The measured {subject} about {gains} Elo{second_figure}."]


def _format_range(elos: Iterable[float]) -> str:
    rounded = sorted({int(round(elo, -1)) for elo in elos})
    return " to ".join(map(str, dict.fromkeys(rounded[:1] + rounded[-1:])))


def _describe_results(game: GameSummary) -> list[str]:
    if game.now is None:
        return []
    sentences = []
    if game.then is not None and game.then != game.now:
        rates = f"from {100 * game.then.share:.0f} % to {100 * game.now.share:.0f} %"
        sentences.append(f"Wins against the bundled net went {rates}.")
    if game.verdict is not None and game.verdict.figures:
        sentences.append(f"The gain is {game.verdict.outcome}: {game.verdict.figures}.")
    if game.now.is_weaker and game.change is not StrengthChange.BEHIND:
        sentences.append("The bundled net is still stronger.")
    if game.has_unrated_champion and game.new_champions:
        sentences.append("The latest champion is not rated yet.")
    return sentences
