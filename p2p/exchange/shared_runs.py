"""SHARED_RUNS: gives each training run on this node the helpers that the leader allows for its pace."""

import asyncio
import logging
import shutil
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
from p2p.exchange.round_transfer import RunPace, TeamPlan
from p2p.net.node_calls import CallError, CallRefused
from ringrift_core.errors import StorageError

CHECK_S = 1.0  # between two checks whether a run has ended
ASK_S = 5.0  # for the leader's answer, and between two attempts
ASKS_MAX = 6  # enough for an election
PLAN_BYTES_MAX = 1 << 16
ASKED_MAX = 32  # nodes, for one run
FAILED_S = 3600.0  # for this long, a node that did not help is asked last

logger = logging.getLogger(__name__)


class SharedRuns:
    """Starts and ends the teams of this node's runs."""

    def __init__(self, files: NodeFiles) -> None:
        self._files, self._node = files, files.node
        self._teams: dict[str, HelperTeam] = {}  # by job
        self._failed_at: dict[str, float] = {}  # by node
        self._group: asyncio.TaskGroup | None = None  # while the service is running
        self.service = Service(name="SHARED_RUNS", run=self._run)

    def on_report(self, job: Job, report: Report) -> None:
        """Take a report of a job."""
        match report:
            case {"event": "pace", "size": str(size), "alone_s": float(alone_s)} if size in NET_SIZES:
                if self._group is not None:  # in a contest, the second team replaces the first
                    self._teams[job.id] = team = HelperTeam(self._files, job, size, self._note_failure)
                    self._group.create_task(self._attend(team, RunPace(alone_s=alone_s)))
            case _ if job.id in self._teams:
                self._teams[job.id].on_report(report)

    def plan(self, name: str, pace: RunPace) -> TeamPlan:
        """The team of a run; the leader decides it, because its settings and checks say who is trusted."""
        node, state = self._node, self._node.state
        if (job := state.jobs.active.get(name)) is None:
            return TeamPlan()
        barred = {*node.unfit, *node.membership.reliance.doubted, *self._files.withdrawn.since}
        if (rival := rival_beside(state, job.game, node.settings)) is not None:
            barred.add(rival.node)
        nodes = [it for it in helpers_for(state, node.settings, job) if it not in barred]
        return TeamPlan(machines=machines_for(state, node.settings, job, pace.alone_s), nodes=tuple(nodes[:ASKED_MAX]))

    async def _run(self, _beat: Beat) -> None:
        async with asyncio.TaskGroup() as group:
            self._group = group
            try:
                await asyncio.Event().wait()
            finally:
                self._group = None

    async def _attend(self, team: HelperTeam, pace: RunPace) -> None:
        name = team.job.id
        try:
            async with asyncio.TaskGroup() as group:
                work = group.create_task(self._share(team, pace))
                while not work.done() and self._teams.get(name) is team and team.job in self._node.jobs.trainings:
                    await asyncio.wait({work}, timeout=CHECK_S)
                work.cancel()
        except* StorageError:
            logger.exception("%s is continuing without helpers", name)
        finally:
            if self._teams.get(name) is team:
                del self._teams[name]
        await asyncio.to_thread(shutil.rmtree, team.folder, ignore_errors=True)

    async def _share(self, team: HelperTeam, pace: RunPace) -> None:
        plan = await self._ask_leader(team.job.id, pace)
        self._failed_at = {node: at for node, at in self._failed_at.items() if monotonic() - at < FAILED_S}
        if plan.machines > 1:
            await team.run(plan.machines, iter(sorted(plan.nodes, key=lambda it: it in self._failed_at)))

    async def _ask_leader(self, name: str, pace: RunPace) -> TeamPlan:
        path, body = f"/cluster/runs/{name}/team", pace.model_dump_json().encode()
        for _ in range(ASKS_MAX):
            leader = leader_of(self._node.state)
            if leader is None or leader == self._node.name:
                return self.plan(name, pace)
            try:
                answer = await self._files.calls.ask(
                    leader, "POST", path, body, timeout_s=ASK_S, bytes_max=PLAN_BYTES_MAX
                )
                return TeamPlan.model_validate_json(answer)
            except (CallRefused, ValidationError):  # it has an older version
                break
            except CallError:
                await asyncio.sleep(ASK_S)
        return TeamPlan()

    def _note_failure(self, node: str) -> None:
        self._failed_at[node] = monotonic()
