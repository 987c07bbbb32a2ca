"""Chooses the one thing to do next: fix what is broken, stop where nothing gains, and otherwise continue."""

from collections.abc import Mapping, Sequence

from managers.deciders.learning.growth import can_serve
from managers.deciders.learning.pacing import SIMS_MIN, LearningLoopTuner
from managers.deciders.scheduling.training_limits import gpu_trainers
from managers.rental.ledger import RentalEndCause
from managers.report.diagnostics.advice import JOBS, MACHINES, build_advice
from managers.report.diagnostics.advice_records import Advice, RemedyButton
from managers.report.diagnostics.problems import LEARNING, has_schedulable_workers, own_conditions
from managers.report.summary.costs import find_end_cause, find_rental_stage
from managers.report.summary.inputs import SummaryInputs
from managers.report.summary.records import GameSummary, LearningTrend, Recommendation, RentalStage
from managers.report.text_format import as_sentence, join_names
from managers.runtime.condition import ConditionType
from ringrift_core.config.net_sizes import list_larger_sizes

SETTINGS = RemedyButton(label="Open settings", view="settings")
EXPERIMENTS = RemedyButton(label="View experiments", view="experiments")
# These are ids of rows of `/advice`.
BLOCKED_ADVICE = frozenset({"no games", *(f"waits {work}" for work in LEARNING)})
PLATEAU_ADVICE = "stuck"
WASTE_ADVICE = "waste"
FAILURE_CAUSES = frozenset({RentalEndCause.LEARNING_BROKEN, RentalEndCause.PROOF_FAILED})


def recommend(inputs: SummaryInputs, games: Sequence[GameSummary], blockers: Mapping[str, str]) -> Recommendation:
    """Return the first recommendation that applies. `blockers` says why each blocked game is blocked."""
    advice = build_advice(inputs.status)
    active_games = [game for game in games if game.trend is not LearningTrend.PAUSED]
    if fix := _fix_cluster(advice) or _fix_blocked_games(advice, blockers) or _fix_rental(inputs, active_games):
        return fix
    if not active_games:
        text = "Resume a game: training is paused."
        return Recommendation(action="resume", text=text, command="ringrift config resume-game GAME", button=SETTINGS)

    stage = find_rental_stage(inputs.ledger)
    if stage is RentalStage.STARTING and inputs.status.running:
        detail = "Each machine installs RingRift before it joins the cluster."
        text = "Wait: the rented machines are starting."
        return Recommendation(action="wait", text=text, detail=detail, button=MACHINES)
    return _stop_at_plateau(inputs, active_games) or _continue(inputs, active_games, stage)


def _fix_cluster(advice: Advice) -> Recommendation | None:
    """Recommend fixing the problem that is severe enough to be the headline of the advice."""
    problem = advice.headline_row
    if problem is None or problem.id in BLOCKED_ADVICE:
        return None
    return Recommendation(
        action="fix", text=problem.text, detail=problem.why, button=problem.remedy, covered_advice=(problem.id,)
    )


def _fix_blocked_games(advice: Advice, blockers: Mapping[str, str]) -> Recommendation | None:
    names = list(blockers)
    problem = advice.headline_row or next((row for row in advice.advice if row.id in BLOCKED_ADVICE), None)
    if not names and advice.headline_row is None:
        return None

    if len(names) > 1:
        text = f"Fix this first: {len(names)} games are blocked."
    elif names:
        text = f"Fix this first: {names[0]} is blocked."
    else:
        text = "Fix this first: no game can learn."
    if problem is None:  # only a running voter has advice about jobs
        detail = as_sentence(blockers[names[0]])
        return Recommendation(action="fix", text=text, detail=detail, command="ringrift jobs", button=JOBS)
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

    # Find out what keeps the nets from growing, since a larger net is the loop's own remedy for a plateau.
    could_serve_larger_net = any(_could_serve_larger_net(inputs, game.game) for game in games)
    has_had_gpus = find_rental_stage(inputs.ledger) is not RentalStage.NONE or gpu_trainers(
        inputs.state, inputs.settings
    )
    button = EXPERIMENTS
    command = ""
    remedy = "To get further, test other training settings in an experiment."
    if could_serve_larger_net and inputs.settings.training.size != "auto":
        remedy = "The size of the nets is fixed; to get further, let them grow."
        command = "ringrift config set training.size=auto"
        button = SETTINGS
    elif could_serve_larger_net and not has_had_gpus:
        remedy = "To get further, add one GPU, so that a larger net can be trained."
        button = MACHINES
    if find_rental_stage(inputs.ledger) is RentalStage.RUNNING:
        remedy += " First end the rental, which is still costing money."
        command = "ringrift rent --end-all"
        button = MACHINES
    detail = f"More time or more of the same machines is unlikely to help. {remedy}"
    return Recommendation(
        action="stop", text=text, detail=detail, command=command, button=button, covered_advice=(PLATEAU_ADVICE,)
    )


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
    details = [f"Levelled off: {join_names(levelled_off)}."] if levelled_off else []
    # The trends already say which games are not improving.
    covered_advice = (PLATEAU_ADVICE,) if levelled_off else ()
    if len(gaining) > 1:
        reason = f"{len(gaining)} games are still gaining"
    elif gaining:
        reason = f"{gaining[0]} is still gaining"
    else:
        reason = "it is too early to tell"
        details += [condition.message for condition in own_conditions(status, ConditionType.NO_IMPROVEMENT)]
        details.append("There are too few tests to show further gains or a plateau.")

    command = ""
    efficiency = status.gpu_efficiency
    if stage.is_over:
        text = f"Add budget to continue: {reason}." if gaining else "Add only a small budget: the trend is unclear."
        allowance = None if inputs.ledger is None else inputs.ledger.allowance
        amount = f"{allowance.dollars:g}" if gaining and allowance is not None else "DOLLARS"
        command = f"ringrift rent --budget {amount}"
        if not status.running:  # a start with the same amount would count as a restart, and renew nothing
            details.append("Start the node first.")
        elif has_schedulable_workers(status):
            details.append("Until then, only your own machines are training.")
    elif not status.running:
        text = f"Start the node again: {reason}."
        if inputs.ledger is not None and inputs.ledger.rentals:
            details.append("Machines were still rented when it stopped, so the cost may be higher by now.")
    elif efficiency is not None and efficiency.needs_attention:
        text = "Fix this first: paid GPU time is being wasted."
        detail = f"{efficiency.text} {efficiency.why} {efficiency.remedy}"
        return Recommendation(action="fix", text=text, detail=detail, button=MACHINES, covered_advice=(WASTE_ADVICE,))
    else:
        text = f"Keep going: {reason}."
        if _is_training_the_bottleneck(inputs, games):
            details.append("Training is the bottleneck, so more selfplay machines would add little.")
    return Recommendation(
        action="add_budget" if stage.is_over else "continue",
        text=text,
        detail=" ".join(details),
        command=command,
        covered_advice=covered_advice,
    )


def _is_training_the_bottleneck(inputs: SummaryInputs, games: Sequence[GameSummary]) -> bool:
    """Whether the loop has slowed selfplay down in every game, because training could not keep up."""
    tuner = LearningLoopTuner(inputs.settings)
    is_tuned = inputs.settings.selfplay.sims == "auto"
    return is_tuned and all(tuner.choose_sims(inputs.state, game.game) > SIMS_MIN for game in games)
