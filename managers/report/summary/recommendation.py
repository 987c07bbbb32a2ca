"""Chooses the one thing to do next: fix what is broken, stop where nothing gains, and otherwise continue."""

from collections.abc import Mapping, Sequence

from managers.cluster.learning_duties import DUTY_OF_JOB
from managers.deciders.learning.growth import can_serve
from managers.deciders.learning.recipe import current_plan
from managers.deciders.scheduling.training_limits import gpu_trainers
from managers.rental.ledger import RentalEndCause
from managers.report.diagnostics.advice import JOBS, MACHINES, STYLES, list_problems
from managers.report.diagnostics.advice_records import RemedyButton
from managers.report.diagnostics.headline import AdviceEntry
from managers.report.diagnostics.problems import LEARNING, has_schedulable_workers, own_conditions
from managers.report.summary.commands import suggest_command, suggest_ending_rental, suggest_restart
from managers.report.summary.costs import find_end_cause, find_rental_stage
from managers.report.summary.inputs import SummaryInputs
from managers.report.summary.records import GameSummary, LearningTrend, Recommendation, RentalStage, StrengthChange
from managers.report.text_format import as_sentence, join_names
from managers.runtime.condition import Condition, ConditionType, Severity
from ringrift_core.config.net_sizes import list_larger_sizes

SETTINGS = RemedyButton(label="Open settings", view="settings")
EXPERIMENTS = RemedyButton(label="View experiments", view="experiments")
STALL_TYPES = frozenset({ConditionType.PROMOTION_STALLED, *(duty.condition_type for duty in DUTY_OF_JOB.values())})
# These come before all other problems, in this order, and without the delay after which they raise an alarm.
FATAL_TYPES = (
    ConditionType.QUORUM_LOST,
    ConditionType.NODE_FAILING,
    ConditionType.HALTED,
    ConditionType.CHAMPION_REGRESSED,
    ConditionType.NO_COMPUTE,
)
PLATEAU_ADVICE = STYLES[ConditionType.CANDIDATES_REJECTED].kind  # the id of a row that the trends already state
FAILURE_CAUSES = frozenset({RentalEndCause.LEARNING_BROKEN, RentalEndCause.PROOF_FAILED})


def recommend(inputs: SummaryInputs, games: Sequence[GameSummary], blockers: Mapping[str, str]) -> Recommendation:
    """Return the first recommendation that applies. `blockers` says why each blocked game is blocked."""
    problems = list_problems(inputs.status)
    active_games = [game for game in games if game.trend is not LearningTrend.PAUSED]
    stage = find_rental_stage(inputs.ledger)
    stop = _stop_at_plateau(inputs, active_games) if active_games else None
    urgent = (
        _fix_cluster(problems)
        or _fix_blocked_games(inputs, problems, active_games, blockers)
        or _fix_rental(inputs, active_games)
        or (stop if stage is RentalStage.RUNNING else None)  # no warning costs as much as paying for nothing
        or _fix_warning(inputs, problems)
    )
    if urgent is not None:
        return urgent
    if not active_games:
        resume = Recommendation(action="resume", text="Resume a game: training is paused.", button=SETTINGS)
        return suggest_command(inputs, resume, "resume one", "config resume-game --data-dir {folder} GAME")

    if stage is RentalStage.STARTING and inputs.status.running:
        detail = "Each machine installs RingRift before it joins the cluster."
        text = "Wait: the rented machines are starting."
        return Recommendation(action="wait", text=text, detail=detail, button=MACHINES)
    return stop or _continue(inputs, active_games, stage)


def _fix_cluster(problems: Sequence[AdviceEntry]) -> Recommendation | None:
    """Recommend fixing a problem that stops the whole cluster, or that is critical."""
    own = [problem for problem in problems if not problem.conditions[0].forwarded and not _blocks_learning(problem)]
    fatal = [problem for type_ in FATAL_TYPES for problem in own if problem.conditions[0].type is type_]
    critical = [problem for problem in own if problem.conditions[0].severity is Severity.CRITICAL]
    return _fix_first([*fatal, *critical])


def _fix_warning(inputs: SummaryInputs, problems: Sequence[AdviceEntry]) -> Recommendation | None:
    """Recommend fixing the most costly of the remaining problems. What guests say about themselves does not count."""

    def needs_fix(condition: Condition) -> bool:
        is_from_guest = condition.forwarded and inputs.state.is_guest(condition.node)
        return (
            condition.needs_attention and condition.type is not ConditionType.CANDIDATES_REJECTED and not is_from_guest
        )

    return _fix_first([problem for problem in problems if needs_fix(problem.conditions[0])])


