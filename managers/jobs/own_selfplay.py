"""OwnSelfplay: keeps the free cores of a node busy with selfplay while the cluster cannot assign jobs.

A node that cannot reach a majority keeps its running jobs, but gets no new ones. So once the state has been unwritable
for a while, each free core continues the latest selfplay that the state records for this node: same configuration, same
net. The games count as all others do, by their shards. This selfplay ends when the state can be written again, and
after six hours: then the nets are too old, and assigned selfplay jobs pause too.
"""

import asyncio
import logging
import shutil
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count

from managers.deciders.decision import build_wait
from managers.jobs.job_manager import OWN, JobManager
from managers.jobs.job_progress import progress_text
from managers.runtime.condition import Condition
from managers.runtime.local_machine import LocalMachine
from managers.state.cluster_state import ClusterState
from managers.state.jobs import Job
from managers.state.ports import Child, LaunchError
from managers.state.tasks import NET_FREE_EVALUATORS, SelfplayTask
from ringrift_core.errors import RingriftError

PATIENCE_S = 10.0  # before it begins: an election takes 2 s, the start of a node 5 s
LONGEST_S = 6 * 3600.0  # without a writable state, before it ends
FAILED_S = 60.0  # after a process that failed, before another one is started
NAME = f"{OWN}selfplay"  # before node, session and number in a job's name, which seeds its games and so must be unique
ENDED_S = 5.0  # to remove the folders of processes that have ended
TOO_LONG = "the cluster state has not been saved for six hours, so this node's nets are too old to keep playing"

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class Playing:
    """A selfplay process of this node that is not in the state."""

    job: Job
    child: Child
    task: asyncio.Task[None] | None = None
    report: dict[str, object] = field(default_factory=dict)


class OwnSelfplay:
    """Starts selfplay on free cores while no leader can assign jobs, because the state cannot be written.

    Call `update` each second, and `end` when the node stops.
    """

    def __init__(self, jobs: JobManager, machine: LocalMachine, monotonic: Callable[[], float]) -> None:
        self._host = jobs.host
        self._jobs = jobs
        self._machine = machine
        self._monotonic = monotonic
        self._since_s: float | None = None  # since when the state cannot be written
        self._failed_s = -FAILED_S
        self._numbers = count(1)
        self._playing: dict[str, Playing] = {}
        self._swept = False
        self.waits: tuple[Condition, ...] = ()

    @property
    def playing(self) -> Mapping[str, Playing]:
        """The running processes, by the name of their job."""
        return self._playing

    async def update(self, state: ClusterState, write_error: str, group: asyncio.TaskGroup) -> None:
        """Start or stop processes as needed; `write_error` is why the state cannot be written, "" when it can."""
        if not self._swept:
            await asyncio.to_thread(self._sweep)
            self._swept = True
        now = self._monotonic()
        self._since_s = None if not write_error else now if self._since_s is None else self._since_s
        silent_s = 0.0 if self._since_s is None else now - self._since_s
        self._jobs.selfplay_pause = TOO_LONG if silent_s >= LONGEST_S else ""
        if not PATIENCE_S <= silent_s < LONGEST_S or state.halt is not None or self._machine.unfit:
            await self._stop()
        elif (task := self._next_task(state)) is not None and now - self._failed_s >= FAILED_S:
            await self._begin(await asyncio.to_thread(self._with_next_net, task, state), group)
        self.waits = tuple(
            build_wait(
                it.job.game,
                "selfplay",
                f"playing independently ({progress_text('selfplay', it.report)}): {write_error}",
            )
            for it in self._playing.values()
        )

    async def end(self) -> None:
        """Stop all processes; waits at most ENDED_S for their folders to be removed."""
        tasks = [it.task for it in self._playing.values() if it.task is not None]
        await self._stop()
        if tasks:
            _, late = await asyncio.wait(tasks, timeout=ENDED_S)
            for task in late:
                task.cancel()

    async def _stop(self) -> None:
        """Stop all processes; their games are on the disk afterwards."""
        await asyncio.gather(*(it.child.stop(self._jobs.stop_s) for it in tuple(self._playing.values())))

    def _next_task(self, state: ClusterState) -> SelfplayTask | None:
        """The selfplay to continue, if a core is free for another process; else None."""
        member = state.members.get(self._host.node)
        if member is None or member.draining:
            return None
        busy = sum(it.cores for it in self._jobs.running.values() if not it.ended)
        task = latest_selfplay(state, member.node) if busy + len(self._playing) < member.cores else None
        if task is None or state.settings is None:  # without cluster settings, only the leader knows the games
            return task
        return task if task.game in self._host.settings.active_games else None

    def _with_next_net(self, task: SelfplayTask, state: ClusterState) -> SelfplayTask:
        """The task with the net that its job has changed to since; with its own where the file of that is not here."""
        net = state.learner(task.game).player
        if net is None or task.model in NET_FREE_EVALUATORS or not self._host.folder.net(net).exists():
            return task
        return task.model_copy(update={"model": net})

    async def _begin(self, task: SelfplayTask, group: asyncio.TaskGroup) -> None:
        name = f"{NAME}-{self._host.node}-{self._host.session}-{next(self._numbers)}"
        job = Job(id=name, task=task, priority=0, cores=1, attempts_max=1, queued_at=0.0)
        try:
            child = await self._jobs.start_selfplay(job)
        except (LaunchError, RingriftError) as error:
            self._jobs.free_gpus(name)
            self._failed(name, str(error))
            return
        logger.warning(
            "%s: continuing selfplay of %s with %s until the cluster can assign jobs again",
            name,
            task.game,
            task.model[:16],
        )
        playing = self._playing[name] = Playing(job, child)
        playing.task = group.create_task(self._attend(playing), name=name)

    async def _attend(self, playing: Playing) -> None:
        """Read the reports of a process until it ends, then remove its folder."""
        child, name = playing.child, playing.job.id
        try:
            async for report in child.reports():
                playing.report.update(report)
                self._jobs.gpus.check_report(name, report)
            ending = await child.wait()
            if ending.error:
                self._failed(name, ending.error)
            logger.info("%s: ended, %s", name, progress_text("selfplay", playing.report))
        finally:
            self._jobs.free_gpus(name)
            del self._playing[name]
        with suppress(OSError):
            await asyncio.to_thread(shutil.rmtree, self._host.folder.job(name))

    def _failed(self, name: str, reason: str) -> None:
        self._failed_s = self._monotonic()
        logger.warning("%s: %s", name, reason)

    def _sweep(self) -> None:
        """Remove the folders of earlier sessions, whose processes have been ended already."""
        for path in self._host.folder.jobs.glob(f"{NAME}-*"):
            shutil.rmtree(path, ignore_errors=True)


def latest_selfplay(state: ClusterState, node: str) -> SelfplayTask | None:
    """The latest selfplay task of a node in the state; None when there is none."""
    for job in (*reversed(state.jobs.active.values()), *reversed(state.jobs.finished.values())):
        if job.node == node and isinstance(job.task, SelfplayTask):
            return job.task
    return None
