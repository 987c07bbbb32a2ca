"""Says what each game is doing, how much work has been done, and when the next result is expected."""

from collections.abc import Sequence

from managers.report.diagnostics.problems import LEARNING, own_conditions
from managers.report.learning.champion_eta import format_eta
from managers.report.learning.durations import MEASURED_FACTOR, FallbackDurationModel, TimeEstimate
from managers.report.learning.selfplay_turns import SelfplayTurns
from managers.report.summary.commands import suggest_restart
from managers.report.summary.inputs import SummaryInputs
from managers.report.summary.records import GameSummary, LearningTrend, NextResult, ProgressSummary
from managers.report.text_format import count_with_noun, format_ago, join_names
from managers.runtime.condition import ConditionType
from managers.state.records.game_spans import PeriodGames, count_games_since
from managers.state.records.jobs import JobStatus

STEP_TEXTS = {"gauntlet": "testing", "rating": "rating", "training": "training", "selfplay": "selfplay"}  # by job kind
SOON_S = 120.0  # a gauntlet may end after any block of games, so shorter forecasts would only flicker


def describe_step(inputs: SummaryInputs, game: str, *, has_untested_net: bool) -> str:
    """Name the furthest step that a game is in. On a stopped node, only a net without a test is worth naming."""
    if game not in inputs.settings.active_games:
        return "paused"
    if not inputs.status.running:
        return "untested net" if has_untested_net else ""
    for kind, text in STEP_TEXTS.items():
        if any(job.status is JobStatus.RUNNING for job in inputs.state.jobs.active_for_game(game, kind)):
            return text
    return "waiting"


def summarize_progress(inputs: SummaryInputs, games: Sequence[GameSummary], since: float) -> ProgressSummary:
    """Give the work of a period. If there was any before it, the details begin with the work of all time."""
    progress = _summarize_all_work(inputs, games)
    if not _has_work_before(inputs, since):
        return progress

    learners = [inputs.state.learner(game.game) for game in games]
    nets = sum(net.job is not None and net.at > since for learner in learners for net in learner.nets.values())
    played = _count_period_games(inputs, since)
    text = f"{count_with_noun(nets, 'net')} trained in this period."
    if played is not None and not played.games and not nets:
        text = "No games were played and no nets were trained in this period."
    elif played is not None:
        text = f"{'' if played.is_exact else 'About '}{count_with_noun(played.games, 'game')} played, {text}"
    return progress.model_copy(update={"text": text, "detail": f"All time: {progress.text} {progress.detail}".rstrip()})


def _count_period_games(inputs: SummaryInputs, since: float) -> PeriodGames | None:
    """Add up the games of all configurations, with those that are not saved yet. Return None if they are unknown."""
    games = 0
    is_exact = True
    for game in inputs.status.games:
        counted = count_games_since(inputs.state.learner(game.game).game_spans, since)
        if counted is None:
            return None
        games += min(counted.games, game.games) + game.unsaved_games  # `game.games` leaves out withdrawn guests
        is_exact &= counted.is_exact
    return PeriodGames(games, is_exact)


def _has_work_before(inputs: SummaryInputs, since: float) -> bool:
    state = inputs.state
    has_games = any(span.first_at < since for learner in state.learners.values() for span in learner.game_spans)
    has_runs = any(learner.history and learner.history[0].ended_at < since for learner in state.learners.values())
    jobs = (*state.jobs.active.values(), *state.jobs.finished.values())
    return has_games or has_runs or any(job.queued_at < since for job in jobs)


def _summarize_all_work(inputs: SummaryInputs, games: Sequence[GameSummary]) -> ProgressSummary:
    """Give the work of all time, followed by the next result or, on a stopped node, by the nets without a test."""
    status = inputs.status
    played = sum(game.games + game.unsaved_games for game in status.games)
    nets = sum(game.tally.get("training.succeeded", 0) for game in status.games)
    text = f"{count_with_noun(played, 'game')} played, {count_with_noun(nets, 'net')} trained."
    progress = ProgressSummary(text=text, games=played, nets=nets)
    if not status.running:
        return _name_untested_nets(inputs, progress, games)

    model = FallbackDurationModel(inputs.state, inputs.settings)
    result = _predict_next_result(inputs, games, is_measured=model.slowness is not None)
    if result is None:
        return progress
    latest_test = _describe_latest_test(inputs)
    when = format_eta(TimeEstimate(result.in_s, result.in_s_low, result.in_s_high))
    subject = f" for {result.game}" if len(games) > 1 else ""
    sentences = [f"{'Next' if latest_test else 'First'} result{subject} {when}."]
    if model.slowness is None:
        sentences.append("That is a rough guess until the speed is measured.")
    elif latest_test:
        sentences.append(latest_test)
    elif SelfplayTurns(inputs.state, inputs.settings).do_games_take_turns:
        sentences.append(f"The games take turns on {count_with_noun(inputs.state.working_cores, 'core')}.")
    return progress.model_copy(update={"detail": " ".join(sentences), "next_result": result})


def _predict_next_result(
    inputs: SummaryInputs, games: Sequence[GameSummary], *, is_measured: bool
) -> NextResult | None:
    """Find the gauntlet that is expected to end first, among the games that are neither blocked nor stuck."""
    stuck_work = own_conditions(inputs.status, ConditionType.WORK_STUCK)
    excluded = {condition.game for condition in stuck_work if condition.subject in LEARNING}
    excluded |= {game.game for game in games if game.trend is LearningTrend.BLOCKED}
    results = (
        NextResult(game=game.game, in_s=verdict.in_s, in_s_low=verdict.in_s_low, in_s_high=verdict.in_s_high)
        for game in inputs.status.games
        for verdict in game.milestones
        if verdict.what == "verdict" and verdict.in_s is not None and game.game not in excluded
    )
    result = min(results, key=lambda result: result.in_s, default=None)
    if result is None or not is_measured:
        return result
    low_s = result.in_s / MEASURED_FACTOR if result.in_s > SOON_S else 0.0
    return result.model_copy(update={"in_s_low": low_s, "in_s_high": MEASURED_FACTOR * max(SOON_S, result.in_s)})


def _describe_latest_test(inputs: SummaryInputs) -> str:
    """Say when the latest gauntlet ended, which explains why the forecast is for a later result."""
    gauntlets = (
        job for game in inputs.status.games for job in inputs.state.jobs.finished_for_game(game.game, "gauntlet")
    )
    ends = (job.ended_at for job in gauntlets if job.status is JobStatus.SUCCEEDED and job.ended_at is not None)
    ended_at = max(ends, default=None)
    return "" if ended_at is None else f"The last test ended {format_ago(ended_at, inputs.status.at)}."


def _name_untested_nets(
    inputs: SummaryInputs, progress: ProgressSummary, games: Sequence[GameSummary]
) -> ProgressSummary:
    names = [game.game for game in games if game.has_untested_net and game.trend is not LearningTrend.PAUSED]
    if not names:
        return progress
    if len(names) == 1:
        detail = f"The newest net of {names[0]} is untested."
    else:
        detail = f"The newest nets of {join_names(names)} are untested."
    purpose = "test it" if len(names) == 1 else "test them all"
    return suggest_restart(inputs, progress.model_copy(update={"detail": detail}), purpose, " --until-tested")
