"""LogShipper: copies the end of this node's job logs to other nodes (docs/design/jobs.md#logs)."""

import asyncio
import logging
import time
import zlib
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from http import HTTPStatus

from managers.jobs.job_log import read_log_tail
from managers.jobs.log_tails import LINES_MAX, UPLOAD_BYTES_MAX, LogTail, LogTailStore, LogTailUpload
from managers.local_node import LocalNode
from managers.runtime.every import periodic_service
from managers.runtime.redaction import redact_lines, redact_text
from managers.runtime.service import Service
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import Job
from managers.state.records.members import LEADER
from p2p.consensus.nonvoter.polling_replica import SignedRequestSender
from p2p.transport.client.signed_calls import CallError, CallRefusedError
from ringrift_core.backoff import backoff_s
from ringrift_core.errors import StorageError

COPIES = 3
FAILED_BYTES = 16 << 10
RUNNING_BYTES = 4 << 10
TICK_S = 5.0
# Each active job adds this to the interval, so that a holder's load does not grow with the cluster.
INTERVAL_PER_JOB_S = 2.0
INTERVAL_MIN_S = 10.0
RARE_KINDS = frozenset({"training", "gauntlet"})  # the number of these jobs does not grow with the cluster
FAILURE_WAIT_S = 2.0  # how long sending the tail may delay the report of a failure
RETRY_MAX_S = 120.0  # longest delay between two attempts
PENDING_MAX = 16  # most failure logs that may wait for an unreachable holder, such as a sleeping laptop
CALL_S = 15.0
ROUND_S = 120.0

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class PendingFailureLog:
    """A failed attempt whose tail some holder still lacks."""

    job: Job
    reason: str
    upload: LogTailUpload | None = None  # read once, because the next attempt may append to the same log
    settled: set[str] = field(default_factory=set)  # holders that have stored or rejected the tail
    tried: asyncio.Event = field(default_factory=asyncio.Event)
    retry_at: float = 0.0
    backoff_s: float = TICK_S / 2


def rank_log_holders(state: ClusterState, silent: Collection[str]) -> list[str]:
    """Return the online own nodes, which may store tails, with the most permanent first."""
    leader = state.roles[LEADER].node if LEADER in state.roles else None
    members = [member for member in state.members.values() if not member.is_guest and member.node not in silent]
    members.sort(key=lambda member: (member.node not in (*state.voters, leader), member.spot, member.node))
    return [member.node for member in members]


def shipping_interval_s(kind: str, active_jobs: int) -> float:
    """Return the time between two copies of a running job's tail."""
    return INTERVAL_MIN_S if kind in RARE_KINDS else max(INTERVAL_MIN_S, INTERVAL_PER_JOB_S * active_jobs)


