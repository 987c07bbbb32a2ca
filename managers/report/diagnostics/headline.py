"""Chooses the headline of a status from the first rule in RULES that applies; pure."""

from collections.abc import Callable, Mapping, Sequence
from types import MappingProxyType
from typing import Literal, NamedTuple

from managers.cluster.learning_duties import DUTY_OF_JOB
from managers.report import text_format
from managers.report.diagnostics.advice_records import AdviceRow, Headline
from managers.report.diagnostics.problems import (
    RECENT_S,
    find_rental_idleness,
    own_conditions,
    plateau_start,
    unpaused_games,
)
from managers.report.learning.strength_text import describe_strength
from managers.report.status_records import ChampionStatus, GameStatus, NodeStatus
from managers.report.text_format import as_sentence, count_with_noun, format_duration, join_names
from managers.runtime.condition import Condition, ConditionType
from ringrift_core.units import DAY_S, MINUTE_S

PLATEAU_ID = "standstill"


class AdviceEntry(NamedTuple):
    """A row of advice, with the values that its id and its rank come from."""

    kind: str
    scope: str  # distinguishes the rows of one kind, for example by game
    lost_share: float  # the share of the cluster's work that the problem costs
    row: AdviceRow
    conditions: Sequence[Condition] = ()  # those that the row stands for, the most severe first


HeadlineRule = Callable[[NodeStatus, Sequence[AdviceEntry]], Headline | None]


def choose_headline(status: NodeStatus, problems: Sequence[AdviceEntry]) -> Headline:
    """Choose the headline of a status. `problems` is its advice, the most costly first."""
    status = status.model_copy(update={"games": unpaused_games(status) or status.games})
    headlines = (rule(status, problems) for rule in RULES.values())
    return next(headline for headline in headlines if headline is not None)


def describe_new_champion(game: str, champion: ChampionStatus) -> str:
    """Return the sentence that announces a promotion."""
    return f"{game} has a new champion: {describe_strength(champion)}."


# ---- the rules ----


def _headline_rule_for_problem(kind: str) -> HeadlineRule:
    """Make a rule under which a problem of this kind is the headline, whatever its rank in the advice."""

    def rule(_status: NodeStatus, problems: Sequence[AdviceEntry]) -> Headline | None:
        problem = next((entry.row for entry in problems if entry.kind == kind), None)
        return None if problem is None else Headline(id=problem.id, level="bad", text=problem.text, second=problem.why)

    return rule


def _all_games_paused_headline(status: NodeStatus, _problems: Sequence[AdviceEntry]) -> Headline | None:
    if unpaused_games(status):
        return None
    text = f"Training is paused for {join_names([game.game for game in status.games])}."
    second = "Resume in the dashboard's settings, or run `ringrift config resume-game GAME`."
    return Headline(id="paused", level="quiet", text=text, second=second)


def _rollback_headline(status: NodeStatus, _problems: Sequence[AdviceEntry]) -> Headline | None:
    if (rollback := _latest_condition(status, ConditionType.CHAMPION_ROLLED_BACK)) is None:
        return None
    return Headline(id=f"rollback {rollback.game}", level="bad", text=rollback.message, second=rollback.detail)


def _stuck_headline(status: NodeStatus, problems: Sequence[AdviceEntry]) -> Headline | None:
    """Name a lasting problem that keeps all games from improving, before hours are lost.

    A stuck promotion does not count, because it may only be waiting a few seconds for another node's file.
    """
    # Find the kinds of jobs that are stuck or stalled in every game.
    games = {row.game for row in status.games}
    stuck = {(wait.subject, wait.game) for wait in own_conditions(status, ConditionType.WORK_STUCK)}
    stalled = {(condition.type, condition.game) for condition in status.conditions if not condition.forwarded}
    stopped_work = {
        kind
        for kind, duty in DUTY_OF_JOB.items()
        if all((kind, game) in stuck or (duty.condition_type, game) in stalled for game in games)
    }

    severe_problems = [entry for entry in problems if entry.row.level == "bad"]
    blockers = [
        entry.row
        for entry in severe_problems
        if entry.kind == "machines" or (entry.kind == "waits" and entry.scope in stopped_work)
    ]
    blockers += [entry.row for entry in severe_problems if entry.kind == "danger"]
    if not blockers:
        return None
    problem = blockers[0]
    return Headline(id=f"stopped {problem.id}", level="bad", text=problem.text, second=problem.why)


def _rental_headline(status: NodeStatus, _problems: Sequence[AdviceEntry]) -> Headline | None:
    if (idleness := find_rental_idleness(status.conditions)) is None:
        return None
    return Headline(id="rental", level="quiet", text=idleness.message, second=idleness.detail)


def _plateau_headline(status: NodeStatus, problems: Sequence[AdviceEntry]) -> Headline | None:
    if (plateau := _latest_condition(status, ConditionType.NO_IMPROVEMENT)) is None:
        return None
    return Headline(id=PLATEAU_ID, level="bad", text=plateau.message, second=_explain_plateau(status, problems))


