"""DilocoHelperRelay: passes the weights of a DiLoCo round to this node's helper job, and returns its weight delta."""

import asyncio

from managers.jobs.job_manager import ActiveJob
from managers.state.ports import JobMessage, LaunchError
from managers.state.records.jobs import Job
from managers.state.records.tasks import TrainingHelperTask
from p2p.exchange.context import FileExchangeContext
from p2p.training.protocol import ROUND_S, WeightsRef, fetch_weights, publish_weights_blob
from ringrift_core.training.diloco_files import DELTA_FILE, START_FILE


class DilocoHelperRelay:
    """Serves one round at a time for each helper job."""

    def __init__(self, files: FileExchangeContext) -> None:
        self._files = files
        self._node = files.node
        self._rounds: dict[str, asyncio.Future[None]] = {}  # by helper job; done when the delta is written

    def on_job_report(self, job: Job, report: JobMessage) -> None:
        """End the wait for a round when its helper job reports that it is ready again."""
        trained = self._rounds.get(job.id)
        if report.get("event") == "ready" and trained is not None and not trained.done():
            trained.set_result(None)

    async def train_round(self, sender: str, run: str, start: WeightsRef) -> WeightsRef:
        """Train one round from the given weights and return the delta. Raises RingriftError if that fails."""
        helper = self._find_helper_job(sender, run)
        if helper is None or helper.job.id in self._rounds:
            raise LaunchError(f"this node is not waiting for a round of {run} from {sender}")
        job = helper.job
        folder = self._node.folder.job(helper.job.id)
        trained: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._rounds[job.id] = trained
        try:
            await fetch_weights(self._files, start, job.game, sender, folder / START_FILE)
            await asyncio.wait({trained, helper.task}, timeout=ROUND_S, return_when=asyncio.FIRST_COMPLETED)
            if not trained.done():
                raise LaunchError(f"{job.id} did not finish the round")
            return await publish_weights_blob(self._files, folder / DELTA_FILE)
        finally:
            del self._rounds[job.id]

    def _find_helper_job(self, sender: str, name: str) -> ActiveJob | None:
        run = self._node.state.jobs.active.get(name)
        if run is None or run.node != sender:
            return None
        for active in self._node.jobs.running.values():
            task = active.job.task
            if isinstance(task, TrainingHelperTask) and task.run_fence == run.fence and not active.stop_reason:
                return active
        return None
