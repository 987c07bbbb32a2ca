"""Derives events from the transitions of the replicated state.

Only the states before and after a command are used, so every node derives the same events with the same ids, and no
information is lost when a node publishes none. Facts about a single node (progress of its jobs, its disk) are published
in publishers.py.
"""

from collections.abc import Callable, Iterator, Mapping

from managers.deciders.learning.experiment_verdicts import compare_variants, describe_result, find_winner
from managers.deciders.learning.measured_gains import elo_with_margin
from managers.events.base import DataEventType, Event
from managers.events.catalog import EVENTS
from managers.events.transition_text import describe_rating, format_net_name
from managers.state.cluster_state import ClusterState, CommandResult, StateTransition, TransitionKind
from managers.state.reason_messages import describe_job_end_reason
from managers.state.records import tasks
from managers.state.records.base import TEXT_MAX, truncate
from managers.state.records.jobs import Job
from managers.state.records.ladder_ratings import RatingOutcome, RatingTask
from managers.state.records.settings import SettingsChangeSource, SettingsRevision

SOURCE = "cluster"  # replicated facts do not come from a single node
NO_REASON = "no reason given"
Payload = dict[str, object]
TypedPayloads = Iterator[tuple[DataEventType, Payload]]


def derive_events(before: ClusterState, after: ClusterState, result: CommandResult) -> tuple[Event, ...]:
    """Derive the events of an accepted command, in order. A refused command has none."""
    events: list[Event] = []
    for name, payload in _command_payloads(before, after, result):
        known_fields = {key: value for key, value in payload.items() if value is not None}
        metadata = {"at": after.now, "source": SOURCE, "seq": result.seq, "index": len(events)}
        events.append(EVENTS[name].model_validate({**known_fields, **metadata}))
    return tuple(events)


def _command_payloads(before: ClusterState, after: ClusterState, result: CommandResult) -> TypedPayloads:
    for transition in result.transitions:
        yield from _transition_payloads(transition, before, after)
    if after.experiments is not before.experiments:
        yield from _experiment_events(before, after)


def _experiment_events(before: ClusterState, after: ClusterState) -> TypedPayloads:
    for number, experiment in after.experiments.items():
        was_running = number in before.experiments and before.experiments[number].is_running
        if experiment.is_running or not was_running:
            continue
        results = compare_variants(after, experiment)
        winner = find_winner(results)
        payload: Payload = {
            "config_key": experiment.plan.design.game,
            "experiment_id": number,
            "outcome": experiment.status.value,
            "summary": truncate(describe_result(experiment, results)),
            "winner": None if winner is None else winner.number,
        }
        yield DataEventType.EXPERIMENT_ENDED, payload


def _transition_payloads(transition: StateTransition, before: ClusterState, after: ClusterState) -> TypedPayloads:
    if transition.job is not None and transition.what in JOB_EVENTS:
        job = after.jobs.get(transition.job)
        if job is not None:
            yield from JOB_EVENTS[transition.what](job, before, after)
    elif transition.game is not None and transition.what in GAME_EVENTS:
        yield from GAME_EVENTS[transition.what](transition.game, before, after)
    elif transition.what is TransitionKind.SETTINGS_CHANGED and after.settings is not None:
        yield from _settings_events(after.settings.history[-1])
    elif transition.what is TransitionKind.HALTED and after.halt is not None:
        yield DataEventType.LOOP_HALTED, {"reason": after.halt.reason or NO_REASON, "by": after.halt.by}
    elif transition.what is TransitionKind.RESUMED:
        yield DataEventType.LOOP_RESUMED, {}
    elif transition.what is TransitionKind.UPGRADE_FINALIZED:
        yield DataEventType.UPGRADE_FINALIZED, {"schema_version": after.schema_version}


def _settings_events(revision: SettingsRevision) -> TypedPayloads:
    origin = revision.origin
    # The seed revision only records the settings that are already in force, so it gets no event.
    if origin.source is not SettingsChangeSource.SEED:
        payload: Payload = {"revision": origin.revision, "by": origin.by, "trigger": origin.source.value}
        for changes in _split_changes(revision):
            yield DataEventType.SETTINGS_CHANGED, {**payload, "changes": truncate(changes)}


