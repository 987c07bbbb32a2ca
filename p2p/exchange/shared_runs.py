"""SHARED_RUNS: gives a training run on this node a team of helpers once it has reported that it would take too long."""

import asyncio
import logging
import shutil
from contextlib import suppress
from time import monotonic

from pydantic import ValidationError

from config.sections import NET_SIZES
from managers.deciders.net_growth import rival_beside
from managers.deciders.training_machines import helpers_for, machines_for
from managers.runtime.service import Beat, Service
from managers.state.jobs import Job
from managers.state.ports import Report
from p2p.exchange.helper_team import HelperTeam
from p2p.exchange.node_files import NodeFiles, leader_of
from p2p.exchange.round_transfer import DoubtedNodes, HelpRequest
from p2p.net.node_calls import CallError
from ringrift_core.errors import StorageError

CHECK_S = 1.0  # between two checks whether a run has ended
ASK_S = 5.0
NAMES_BYTES_MAX = 1 << 20
ASKED_MAX = 32  # nodes, for one run
FAILED_S = 3600.0  # for this long, a node that did not help is asked last

logger = logging.getLogger(__name__)


class SharedRuns:
    """Starts and ends the teams of this node's runs."""

    def __init__(self, files: NodeFiles) -> None:
        self._files, self._node = files, files.node
        self._teams: dict[str, HelperTeam] = {}  # by job
        self._failed_at: dict[str, float] = {}  # by node
        self._doubted = DoubtedNodes()
        self._group: asyncio.TaskGroup | None = None  # while the service is running
        self.service = Service(name="SHARED_RUNS", run=self._run)

    def on_report(self, job: Job, report: Report) -> None:
        """Take a report of a job."""
        match report:
            case {"event": "pace", "size": str(size), "alone_s": float(alone_s)} if size in NET_SIZES:
                self._teams.pop(job.id, None)  # that of a contest's smaller net
                machines = machines_for(self._node.state, self._node.settings, job, alone_s)
                if machines > 1 and self._group is not None:
                    request = HelpRequest.model_validate({"fence": job.fence, "size": size, "machines": machines})
                    self._teams[job.id] = HelperTeam(self._files, job, request, self._note_failure)
                    self._group.create_task(self._attend(self._teams[job.id]))
            case _ if job.id in self._teams:
                self._teams[job.id].on_report(report)

    async def _run(self, _beat: Beat) -> None:
        async with asyncio.TaskGroup() as group:
            self._group = group
            try:
                await asyncio.Event().wait()
            finally:
                self._group = None

    async def _attend(self, team: HelperTeam) -> None:
        name = team.job.id
        try:
            await self._ask_leader()
            async with asyncio.TaskGroup() as group:
                work = group.create_task(team.run(iter(self._nodes(team.job))))
                while self._teams.get(name) is team and team.job in self._node.jobs.trainings:
                    await asyncio.wait({work}, timeout=CHECK_S)
                work.cancel()
        except* StorageError:
            logger.exception("%s is continuing without helpers", name)
        finally:
            if self._teams.get(name) is team:
                del self._teams[name]
        await asyncio.to_thread(shutil.rmtree, team.folder, ignore_errors=True)

    def doubted(self) -> DoubtedNodes:
        """The members that this node does not trust with training; only the leader finds any."""
        return DoubtedNodes(nodes=tuple(self._node.membership.reliance.doubted))

    async def _ask_leader(self) -> None:
        leader, calls = leader_of(self._node.state), self._files.calls
        if leader is None or leader == self._node.name:
            self._doubted = self.doubted()
            return
        with suppress(CallError, ValidationError):  # its last answer still holds
            answer = await calls.ask(leader, "GET", "/cluster/doubted", timeout_s=ASK_S, bytes_max=NAMES_BYTES_MAX)
            self._doubted = DoubtedNodes.model_validate_json(answer)

    def _nodes(self, job: Job) -> list[str]:
        """The nodes to ask, the best first."""
        state, settings = self._node.state, self._node.settings
        usable = self._files.others() - {*self._files.withdrawn.since, *self._doubted.nodes}
        self._failed_at = {node: at for node, at in self._failed_at.items() if monotonic() - at < FAILED_S}
        rival = rival_beside(state, job.game, settings)
        nodes = [it for it in helpers_for(state, settings, job) if it in usable and (rival is None or it != rival.node)]
        return sorted(nodes, key=lambda it: it in self._failed_at)[:ASKED_MAX]

    def _note_failure(self, node: str) -> None:
        self._failed_at[node] = monotonic()
