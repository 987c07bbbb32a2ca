"""Builds the ClusterSummary of a period. Trends come from the same measurements that size and end a rental."""

from dataclasses import replace

from managers.audit.valid_ratings import with_valid_ratings
from managers.deciders.learning.limits import CANDIDATES_STUCK
from managers.rental.cluster_view import GameProgress
from managers.rental.ledger import RentalEndCause
from managers.rental.view_builder import measure_progress
from managers.report.diagnostics.problems import own_conditions
from managers.report.diagnostics.unwatched_machines import NO_RENTER
from managers.report.learning.next_test import measure_distance_to_test
from managers.report.status_records import GameStatus, NodeStatus
from managers.report.summary.commands import suggest_command, suggest_ending_rental
from managers.report.summary.compute import summarize_compute
from managers.report.summary.costs import split_cost, summarize_cost
from managers.report.summary.inputs import SummaryInputs
from managers.report.summary.progress import describe_step, summarize_progress
from managers.report.summary.recommendation import STALL_TYPES, recommend
from managers.report.summary.records import (
    DEFAULT_PERIOD,
    ClusterSummary,
    CostSummary,
    GameSummary,
    LearningTrend,
    RentalStage,
    StrengthChange,
    StrengthComparison,
    SummaryStatement,
    parse_period,
)
from managers.report.summary.strength import compare_strength, describe_strength
from managers.report.text_format import count_with_noun, format_ago
from managers.runtime.condition import ConditionType
from ringrift_core.durations import UNITS_S
from ringrift_core.evaluation.ratings.gain_verdict import Outcome

TESTING_STAGE = 2  # of CandidateStage
MEASURED_CHANGES = frozenset({StrengthChange.STRONGER, StrengthChange.WEAKER, StrengthChange.BEHIND})
UNIT_NAMES = {"d": "day", "h": "hour", "m": "minute", "s": "second"}
CHANGE_TEXTS = {
    StrengthChange.STRONGER: "stronger",
    StrengthChange.WEAKER: "weaker",
    StrengthChange.BEHIND: "below the bundled net",
    StrengthChange.NO_MEASURED_GAIN: "no measured gain",
    StrengthChange.UNRATED: "not measured yet",
    StrengthChange.NO_CHAMPION: "no champion yet",
}
OUTCOME_TEXTS = {Outcome.UNCONFIRMED: "stronger (unconfirmed)", Outcome.CONTRADICTED: "no gain against strangers"}
TREND_TEXTS = {
    LearningTrend.GAINING: "still gaining",
    LearningTrend.UNCLEAR: "no clear trend",
    LearningTrend.LEVELLED_OFF: "levelled off",
    LearningTrend.BLOCKED: "blocked",
    LearningTrend.PAUSED: "paused",
}


def build_summary(inputs: SummaryInputs, period: str = DEFAULT_PERIOD) -> ClusterSummary:
    """Build the summary; call it in a thread. Raises InvalidArgumentError for an unknown period."""
    state = with_valid_ratings(inputs.state)
    inputs = replace(inputs, state=state)
    status = inputs.status
    if period == DEFAULT_PERIOD and not inputs.budget_set_at:
        period = "all"
    since, period_text = _resolve_period(inputs, period)
    cost = summarize_cost(state, inputs.ledger, inputs.spending, since, status.at, has_renter=_has_renter(status))
    dollars_by_game = split_cost(inputs.ledger, cost.dollars, since)

    games = []
    blockers = {}
    for game in status.games:
        progress = measure_progress(state, inputs.settings, game.game)
        trend = _find_trend(inputs, game, progress)
        if trend is LearningTrend.BLOCKED:
            blockers[game.game] = _explain_blocker(status, game, progress)
        dollars = dollars_by_game.get(game.game, 0.0) if dollars_by_game else None
        games.append(_summarize_game(inputs, game, since, trend, dollars))

    recommendation = recommend(inputs, games, blockers)
    if recommendation.action == "fix" and cost.stage in {RentalStage.STARTING, RentalStage.RUNNING}:
        cost = _explain_how_spending_ends(inputs, cost)
    return ClusterSummary(
        at=status.at,
        period=period,
        period_text=period_text,
        since=since,
        strength=_summarize_strength(inputs, games),
        cost=cost,
        recommendation=recommendation,
        games=tuple(games),
        compute=summarize_compute(inputs),
        progress=summarize_progress(inputs, games, since),
    )