def _fix_first(problems: Sequence[AdviceEntry]) -> Recommendation | None:
    if not problems:
        return None
    row = problems[0].row
    return Recommendation(action="fix", text=row.text, detail=row.why, button=row.remedy, covered_advice=(row.id,))


def _blocks_learning(problem: AdviceEntry) -> bool:
    condition = problem.conditions[0]
    is_stuck = condition.type is ConditionType.WORK_STUCK and condition.subject in LEARNING
    return not condition.forwarded and (is_stuck or condition.type in STALL_TYPES)


def _fix_blocked_games(
    inputs: SummaryInputs, problems: Sequence[AdviceEntry], games: Sequence[GameSummary], blockers: Mapping[str, str]
) -> Recommendation | None:
    """Recommend fixing the games that are blocked, or a kind of job that is stuck in every game."""

    def stops_every_game(problem: AdviceEntry) -> bool:
        # A promotion may only be waiting a few seconds for another node's file.
        stopped_games = {condition.game for condition in problem.conditions if condition.subject != "promotion"}
        return bool(games) and all(game.game in stopped_games for game in games)

    names = list(blockers)
    blocking = list(filter(_blocks_learning, problems))
    total_stops = list(filter(stops_every_game, blocking))
    if not names and not total_stops:
        return None

    problem = next((entry.row for entry in (*total_stops, *blocking)), None)
    if len(names) > 1:
        text = f"Fix this first: {len(names)} games are blocked."
    elif names:
        text = f"Fix this first: {names[0]} is blocked."
    else:
        text = "Fix this first: no game can learn."
    if problem is None:  # only a running voter has advice about jobs
        fix = Recommendation(action="fix", text=text, detail=as_sentence(blockers[names[0]]), button=JOBS)
        return suggest_command(inputs, fix, "see the jobs", "jobs --data-dir {folder}")
    detail = f"{problem.text} {problem.why}"
    return Recommendation(action="fix", text=text, detail=detail, button=problem.remedy, covered_advice=(problem.id,))


def _fix_rental(inputs: SummaryInputs, games: Sequence[GameSummary]) -> Recommendation | None:
    """Recommend fixing the failure that has ended renting, unless every game has trained a net since."""
    end = None if inputs.ledger is None else inputs.ledger.end
    if end is None or end.cause not in FAILURE_CAUSES:
        return None
    has_trained_since = all((inputs.state.learner(game.game).trained_at or 0.0) > end.at for game in games)
    if end.cause is RentalEndCause.LEARNING_BROKEN and has_trained_since:
        return None
    return Recommendation(action="fix", text="Fix the failure before you rent again.", detail=as_sentence(end.reason))


def _stop_at_plateau(inputs: SummaryInputs, games: Sequence[GameSummary]) -> Recommendation | None:
    trends = {game.trend for game in games}
    has_renter_given_up = inputs.ledger is not None and find_end_cause(inputs.ledger) == RentalEndCause.NO_GAINS
    if trends == {LearningTrend.LEVELLED_OFF}:
        subject = games[0].game if len(games) == 1 else "every game"
        text = f"Stop here: {subject} has levelled off."
    elif has_renter_given_up and LearningTrend.GAINING not in trends:
        text = "Stop here: the latest spending bought no measured gain."
    else:
        return None
    if all(game.change is StrengthChange.NO_CHAMPION for game in games):
        text = "Stop here: training has produced no champion."

    # Find out what keeps the nets from growing, since a larger net is the loop's own remedy for a plateau.
    could_serve_larger_net = any(_could_serve_larger_net(inputs, game.game) for game in games)
    has_had_gpus = find_rental_stage(inputs.ledger) is not RentalStage.NONE or gpu_trainers(
        inputs.state, inputs.settings
    )
    is_size_the_limit = could_serve_larger_net and inputs.settings.training.size != "auto"
    is_paying = find_rental_stage(inputs.ledger) is RentalStage.RUNNING
    button = EXPERIMENTS
    remedy = "To get further, test other training settings in an experiment."
    if is_size_the_limit:
        remedy = "The size of the nets is fixed; to get further, let them grow."
        button = SETTINGS
    elif could_serve_larger_net and not has_had_gpus:
        remedy = "To get further, add one GPU, so that a larger net can be trained."
        button = MACHINES
    if is_paying:
        remedy += " First end the rental, which is still costing money."
        button = MACHINES
    detail = f"More time or more of the same machines is unlikely to help. {remedy}"
    stop = Recommendation(action="stop", text=text, detail=detail, button=button, covered_advice=(PLATEAU_ADVICE,))
    if is_paying:
        return suggest_ending_rental(inputs, stop)
    if is_size_the_limit:
        return suggest_command(inputs, stop, "do so", "config set --data-dir {folder} training.size=auto")
    return stop


