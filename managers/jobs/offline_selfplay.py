"""NoQuorumSelfplay: keeps the free GPUs or cores of a node busy with selfplay while the cluster cannot assign jobs.

A node that cannot reach a majority keeps its running jobs, but gets no new ones. So once the state has been unwritable
for a while, each free GPU or core continues the latest selfplay that the state records for this node: same
configuration, same net. The games count as all others do, by their shards. This selfplay ends when the state can be
written again, and after six hours: then the nets are too old, and assigned selfplay jobs pause too.
"""

import asyncio
import logging
import shutil
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count

from managers.deciders.decision import wait_condition
from managers.deciders.scheduling.job_resources import uses_gpu
from managers.jobs.job_manager import JobManager
from managers.jobs.node_context import LOCAL_JOB_PREFIX
from managers.jobs.progress_summary import format_progress
from managers.machine.local_machine import LocalMachine
from managers.runtime.condition import Condition
from managers.state.cluster_state import ClusterState
from managers.state.ports import JobProcess, LaunchError
from managers.state.records.jobs import Job
from managers.state.records.tasks import NET_FREE_EVALUATORS, SelfplayTask
from ringrift_core.errors import RingriftError

START_DELAY_S = 10.0  # delay before this selfplay begins; an election takes 2 s, and the start of a node 5 s
OFFLINE_MAX_S = 6 * 3600.0  # all selfplay ends once the state has been unwritable for this long
RETRY_S = 60.0  # delay between a failed process and the next start
# Followed by node, session and number: a job's name seeds its games, and so must be unique.
JOB_PREFIX = f"{LOCAL_JOB_PREFIX}selfplay"
ENDED_S = 5.0  # how long `close` waits for the folders of ended processes to be removed
TOO_LONG = "the cluster state has not been saved for six hours, so this node's nets are too old to keep playing"

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class NoQuorumSelfplayProcess:
    """A selfplay process of this node that is not in the state."""

    job: Job
    child: JobProcess
    task: asyncio.Task[None] | None = None
    report: dict[str, object] = field(default_factory=dict)


