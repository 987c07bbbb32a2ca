"""One-line descriptions of the state's transitions, for people, logs and scripts.

Nothing in the pipeline depends on them.
"""

from collections.abc import Callable, Iterator
from functools import partial

from managers.events.records import ActivityLine, Importance, short_digest
from managers.state.cluster_state import ClusterState, CommandResult, StateTransition, TransitionKind
from managers.state.reason_messages import describe_job_end_reason
from managers.state.records import tasks
from managers.state.records.jobs import Job, JobEndCause, JobStatus
from managers.state.records.ladder_ratings import RatingOutcome, RatingResult, RatingTask
from managers.state.records.learners import Learner
from managers.state.records.rating_lookups import result_against_bundled
from managers.state.records.settings import SettingsChangeSource, SettingsRevision
from ringrift_core.evaluation.gate.roles import OpponentRole
from ringrift_core.evaluation.ratings.estimates import format_elo

WeightedText = tuple[Importance, str]


def describe_transitions(state: ClusterState, result: CommandResult) -> Iterator[ActivityLine]:
    """Describe each transition of a command, given the state after it."""
    for transition in result.transitions:
        importance, text = _describe_transition(state, transition)
        yield ActivityLine(
            at=state.now,
            event=transition.what.value,
            game=transition.game,
            job=transition.job,
            node=transition.node,
            weight=importance,
            text=text,
        )


def format_net_name(learner: Learner, sha256: str | None) -> str:
    """Name a net by its label and its digest. The digest is needed because nets of one parent share a version."""
    if (result := result_against_bundled(learner, sha256)) is not None and result.is_bundled_net:
        return result.opponent
    net = learner.nets.get(sha256 or "")
    if net is None or not (net.name or net.version):
        return short_digest(sha256)
    return f"{net.label} ({short_digest(sha256)})"


def _describe_transition(state: ClusterState, transition: StateTransition) -> WeightedText:
    job = state.jobs.get(transition.job or "")
    if transition.what.startswith("job_") and job is not None:
        return _describe_job_transition(state, transition.what, job, transition.node)
    if transition.what is TransitionKind.SETTINGS_CHANGED and state.settings is not None:
        return _describe_settings_change(state.settings.history[-1])
    if transition.what is TransitionKind.HALTED and state.halt is not None:
        return "outcome", f"halted by {state.halt.by}: {state.halt.reason}"
    if transition.what is TransitionKind.RESUMED:
        return "outcome", "resumed"
    describe = _LEARNER_DESCRIBERS.get(transition.what)
    if describe is not None and transition.game is not None:
        return describe(state.learner(transition.game))
    subject = transition.game or transition.node or ""
    return "step", f"{subject} {transition.what.value.replace('_', ' ')}".strip()


def _describe_settings_change(revision: SettingsRevision) -> WeightedText:
    if revision.origin.source is SettingsChangeSource.SEED:
        return "step", f"initial settings from {revision.origin.by}: {revision.summary}"
    return "outcome", f"settings changed by {revision.origin.by}: {revision.summary}"


def _describe_job_failure(kind: TransitionKind, job: Job, node: str | None) -> WeightedText:
    location = "" if node is None else f" on {node}"
    text = f"{job.id} {kind.removeprefix('job_')}{location}: {describe_job_end_reason(job)}"
    was_requeued = job.status is JobStatus.QUEUED
    if was_requeued:
        text += "; it was queued again"
    # Jobs are routinely requeued after a restart, because a cluster that shuts down has no quorum left to record their
    # end. A crash is reported by its own event.
    is_routine = was_requeued and job.cause is JobEndCause.NODE_RESTARTED
    importance: Importance = "step" if is_routine else "trouble"
    return importance, text


def _describe_job_transition(state: ClusterState, kind: TransitionKind, job: Job, node: str | None) -> WeightedText:
    net_name = partial(format_net_name, state.learner(job.game))
    gauntlet_label = "dry run" if tasks.is_dry_run_gauntlet(job.task) else "gauntlet"
    if kind in {TransitionKind.JOB_FAILED, TransitionKind.JOB_RETRIED, TransitionKind.JOB_LOST}:
        return _describe_job_failure(kind, job, node)

    match job.task, job.outcome:
        case _, tasks.GauntletOutcome() as outcome:
            assert isinstance(job.task, tasks.GauntletTask)
            return "outcome", f"{gauntlet_label} of {net_name(job.task.candidate)}: {describe_verdict(outcome)}"
        case RatingTask(model=model), RatingOutcome() as rating:
            return "outcome", f"{net_name(model)} {describe_rating(rating)}"
        case tasks.TrainingTask() as task, tasks.TrainingOutcome() as outcome if _has_grown(state, task, outcome):
            return "outcome", f"the net has grown to size {outcome.arch}"
        case _, tasks.TrainingOutcome() as outcome:
            losses = ", ".join(f"{loss} {value:.3f}" for loss, value in sorted(outcome.losses.items()))
            candidate = short_digest(outcome.candidate)
            return "step", f"trained {candidate}: {outcome.steps} steps, {losses or 'no validation'}"
        case tasks.GauntletTask() as task, _ if kind is TransitionKind.JOB_STARTED:
            return "outcome", f"{gauntlet_label} of {net_name(task.candidate)} started"
        case tasks.TrainingTask() as task, _ if kind is TransitionKind.JOB_STARTED:
            if _may_have_run_before(state, job):
                return "outcome", f"training of {task.steps:,} steps restarted, from its last checkpoint if it has one"
            parent = net_name(task.parent) if task.parent else "random weights"
            return "outcome", f"training started: {task.steps:,} steps from {parent}"
        case _:
            reason = f": {describe_job_end_reason(job)}" if describe_job_end_reason(job) else ""
            return "step", f"{job.id} {kind.removeprefix('job_')}{reason}"


