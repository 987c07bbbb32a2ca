"""Handlers for the logs of jobs and nodes. If a job's machine is gone, its saved last lines (its tail) are served."""

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial

from aiohttp import web

from managers.events.event_journal import EVENTS_KEPT_MAX
from managers.jobs.job_log import read_log_page, read_log_tail
from managers.jobs.log_tails import ATTEMPTS_MAX, LogTail, LogTailKey, LogTailStore, LogTailUpload
from managers.report.job_details import ENDED, find_job_node
from managers.runtime.redaction import redact_lines
from managers.state.records.jobs import ASSIGNED, Job, JobStatus
from p2p.api.auth_middleware import SENDER
from p2p.api.node_facade import NodeFacade
from p2p.api.public.events import LAST_ID, SSE_CONTENT_TYPE
from p2p.api.public.jobs import require_job, require_job_node
from p2p.api.public.nodes import require_member
from p2p.api.query_forwarder import PeerQueryForwarder
from p2p.api.schemas.responses import JobLogResponse, LogTailsResponse, NodeLogResponse
from p2p.api.sse_streams import EventStreams, write_with_timeout
from p2p.api.threads import run_in_thread
from p2p.file_services.log_shipper import rank_log_holders
from p2p.transport.server.error_responses import RequestError, parse_request_body
from p2p.transport.server.json_io import Handlers, json_response, parse_int_param
from ringrift_core.errors import StorageError

BYTE_MAX = 10**15  # the largest byte offset that a query may name
FOLLOW_S = 2.0  # how often a followed log is polled; a node accepts only about 30 calls a second from another one
QUIET_POLLS = 7  # after this many polls without a line, a comment shows that the stream is alive
# More nodes are queried than store a tail, because the choice of holders changes as nodes join and leave.
HOLDERS_QUERIED = 7
HOLDER_S = 2.0  # how long to wait for a node that may hold a tail
NODE_LINES = 200
NODE_LINES_MAX = 5000
NODE_LOG_BYTES_MAX = 1 << 20
NODE_LINE_CHARS_MAX = 16_500  # a line of a node's log may hold a whole traceback


