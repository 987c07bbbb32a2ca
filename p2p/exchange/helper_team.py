"""HelperTeam: sends each round of a training run to its helper jobs, and collects their changes.

It fails the job of a helper that holds up the others or sends a bad change, and the leader replaces that helper. The
run continues in any case (ringrift_core/jobs/rounds.py).
"""

import asyncio
import logging
from pathlib import Path
from time import monotonic

from pydantic import ValidationError

from managers.state.commands import Fail
from managers.state.jobs import ASSIGNED, Job, JobStatus
from managers.state.ports import Report
from p2p.exchange.node_files import ANSWER_BYTES_MAX, NodeFiles
from p2p.exchange.round_transfer import READY_S, ROUND_S, WeightsRef, fetch_weights, offer_weights
from ringrift_core.errors import RingriftError
from ringrift_core.storage import write_whole
from ringrift_core.training.round_files import CHANGE, CLOSED, START, ClosedRound, read_round_head

CLIENT = "SHARED_RUNS"  # of the replicated state
POLL_S = 0.25  # between two reads of the helper jobs
LATE_S = 5.0  # a helper may take this much more than twice as long as the fastest one
CALL_S = 10.0  # beyond the helper's own limit: a call that times out counts against the node

logger = logging.getLogger(__name__)


class HelperTeam:
    """The helpers of one run of one net."""

    def __init__(self, files: NodeFiles, job: Job, size: str) -> None:
        self.job, self._files, self._size = job, files, size
        self.folder = files.node.folder.rounds(job.id) / size
        self._helpers: dict[str, Job] = {}  # those that are ready, by node
        self._dropped: dict[int, str] = {}  # reasons, by the fence of a helper job
        self._joined, self._begun = asyncio.Event(), asyncio.Event()

    def on_report(self, report: Report) -> None:
        """Take a report of the run."""
        if report["event"] == "round":
            self._begun.set()
        elif report["event"] == "rejected" and (helper := self._helpers.get(str(report.get("helper")))):
            self._drop(helper, report.get("reason"))

    async def run(self) -> None:
        """Hold rounds whenever helpers are ready, until cancelled; StorageError (grouped) if the disk fails."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._track_helpers())
            while True:
                await self._joined.wait()
                self._joined.clear()
                changes: dict[str, Path] = {}
                while await self._close(changes):
                    await self._begun.wait()
                    changes = await self._round()

    async def _track_helpers(self) -> None:
        """Follow the helper jobs in the state, and fail those that were dropped."""
        deadlines: dict[int, float] = {}  # for getting ready, by fence
        while True:
            assigned = self._list_assigned()
            ready = (job for job in assigned if job.status is JobStatus.RUNNING and job.fence not in self._dropped)
            self._helpers = {job.node: job for job in ready if job.node is not None}
            if self._helpers:
                self._joined.set()
            for job in assigned:
                deadline = deadlines.setdefault(job.fence, monotonic() + READY_S)
                if job.fence in self._dropped:
                    failure = Fail(job=job.id, fence=job.fence, reason=self._dropped[job.fence], retry_after_s=None)
                    await self._files.node.proposer(CLIENT).propose(failure)
                elif job.status is JobStatus.LEASED and monotonic() > deadline:
                    self._drop(job, f"the helper was not ready within {READY_S:g} s")
            await asyncio.sleep(POLL_S)

    def _list_assigned(self) -> list[Job]:
        return [
            job
            for job in self._files.node.state.jobs.active.values()
            if job.task.kind == "helper"
            and job.status in ASSIGNED
            and (job.task.run_fence, job.task.training.size) == (self.job.fence, self._size)
        ]

    async def _close(self, changes: dict[str, Path]) -> bool:
        """Give the changes to the run; return whether it was asked for another round."""
        closed = ClosedRound(changes=changes, helpers=len(self._helpers))
        self._begun.clear()
        await asyncio.to_thread(write_whole, self.folder / CLOSED, closed.model_dump_json().encode())
        return closed.helpers > 0

    async def _round(self) -> dict[str, Path]:
        """Return the files with the changes that arrive in time, by helper."""
        start, time = await offer_weights(self._files, self.folder / START), asyncio.get_running_loop().time
        allowed_s = (await asyncio.to_thread(read_round_head, self.folder / START)).seconds
        began, helpers, changes = time(), dict(self._helpers), dict[str, Path]()
        limit = asyncio.timeout(ROUND_S + CALL_S)

        async def collect(node: str, path: Path) -> None:
            try:
                ref = await self._request_change(node, start)
                await fetch_weights(self._files, ref, self.job.game, node, path)
            except (RingriftError, ValidationError) as error:
                self._drop(helpers[node], error)
                return
            if not changes and not limit.expired():
                limit.reschedule(time() + max(time() - began, allowed_s) + LATE_S)
            changes[node] = path

        try:
            async with limit, asyncio.TaskGroup() as group:
                for number, node in enumerate(helpers):
                    group.create_task(collect(node, self.folder / f"{number}-{CHANGE}"))
        except TimeoutError:
            for node in helpers.keys() - changes.keys():
                self._drop(helpers[node], "its change did not arrive in time")
        return changes

    async def _request_change(self, node: str, start: WeightsRef) -> WeightsRef:
        path, body = f"/cluster/runs/{self.job.id}/rounds", start.model_dump_json().encode()
        calls = self._files.calls
        response = await calls.ask(node, "POST", path, body, timeout_s=ROUND_S + CALL_S, bytes_max=ANSWER_BYTES_MAX)
        return WeightsRef.model_validate_json(response)

    def _drop(self, helper: Job, why: object) -> None:
        if helper.fence not in self._dropped:
            logger.info("%s is continuing without help from %s: %s", self.job.id, helper.node, why)
            self._dropped[helper.fence] = f"dropped from {self.job.id}: {why}"
            self._helpers = {node: job for node, job in self._helpers.items() if job.fence != helper.fence}