class LogShipper:
    """Sends a tail when an attempt fails, and now and then while it runs, because its machine may vanish."""

    def __init__(
        self,
        local: LocalNode,
        calls: SignedRequestSender,
        store: LogTailStore,
        secrets: Callable[[], Iterable[str]],
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        self._local = local
        self._calls = calls
        self._store = store
        self._secrets = secrets
        self._monotonic = monotonic
        self._wake = asyncio.Event()
        self._failures: list[PendingFailureLog] = []
        self._due_at: dict[int, float] = {}  # by fence
        self._sent_bytes: dict[int, int] = {}  # the log's size when its tail was last sent, by fence

    @property
    def service(self) -> Service:
        """The service that does all sending."""
        return periodic_service("LOG_SHIPPER", TICK_S, self.ship_due_tails, timeout_s=ROUND_S, wake=self._wake)

    async def queue_failure_log(self, job: Job, reason: str) -> None:
        """Queue the log tail of a failed job, and wait briefly for it to be sent.

        The wait matters on a rented machine, which may be destroyed because of the failure.
        """
        failure = PendingFailureLog(job, reason)
        self._failures = [*self._failures, failure][-PENDING_MAX:]
        self._wake.set()
        with suppress(TimeoutError):  # the service keeps trying
            async with asyncio.timeout(FAILURE_WAIT_S):
                await failure.tried.wait()

    async def ship_due_tails(self) -> None:
        """Send the tails that are due."""
        now = self._monotonic()
        failures = [failure for failure in self._failures if failure.retry_at <= now]
        jobs = self._take_jobs_due_to_ship(now)
        if not failures and not jobs:
            return
        holders = rank_log_holders(self._local.state, self._local.silent_nodes)[:COPIES]
        others = [holder for holder in holders if holder != self._local.name]
        await asyncio.gather(
            *(self._ship_failure_log(failure, holders) for failure in failures),
            *(self._ship_running_log(job, others) for job in jobs if others),
        )

    def _take_jobs_due_to_ship(self, now: float) -> list[Job]:
        running = {run.job.fence: run.job for run in self._local.jobs.running.values() if run.child and not run.ended}
        self._due_at = {fence: at for fence, at in self._due_at.items() if fence in running}
        self._sent_bytes = {fence: size for fence, size in self._sent_bytes.items() if fence in running}

        due = []
        for fence, job in running.items():
            interval_s = shipping_interval_s(job.kind, len(self._local.state.jobs.active))
            phase = zlib.crc32(job.id.encode()) / 2**32  # jobs that start together do not send together
            if now >= self._due_at.setdefault(fence, now + phase * (interval_s - INTERVAL_MIN_S)):
                self._due_at[fence] = now + interval_s
                due.append(job)
        return due

    async def _ship_running_log(self, job: Job, holders: list[str]) -> None:
        upload = await self._read_redacted_tail(job, None)
        if upload.end in {0, self._sent_bytes.get(job.fence)}:
            return
        if all(await asyncio.gather(*(self._send_tail(holder, job.id, upload) for holder in holders))):
            self._sent_bytes[job.fence] = upload.end

    async def _ship_failure_log(self, failure: PendingFailureLog, holders: list[str]) -> None:
        upload = failure.upload or await self._read_redacted_tail(failure.job, failure.reason)
        failure.upload = upload
        pending = [holder for holder in holders if holder not in failure.settled]
        results = await asyncio.gather(*(self._send_tail(holder, failure.job.id, upload) for holder in pending))
        failure.settled.update(holder for holder, is_settled in zip(pending, results, strict=True) if is_settled)
        failure.tried.set()
        if holders and all(results):
            self._failures = [other for other in self._failures if other is not failure]
        elif holders:
            failure.retry_at = self._monotonic() + failure.backoff_s
            failure.backoff_s = backoff_s(failure.backoff_s, 1, RETRY_MAX_S)

    async def _send_tail(self, holder: str, job: str, upload: LogTailUpload) -> bool:
        """Give a tail to a holder. Returns False if another try may succeed."""
        local = self._local
        if holder not in local.state.members:
            return True
        try:
            if holder == local.name:
                tail = LogTail(**dict(upload), node=holder, saved_at=local.clock())
                await asyncio.to_thread(self._store.save, job, tail, local.state.jobs)
            else:
                path = f"/cluster/log-tails/{job}"
                body = upload.model_dump_json().encode()
                await self._calls.request(holder, "POST", path, body, timeout_s=CALL_S, bytes_max=1 << 10)
        except (CallError, StorageError) as error:
            level = logging.DEBUG if upload.failure is None else logging.WARNING
            logger.log(level, "the end of the log of %s was not copied to %s: %s", job, holder, error)
            return isinstance(error, CallRefusedError) and error.status == HTTPStatus.CONFLICT
        return True

    async def _read_redacted_tail(self, job: Job, failure: str | None) -> LogTailUpload:
        folder = self._local.folder.job_logs
        secrets = tuple(self._secrets())

        def read() -> LogTailUpload:
            try:
                page = read_log_tail(folder / f"{job.id}.log", RUNNING_BYTES if failure is None else FAILED_BYTES)
                lines, end = ((), 0) if page is None else (page.lines[-LINES_MAX:], page.next)
            except StorageError as error:
                lines = (f"[{error}]",)
                end = 1
            reason = None if failure is None else redact_text(failure, secrets)
            upload = LogTailUpload(fence=job.fence, lines=redact_lines(lines, secrets), end=end, failure=reason)
            while len(upload.model_dump_json().encode()) > UPLOAD_BYTES_MAX:  # binary output grows when it is decoded
                upload = upload.model_copy(update={"lines": upload.lines[1:]})
            return upload

        return await asyncio.to_thread(read)