def _split_changes(revision: SettingsRevision) -> list[str]:
    """Join the changes of a revision into as few texts as possible, each short enough for an event."""
    texts: list[str] = []
    for change in revision.changes:
        if texts and len(f"{texts[-1]}, {change}") <= TEXT_MAX:
            texts[-1] += f", {change}"
        else:
            texts.append(change)
    return texts or [revision.summary]


# ---- jobs ----


def _job_payload(job: Job) -> Payload:
    return {"work_id": job.id, "work_type": job.kind, "config_key": job.game}


def _training_payload(job: Job) -> Payload:
    return {"config_key": job.game, "job_id": job.id, "node_id": job.node}


def _job_queued_events(job: Job, _before: ClusterState, _after: ClusterState) -> TypedPayloads:
    yield DataEventType.WORK_QUEUED, _job_payload(job)
    if isinstance(job.task, tasks.TrainingTask) and not job.attempts:
        payload: Payload = {"config_key": job.game, "sample_count": job.task.rows_made}
        yield DataEventType.TRAINING_THRESHOLD_REACHED, {**payload, "threshold": job.task.steps * job.task.batch}


def _job_leased_events(job: Job, _before: ClusterState, _after: ClusterState) -> TypedPayloads:
    lease = {"node_id": job.node, "fence": job.fence, "attempt": job.attempts + 1}
    yield DataEventType.WORK_CLAIMED, {**_job_payload(job), **lease}


def _job_started_events(job: Job, _before: ClusterState, _after: ClusterState) -> TypedPayloads:
    yield DataEventType.WORK_STARTED, {**_job_payload(job), "node_id": job.node, "fence": job.fence}
    if isinstance(job.task, tasks.TrainingTask):
        run: Payload = {"steps": job.task.steps, "samples": job.task.rows_made, "parent_sha256": job.task.parent}
        yield DataEventType.TRAINING_STARTED, {**_training_payload(job), **run}
    elif isinstance(job.task, tasks.GauntletTask) and not job.task.form.dry_run:
        payload: Payload = {"config_key": job.game, "job_id": job.id, "model_sha256": job.task.candidate}
        yield DataEventType.EVALUATION_STARTED, payload


def _job_succeeded_events(job: Job, before: ClusterState, _after: ClusterState) -> TypedPayloads:
    duration_s = None if job.started_at is None or job.ended_at is None else job.ended_at - job.started_at
    yield DataEventType.WORK_COMPLETED, {**_job_payload(job), "node_id": job.node, "duration_seconds": duration_s}
    match job.outcome:
        case tasks.TrainingOutcome() as run:
            payload: Payload = {
                "trained_by": job.node,
                "model_sha256": run.candidate,
                "steps": run.steps,
                "samples_trained": run.samples_total,
                "final_loss": run.losses.get("total"),
                "duration_seconds": duration_s,
            }
            yield DataEventType.TRAINING_COMPLETED, {**_training_payload(job), **payload}
        case tasks.GauntletOutcome() as gauntlet:
            yield from _gauntlet_events(job, gauntlet)
        case RatingOutcome() as rating:
            yield from _rating_events(job, before, rating)


def _rating_events(job: Job, before: ClusterState, rating: RatingOutcome) -> TypedPayloads:
    """Yield ELO_UPDATED and CHAMPION_RATED for a finished rating job.

    Only CHAMPION_RATED has the result against the bundled net and the Elo bound.
    """
    assert isinstance(job.task, RatingTask)
    sha256 = job.task.model
    learner = before.learner(job.game)
    previous_rating = learner.ladder_ratings.get(sha256)
    elo_payload: Payload = {
        "config_key": job.game,
        "model_id": sha256,
        "new_elo": rating.elo,
        "previous_elo": None if previous_rating is None else previous_rating.elo,
        "games_played": rating.games,
    }
    yield DataEventType.ELO_UPDATED, elo_payload

    result = rating.vs_bundled
    payload: Payload = {
        "config_key": job.game,
        "model_sha256": sha256,
        "version": learner.net_version(sha256) or None,
        "opponent": result.opponent,
        "games_played": result.games,
        "win_rate": result.share,
        "win_rate_low": result.low,
        "win_rate_high": result.high,
        "elo": rating.elo,
        "elo_margin": rating.margin,
        "elo_bound": rating.bound,
        "fails_no_net_baseline": rating.fails_no_net_baseline,
        "summary": f"{format_net_name(learner, sha256)} {describe_rating(rating)}",
    }
    yield DataEventType.CHAMPION_RATED, payload


