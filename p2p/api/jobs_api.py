"""Handlers of jobs: lists, details, logs, curves of training runs, and cancellation.

A log and a curve are on the node that has run the job; this node asks it (elsewhere.py).
"""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial

from aiohttp import web

from managers.events.event_journal import KEPT_MAX
from managers.jobs.job_log import read_log
from managers.report.job_view import ENDED, JobFilter, Surroundings, after_cancelling, job_detail, job_rows, place_of
from managers.report.status import JobActivity, outlook_of
from managers.runtime.node_folder import NodeFolder
from managers.state.commands import Cancel
from managers.state.jobs import Job, JobStatus
from managers.state.tasks import TrainingOutcome, TrainingTask
from p2p.api.answers import CurveAnswer, CurveRow, JobAnswer, JobLogAnswer, JobsAnswer
from p2p.api.cluster_api import digits_of, game_of, in_thread, made, one_of
from p2p.api.elsewhere import Elsewhere
from p2p.api.event_stream import EventStreams, write_part
from p2p.api.events_api import LAST_ID, STREAM
from p2p.api.forms import NO_REASON, CancelForm
from p2p.api.node_facade import NodeFacade
from p2p.net.errors import RequestError, body_of
from p2p.net.json_answer import Handlers, json_answer, limit_of, number_of
from ringrift_core.errors import StorageError
from ringrift_core.training.loss_curve import read_curve

STATUSES = ("active", "ended", *(status.value for status in JobStatus))
KINDS = ("selfplay", "training", "gauntlet", "part", "canary", "helper", "rival")
POINTS_MAX = 500  # of a curve
BYTE_MAX = 10**15  # of a log
FOLLOW_S = 2.0  # between two looks at a log that is followed: a node takes only some 30 calls a second of another one
QUIET_LOOKS = 7  # without a line, after which a comment shows that the stream lives


def job_handlers(source: NodeFacade, elsewhere: Elsewhere, streams: EventStreams) -> Handlers:
    """The handlers, by route."""
    logs = JobLogs(source, elsewhere)

    async def jobs(request: web.Request) -> web.Response:
        state, work, limit = source.state, source.work, limit_of(request)
        rows = partial(job_rows, outlook_of(state, source.settings, source.clock(), work), work, _asked(request), limit)

        def make() -> JobsAnswer:
            found, total = rows()
            return JobsAnswer(jobs=found, total=total)

        return await made(make)

    async def job(request: web.Request) -> web.Response:
        return await made(_detail(source, known_job(source, request)))

    async def log(request: web.Request) -> web.StreamResponse:
        name, first = known_job(source, request).id, number_of(request, "from", 0, BYTE_MAX)
        if STREAM not in request.headers.get("Accept", ""):
            return json_answer(await logs.page(request, name, first))
        if (last := request.headers.get(LAST_ID, "")).isdecimal():
            first = int(last)
        # The first page is read here, because a stream that has started cannot report a missing log
        page = await logs.page(request, name, first)
        return await streams.serve(request, partial(logs.follow, request, name, page))

    async def curve(request: web.Request) -> web.Response:
        found = known_job(source, request)
        if not isinstance(found.task, TrainingTask):
            raise RequestError(f"{found.id} is not a training job, so it has no loss curve", 404)
        node = place(source, found)
        if elsewhere.must_ask(request, node):
            return json_answer(await elsewhere.read(node, f"/jobs/{found.id}/curve", CurveAnswer))
        return await made(partial(_curve, source.folder, found, source.work.get(found.id)))

    async def cancel(request: web.Request) -> web.Response:
        found, form = known_job(source, request), await body_of(request, CancelForm)
        result = await source.local.write(Cancel(job=found.id, reason=form.reason.strip() or NO_REASON))
        if not result.accepted:
            raise RequestError(result.reason, 409)
        ended = source.state.jobs.get(found.id) or found
        answer = await in_thread(_detail(source, ended))
        return json_answer(answer.model_copy(update={"why": f"{answer.why}; {after_cancelling(ended)}"}))

    return {
        "GET /jobs": jobs,
        "GET /jobs/{id}": job,
        "GET /jobs/{id}/log": log,
        "GET /jobs/{id}/curve": curve,
        "POST /admin/jobs/{id}/cancel": cancel,
    }