def _improved_headline(status: NodeStatus, _problems: Sequence[AdviceEntry]) -> Headline | None:
    """Say which games have earned a new champion with a gain recently, if several are trained."""
    champions = _champions_newest_first(status)
    improved_games = [game for game, champion in champions if _has_improved_recently(champion, status.at)]
    if len(status.games) < 2 or not improved_games:
        return None

    parts = []
    unimproved = [(game, champion) for game, champion in champions if game not in improved_games]
    if len(unimproved) == 1:
        game, champion = unimproved[0]
        parts.append(f"{game} has not improved {text_format.format_since(plateau_start(champion), status.at)}")
    elif unimproved:
        parts.append(f"{join_names([game for game, _ in unimproved])} have not improved")

    games_without_champion = [row.game for row in status.games if row.champion is None]
    if games_without_champion:
        verb = "has" if len(games_without_champion) == 1 else "have"
        parts.append(f"{join_names(games_without_champion)} {verb} no champion yet")

    game, newest = champions[0]
    if newest.vs_bundled is not None:
        parts.append(f"Latest champion: {game} {describe_strength(newest)}")
    text = f"{join_names(improved_games)} got a new champion in the last {format_duration(RECENT_S)}."
    return Headline(id="stronger", level="news", text=text, second=" ".join(f"{part}." for part in parts))


def _champion_headline(status: NodeStatus, _problems: Sequence[AdviceEntry]) -> Headline | None:
    """Describe the latest champion, if there is only one game or no game has improved recently."""
    champions = _champions_newest_first(status)
    if not champions:
        return None

    game, champion = champions[0]
    age_s = status.at - champion.since
    distribution = status.model_distribution.get(champion.sha256)
    age_text = f"{format_duration(age_s)} old" if age_s < DAY_S else f"since {text_format.format_date(champion.since)}"
    parts = [describe_strength(champion), age_text]
    if distribution is not None:
        installed_count = len(distribution.nodes)
        parts.append(
            f"on {installed_count} of {count_with_noun(installed_count + len(distribution.missing), 'machine')}"
        )

    level: Literal["news", "quiet"] = "news" if _is_recent_champion(champion, status.at) else "quiet"
    champion_text = ", ".join(parts)
    if len(status.games) == 1:
        return Headline(id="training", level=level, text=f"Training {game}: champion {champion_text}.")
    text = f"Training {join_names([row.game for row in status.games])}."
    return Headline(id="training", level=level, text=text, second=f"Latest champion: {game} {champion_text}.")


def _no_champion_headline(status: NodeStatus, _problems: Sequence[AdviceEntry]) -> Headline:
    """Describe the progress of the game that is nearest to its first champion."""
    nearest = max(status.games, key=_progress_to_champion)
    step_text = "" if nearest.step is None else f" {text_format.add_period(nearest.step.text)}"
    text = f"No champion yet for {nearest.game}.{step_text}"
    return Headline(id="beginning", level="quiet", text=text, second=_first_champion_eta(nearest))


def _progress_to_champion(game: GameStatus) -> tuple[int, float]:
    """Return a sort key: the stage that a game has reached, then the finished share of that stage."""
    return (0, 0.0) if game.step is None else (game.step.number, game.step.share or 0.0)


def _first_champion_eta(game: GameStatus) -> str:
    """Say when the first champion is expected or, until that is known, the next milestone."""
    verdict = next((milestone for milestone in game.milestones if milestone.what == "verdict"), None)
    if verdict is not None and verdict.in_s_low is not None and verdict.in_s_high is not None:
        # Round to minutes, as the milestone's own text does.
        low_s, high_s = (MINUTE_S * round(seconds / MINUTE_S) for seconds in (verdict.in_s_low, verdict.in_s_high))
        return f"The first champion is expected {text_format.format_eta_range(low_s, high_s)}."
    upcoming = next((milestone for milestone in game.milestones if milestone.in_s is not None), None)
    return (
        "It is too early to say when the first champion will be ready."
        if upcoming is None
        else as_sentence(upcoming.text)
    )


RULES: Mapping[str, HeadlineRule] = MappingProxyType(
    {  # by the first word of the headline's id
        "majority": _headline_rule_for_problem("majority"),
        "failing": _headline_rule_for_problem("failing"),
        "halted": _headline_rule_for_problem("halted"),
        "rollback": _rollback_headline,
        "regression": _headline_rule_for_problem("regression"),
        "paused": _all_games_paused_headline,
        "stopped": _stuck_headline,
        "rental": _rental_headline,
        "standstill": _plateau_headline,
        "stronger": _improved_headline,
        "training": _champion_headline,
        "beginning": _no_champion_headline,
    }
)


def _champions_newest_first(status: NodeStatus) -> list[tuple[str, ChampionStatus]]:
    champions = [(row.game, row.champion) for row in status.games if row.champion is not None]
    return sorted(champions, key=lambda pair: -pair[1].since)


def _latest_condition(status: NodeStatus, condition_type: ConditionType) -> Condition | None:
    matches = own_conditions(status, condition_type)
    return max(matches, key=lambda condition: condition.since or 0.0, default=None)


def _is_recent_champion(champion: ChampionStatus, now: float) -> bool:
    return champion.kind not in {"rollback", "bundled"} and now - champion.since < RECENT_S


def _has_improved_recently(champion: ChampionStatus, now: float) -> bool:
    return champion.improved_at is not None and now - champion.improved_at < RECENT_S


def _explain_plateau(status: NodeStatus, problems: Sequence[AdviceEntry]) -> str:
    """Give the likeliest cause of a plateau: the most costly problem, or else the verdict on the latest candidate."""
    if problems:
        return f"{problems[0].row.text} {problems[0].row.why}".strip()
    for game, champion in _champions_newest_first(status):
        if champion.kind == "manual" and champion.since > plateau_start(champion):
            return f"The champion of {game} was promoted without a gauntlet, and no rating shows a gain."
    games_with_candidates = (row for row in status.games if row.candidates)
    latest_game = max(games_with_candidates, key=lambda row: row.candidates[0].at, default=None)
    if latest_game is None or not latest_game.candidates[0].reason:
        return "No cause was found."
    return f"The latest candidate of {latest_game.game}: {text_format.add_period(latest_game.candidates[0].reason)}"