def _gauntlet_events(job: Job, outcome: tasks.GauntletOutcome) -> TypedPayloads:
    assert isinstance(job.task, tasks.GauntletTask)
    if job.task.form.dry_run:  # a dry run publishes no result, because a subscriber might promote the net
        return
    win_rates = {matchup.opponent: matchup.share for matchup in outcome.rows}
    common_fields: Payload = {
        "config_key": job.game,
        "model_sha256": job.task.candidate,
        "vs_random_rate": win_rates.get("random"),
        "vs_heuristic_rate": win_rates.get("heuristic"),
        "vs_previous_rate": win_rates.get("champion"),
    }

    passed = outcome.verdict == "passed"
    matchups: list[tasks.OpponentResult | tasks.AblationResult] = [*outcome.rows, *outcome.ablations]
    games = sum(matchup.games for matchup in matchups)
    opponent_results = {f"{matchup.opponent} {matchup.sha256[:8]}": matchup.share for matchup in outcome.rows}
    opponent_results.update((ablation.opponent, ablation.share) for ablation in outcome.ablations)
    results: Payload = {
        "job_id": job.id,
        "games_played": games,
        "win_rate": sum(matchup.wins for matchup in matchups) / games,
        "opponent_results": opponent_results,
        "passed": passed,
    }
    yield DataEventType.EVALUATION_COMPLETED, {**common_fields, **results}

    if not passed:
        gate = job.task.form
        reason = outcome.reason or NO_REASON
        thresholds = {"random": gate.random, "heuristic": gate.heuristic, "previous": gate.champion}
        yield DataEventType.MODEL_PROMOTION_FAILED, {**common_fields, "reason": reason, "thresholds": thresholds}


def _attempt_failed_events(job: Job, _before: ClusterState, _after: ClusterState) -> TypedPayloads:
    yield DataEventType.WORK_FAILED, _failure_payload(job)


def _job_failed_events(job: Job, before: ClusterState, after: ClusterState) -> TypedPayloads:
    yield from _attempt_failed_events(job, before, after)
    yield from _training_failed_events(job)


def _training_failed_events(job: Job) -> TypedPayloads:
    if isinstance(job.task, tasks.TrainingTask):
        reason = describe_job_end_reason(job) or NO_REASON
        yield DataEventType.TRAINING_FAILED, {**_training_payload(job), "reason": reason}


def _failure_payload(job: Job) -> Payload:
    attempts_left = job.attempts_max - job.attempts if job.ended_at is None else 0
    return {**_job_payload(job), "reason": describe_job_end_reason(job) or NO_REASON, "attempts_left": attempts_left}


def _job_released_events(job: Job, _before: ClusterState, _after: ClusterState) -> TypedPayloads:
    yield DataEventType.WORK_QUEUED, _job_payload(job)


def _job_cancelled_events(job: Job, _before: ClusterState, _after: ClusterState) -> TypedPayloads:
    yield DataEventType.WORK_CANCELLED, {**_job_payload(job), "reason": describe_job_end_reason(job) or NO_REASON}


def _job_lost_events(job: Job, _before: ClusterState, _after: ClusterState) -> TypedPayloads:
    yield DataEventType.WORK_LOST, _failure_payload(job)
    if job.ended_at is not None:
        yield from _training_failed_events(job)


# ---- learners ----