def _summarize_game(
    inputs: SummaryInputs, game: GameStatus, since: float, trend: LearningTrend, dollars: float | None
) -> GameSummary:
    learner = inputs.state.learner(game.game)
    comparison = compare_strength(learner, since)
    has_verdict = any(net.gauntlet is not None and net.at > since for net in learner.nets.values())
    is_tested = has_verdict or comparison.new_champions > 0 or comparison.change in MEASURED_CHANGES
    has_untested_net = game.untested_since is not None and not inputs.settings.promotion.skip_gauntlet

    test_share = None
    if game.step is not None and game.step.number >= TESTING_STAGE:
        test_share = 1.0
    elif trend is not LearningTrend.PAUSED:
        test_share = measure_distance_to_test(inputs.state, inputs.settings, game.game).share
    return GameSummary(
        **dict(comparison),
        game=game.game,
        change_text=_label_change(comparison, is_tested=is_tested),
        trend=trend,
        trend_text=TREND_TEXTS[trend],
        dollars=dollars,
        is_tested=is_tested,
        has_untested_net=has_untested_net,
        step_text=describe_step(inputs, game.game, has_untested_net=has_untested_net),
        test_share=test_share,
    )


def _label_change(comparison: StrengthComparison, *, is_tested: bool) -> str:
    if not is_tested and comparison.change is StrengthChange.NO_MEASURED_GAIN:
        return "not tested yet"
    text = CHANGE_TEXTS[comparison.change]
    return text if comparison.verdict is None else OUTCOME_TEXTS.get(comparison.verdict.outcome, text)


def _summarize_strength(inputs: SummaryInputs, games: list[GameSummary]) -> SummaryStatement:
    statement = describe_strength(games, {game.game: game.champion for game in inputs.status.games if game.champion})
    improved_results = [game.now for game in games if game.change is StrengthChange.STRONGER and game.now is not None]
    if all(result.is_weaker for result in improved_results):  # `serve` would keep the bundled nets
        return statement
    return suggest_command(inputs, statement, "put the champions into your web game", "serve --follow {folder}")


def _has_renter(status: NodeStatus) -> bool:
    stalls = own_conditions(status, ConditionType.RENTAL_STALLED)
    return status.running and all(condition.reason != NO_RENTER for condition in stalls)


def _explain_how_spending_ends(inputs: SummaryInputs, cost: CostSummary) -> CostSummary:
    if not _has_renter(inputs.status):
        outlook = "No node is renewing the machines, so they end at their deadline."
    elif inputs.ledger is not None and inputs.ledger.gains is not None:
        outlook = "Without gains, renting ends by itself."
    else:
        outlook = "Renting may continue until the budget is used up."
    return suggest_ending_rental(inputs, cost.model_copy(update={"detail": f"{cost.detail} {outlook}"}))


def _resolve_period(inputs: SummaryInputs, period: str) -> tuple[float, str]:
    """Return the start of a period, and its name for people."""
    now = inputs.status.at
    if (duration_s := parse_period(period)) is not None:
        # Use the unit that was typed last, or a smaller one if that makes the number whole.
        units = [unit for unit, unit_s in UNITS_S.items() if unit_s <= UNITS_S[period.rstrip()[-1].lower()]]
        unit = next((unit for unit in units if not duration_s % UNITS_S[unit]), "s")
        length = count_with_noun(round(duration_s / UNITS_S[unit]), UNIT_NAMES[unit])
        return max(0.0, now - duration_s), f"Last {length}"
    if period == "all":
        return 0.0, "All time"
    return inputs.budget_set_at, f"Since the budget was set {format_ago(inputs.budget_set_at, now)}"


def _find_trend(inputs: SummaryInputs, game: GameStatus, progress: GameProgress) -> LearningTrend:
    if game.game not in inputs.settings.active_games:
        return LearningTrend.PAUSED
    if _explain_blocker(inputs.status, game, progress):
        return LearningTrend.BLOCKED
    # Like the renter, give a game new tests after a change of the budget or the settings.
    tracking = None if inputs.ledger is None else inputs.ledger.gains
    if progress.stalled_since > (inputs.budget_set_at if tracking is None else tracking.since):
        return LearningTrend.LEVELLED_OFF

    # An earlier gain is no longer a trend once any part of the cluster has found signs of a plateau.
    learner = inputs.state.learner(game.game)
    has_plateau_signs = (
        progress.stalled_since
        or game.stuck >= CANDIDATES_STUCK
        or own_conditions(inputs.status, ConditionType.NO_IMPROVEMENT)
        or _has_renter_given_up(inputs, progress)
    )
    if has_plateau_signs or progress.gained_at <= inputs.budget_set_at:
        return LearningTrend.UNCLEAR
    has_gained = compare_strength(learner, inputs.budget_set_at).change is StrengthChange.STRONGER
    return LearningTrend.GAINING if has_gained else LearningTrend.UNCLEAR


def _has_renter_given_up(inputs: SummaryInputs, progress: GameProgress) -> bool:
    """Whether renting has ended for lack of gains, and this game has had none since."""
    end = None if inputs.ledger is None else inputs.ledger.end
    return end is not None and end.cause is RentalEndCause.NO_GAINS and progress.gained_at <= end.at


def _explain_blocker(status: NodeStatus, game: GameStatus, progress: GameProgress) -> str:
    """Return what keeps a game from learning, or "" if nothing does."""
    for condition in status.conditions:
        if condition.type in STALL_TYPES and condition.game == game.game and not condition.forwarded:
            return condition.summary
    return progress.failure
