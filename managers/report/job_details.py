"""JobDetail: all details of one job, with its history and the reason why it waits, runs or ended as it did; pure."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from managers.deciders.decision import describe_retry
from managers.deciders.scheduling.free_capacity import ReportedCapacity
from managers.deciders.scheduling.gauntlet_parts import count_chunks_by_node
from managers.deciders.scheduling.job_dispatcher import Dispatcher, describe_unschedulable_job
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.deciders.scheduling.training_groups import ENGINE_NAMES, describe_group
from managers.events.event_journal import JournalEntry
from managers.events.transition_text import describe_rating, describe_verdict
from managers.report import node_status
from managers.report.job_records import JobDetail
from managers.report.learning.champion_eta import EtaEstimator
from managers.report.node_status import JobActivity, build_eta_estimator, build_job_row, job_net_digest
from managers.report.status_records import JobStatusRow
from managers.state.cluster_state import ClusterState
from managers.state.reason_messages import describe_job_end_reason
from managers.state.records import tasks
from managers.state.records.jobs import ASSIGNED, Job, JobStatus
from managers.state.records.ladder_ratings import RatingOutcome, RatingTask
from ringrift_core.config.schema import Settings

HISTORY_MAX = 100  # only this many of a job's latest events are shown
NAMES_MAX = 5  # an explanation names at most this many nodes
ENDED = frozenset(JobStatus) - ASSIGNED - {JobStatus.QUEUED}


@dataclass(frozen=True, slots=True)
class DispatchContext:
    """What the Dispatcher bases its decisions on."""

    state: ClusterState
    now: float
    unfit: Mapping[str, str] = field(default_factory=dict)  # nodes that get no jobs, and why
    machines: Mapping[str, ReportedCapacity] = field(default_factory=dict)  # as of their latest heartbeats
    settings: Settings = field(default_factory=Settings)
    doubted: Mapping[str, str] = field(default_factory=dict)  # members that may neither train nor evaluate for now


@dataclass(frozen=True, slots=True)
class JobFilter:
    """Selects jobs for a list. A field that is None matches every job."""

    status: str | None = None  # also "active" or "ended"
    game: str | None = None
    kind: str | None = None
    node: str | None = None
    net: str | None = None  # the first digits of a digest


def list_job_rows(
    outlook: EtaEstimator, work: Mapping[str, JobActivity], job_filter: JobFilter, limit: int
) -> tuple[tuple[JobStatusRow, ...], int]:
    """Return the rows of the first `limit` matching jobs, and the number of all matches.

    Running jobs come first, then queued ones, then those that ended most recently.
    """
    state = outlook.state
    jobs = (*node_status.sort_active_jobs(state), *reversed(state.jobs.finished.values()))
    matches = [job for job in jobs if _matches_filter(job, job_filter)]
    return tuple(build_job_row(job, work.get(job.id), outlook) for job in matches[:limit]), len(matches)


def build_job_detail(
    job: Job, work: JobActivity | None, context: DispatchContext, entries: Iterable[JournalEntry]
) -> JobDetail:
    """Build all details of a job. Its history is taken from `entries`, which may include events of other jobs."""
    history = [entry.row for entry in entries if job.id in _event_job_ids(entry)]
    eta = build_eta_estimator(context.state, context.settings, context.now, {} if work is None else {job.id: work})
    return JobDetail(
        **dict(build_job_row(job, work, eta)),
        priority=job.priority,
        cores=job.cores,
        attempts_max=job.attempts_max,
        losses=job.losses,
        fence=job.fence,
        spec=job.task.model_dump(mode="json"),
        outcome=None if job.outcome is None else job.outcome.model_dump(mode="json"),
        history=tuple(history[-HISTORY_MAX:]),
        why=explain_job_status(job, context),
        cause=job.cause,
    )


def explain_job_status(job: Job, around: DispatchContext) -> str:
    """Explain why a job has its present status."""
    match job.status:
        case JobStatus.QUEUED:
            return _explain_queued(job, around)
        case JobStatus.LEASED:
            return f"assigned to {job.node}, not confirmed yet"
        case JobStatus.RUNNING:
            group_text = describe_group(around.state, around.settings, job)
            helpers_text = _describe_gauntlet_helpers(job, around.state)
            text = f"running on {job.node}: {_describe_task(job)}{helpers_text}"
            return f"{text}; {group_text}" if group_text else text
        case JobStatus.SUCCEEDED:
            if isinstance(job.outcome, tasks.GauntletOutcome):
                return f"{describe_verdict(job.outcome)}{_describe_gauntlet_helpers(job, around.state)}"
            if isinstance(job.outcome, RatingOutcome):
                return f"the net {describe_rating(job.outcome)}"
            return "finished successfully"
        case _:
            return f"{job.status}: {describe_job_end_reason(job) or 'no reason given'}"


def find_job_node(job: Job, entries: Iterable[JournalEntry]) -> str | None:
    """Find the node that has a job or, according to the kept events, had it last. Return None if it is unknown."""
    if job.node is not None:
        return job.node
    nodes = [getattr(entry.event, "node_id", None) for entry in entries if job.id in _event_job_ids(entry)]
    return next((str(node) for node in reversed(nodes) if node), None)


def describe_cancel_effect(job: Job) -> str:
    """Describe what the cluster keeps of a cancelled job, and what it does next."""
    match job.task:
        case tasks.SelfplayTask():
            return (
                "its finished games are kept; the cluster may start another selfplay job on the freed core right away"
            )
        case tasks.TrainingTask():
            return "its progress is lost; the cluster may start another training run right away"
        case tasks.GauntletTask():
            return "the cluster may start another gauntlet for the newest candidate right away"
        case tasks.TrainingHelperTask():
            return "the training run continues with one machine fewer"
        case tasks.TrialTask(experiment=number):
            return f"the trial will start again; `ringrift experiment cancel {number}` ends its experiment"
        case _:
            return "the cluster may start another one"


def _explain_queued(job: Job, context: DispatchContext) -> str:
    """Explain why a job is still queued. Unlike the status, this gives the reason of every node."""
    state = context.state
    now = context.now
    settings = context.settings
    if state.halt is not None:
        return f"halted by {state.halt.by}: {state.halt.reason}"
    if retry_text := describe_retry(job, now):
        return retry_text

    dispatcher = Dispatcher(settings, SelfplayScheduler(settings), lambda: context.doubted)
    reasons = dispatcher.unschedulable_reasons(job, state, now, context.unfit, context.machines)
    text = describe_unschedulable_job(reasons)
    requeue_reason = describe_job_end_reason(job)
    return f"{text}; returned to the queue: {requeue_reason}" if requeue_reason else text


def _describe_task(job: Job) -> str:
    match job.task:
        case tasks.SelfplayTask() as task:
            # A job with a net switches to newer nets while it runs.
            has_net = task.model not in tasks.NET_FREE_EVALUATORS
            return f"games of {task.game}{', at first' if has_net else ''} with {task.model[:16]}"
        case tasks.TrainingTask() as task:
            return f"{task.steps} steps on {task.rows_made} rows of {task.game}"
        case tasks.GauntletTask() as task:
            return f"candidate {task.candidate_number} ({task.candidate[:16]}) against the champion"
        case tasks.GauntletPartTask() as task:
            return f"part of {task.gauntlet}, played here so that the gauntlet finishes sooner"
        case tasks.TrainingHelperTask() as task:
            return f"helper {task.rank} of {task.world_size - 1} for {task.run}, through {ENGINE_NAMES[task.engine]}"
        case tasks.RivalTrainingTask() as task:
            return f"{task.training.steps} steps for the {task.training.size} net that lost a contest"
        case tasks.TrialTask() as task:
            return f"trial {task.number + 1} of {task.trials} in experiment {task.experiment}"
        case RatingTask() as task:
            return f"rating of {task.model[:16]} against the bundled net and the ladder"
        case task:
            return f"canary {task.number} of the champion {task.model[:16]}"


def _describe_gauntlet_helpers(job: Job, state: ClusterState) -> str:
    """Describe how many chunks of a gauntlet each other node has played. Without helpers, the text is empty."""
    helpers = count_chunks_by_node(state, job) if isinstance(job.task, tasks.GauntletTask) else {}
    counts_text = ", ".join(f"{count} by {node}" for node, count in list(helpers.items())[:NAMES_MAX])
    return f"; parts played by other nodes: {counts_text}" if counts_text else ""


def _matches_filter(job: Job, job_filter: JobFilter) -> bool:
    matches_status = job_filter.status in {None, job.status.value, "ended" if job.status in ENDED else "active"}
    matches_net = job_filter.net is None or (job_net_digest(job) or "").startswith(job_filter.net)
    matches_game_and_node = job_filter.game in {None, job.game} and job_filter.node in {None, job.node}
    return matches_status and matches_net and matches_game_and_node and job_filter.kind in {None, job.kind}


def _event_job_ids(entry: JournalEntry) -> set[object]:
    return {getattr(entry.event, name, None) for name in ("work_id", "job_id")}
