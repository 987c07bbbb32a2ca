"""Handlers of jobs: lists, details, curves of training runs, and cancellation.

A curve is on the node that has run the job; this node queries it (query_forwarder.py). If that fails, the coarser
curve in the replicated state is used.
"""

from collections.abc import Callable
from functools import partial

from aiohttp import web

from managers.events.event_journal import EVENTS_KEPT_MAX
from managers.machine.node_folder import NodeFolder
from managers.report import job_details
from managers.report.node_status import JobActivity, build_eta_estimator
from managers.state.commands import Cancel
from managers.state.records.jobs import Job, JobStatus
from managers.state.records.run_history import LOSSES
from managers.state.records.tasks import TrainingOutcome, TrainingTask, TrialOutcome, TrialTask
from p2p.api.node_facade import NodeFacade
from p2p.api.public.nets import parse_model_param
from p2p.api.query_forwarder import PeerQueryForwarder
from p2p.api.query_params import parse_choice_param, parse_game_param
from p2p.api.schemas.requests import NO_REASON, CancelJobRequest
from p2p.api.schemas.responses import JobResponse, JobsResponse, LossCurvePoint, LossCurveResponse
from p2p.api.threads import build_response_in_thread, run_in_thread
from p2p.transport.server.error_responses import RequestError, parse_request_body
from p2p.transport.server.json_io import Handlers, get_query_param, json_response, parse_int_param, parse_limit_param
from ringrift_core.errors import StorageError
from ringrift_core.training.run_files.loss_curve import read_loss_curve

STATUSES = ("active", "ended", *(status.value for status in JobStatus))
KINDS = ("selfplay", "training", "gauntlet", "part", "canary", "helper", "rival", "trial", "rating")
POINTS_MAX = 500  # most points in a loss curve


def job_handlers(source: NodeFacade, peers: PeerQueryForwarder) -> Handlers:
    """Return the handlers, by route."""

    async def jobs(request: web.Request) -> web.Response:
        job_filter = await _parse_job_filter(source, request)
        state = source.state
        activity = source.job_activity
        limit = parse_limit_param(request)
        eta_estimator = build_eta_estimator(state, source.settings, source.clock(), activity)

        def build_response() -> JobsResponse:
            rows, total = job_details.list_job_rows(eta_estimator, activity, job_filter, limit)
            return JobsResponse(jobs=rows, total=total)

        return await build_response_in_thread(build_response)

    async def show_job(request: web.Request) -> web.Response:
        return await build_response_in_thread(_defer_job_response(source, require_job(source, request)))

    async def curve(request: web.Request) -> web.Response:
        job = require_job(source, request)
        arm = _parse_arm(request, job)
        node = require_job_node(source, job)
        try:
            if peers.should_forward_to(request, node):
                path = f"/jobs/{job.id}/curve?arm={arm}" if arm else f"/jobs/{job.id}/curve"
                return json_response(await peers.fetch_record(node, path, LossCurveResponse))
            activity = source.job_activity.get(job.id)
            return await build_response_in_thread(partial(_read_loss_curve, source.folder, job, activity, arm))
        except RequestError:
            if (replicated_curve := _read_curve_from_state(source, job, arm)) is None:
                raise
            return json_response(replicated_curve)

    async def cancel(request: web.Request) -> web.Response:
        job = require_job(source, request)
        body = await parse_request_body(request, CancelJobRequest)
        result = await source.local.write(Cancel(job=job.id, reason=body.reason.strip() or NO_REASON))
        if not result.accepted:
            raise RequestError(result.reason, 409)

        cancelled_job = source.state.jobs.get(job.id) or job
        response = await run_in_thread(_defer_job_response(source, cancelled_job))
        reason = f"{response.why}; {job_details.describe_cancel_effect(cancelled_job)}"
        return json_response(response.model_copy(update={"why": reason}))

    return {
        "GET /jobs": jobs,
        "GET /jobs/{id}": show_job,
        "GET /jobs/{id}/curve": curve,
        "POST /admin/jobs/{id}/cancel": cancel,
    }


async def _parse_job_filter(source: NodeFacade, request: web.Request) -> job_details.JobFilter:
    status = parse_choice_param(request, "status", STATUSES)
    kind = parse_choice_param(request, "kind", KINDS)
    net = await parse_model_param(source, request)
    return job_details.JobFilter(status, parse_game_param(request), kind, get_query_param(request, "node"), net)