def _new_games_events(game: str, before: ClusterState, after: ClusterState) -> TypedPayloads:
    old_total = before.learner(game).total_data
    new_total = after.learner(game).total_data
    if new_total.games > old_total.games:
        payload: Payload = {"games_completed": new_total.games - old_total.games, "total_games": new_total.games}
        payload |= {"samples": new_total.rows - old_total.rows, "model_id": after.learner(game).current}
        yield DataEventType.SELFPLAY_COMPLETE, {"config_key": game, **payload}


def _selfplay_net_events(game: str, before: ClusterState, after: ClusterState) -> TypedPayloads:
    payload: Payload = {"config_key": game, "model_sha256": after.learner(game).current}
    yield DataEventType.CURRENT_NET_CHANGED, {**payload, "previous_sha256": before.learner(game).current}


def _promotion_events(game: str, _before: ClusterState, after: ClusterState) -> TypedPayloads:
    learner = after.learner(game)
    reign = learner.current_reign
    assert reign is not None, "a promotion begins one"
    is_bundled = reign.kind == "bundled"
    if is_bundled and reign.replaced is None:  # the bundled net was being served already
        return
    new_elo, _ = elo_with_margin(learner, reign.sha256) or (None, None)
    old_elo, _ = elo_with_margin(learner, reign.replaced) or (None, None)
    payload: Payload = {
        "config_key": game,
        "model_sha256": reign.sha256,
        "model_path": f"models/canonical_{game}.pth",
        "version": learner.nets[reign.sha256].version or None,
        "model_name": learner.nets[reign.sha256].name or None,
        "new_elo": new_elo,
        "previous_elo": old_elo,
        "elo_delta": None if is_bundled or new_elo is None or old_elo is None else new_elo - old_elo,
        "promoted_at": reign.at,
        "supersedes": reign.replaced,
        "forced": reign.kind != "gate",
    }
    yield DataEventType.MODEL_PROMOTED, payload


def _rollback_events(game: str, _before: ClusterState, after: ClusterState) -> TypedPayloads:
    rollback = after.learner(game).rollbacks[-1]
    if rollback.trigger == "auto_elo":
        # Only a rollback for an Elo drop shows a regression; one for failing games does not.
        yield from _regression_events(game, rollback.metrics)
    payload: Payload = {
        "config_key": game,
        "from_sha256": rollback.from_sha256,
        "to_sha256": rollback.to_sha256,
        "reason": rollback.reason or NO_REASON,
        "trigger": rollback.trigger,
    }
    yield DataEventType.MODEL_ROLLED_BACK, payload


def _regression_events(game: str, metrics: Mapping[str, float | None]) -> TypedPayloads:
    elo_drop = metrics.get("drop_elo")
    if elo_drop is None:
        return
    severity = next((name for name, drop_min in SEVERITIES if elo_drop >= drop_min), "minor")
    yield DataEventType.REGRESSION_DETECTED, {"config_key": game, "severity": severity, "elo_drop": elo_drop}


# The least Elo drop of each severity; a smaller drop is minor.
SEVERITIES = (("critical", 75.0), ("severe", 50.0), ("moderate", 35.0))
JOB_EVENTS: Mapping[TransitionKind, Callable[[Job, ClusterState, ClusterState], TypedPayloads]] = {
    TransitionKind.JOB_QUEUED: _job_queued_events,
    TransitionKind.JOB_LEASED: _job_leased_events,
    TransitionKind.JOB_STARTED: _job_started_events,
    TransitionKind.JOB_SUCCEEDED: _job_succeeded_events,
    TransitionKind.JOB_RETRIED: _attempt_failed_events,
    TransitionKind.JOB_FAILED: _job_failed_events,
    TransitionKind.JOB_RELEASED: _job_released_events,
    TransitionKind.JOB_CANCELLED: _job_cancelled_events,
    TransitionKind.JOB_LOST: _job_lost_events,
}
GAME_EVENTS: Mapping[TransitionKind, Callable[[str, ClusterState, ClusterState], TypedPayloads]] = {
    TransitionKind.DATA_COUNTED: _new_games_events,
    TransitionKind.CURRENT_CHANGED: _selfplay_net_events,
    TransitionKind.CHAMPION_PROMOTED: _promotion_events,
    TransitionKind.CHAMPION_ROLLED_BACK: _rollback_events,
}
