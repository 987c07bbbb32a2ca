"""SHARED_RUNS: reports the pace of each training run on this node, and coordinates the helpers that it gets."""

import asyncio
import logging
import shutil

from pydantic import ValidationError

from managers.runtime.condition import Condition
from managers.runtime.service import Beat, Service
from managers.state.commands import ReportSoloTrainingTime
from managers.state.ports import JobMessage, LaunchError
from managers.state.records.jobs import Job, SoloTrainingTime, assigned_helpers
from p2p.exchange.context import FileExchangeContext
from p2p.training.ddp_invitation import DdpInvitation, build_invitation
from p2p.training.helper_team import CLIENT, HelperTeam
from ringrift_core.errors import StorageError
from ringrift_core.jobs.ddp.group_messages import GroupEndpoint

CHECK_S = 1.0  # interval between checks whether a run has ended
STATE_LAG_CHECKS = 10  # a helper may learn of its job before this node does

logger = logging.getLogger(__name__)


class MultiNodeRunCoordinator:
    """Starts and ends the teams of this node's runs."""

    def __init__(self, files: FileExchangeContext) -> None:
        self._files = files
        self._node = files.node
        self._teams: dict[str, HelperTeam] = {}  # by job
        self._group: asyncio.TaskGroup | None = None  # while the service is running
        self.service = Service(name="SHARED_RUNS", run=self._run)

    def on_job_report(self, job: Job, report: JobMessage) -> None:
        """Start a helper team when a run reports its pace, and forward the run's other reports to that team."""
        if report.get("event") == "pace" and self._group is not None:
            try:
                fields = {name: report.get(name) for name in SoloTrainingTime.model_fields}
                pace = SoloTrainingTime.model_validate(fields)
                endpoint = GroupEndpoint.model_validate(report) if "port" in report else None
            except ValidationError:
                logger.warning("%s reported an invalid pace and is continuing without helpers", job.id)
                return
            team = HelperTeam(self._files, job, pace.size, endpoint)
            self._teams[job.id] = team
            self._group.create_task(self._supervise_team(team, pace))
        elif job.id in self._teams:
            self._teams[job.id].on_run_report(report)

    @property
    def conditions(self) -> list[Condition]:
        """A condition for each DDP group that is slower than a single machine."""
        return [condition for team in self._teams.values() for condition in team.conditions]

    async def admit_ddp_helper(self, sender: str, run: str) -> DdpInvitation:
        """Let a node join the DDP group of a run here.

        Raises RingriftError unless the node has one of its helper jobs.
        """
        team = self._teams.get(run)
        if team is None or team.endpoint is None:
            raise LaunchError(f"{run} is not listening for helpers on this node")
        for _ in range(STATE_LAG_CHECKS):
            if any(job.node == sender for job in assigned_helpers(self._node.state.jobs, team.job)):
                return await build_invitation(self._files, team.job, team.endpoint)
            await asyncio.sleep(CHECK_S)
        raise LaunchError(f"{sender} is not a helper of {run}")

    async def _run(self, _beat: Beat) -> None:
        async with asyncio.TaskGroup() as group:
            self._group = group
            try:
                await asyncio.Event().wait()
            finally:
                self._group = None

    async def _supervise_team(self, team: HelperTeam, pace: SoloTrainingTime) -> None:
        name = team.job.id
        try:
            async with asyncio.TaskGroup() as group:
                work = group.create_task(self._request_helpers_and_run(team, pace))
                while not work.done() and self._teams.get(name) is team and team.job in self._node.jobs.training_jobs:
                    await asyncio.wait({work}, timeout=CHECK_S)
                work.cancel()
        except* StorageError:
            logger.exception("%s is continuing without helpers", name)
        finally:
            if self._teams.get(name) is team:
                del self._teams[name]
        await asyncio.to_thread(shutil.rmtree, team.folder, ignore_errors=True)

    async def _request_helpers_and_run(self, team: HelperTeam, pace: SoloTrainingTime) -> None:
        job = team.job
        command = ReportSoloTrainingTime(job=job.id, fence=job.fence, pace=pace)
        result = await self._node.proposer(CLIENT).propose(command)
        if result.accepted:
            await team.run()
        else:
            logger.info("%s is continuing without helpers: %s", job.id, result.reason)
