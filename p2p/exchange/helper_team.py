"""HelperTeam: finds the helpers of one training run, sends them each round and collects their changes.

A helper that fails or holds up the others is replaced. The run continues in any case (ringrift_core/jobs/rounds.py).
"""

import asyncio
import logging
from collections.abc import Callable, Iterator
from pathlib import Path

from pydantic import BaseModel, ValidationError

from managers.state.jobs import Job
from managers.state.ports import Report
from p2p.exchange.node_files import ANSWER_BYTES_MAX, NodeFiles
from p2p.exchange.round_transfer import READY_S, ROUND_S, HelpRequest, WeightsRef, fetch_weights, offer_weights
from p2p.net.node_calls import CallError
from ringrift_core.errors import RingriftError
from ringrift_core.storage import write_whole
from ringrift_core.training.round_files import CHANGE, CLOSED, START, ClosedRound, read_round_head

LATE_S = 5.0  # a helper may take this much more than twice as long as the fastest one
CALL_S = 10.0  # beyond the helper's own limit: a call that times out counts against the node

logger = logging.getLogger(__name__)


class HelperTeam:
    """The helpers of one run of one net."""

    def __init__(self, files: NodeFiles, job: Job, size: str, on_failure: Callable[[str], None]) -> None:
        self.job, self._files, self._size, self._on_failure = job, files, size, on_failure
        self.folder = files.node.folder.rounds(job.id) / size
        self._helpers: dict[str, asyncio.Event] = {}  # those that are ready; the event is set when one is dropped
        self._joined, self._begun = asyncio.Event(), asyncio.Event()

    def on_report(self, report: Report) -> None:
        """Take a report of the run."""
        if report["event"] == "round":
            self._begun.set()
        elif report["event"] == "rejected":
            self._drop(str(report.get("helper")), report.get("reason"))

    async def run(self, machines: int, nodes: Iterator[str]) -> None:
        """Hold rounds with the first `nodes` that help, until cancelled; StorageError (grouped) if the disk fails."""
        request = HelpRequest.model_validate({"fence": self.job.fence, "size": self._size, "machines": machines})
        async with asyncio.TaskGroup() as group:
            for _ in range(machines - 1):
                group.create_task(self._fill_place(request, nodes))
            while True:
                await self._joined.wait()
                self._joined.clear()
                changes: dict[str, Path] = {}
                while await self._close(changes):
                    await self._begun.wait()
                    changes = await self._round()

    async def _fill_place(self, request: HelpRequest, unasked: Iterator[str]) -> None:
        for node in unasked:
            try:
                await self._ask(node, "helpers", request, READY_S)
            except CallError as error:  # older versions refuse it too
                self._drop(node, error)
                continue
            logger.info("%s is helping with %s", node, self.job.id)
            self._helpers[node] = dropped = asyncio.Event()
            self._joined.set()
            await dropped.wait()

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
        began, asked, changes = time(), [*self._helpers], dict[str, Path]()
        limit = asyncio.timeout(ROUND_S + CALL_S)

        async def collect(node: str, path: Path) -> None:
            try:
                ref = WeightsRef.model_validate_json(await self._ask(node, "rounds", start, ROUND_S))
                await fetch_weights(self._files, ref, self.job.game, node, path)
            except (RingriftError, ValidationError) as error:
                self._drop(node, error)
                return
            if not changes and not limit.expired():
                limit.reschedule(time() + max(time() - began, allowed_s) + LATE_S)
            changes[node] = path

        try:
            async with limit, asyncio.TaskGroup() as group:
                for number, node in enumerate(asked):
                    group.create_task(collect(node, self.folder / f"{number}-{CHANGE}"))
        except TimeoutError:
            for node in (self._helpers.keys() & asked) - changes.keys():
                self._drop(node, "its change did not arrive in time")
        return changes

    async def _ask(self, node: str, what: str, body: BaseModel, limit_s: float) -> bytes:
        path, content = f"/cluster/runs/{self.job.id}/{what}", body.model_dump_json().encode()
        calls = self._files.calls
        return await calls.ask(node, "POST", path, content, timeout_s=limit_s + CALL_S, bytes_max=ANSWER_BYTES_MAX)

    def _drop(self, node: str, why: object) -> None:
        logger.info("%s is continuing without help from %s: %s", self.job.id, node, why)
        self._on_failure(node)
        if node in self._helpers:
            self._helpers.pop(node).set()
