"""RUN_HELPER: makes steps for the training run of another node, for as long as that node has the job.

What is trained comes from the replicated state; the other node only names the size of the net and sends its weights.
"""

import asyncio
import logging
from dataclasses import dataclass, field
from math import ceil

from managers.deciders.job_memory import job_bytes
from managers.jobs.job_manager import OWN
from managers.jobs.own_training import OwnTraining
from managers.runtime.service import Beat, Service
from managers.state.apply import seed_of
from managers.state.jobs import Job
from managers.state.ports import JobInputs, LaunchError, Report
from managers.state.tasks import TrainingTask
from p2p.exchange.node_files import NodeFiles
from p2p.exchange.round_transfer import READY_S, ROUND_S, HelpRequest, WeightsRef, fetch_weights, offer_weights
from ringrift_core.errors import RingriftError
from ringrift_core.training.round_files import CHANGE, START

NAME = f"{OWN}helper"

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class Help:
    """The help with one run."""

    job: Job  # of the other node
    own: Job
    ready: asyncio.Event = field(default_factory=asyncio.Event)  # the process waits for a round, or has ended
    ended: str = ""  # why

    def end(self, why: str) -> None:
        """End it, and answer the request that is waiting."""
        self.ended = self.ended or why
        self.ready.set()

    async def wait(self, limit_s: float) -> None:
        """Wait until the process is ready for a round; LaunchError if it ends or takes longer."""
        try:
            async with asyncio.timeout(limit_s):
                await self.ready.wait()
        except TimeoutError:
            self.end(f"it was not ready within {limit_s:g} s")
        if self.ended:
            raise LaunchError(self.ended)


class RunHelper:
    """Helps with one run at a time."""

    def __init__(self, files: NodeFiles, inputs: JobInputs) -> None:
        self._files, self._node = files, files.node
        self._training = OwnTraining(self._node.jobs, inputs, self._node, self._node.machine)
        self._folder = self._node.folder.job(NAME)
        self._help: Help | None = None
        self._asked = asyncio.Event()
        stop_s = self._node.settings.jobs.stop_seconds + 5
        self.service = Service(name="RUN_HELPER", run=self._run, stop_timeout_s=stop_s)

    async def join(self, node: str, name: str, request: HelpRequest) -> None:
        """Return when this node is ready to help with a node's job; LaunchError says why it cannot."""
        job = self._node.state.jobs.active.get(name)
        if job is None or not isinstance(job.task, TrainingTask) or (job.node, job.fence) != (node, request.fence):
            raise LaunchError(f"{name} is not a training job assigned to {node}")
        if refusal := self._refusal(job):
            raise LaunchError(refusal)
        seed, steps = seed_of(f"{name}/{self._node.name}", job.fence), ceil(job.task.steps / request.machines)
        task = job.task.model_copy(update={"parent": None, "size": request.size, "seed": seed, "steps": steps})
        if self._help is not None:
            self._help.end("it was asked to help with another net")
        cores = min(job.cores, self._node.state.members[self._node.name].cores)
        self._help = Help(job, job.model_copy(update={"id": NAME, "task": task, "cores": cores}))
        self._asked.set()
        await self._help.wait(READY_S)

    async def round(self, node: str, name: str, start: WeightsRef) -> WeightsRef:
        """Train from some weights and return the change; RingriftError says why that has failed."""
        given = self._help
        if given is None or given.ended or (given.job.node, given.job.id) != (node, name) or not given.ready.is_set():
            raise LaunchError(f"this node is not waiting for a round of {name} from {node}")
        given.ready.clear()
        await fetch_weights(self._files, start, given.job.game, node, self._folder / START)
        await given.wait(ROUND_S)
        return await offer_weights(self._files, self._folder / CHANGE)

    def _refusal(self, job: Job) -> str:
        node, before = self._node, self._help
        if not self._training.is_allowed or not node.state.members[node.name].cores:
            return "it is not taking jobs"
        if node.live_settings.for_own_jobs.training.machines == 1:
            return "its training.machines is 1"
        if self._is_busy or (before is not None and before.job.id != job.id and self._is_wanted(before)):
            return "it is training another net"
        machine = node.machines.get(node.name)
        is_short = machine is not None and machine.memory_free_bytes < job_bytes(job, gpus=machine.gpus > 0)
        return "it has too little free memory" if is_short else ""

    @property
    def _is_busy(self) -> bool:
        return any(it.id != NAME for it in self._node.jobs.trainings)

    def _is_wanted(self, given: Help) -> bool:
        job = self._node.state.jobs.active.get(given.job.id)
        return not given.ended and job is not None and (job.node, job.fence) == (given.job.node, given.job.fence)

    async def _run(self, _beat: Beat) -> None:
        while True:
            await self._asked.wait()
            self._asked.clear()
            assert self._help is not None, "it is set before the event"
            await self._give(self._help)

    async def _give(self, given: Help) -> None:
        async def is_wanted() -> bool:
            return self._is_wanted(given) and not self._is_busy

        def on_report(report: Report) -> None:
            if report["event"] == "ready":
                given.ready.set()

        logger.info("helping %s with %s", given.job.node, given.job.id)
        try:
            async with self._training.folder_for(given.own):
                await self._training.run(given.own, is_wanted, {"helps": self._folder}, on_report, needs_gpu=True)
        except RingriftError as error:
            logger.warning("cannot help with %s: %s", given.job.id, error)
            given.end(str(error))
        finally:
            given.end("it has stopped helping")
