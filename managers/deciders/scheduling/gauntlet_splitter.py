"""GauntletSplitter: lets other cores play chunks of a running gauntlet in advance, as jobs of the kind "part".

Parts are optional. The gauntlet's own node goes through the chunks in order, uses those that other nodes have played
and plays the missing ones itself. So a part is tried only once, and is cancelled when the gauntlet no longer needs it.

A node without GPUs takes one part, and none of its own gauntlet, because its cores play selfplay. The spare cores of a
node with GPUs are idle, so each of them takes a part.
"""

from collections.abc import Iterable, Iterator, Mapping

from managers.audit.trust import TrustPolicy
from managers.deciders.decision import Decision, backoff_condition
from managers.deciders.scheduling.cpu_trainers import find_dedicated_trainers
from managers.deciders.scheduling.gauntlet_parts import PendingChunk, find_gauntlet_part_jobs, part_chunk
from managers.deciders.scheduling.job_dispatcher import parent_gauntlet_node
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.runtime.condition import Condition
from managers.state.cluster_state import ClusterState
from managers.state.commands import Cancel, CommandPayload, Enqueue
from managers.state.records.jobs import ASSIGNED, Job, JobStatus
from managers.state.records.members import Member
from managers.state.records.tasks import GauntletPartTask, GauntletTask
from ringrift_core.config.schema import Settings

ChunksByGauntlet = Mapping[str, tuple[PendingChunk, ...]]  # by gauntlet job: chunks that it has yet to play


class GauntletSplitter:
    """Decides which parts of gauntlets to queue and to cancel."""

    def __init__(self, settings: Settings, scheduler: SelfplayScheduler) -> None:
        self._settings = settings
        self._scheduler = scheduler
        self._trust = TrustPolicy.from_settings(settings)

    def decide(self, state: ClusterState, now: float, ahead: ChunksByGauntlet, unfit: Mapping[str, str]) -> Decision:
        """Queue parts of running gauntlets, and cancel those that are no longer needed.

        `ahead` has the chunks that each gauntlet has yet to play. Nodes in `unfit` get no parts.
        """
        if state.halt is not None:
            return Decision()
        commands: list[CommandPayload] = list(_cancel_orphaned_parts(state))
        waits: list[Condition] = []
        for job in state.jobs.active.values():
            if isinstance(job.task, GauntletTask) and job.status in ASSIGNED:
                decision = self._split_gauntlet(state, job, job.task, ahead.get(job.id), unfit, now)
                commands += decision.commands
                waits += decision.waits
        return Decision(tuple(commands), tuple(waits))

    def _split_gauntlet(
        self,
        state: ClusterState,
        job: Job,
        task: GauntletTask,
        ahead: tuple[PendingChunk, ...] | None,
        unfit: Mapping[str, str],
        now: float,
    ) -> Decision:
        parts = find_gauntlet_part_jobs(state, job)
        cancellations = tuple(_cancel_unneeded_parts(state, job, parts, ahead))
        cancelled_ids = {payload.job for payload in cancellations}
        parts_max = self._parts_max(state, job, unfit)
        if not ahead or not parts_max:
            return Decision(cancellations)
        pause = backoff_condition(state, job.game, "part", now, self._settings.safety.max_consecutive_failures)
        if pause is not None:
            return Decision(cancellations, (pause,))

        active_count = sum(part.id in state.jobs.active and part.id not in cancelled_ids for part in parts)
        tried_chunks = {part_chunk(part) for part in parts}
        new_chunks = [chunk for chunk in ahead if chunk not in tried_chunks][: max(0, parts_max - active_count)]
        tasks = (
            GauntletPartTask(gauntlet=job.id, of=task, row=chunk.row, first=chunk.first, last=chunk.last)
            for chunk in new_chunks
        )
        enqueues = (Enqueue(task=part_task, priority=job.priority, attempts_max=1) for part_task in tasks)
        return Decision((*cancellations, *enqueues))

    def _parts_max(self, state: ClusterState, job: Job, unfit: Mapping[str, str]) -> int:
        """How many parts may be active: one per spare core, at most `evaluation.split_max`."""
        running = state.jobs.assigned_by_node()
        trainers = find_dedicated_trainers(state, self._settings)
        helpers = (
            member
            for member in state.members.values()
            if (member.node != job.node or member.gpus)
            and member.node not in unfit
            and member.node not in trainers
            and not self._trust.refusal_reason(member.origin, "part")
            and not _is_rental_on_other_games(member, job.game, running.get(member.node, ()))
        )
        spare_cores = sum(self._count_spare_cores(member, running.get(member.node, ())) for member in helpers)
        return min(self._settings.evaluation.split_max, spare_cores)

    def _count_spare_cores(self, member: Member, running: Iterable[Job]) -> int:
        """Count the cores that a node has for parts beside its other jobs and those that are reserved for selfplay.

        Selfplay, trials and other parts do not count as jobs.
        """
        if member.draining:
            return 0
        busy_cores = sum(job.cores for job in running if job.kind not in {"selfplay", "part", "trial"} and not job.gpus)
        spare_cores = max(0, member.cores - self._scheduler.reserved_cores(member) - busy_cores)
        return spare_cores if member.gpus else min(1, spare_cores)


def _is_rental_on_other_games(member: Member, game: str, running: Iterable[Job]) -> bool:
    """Whether a member is rented and plays only other games, so that it would download nets for a single part."""
    played = {job.game for job in running if job.kind in {"selfplay", "gauntlet"}}
    return bool(played) and game not in played and member.is_rented


def _cancel_orphaned_parts(state: ClusterState) -> Iterator[Cancel]:
    for job in state.jobs.active.values():
        if isinstance(job.task, GauntletPartTask):
            gauntlet = state.jobs.active.get(job.task.gauntlet)
            if gauntlet is None or gauntlet.status not in ASSIGNED:
                yield Cancel(job=job.id, reason=f"{job.task.gauntlet} has ended")


def _cancel_unneeded_parts(
    state: ClusterState, job: Job, parts: tuple[Job, ...], ahead: tuple[PendingChunk, ...] | None
) -> Iterator[Cancel]:
    """Cancel the parts that a gauntlet cannot use. `ahead` has its pending chunks, or is None before a report."""
    for part in parts:
        if part.status in ASSIGNED and part.node == parent_gauntlet_node(part, state):
            yield Cancel(job=part.id, reason=f"{job.node} is running this gauntlet itself")
        elif part.status in {JobStatus.QUEUED, *ASSIGNED} and ahead is not None and part_chunk(part) not in ahead:
            yield Cancel(job=part.id, reason="this part is no longer needed by its gauntlet")