def _parse_arm(request: web.Request, job: Job) -> int:
    """Return the requested arm of a trial, or 0 for a training run. Raises RequestError if the job trains no net."""
    if isinstance(job.task, TrialTask) and job.task.runs:
        return parse_int_param(request, "arm", 0, len(job.task.runs) - 1)
    if not isinstance(job.task, TrainingTask):
        raise RequestError(f"{job.id} is not a training job, so it has no loss curve", 404)
    return 0


def require_job(source: NodeFacade, request: web.Request) -> Job:
    """Return the job that the path names.

    Raises RequestError if the state does not know it.
    """
    job_id = request.match_info["id"]
    job = source.state.jobs.get(job_id)
    if job is None:
        raise RequestError(f"unknown job {job_id}; only the most recently finished jobs are kept", 404)
    return job


def require_job_node(source: NodeFacade, job: Job) -> str:
    """Return the node that runs a job, or that ran it last.

    Raises RequestError if the job has not started yet.
    """
    node = job_details.find_job_node(job, source.journal.latest(EVENTS_KEPT_MAX))
    if node is None:
        raise RequestError(f"{job.id} has not started yet; GET /jobs/{job.id} shows what it is waiting for", 404)
    return node


def _defer_job_response(source: NodeFacade, job: Job) -> Callable[[], JobResponse]:
    """Return a function that builds a job's response from the state as it is now. It can run in a thread."""
    local = source.local
    quarantined = source.local.membership.reliability.quarantined
    context = job_details.DispatchContext(
        source.state,
        source.clock(),
        local.unfit_nodes,
        local.machines,
        source.settings,
        quarantined,
    )
    activity = source.job_activity.get(job.id)
    entries = source.journal.latest(EVENTS_KEPT_MAX)
    return lambda: JobResponse(**dict(job_details.build_job_detail(job, activity, context, entries)))


def _read_loss_curve(folder: NodeFolder, job: Job, activity: JobActivity | None, arm: int) -> LossCurveResponse:
    """Return the curve of a training run on this node.

    Raises RequestError if its files are gone, or it has no points yet.
    """
    run_folder = folder.trial_run(job.id, arm) if isinstance(job.task, TrialTask) else folder.run(job.id)
    try:
        points = read_loss_curve(run_folder, POINTS_MAX)
    except StorageError:
        if activity is None:
            text = f"the files of {job.id} have been deleted, or the job has not run any training steps yet"
            raise RequestError(text, 404) from None
        points = ()
    rows = (
        LossCurvePoint(step=point.step, at=point.at, loss=dict(point.loss), rows_per_s=point.rows_per_s)
        for point in points
    )
    return LossCurveResponse(points=tuple(rows), steps=_count_total_steps(job, activity, arm))


def _read_curve_from_state(source: NodeFacade, job: Job, arm: int) -> LossCurveResponse | None:
    if isinstance(job.outcome, TrialOutcome) and arm < len(job.outcome.curves):
        points = (
            LossCurvePoint(step=point.step, at=None, loss=point.model_dump(include=set(LOSSES)), rows_per_s=None)
            for point in job.outcome.curves[arm]
        )
        return LossCurveResponse(points=tuple(points), steps=_count_total_steps(job, None, arm))

    run = next((run for run in source.state.learner(job.game).history if run.job == job.id and run.curve), None)
    if run is None:
        return None
    losses = [(sample.step, sample.model_dump(include=set(LOSSES))) for sample in run.curve]
    losses.append((run.steps, {f"validation_{name}": loss for name, loss in run.validation.items()}))
    rows = (LossCurvePoint(step=step, at=None, loss=loss, rows_per_s=None) for step, loss in losses if loss)
    return LossCurveResponse(points=tuple(rows), steps=run.steps)


def _count_total_steps(job: Job, activity: JobActivity | None, arm: int) -> int:
    """Return a run's total steps, from its outcome, else its latest report, else the limit in its task."""
    if isinstance(job.task, TrialTask):
        return job.task.runs[arm].steps
    if isinstance(job.outcome, TrainingOutcome):
        return job.outcome.steps
    reported_steps = None if activity is None else activity.report.get("steps")
    if type(reported_steps) is int:
        return reported_steps
    assert isinstance(job.task, TrainingTask), "the handler has checked it"
    return job.task.steps