def _could_serve_larger_net(inputs: SummaryInputs, game: str) -> bool:
    learner = inputs.state.learner(game)
    if learner.player is None:
        return False
    return any(can_serve(game, size) for size in list_larger_sizes(learner.nets[learner.player].arch)[:1])


def _continue(inputs: SummaryInputs, games: Sequence[GameSummary], stage: RentalStage) -> Recommendation:
    """Say how to continue, given that nothing is broken and some game may still gain."""
    status = inputs.status
    gaining = [game.game for game in games if game.trend is LearningTrend.GAINING]
    levelled_off = [game.game for game in games if game.trend is LearningTrend.LEVELLED_OFF]
    details = [_describe_levelled_off(inputs, levelled_off, stage)] if levelled_off else []
    # The trends already say which games are not improving.
    covered_advice = (PLATEAU_ADVICE,) if levelled_off else ()
    if len(gaining) > 1:
        reason = f"{len(gaining)} games are still gaining"
    elif gaining:
        reason = f"{gaining[0]} is still gaining"
    else:
        reason = "it is too early to tell"
        details += [condition.message for condition in own_conditions(status, ConditionType.NO_IMPROVEMENT)]

    ledger = inputs.ledger
    if stage.is_over:
        text = f"Add budget to continue: {reason}." if gaining else "Add only a small budget: the trend is unclear."
        # Unless Ctrl-C has closed the rental, a start with the same amount counts as a restart and renews nothing.
        if not status.running and ledger is not None and not ledger.is_closed:
            details.append("Start the node first.")
        elif status.running and has_schedulable_workers(status):
            details.append("Until then, only your own machines are training.")
    elif not status.running:
        text = "Continue training" if stage is RentalStage.NONE else "Start the node again"
        text += f": {reason}." if gaining else "."
        if ledger is not None and ledger.rentals:
            details.append("Machines were still rented when it stopped; without it, they shut down at their deadline.")
    else:
        text = f"Keep going: {reason}."
        if _is_training_the_bottleneck(inputs, games):
            details.append("Training is the bottleneck, so more selfplay machines would add little.")
    recommendation = Recommendation(
        action="add_budget" if stage.is_over else "continue",
        text=text,
        detail=" ".join(details),
        covered_advice=covered_advice,
    )
    if stage.is_over:
        return _suggest_budget(inputs, recommendation, is_gaining=bool(gaining))
    can_restart = not status.running and stage is RentalStage.NONE
    return suggest_restart(inputs, recommendation, "continue") if can_restart else recommendation


def _suggest_budget(inputs: SummaryInputs, recommendation: Recommendation, *, is_gaining: bool) -> Recommendation:
    allowance = None if inputs.ledger is None else inputs.ledger.allowance
    amount = f"{allowance.dollars:.10g}" if is_gaining and allowance is not None else "DOLLARS"
    purpose = "allow a new amount from now on, in place of what is left"
    return suggest_command(inputs, recommendation, purpose, "rent --data-dir {folder} --budget " + amount)


def _describe_levelled_off(inputs: SummaryInputs, games: Sequence[str], stage: RentalStage) -> str:
    """Name the games that have levelled off, and say whether they still cost money."""
    names = join_names(games)
    if stage.is_over:
        return f"A new budget also retries what has levelled off: {names}."
    if stage is not RentalStage.RUNNING:
        return f"Levelled off: {names}."
    if set(games) <= set(inputs.state.rental_paused_games):
        return f"Rented machines no longer play what has levelled off: {names}."
    return f"Levelled off, but still paid for: {names}."


def _is_training_the_bottleneck(inputs: SummaryInputs, games: Sequence[GameSummary]) -> bool:
    """Whether the loop has slowed selfplay down in every game, because training could not keep up."""
    return all(current_plan(inputs.state, inputs.settings, game.game).has_surplus for game in games)
