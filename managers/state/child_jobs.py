"""The lifetime of a training run's child jobs: its helpers and its rival.

The command that takes away a child's purpose also cancels it, so no core is held for a run that is gone.
"""

from collections.abc import Iterator

from managers.state.jobs import ASSIGNED, Job, JobStatus, JobTable
from managers.state.refusal import CommandRefused, RefusalCode
from managers.state.tasks import ChildTask, HelperTask, RivalTask, is_child_task, is_size_contest


def require_parent(jobs: JobTable, task: ChildTask) -> None:
    """Refuse a new child job unless its run can use it."""
    if _orphan_reason(jobs, task, is_assigned=False):
        raise CommandRefused(RefusalCode.TRAINING_NOT_RUNNING, job=task.run)


def assigned_helpers(jobs: JobTable, run: Job) -> list[Job]:
    """The helpers of a run's present assignment that have a node, by rank."""
    by_rank = {
        job.task.rank: job
        for job in jobs.active.values()
        if job.task.kind == "helper" and job.task.run_fence == run.fence and job.status in ASSIGNED
    }
    return [by_rank[rank] for rank in sorted(by_rank)]


def find_orphans(jobs: JobTable) -> Iterator[tuple[Job, str]]:
    """The child jobs that must end, each with the reason."""
    for job in jobs.active.values():
        if is_child_task(job.task) and (reason := _orphan_reason(jobs, job.task, is_assigned=job.status in ASSIGNED)):
            yield job, reason


def _orphan_reason(jobs: JobTable, task: ChildTask, *, is_assigned: bool) -> str:
    run = next(iter(jobs.for_game(task.game, "training")), None)
    if isinstance(task, RivalTask) and run is not None and is_size_contest(run.task):
        return "a contest needs the larger net"
    if run is None or run.id != task.run:
        # A rival takes longer than a short run, and would never finish if it had to stop when that run succeeds.
        is_aborted = task.run in jobs.finished and jobs.finished[task.run].status is not JobStatus.SUCCEEDED
        return "" if isinstance(task, RivalTask) and is_assigned and not is_aborted else f"{task.run} has ended"
    if not isinstance(task, HelperTask):
        return ""
    if run.pace is None or run.fence != task.run_fence:
        return f"{run.id} was interrupted"
    return "" if run.pace.size == task.training.size else f"{run.id} has moved on to its second net"