class JobLogs:
    """The logs of all jobs, wherever they are."""

    def __init__(self, source: NodeFacade, elsewhere: Elsewhere) -> None:
        self._source = source
        self._elsewhere = elsewhere

    async def page(self, request: web.Request, name: str, first: int) -> JobLogAnswer:
        """The lines of a job from a byte offset; RequestError if it has no log, or its node does not respond."""
        source = self._source
        job = source.state.jobs.get(name)
        if job is None:
            raise RequestError(f"job {name} is no longer known; only the most recently finished jobs are kept", 404)
        node = place(source, job)
        if self._elsewhere.must_ask(request, node):
            return await self._elsewhere.read(node, f"/jobs/{name}/log?from={first}", JobLogAnswer)
        is_over = job.status in ENDED and name not in source.local.jobs.running
        path = source.folder.job_logs / f"{name}.log"
        found = await in_thread(lambda: read_log(path, first, is_over=is_over))
        own = source.settings.node.node_id
        if found is None:
            if not is_over:  # it begins now
                return JobLogAnswer(lines=(), next=0, ended=False, node=own)
            raise RequestError(f"{own} no longer has the log of {name}", 404)
        return JobLogAnswer(lines=found.lines, next=found.next, ended=is_over and found.is_end, node=own)

    async def follow(self, request: web.Request, name: str, page: JobLogAnswer, response: web.StreamResponse) -> None:
        """Write lines as they arrive, starting with a first page; a job that moves continues with its new log."""
        quiet = 0
        while True:
            if page.lines:
                await write_part(response, f"id: {page.next}\ndata: {page.model_dump_json()}\n\n")
                quiet = 0
            if page.ended:
                await write_part(response, "event: end\ndata: {}\n\n")
                return
            if not page.lines:
                quiet += 1
                if quiet % QUIET_LOOKS == 0:
                    await write_part(response, ": heartbeat\n\n")
                await asyncio.sleep(FOLLOW_S)
            before = page
            with suppress(RequestError, StorageError):  # its node may come back, or lose the job
                page = await self.page(request, name, before.next)
                if page.node != before.node:
                    page = await self.page(request, name, 0)
            if page is before:
                page = before.model_copy(update={"lines": ()})


def _asked(request: web.Request) -> JobFilter:
    """The jobs that a query asks for; RequestError if it cannot be understood."""
    status, kind, net = one_of(request, "status", STATUSES), one_of(request, "kind", KINDS), request.query.get("model")
    return JobFilter(status, game_of(request), kind, request.query.get("node"), None if net is None else digits_of(net))


def known_job(source: NodeFacade, request: web.Request) -> Job:
    """The job that the path names; RequestError if the state does not know it."""
    name = request.match_info["id"]
    found = source.state.jobs.get(name)
    if found is None:
        raise RequestError(f"unknown job {name}; only the most recently finished jobs are kept", 404)
    return found


def place(source: NodeFacade, job: Job) -> str:
    """The node that has a job, or had it last; RequestError if none had."""
    node = place_of(job, source.journal.latest(KEPT_MAX))
    if node is None:
        raise RequestError(f"{job.id} has not started yet; GET /jobs/{job.id} shows what it is waiting for", 404)
    return node


def _detail(source: NodeFacade, job: Job) -> Callable[[], JobAnswer]:
    """A function for a thread that makes the answer from what is known now."""
    local, doubted = source.local, source.local.membership.reliance.doubted
    around = Surroundings(source.state, source.clock(), local.unfit, local.machines, source.settings, doubted)
    work, entries = source.work.get(job.id), source.journal.latest(KEPT_MAX)
    return lambda: JobAnswer(**dict(job_detail(job, work, around, entries)))


def _curve(folder: NodeFolder, job: Job, work: JobActivity | None) -> CurveAnswer:
    """The curve of a training run on this node; RequestError if its files are gone, or it has no points yet."""
    try:
        points = read_curve(folder.run(job.id), POINTS_MAX)
    except StorageError:
        if work is None:
            raise RequestError(
                f"the files of {job.id} have been deleted, or the job has not run any training steps yet", 404
            ) from None
        points = ()
    rows = (CurveRow(step=it.step, at=it.at, loss=dict(it.loss), rows_per_s=it.rows_per_s) for it in points)
    return CurveAnswer(points=tuple(rows), steps=next(_steps(job, work)))


def _steps(job: Job, work: JobActivity | None) -> Iterator[int]:
    """How many steps a run makes, the surest figure first: it may make fewer than its task allows."""
    if isinstance(job.outcome, TrainingOutcome):
        yield job.outcome.steps
    steps = None if work is None else work.report.get("steps")
    if type(steps) is int:
        yield steps
    assert isinstance(job.task, TrainingTask), "the handler has checked it"
    yield job.task.steps