class NoQuorumSelfplay:
    """Starts selfplay on free cores while no leader can assign jobs, because the state cannot be written.

    Call `start_or_stop_processes` each second, and `close` when the node stops.
    """

    def __init__(self, jobs: JobManager, machine: LocalMachine, monotonic: Callable[[], float]) -> None:
        self._jobs = jobs
        self._host = jobs.host
        self._machine = machine
        self._monotonic = monotonic
        self._since_s: float | None = None  # since when the state cannot be written
        self._failed_s = -RETRY_S
        self._numbers = count(1)
        self._processes: dict[str, NoQuorumSelfplayProcess] = {}
        self._swept = False
        self.waits: tuple[Condition, ...] = ()

    @property
    def processes(self) -> Mapping[str, NoQuorumSelfplayProcess]:
        """The running processes, by the name of their job."""
        return self._processes

    async def start_or_stop_processes(self, state: ClusterState, write_error: str, group: asyncio.TaskGroup) -> None:
        """Start or stop processes as needed. `write_error` is why the state cannot be written, "" when it can."""
        if not self._swept:
            await asyncio.to_thread(self._remove_stale_folders)
            self._swept = True
        now = self._monotonic()
        if not write_error:
            self._since_s = None
        elif self._since_s is None:
            self._since_s = now
        offline_s = 0.0 if self._since_s is None else now - self._since_s
        self._jobs.selfplay_pause_reason = TOO_LONG if offline_s >= OFFLINE_MAX_S else ""

        if not START_DELAY_S <= offline_s < OFFLINE_MAX_S or state.halt is not None or self._machine.unschedulable:
            await self._stop_processes()
        else:
            task = self._task_for_free_slot(state)
            if task is not None and now - self._failed_s >= RETRY_S:
                task = await asyncio.to_thread(self._with_current_net, task, state)
                await self._start_process(task, group)

        progress = [
            (process.job.game, format_progress("selfplay", process.report)) for process in self._processes.values()
        ]
        self.waits = tuple(
            wait_condition(game, "selfplay", f"playing independently ({text}): {write_error}")
            for game, text in progress
        )

    async def close(self) -> None:
        """Stop all processes. Waits at most ENDED_S for their folders to be removed."""
        tasks = [process.task for process in self._processes.values() if process.task is not None]
        await self._stop_processes()
        if tasks:
            _, late_tasks = await asyncio.wait(tasks, timeout=ENDED_S)
            for task in late_tasks:
                task.cancel()

    async def _stop_processes(self) -> None:
        """Stop all processes. Their games are on the disk afterwards."""
        await asyncio.gather(
            *(process.child.stop(self._jobs.stop_timeout_s) for process in tuple(self._processes.values()))
        )

    def _task_for_free_slot(self, state: ClusterState) -> SelfplayTask | None:
        """Return the selfplay task to continue, or None if there is none or no GPU or core is free for it."""
        member = state.members.get(self._host.node)
        if member is None or member.draining:
            return None
        task = latest_selfplay_task(state, member.node)
        if task is not None and not self._has_free_slot(task, member.cores):
            return None
        if task is None or state.settings is None:  # without cluster settings, only the leader knows the games
            return task
        return task if task.game in self._host.settings.active_games else None

    def _has_free_slot(self, task: SelfplayTask, cores: int) -> bool:
        assigned = [running for running in self._jobs.running.values() if not running.ended]
        if uses_gpu(task) and self._jobs.gpus.usable_gpu_count:
            awaited_gpus = sum(running.job.gpus for running in assigned if running.child is None)
            return len(self._jobs.gpus.free_gpus) > awaited_gpus
        return sum(running.cores for running in assigned) + len(self._processes) < cores

    def _with_current_net(self, task: SelfplayTask, state: ClusterState) -> SelfplayTask:
        """Switch a task to its game's current net, if it uses a net and this node has the current one."""
        net = state.learner(task.game).player
        if net is None or task.model in NET_FREE_EVALUATORS or not self._host.folder.net(net).exists():
            return task
        return task.model_copy(update={"model": net})

    async def _start_process(self, task: SelfplayTask, group: asyncio.TaskGroup) -> None:
        name = f"{JOB_PREFIX}-{self._host.node}-{self._host.session}-{next(self._numbers)}"
        job = Job(id=name, task=task, priority=0, cores=1, attempts_max=1, queued_at=0.0)
        if uses_gpu(task):
            self._jobs.gpus.try_allocate(name)
        try:
            child = await self._jobs.launch(job)
        except (LaunchError, RingriftError) as error:
            self._jobs.gpus.release(name)
            self._record_failure(name, str(error))
            return

        game = task.game
        net = task.model[:16]
        logger.warning("%s: continuing selfplay of %s with %s until the cluster can assign jobs again", name, game, net)
        process = NoQuorumSelfplayProcess(job, child)
        self._processes[name] = process
        process.task = group.create_task(self._monitor_process(process), name=name)

    async def _monitor_process(self, process: NoQuorumSelfplayProcess) -> None:
        """Read the reports of a process until it ends, then remove its folder."""
        child = process.child
        name = process.job.id
        try:
            async for report in child.reports():
                process.report.update(report)
                self._jobs.gpus.check_device_report(name, report)
            if error := (await child.wait()).error:
                self._record_failure(name, error)
            logger.info("%s: ended, %s", name, format_progress("selfplay", process.report))
        finally:
            self._jobs.gpus.release(name)
            del self._processes[name]
        with suppress(OSError):
            await asyncio.to_thread(shutil.rmtree, self._host.folder.job(name))

    def _record_failure(self, name: str, reason: str) -> None:
        self._failed_s = self._monotonic()
        logger.warning("%s: %s", name, reason)

    def _remove_stale_folders(self) -> None:
        """Remove the folders of earlier sessions, whose processes have been ended already."""
        for path in self._host.folder.jobs.glob(f"{JOB_PREFIX}-*"):
            shutil.rmtree(path, ignore_errors=True)


def latest_selfplay_task(state: ClusterState, node: str) -> SelfplayTask | None:
    """Return the latest selfplay task of a node in the state, or None when there is none."""
    for job in (*reversed(state.jobs.active.values()), *reversed(state.jobs.finished.values())):
        if job.node == node and isinstance(job.task, SelfplayTask):
            return job.task
    return None
