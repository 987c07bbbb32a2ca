"""Reads snapshots and replays commands of schemas 1 to 4, with exactly the results of the releases that wrote them.

One replica may have a snapshot of what another one replays, so any difference would make them diverge. Commands go
through today's reducers, and what those do differently is corrected here.
"""

from managers.state import commands
from managers.state.cluster_state import ClusterState, CommandResult, TransitionKind
from managers.state.migrations.earlier_formats import ConfirmRentals, EarlierCommand, EarlierState, FinalizeUpgrade
from managers.state.migrations.old_ratings import rebuild_history, replace_ratings
from managers.state.migrations.schema1 import conversion as schema1
from managers.state.migrations.schema1 import guests
from managers.state.records import tasks
from managers.state.records.ladder_ratings import RatingTask
from managers.state.records.members import NodeTrustOrigin
from managers.state.records.run_history import append_run
from managers.state.reducers.apply_command import REDUCERS, WorkingState, apply, refusal_result
from managers.state.refusals import CommandRefused, RefusalCode


def decode_earlier_state(content: bytes) -> ClusterState:
    """Decode a snapshot of an earlier schema. Raises ValidationError if it is invalid."""
    state = EarlierState.model_validate_json(content)
    return schema1.upgrade_state(state) if state.schema_version == 1 else state


def encode_earlier_state(state: EarlierState) -> bytes:
    """Encode a state in its own schema, for a snapshot that is due before the migration."""
    stored = schema1.downgrade_state(state) if state.schema_version == 1 else state
    return stored.model_dump_json().encode()


def replay_command(state: EarlierState, content: bytes) -> tuple[ClusterState, CommandResult]:
    """Apply a command of an earlier schema. Raises ValidationError if it is invalid."""
    command = EarlierCommand.model_validate_json(content)
    if not 1 <= command.version <= state.schema_version and not _is_finalization(state, command):
        return state, refusal_result(state, RefusalCode.UNKNOWN_VERSION, version=command.version)

    if isinstance(command.body, FinalizeUpgrade):
        after, result = apply(state, command, _finalize)
        has_left_schema1 = state.schema_version == 1 and after.schema_version > 1
        return (schema1.forget_unstored_details(after) if has_left_schema1 else after), result

    if command.version == 1 and not isinstance(command.body, ConfirmRentals):
        command = command.model_copy(update={"body": schema1.upgrade_command(command.body, state)})
    if state.schema_version == 1:
        return guests.apply_command(state, command, _reduce)
    return apply(state, command, _reduce)


def _is_finalization(state: ClusterState, command: EarlierCommand) -> bool:
    """Whether a command finalizes the schema in which it is encoded, in the present epoch."""
    return (
        isinstance(command.body, FinalizeUpgrade)
        and command.version == command.body.schema_version
        and command.epoch in {None, state.epoch}
    )


def _finalize(change: WorkingState, payload: FinalizeUpgrade) -> None:
    if payload.schema_version <= change.state.schema_version:
        raise CommandRefused(RefusalCode.NO_CHANGE)
    change.update(form=f"ringrift.state/{payload.schema_version}")
    change.add_transition(TransitionKind.UPGRADE_FINALIZED)


def _reduce(change: WorkingState, payload: commands.CommandPayload | ConfirmRentals) -> None:
    before = change.state
    if isinstance(payload, ConfirmRentals):
        change.state = guests.demote_unlisted_rentals(before, payload.nodes)
        return
    REDUCERS[type(payload)](change, payload)

    if isinstance(payload, commands.Invite) and payload.origin is NodeTrustOrigin.RENTED:
        # In schema 4, each invitation into an empty fleet begins a rental.
        has_fleet = any(map(before.is_rented, (*before.members, *before.invitations)))
        is_beginning = before.schema_version == 4 and not has_fleet
        change.update(rental_began_at=change.state.last_rental_at if is_beginning else before.rental_began_at)
    if before.schema_version < 3:
        change.update(last_rental_at=before.last_rental_at)
    if before.schema_version < 3 and isinstance(payload, commands.MarkJobStarted):
        jobs = change.state.jobs
        job = jobs.active[payload.job].model_copy(update={"journal_node": None})
        change.update(jobs=jobs.model_copy(update={"active": {**jobs.active, job.id: job}}))
    if isinstance(payload, commands.ReportSelfplayCount):
        change.set_learner(change.state.learner(payload.game).model_copy(update={"game_spans": ()}))
    if isinstance(payload, commands.Complete):
        _correct_completion(change, payload, before)


def _correct_completion(change: WorkingState, payload: commands.Complete, before: ClusterState) -> None:
    finished = change.state.jobs.finished
    job = finished[payload.job]
    learner = change.state.learner(job.game)
    match job.task, payload.outcome:
        case tasks.TrainingTask(), _ if before.schema_version == 1:
            learner = learner.model_copy(update={"history": ()})
        case tasks.TrainingTask(), _ if not before.learner(job.game).history:
            history = rebuild_history((other for other in finished.values() if other is not job), job.game)
            history = append_run(history, job, payload.curve, learner.ladder_ratings)
            learner = learner.model_copy(update={"history": history})
        case (tasks.GauntletTask() | tasks.CanaryTask()) as task, (
            tasks.GauntletOutcome() | tasks.CanaryOutcome()
        ) as outcome:
            learner = replace_ratings(learner, outcome.ratings, task.search, change.now)
        case RatingTask() as rating_task, _ if before.schema_version < 4:
            rating = learner.ladder_ratings[rating_task.model].model_copy(update={"is_first": False})
            ratings = {**learner.ladder_ratings, rating_task.model: rating}
            learner = learner.model_copy(update={"ladder_ratings": ratings})
        case _:
            return
    change.set_learner(learner)
