"""HelperTeam: tracks the helper jobs of a training run, and runs DiLoCo's rounds with them.

It fails the job of a helper that is lost, holds up the others or sends a bad delta, and the leader replaces that
helper. The run continues in any case (ringrift_core/jobs/diloco_coordinator.py, ringrift_core/jobs/ddp).
"""

import asyncio
import logging
from pathlib import Path
from time import monotonic

from pydantic import ValidationError

from managers.jobs.progress_summary import get_number
from managers.runtime.condition import Condition, ConditionType
from managers.state.commands import Fail
from managers.state.ports import JobMessage
from managers.state.printable_line import one_line
from managers.state.records.jobs import ASSIGNED, Job, JobEndCause, JobStatus, ReportedCause
from p2p.exchange.context import RESPONSE_BYTES_MAX, FileExchangeContext
from p2p.training.protocol import READY_S, ROUND_S, WeightsRef, fetch_weights, publish_weights_blob
from ringrift_core.errors import RingriftError
from ringrift_core.jobs.ddp.group_messages import GroupEndpoint
from ringrift_core.storage import write_atomic
from ringrift_core.training.diloco_files import (
    CLOSED_FILE,
    DELTA_FILE,
    START_FILE,
    RoundDeliveries,
    read_round_header,
)

CLIENT = "SHARED_RUNS"  # the client name under which commands are proposed
POLL_S = 0.25  # interval between reads of the helper jobs
LATE_S = 5.0  # a helper may take twice as long as the fastest one, plus this
CALL_S = 10.0  # added to the helper's own limit, because a call that times out counts against the node

logger = logging.getLogger(__name__)


