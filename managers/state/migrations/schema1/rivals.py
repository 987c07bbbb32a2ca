"""Schema 1 stores the two sizes of a contest in one field, as in `size="nano or micro"`."""

from collections.abc import Callable

from managers.state.cluster_state import ClusterState
from managers.state.commands import CommandPayload, Enqueue
from managers.state.migrations.schema1.traversal import map_jobs
from managers.state.records.jobs import Job
from managers.state.records.tasks import TrainingTask

SEPARATOR = " or "

Convert = Callable[[TrainingTask], TrainingTask]


def upgrade_command(payload: CommandPayload) -> CommandPayload:
    """Move the second size of a contest to `rival_size`."""
    if isinstance(payload, Enqueue) and isinstance(payload.task, TrainingTask):
        return payload.model_copy(update={"task": _split_sizes(payload.task)})
    return payload


def upgrade_state(state: ClusterState) -> ClusterState:
    """Move the second size of every contest to `rival_size`."""
    return _convert_state(state, _split_sizes)


def downgrade_state(state: ClusterState) -> ClusterState:
    """Join both sizes of every contest in `size`."""
    return _convert_state(state, _join_sizes)


def _split_sizes(task: TrainingTask) -> TrainingTask:
    size, _, rival_size = (task.size or "").partition(SEPARATOR)
    return task.model_copy(update={"size": size, "rival_size": rival_size}) if size and rival_size else task


def _join_sizes(task: TrainingTask) -> TrainingTask:
    if task.size is None or task.rival_size is None:
        return task
    return task.model_copy(update={"size": f"{task.size}{SEPARATOR}{task.rival_size}", "rival_size": None})


def _convert_state(state: ClusterState, convert: Convert) -> ClusterState:
    def convert_job(job: Job) -> Job:
        return job.model_copy(update={"task": convert(job.task)}) if job.task.kind == "training" else job

    return map_jobs(state, convert_job)