class LogsApi:
    """The logs of all jobs and nodes, wherever they are."""

    def __init__(
        self,
        source: NodeFacade,
        peers: PeerQueryForwarder,
        streams: EventStreams,
        store: LogTailStore,
        secrets: Callable[[], Iterable[str]],
    ) -> None:
        self._source = source
        self._peers = peers
        self._streams = streams
        self._store = store
        self._secrets = secrets
        self._saving = asyncio.Lock()  # saves one tail at a time, so that many failing jobs occupy only one thread

    @property
    def handlers(self) -> Handlers:
        """The handlers, by route."""
        return {
            "GET /jobs/{id}/log": self._get_job_log,
            "GET /jobs/{id}/log-tails": self._get_tails,
            "POST /cluster/log-tails/{id}": self._store_uploaded_tail,
            "GET /nodes/{node}/log": self._get_node_log,
        }

    # ---- the log of a job ----

    async def _get_job_log(self, request: web.Request) -> web.StreamResponse:
        offset = parse_int_param(request, "from", 0, BYTE_MAX)
        if SSE_CONTENT_TYPE not in request.headers.get("Accept", ""):
            return json_response(await self._read_job_log_page(request, offset))

        if (last_event_id := request.headers.get(LAST_ID, "")).isdecimal():
            offset = int(last_event_id)
        # The first page is read here, because a stream that has started cannot report a missing log
        page = await self._read_job_log_page(request, offset)
        return await self._streams.serve_sse_response(request, partial(self._stream_job_log, request, page))

    async def _read_job_log_page(self, request: web.Request, offset: int) -> JobLogResponse:
        """Return a job's log lines from a byte offset, read from the job's node or else from a saved tail.

        Raises RequestError if neither is available.
        """
        job = require_job(self._source, request)
        # For a silent node, try the saved tail first: a call to a vanished machine takes seconds to fail.
        is_silent = self._find_job_node(job) in self._source.local.silent_nodes
        page = await self._read_saved_page(request, job, offset) if is_silent else None
        try:
            page = page or await self._read_live_page(request, job, offset)
        except RequestError:
            if is_silent:
                raise
            page = await self._read_saved_page(request, job, offset)
            if page is None:
                raise
        return page.model_copy(update={"lines": await self._redact_secrets(page.lines)})

    async def _read_live_page(self, request: web.Request, job: Job, offset: int) -> JobLogResponse:
        source = self._source
        node = require_job_node(self._source, job)
        if self._peers.should_forward_to(request, node):
            remote_page = await self._peers.fetch_record(node, f"/jobs/{job.id}/log?from={offset}", JobLogResponse)
            return remote_page.model_copy(update={"node": node, "note": ""})

        is_over = job.status in ENDED and job.id not in source.local.jobs.running
        path = source.folder.job_logs / f"{job.id}.log"
        page = await run_in_thread(lambda: read_log_page(path, offset, is_over=is_over))
        own_node = source.settings.node.node_id
        if page is None:
            if not is_over:  # the job is just starting
                return JobLogResponse(lines=(), next=0, ended=False, node=own_node)
            raise RequestError(f"{own_node} no longer has the log of {job.id}", 404)
        return JobLogResponse(lines=page.lines, next=page.next, ended=is_over and page.is_end, node=own_node)

    async def _read_saved_page(self, request: web.Request, job: Job, offset: int) -> JobLogResponse | None:
        # A node that forwards a request looks for the tail itself, and a job that was never assigned has no tail.
        if SENDER in request or not job.fence:
            return None
        tails = (await self._collect_tails(request, job.id)).tails
        # While the job is assigned, a tail from another node belongs to an earlier attempt.
        if not tails or (job.status in ASSIGNED and tails[-1].node != job.node):
            return None

        tail = tails[-1]
        return JobLogResponse(
            lines=tail.lines if offset < tail.end else (),
            next=max(offset, tail.end),
            ended=job.status in ENDED,
            node=tail.node,
            note=_format_saved_tail_note(tail, job),
        )

    async def _stream_job_log(self, request: web.Request, page: JobLogResponse, response: web.StreamResponse) -> None:
        """Stream log lines as they arrive, starting with `page`. If the job moves, follow the log on its new node."""
        quiet_polls = 0
        while True:
            if page.lines:
                await write_with_timeout(response, f"id: {page.next}\ndata: {page.model_dump_json()}\n\n")
                quiet_polls = 0
            if page.ended:
                await write_with_timeout(response, "event: end\ndata: {}\n\n")
                return
            if not page.lines:
                quiet_polls += 1
                if quiet_polls % QUIET_POLLS == 0:
                    await write_with_timeout(response, ": heartbeat\n\n")
                await asyncio.sleep(FOLLOW_S)

            previous_page = page
            with suppress(RequestError, StorageError):  # keep polling: the node may return, or the job may move
                page = await self._read_job_log_page(request, previous_page.next)
                if page.node != previous_page.node:
                    page = await self._read_job_log_page(request, 0)
            # If the read has failed, keep the position but do not send the same lines again.
            if page is previous_page:
                page = previous_page.model_copy(update={"lines": ()})

    # ---- saved tails ----

    async def _get_tails(self, request: web.Request) -> web.Response:
        job = require_job(self._source, request)
        only_previous = parse_int_param(request, "previous", 0, 1)
        response = await self._collect_tails(request, job.id)
        if only_previous and job.status not in {JobStatus.QUEUED, JobStatus.FAILED, JobStatus.LOST}:
            tails = tuple(tail for tail in response.tails if tail.fence != job.fence or tail.failure is not None)
            response = response.model_copy(update={"tails": tails})
        return json_response(response)

    async def _collect_tails(self, request: web.Request, job: str) -> LogTailsResponse:
        """Return the most complete tail of each attempt that this node or another holder has."""
        tails = await run_in_thread(lambda: self._store.load(job))
        unavailable_holders = []

        async def query(holder: str) -> None:
            try:
                response = await self._peers.fetch_record(holder, f"/jobs/{job}/log-tails", LogTailsResponse, HOLDER_S)
                tails.extend(response.tails)
            except RequestError:
                unavailable_holders.append(holder)

        holders = rank_log_holders(self._source.state, self._source.local.silent_nodes)[:HOLDERS_QUERIED]
        await asyncio.gather(*(query(holder) for holder in holders if self._peers.should_forward_to(request, holder)))

        # For each attempt, prefer the tail that was saved at its failure, and then the one that reaches furthest.
        tails.sort(key=lambda tail: (tail.fence, tail.failure is not None, tail.end))
        tails_by_attempt = {tail.fence: tail for tail in tails}
        return LogTailsResponse(
            tails=tuple(tails_by_attempt.values())[-ATTEMPTS_MAX:], unavailable=tuple(unavailable_holders)
        )

    async def _store_uploaded_tail(self, request: web.Request) -> web.Response:
        upload = await parse_request_body(request, LogTailUpload)
        sender = request[SENDER]
        state = self._source.state
        if upload.fence > state.seq:
            raise RequestError("this node has not seen that attempt yet; try again", 503)
        job = state.jobs.get(request.match_info["id"])
        if job is None or not await self._has_run_attempt(sender, job, upload.fence):
            raise RequestError(f"{sender} is not known to have run this attempt", 409)

        async with self._saving:
            failure = None if upload.failure is None else redact_lines([upload.failure], self._secrets())[0]
            redacted = upload.model_copy(update={"lines": await self._redact_secrets(upload.lines), "failure": failure})
            tail = LogTail(**dict(redacted), node=sender, saved_at=self._source.clock())
            await run_in_thread(lambda: self._store.save(job.id, tail, state.jobs))
        return web.Response(status=204)

    async def _has_run_attempt(self, node: str, job: Job, fence: int) -> bool:
        if fence == job.fence and self._find_job_node(job) == node:
            return True
        return await run_in_thread(lambda: self._store.contains(LogTailKey(job.id, fence, node)))

    def _find_job_node(self, job: Job) -> str | None:
        return job.node or find_job_node(job, self._source.journal.latest(EVENTS_KEPT_MAX))

    # ---- the log of a node ----

    async def _get_node_log(self, request: web.Request) -> web.Response:
        node = require_member(self._source, request)
        count = parse_int_param(request, "lines", 1, NODE_LINES_MAX, NODE_LINES)
        if self._peers.should_forward_to(request, node):
            lines = (await self._peers.fetch_record(node, f"/nodes/{node}/log?lines={count}", NodeLogResponse)).lines
        else:
            path = self._source.folder.node_log
            page = await run_in_thread(lambda: read_log_tail(path, NODE_LOG_BYTES_MAX, NODE_LINE_CHARS_MAX))
            if page is None or node != self._source.settings.node.node_id:
                raise RequestError(f"the log file of {node} was not found", 404)
            lines = page.lines
        return json_response(NodeLogResponse(node=node, lines=await self._redact_secrets(lines[-count:])))

    async def _redact_secrets(self, lines: tuple[str, ...]) -> tuple[str, ...]:
        """Clip the lines, and hide this node's secrets in them.

        Lines from other nodes need this too, because guests know fewer secrets.
        """
        clipped = (line[:NODE_LINE_CHARS_MAX] for line in lines)
        return await run_in_thread(partial(redact_lines, clipped, tuple(self._secrets()))) if lines else ()


def _format_saved_tail_note(tail: LogTail, job: Job) -> str:
    attempt = "the attempt" if tail.fence == job.fence else "an earlier attempt"
    saved = f"saved at {datetime.fromtimestamp(tail.saved_at, UTC):%Y-%m-%d %H:%M:%S} UTC"
    moment = "while it was running; later lines may be missing" if tail.failure is None else "when it failed"
    return f"The full log is not available. These are the last lines of {attempt} on {tail.node}, {saved} {moment}."