class HelperTeam:
    """The helper jobs of one training run, for one net size."""

    def __init__(self, files: FileExchangeContext, job: Job, size: str, endpoint: GroupEndpoint | None = None) -> None:
        self.endpoint = endpoint  # None unless the run can have DDP helpers
        self._machines = 1  # the size of the run's DDP group
        self.conditions: tuple[Condition, ...] = ()
        self.job = job
        self._files = files
        self._size = size
        self.folder = files.node.folder.rounds(job.id) / size
        self._helpers: dict[str, Job] = {}  # the DiLoCo helpers that are ready, by node
        self._dropped: dict[int, Fail] = {}  # by the fence of a helper job
        self._joined = asyncio.Event()
        self._round_started = asyncio.Event()

    def on_run_report(self, report: JobMessage) -> None:
        """Handle the training process's reports about its rounds, its helpers and its DDP group."""
        if report["event"] == "round":
            self._round_started.set()
        elif report["event"] == "rejected":
            helper = self._helpers.get(str(report.get("helper")))
            if helper is not None:
                self._drop_helper(helper, report.get("reason"))
        elif report["event"] == "helper_dropped":
            for job in self._list_helper_jobs():
                if job.id == report.get("job"):
                    self._drop_helper(job, report.get("reason"))
        elif report["event"] == "group_failed":
            logger.warning("%s is resuming from its checkpoint: %s", self.job.id, one_line(str(report.get("reason"))))
        elif report["event"] == "group":
            machines = int(get_number(report, "machines") or 1)
            level = logging.WARNING if machines < self._machines else logging.INFO
            logger.log(level, "%s is continuing with a group size of %d", self.job.id, machines)
            self._machines = machines
            self.conditions = ()
        elif report["event"] == "slow_group":
            self._disband_slow_ddp_group(get_number(report, "relative_speed") or 0.0)

    def _disband_slow_ddp_group(self, relative_speed: float) -> None:
        """End a slow DDP group, unless the owner has chosen its size."""
        node = self._files.node
        text = f"the group of {self.job.id} is training at {relative_speed:.0%} of the speed of one machine"
        if node.settings.training.machines == "auto":
            for job in self._list_helper_jobs():
                self._drop_helper(job, text, JobEndCause.SLOW_GROUP)
        elif not self.conditions:
            remedy = "use a faster network or equal machines, or set training.machines to auto"
            self.conditions = (
                Condition(type=ConditionType.SHARED_TRAINING_DEGRADED, message=text, remedy=remedy, node=node.name),
            )
            logger.warning("%s", self.conditions[0].summary)

    async def run(self) -> None:
        """Hold rounds whenever helpers are ready, until cancelled.

        Raises an ExceptionGroup with a StorageError if the disk fails.
        """
        async with asyncio.TaskGroup() as group:
            group.create_task(self._track_helpers())
            while True:
                await self._joined.wait()
                self._joined.clear()
                delta_paths: dict[str, Path] = {}
                while await self._deliver_round_deltas(delta_paths):
                    await self._round_started.wait()
                    delta_paths = await self._collect_round_deltas()

    async def _track_helpers(self) -> None:
        """Follow the helper jobs in the state, and fail those that were dropped."""
        deadlines: dict[int, float] = {}  # when each helper must be ready, by fence
        while True:
            assigned = self._list_helper_jobs()
            ready = (job for job in assigned if job.status is JobStatus.RUNNING and job.fence not in self._dropped)
            self._helpers = {job.node: job for job in ready if job.node is not None and _is_diloco(job)}
            if self._helpers:
                self._joined.set()
            for job in assigned:
                deadline = deadlines.setdefault(job.fence, monotonic() + READY_S)
                if job.fence in self._dropped:
                    await self._files.node.proposer(CLIENT).propose(self._dropped[job.fence])
                elif job.status is JobStatus.LEASED and monotonic() > deadline:
                    self._drop_helper(job, f"the helper was not ready within {READY_S:g} s")
            await asyncio.sleep(POLL_S)

    def _list_helper_jobs(self) -> list[Job]:
        return [
            job
            for job in self._files.node.state.jobs.active.values()
            if job.task.kind == "helper"
            and job.status in ASSIGNED
            and (job.task.run_fence, job.task.training.size) == (self.job.fence, self._size)
        ]

    async def _deliver_round_deltas(self, changes: dict[str, Path]) -> bool:
        """Pass the deltas to the run, and return whether another round was requested."""
        deliveries = RoundDeliveries(changes=changes, helpers=len(self._helpers))
        self._round_started.clear()
        await asyncio.to_thread(write_atomic, self.folder / CLOSED_FILE, deliveries.model_dump_json().encode())
        return deliveries.helpers > 0

    async def _collect_round_deltas(self) -> dict[str, Path]:
        """Return the files with the deltas that arrive in time, by helper."""
        start = await publish_weights_blob(self._files, self.folder / START_FILE)
        time = asyncio.get_running_loop().time
        allowed_s = (await asyncio.to_thread(read_round_header, self.folder / START_FILE)).seconds
        began = time()
        helpers = dict(self._helpers)
        delta_paths = dict[str, Path]()
        limit = asyncio.timeout(ROUND_S + CALL_S)

        async def collect(node: str, path: Path) -> None:
            try:
                ref = await self._request_weight_delta(node, start)
                await fetch_weights(self._files, ref, self.job.game, node, path)
            except (RingriftError, ValidationError) as error:
                self._drop_helper(helpers[node], error)
                return
            if not delta_paths and not limit.expired():  # the first delta sets the deadline for the others
                limit.reschedule(time() + max(time() - began, allowed_s) + LATE_S)
            delta_paths[node] = path

        try:
            async with limit, asyncio.TaskGroup() as group:
                for index, node in enumerate(helpers):
                    group.create_task(collect(node, self.folder / f"{index}-{DELTA_FILE}"))
        except TimeoutError:
            for node in helpers.keys() - delta_paths.keys():
                self._drop_helper(helpers[node], "its change did not arrive in time")
        return delta_paths

    async def _request_weight_delta(self, node: str, start: WeightsRef) -> WeightsRef:
        path = f"/cluster/runs/{self.job.id}/rounds"
        body = start.model_dump_json().encode()
        calls = self._files.calls
        timeout_s = ROUND_S + CALL_S
        response = await calls.request(node, "POST", path, body, timeout_s=timeout_s, bytes_max=RESPONSE_BYTES_MAX)
        return WeightsRef.model_validate_json(response)

    def _drop_helper(self, helper: Job, problem: object, cause: ReportedCause | None = None) -> None:
        if helper.fence not in self._dropped:
            logger.warning("%s is continuing without help from %s: %s", self.job.id, helper.node, problem)
            reason = f"dropped from {self.job.id}: {problem}"
            command = Fail(job=helper.id, fence=helper.fence, reason=reason, retry_after_s=None, cause=cause)
            self._dropped[helper.fence] = command
            self._helpers = {node: job for node, job in self._helpers.items() if job.fence != helper.fence}


def _is_diloco(job: Job) -> bool:
    return job.task.kind == "helper" and job.task.engine == "diloco"