def _has_grown(state: ClusterState, task: tasks.TrainingTask, outcome: tasks.TrainingOutcome) -> bool:
    parent = None if task.parent is None else state.learner(task.game).nets.get(task.parent)
    return parent is not None and parent.arch != outcome.arch


def describe_rating(rating: RatingResult) -> str:
    """Describe a net's result against the bundled net and its Elo, as words that follow the net's name."""
    return f"{rating.vs_bundled.summary}, Elo {format_elo(rating.elo, rating.margin, rating.bound)}"


def describe_verdict(outcome: tasks.GauntletOutcome) -> str:
    """Describe the verdict of a gauntlet with its reason."""
    if outcome.verdict == "passed":
        opponents: list[str] = [matchup.opponent for matchup in outcome.rows]
        opponents += [OpponentRole(ablation.opponent).label for ablation in outcome.ablations]
        return f"passed against {', '.join(opponents)}"
    return f"{outcome.verdict}: {outcome.reason}"


def _may_have_run_before(state: ClusterState, job: Job) -> bool:
    """Whether a job may have been started before: it has failed or lost a node, or its node has restarted since.

    Only the job itself finds out whether it has a checkpoint.
    """
    member = state.members.get(job.node or "")
    return bool(job.attempts or job.losses) or (member is not None and member.joined_at > job.queued_at)


def _describe_candidate(learner: Learner) -> WeightedText:
    net = next(reversed(learner.nets.values()))
    if _has_only_starting_net(learner):
        return "outcome", "the starting net was added"
    if net.job is None:  # it is a bundled or an uploaded net
        return "outcome", f"net {format_net_name(learner, net.sha256)} was added"
    return "outcome", f"candidate {format_net_name(learner, net.sha256)} is ready"


def _describe_selfplay_net(learner: Learner) -> WeightedText:
    name = "the starting net" if _has_only_starting_net(learner) else format_net_name(learner, learner.current)
    return "outcome", f"selfplay now uses {name}"


def _has_only_starting_net(learner: Learner) -> bool:
    """Whether a game's only net was not trained here. The state learns only later whether it is the bundled one."""
    return len(learner.nets) == 1 and all(net.job is None for net in learner.nets.values())


def _describe_promotion(learner: Learner) -> WeightedText:
    reign = learner.current_reign
    rating = learner.rating(learner.champion)
    assert reign is not None, "a promotion begins a reign"
    elo = "" if rating is None else f", Elo {format_elo(rating.elo, rating.margin, rating.bound, learner.elo_scale)}"
    if reign.kind == "bundled":
        return "outcome", f"starting from the bundled net{elo}: {reign.reason}"
    champion = f"new champion {format_net_name(learner, reign.sha256)}{elo}"
    if reign.kind == "manual":
        return "outcome", f"{champion}, promoted without a gauntlet ({reign.reason})"
    return "outcome", f"{champion}: {reign.reason}"


def _describe_rollback(learner: Learner) -> WeightedText:
    rollback = learner.rollbacks[-1]
    return "trouble", (
        f"champion {format_net_name(learner, rollback.from_sha256)} was rolled back ({rollback.trigger}): "
        f"{rollback.reason}; {format_net_name(learner, rollback.to_sha256)} is champion again"
    )


def _describe_rollback_hold(learner: Learner) -> WeightedText:
    if not learner.held:
        return "outcome", "automatic rollbacks are on again"
    return "trouble", f"automatic rollbacks are paused until someone reviews them: {learner.held}"


def _describe_game_totals(learner: Learner) -> WeightedText:
    total = learner.total_data
    return "step", f"{total.games} games, {total.rows} rows"


_LEARNER_DESCRIBERS: dict[TransitionKind, Callable[[Learner], WeightedText]] = {
    TransitionKind.CANDIDATE_ADDED: _describe_candidate,
    TransitionKind.CURRENT_CHANGED: _describe_selfplay_net,
    TransitionKind.CHAMPION_PROMOTED: _describe_promotion,
    TransitionKind.CHAMPION_ROLLED_BACK: _describe_rollback,
    TransitionKind.ROLLBACKS_HELD: _describe_rollback_hold,
    TransitionKind.DATA_COUNTED: _describe_game_totals,
}
