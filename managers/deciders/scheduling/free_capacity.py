"""FreeCapacity: the cores, GPUs and memory that a node has left while the Dispatcher assigns jobs."""

import math
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from managers.deciders.scheduling.ddp_groups import gpus_used_for_batch
from managers.deciders.scheduling.job_resources import (
    MATCH_THREADS_MAX,
    is_on_large_board,
    is_open_ended,
    is_preemptible,
    job_memory_bytes,
    uses_gpu,
)
from managers.runtime.condition import Condition, ConditionType, Severity
from managers.runtime.unschedulable_reasons import INSUFFICIENT_MEMORY
from managers.state.commands import Assign, Cancel, CommandPayload
from managers.state.records.jobs import Job
from managers.state.records.members import Member
from managers.state.records.tasks import is_child_task
from ringrift_core.units import GB

GAUNTLET_KINDS = frozenset({"gauntlet", "part", "rating"})
# Trials count as selfplay here, so that an experiment leaves runs and gauntlets their part of a node.
ON_SELFPLAY_CORES = frozenset({"selfplay", "trial"})
NOT_STARTED = 1e12  # unix seconds: later than any job has begun


def _unschedulable_reason(reason: str, message: str) -> Condition:
    return Condition(type=ConditionType.WORK_WAITING, reason=reason, severity=Severity.INFO, message=message)


# Why a job cannot begin on a node. They are constants, because the dispatcher tests every job against every node.
CORES_RESERVED = _unschedulable_reason("CoresReserved", "its cores are reserved for a job that has waited longer")
SELFPLAY_SHARE = _unschedulable_reason(
    "SelfplayShare", "the other cores are reserved for selfplay (selfplay.minimum_share_of_cores)"
)
TOO_FEW_CORES = _unschedulable_reason("InsufficientCores", "too few cores")
TOO_LITTLE_MEMORY = _unschedulable_reason(INSUFFICIENT_MEMORY, "too little memory")
ALREADY_TRAINING = _unschedulable_reason("AlreadyTraining", "is already training a net")
NO_GPU = _unschedulable_reason("NoGpu", "no GPU is available")
SMALL_BOARD_CORE = _unschedulable_reason("SmallBoardCore", "its last core for matches is kept for the small boards")
HAS_GPU = _unschedulable_reason("HasGpu", "it plays selfplay on its GPUs")


@dataclass(frozen=True, slots=True)
class ReportedCapacity:
    """The part of a node's latest heartbeat that decides which jobs it gets."""

    memory_free_bytes: int
    gpus: int  # number of working GPUs that jobs may use
    jobs: frozenset[str]  # the jobs that were running, whose memory is already deducted from `memory_free_bytes`


@dataclass(slots=True)
class FreeCapacity:
    """What a node has left for jobs.

    GPUs and cores are booked separately, so a job on cores never takes a GPU from selfplay. The processes that feed
    the GPUs run on the cores that are kept for selfplay.
    """

    member: Member
    gpus: int  # usable ones, taken or not
    free_gpus: int
    free_cores: int
    other_cores: int  # cores of jobs other than selfplay and trials
    gauntlet_cores: int  # the part of `other_cores` that gauntlets have; a training run does not wait for it
    long_matches: int  # gauntlets and ratings on large boards, which take hours
    other_cores_max: int  # limit of `other_cores`: the rest is kept for selfplay
    memory_bytes: float  # memory that is left for further jobs
    selfplay: list[Job]  # preemptible jobs, the newest last
    memory_max_bytes: float  # memory that would be free if no job ran
    is_training: bool  # it has a training or helper job
    trials: int = 0  # number of experiment trials on the node
    assigned_cores: int = 0  # cores that this decision has assigned
    reserved: bool = False  # its cores are kept for a job that has waited long: only selfplay and canaries get any

    @classmethod
    def from_member(
        cls, member: Member, running: Sequence[Job], kept_for_selfplay: int, machine: ReportedCapacity | None
    ) -> "FreeCapacity":
        """The free capacity of a node that has the `running` jobs."""
        gpus = usable_gpus(member, machine)
        on_cores = [job for job in running if not job.gpus]
        free_bytes = free_memory_bytes(member, running, machine)
        return cls(
            member,
            gpus=gpus,
            free_gpus=gpus - sum(job.gpus for job in running),
            free_cores=member.cores - sum(job.cores for job in on_cores),
            other_cores=sum(job.cores for job in on_cores if job.kind not in ON_SELFPLAY_CORES),
            gauntlet_cores=sum(job.cores for job in running if job.kind in GAUNTLET_KINDS),
            long_matches=sum(map(_is_long_match, running)),
            other_cores_max=member.cores - kept_for_selfplay,
            memory_bytes=free_bytes,
            selfplay=sorted(filter(is_preemptible, running), key=lambda job: job.started_at or NOT_STARTED),
            memory_max_bytes=free_bytes + sum(map(_booked_bytes, running)),
            is_training=any(job.process_kind == "training" for job in running),
            trials=sum(job.kind == "trial" for job in running),
        )

    def gets_gpu(self, job: Job) -> bool:
        """Whether a job would compute on a GPU here, and not on cores."""
        return self.gpus > 0 and uses_gpu(job.task)

    def job_cores(self, job: Job) -> int:
        """The cores that a job books here; one that requests more than the node has gets all of them."""
        return 0 if self.gets_gpu(job) else min(job.cores, self.member.cores)

    def job_memory_needed(self, job: Job) -> int:
        """The memory that a job needs here."""
        return job_memory_bytes(job.task, on_gpu=self.gets_gpu(job))

    def available_gpus(self, job: Job) -> int:
        """The GPUs that a job could have here, if need be by preempting selfplay."""
        return self.free_gpus + sum(victim.gpus for victim in self._victims(job)) if self.gets_gpu(job) else 0

    def match_speed(self) -> float:
        """The cores that one more match would get. Beside GPUs, matches divide those that selfplay does not keep."""
        return min(MATCH_THREADS_MAX, self.other_cores_max / (1 + self.other_cores)) if self.gpus else 1.0

    def is_playing_on_gpu(self, game: str) -> bool:
        """Whether a GPU here is playing selfplay of a game."""
        return any(job.gpus and job.game == game for job in self.selfplay)

    def can_fit(self, job: Job) -> bool:
        """Whether a job can begin here, if need be after selfplay jobs were cancelled for it."""
        return self.unschedulable_reason(job) is None

    def unschedulable_reason(self, job: Job) -> Condition | None:
        """Why a job cannot begin here; None when it can."""
        if is_child_task(job.task) and self.is_training:
            return ALREADY_TRAINING
        if reason := self._gpu_wait_reason(job) if self.gets_gpu(job) else self._core_wait_reason(job):
            return reason
        return TOO_LITTLE_MEMORY if self._available_bytes(job) < self.job_memory_needed(job) else None

    def _gpu_wait_reason(self, job: Job) -> Condition | None:
        if is_preemptible(job) and is_open_ended(job) and not job.gpus:  # it was queued for a machine without GPUs
            return HAS_GPU
        return NO_GPU if self.available_gpus(job) < _count_required_gpus(job) else None

    def _core_wait_reason(self, job: Job) -> Condition | None:
        is_gpu_selfplay = is_preemptible(job) and is_open_ended(job) and job.gpus
        is_gpu_helper = is_child_task(job.task) and self.member.gpus
        if is_gpu_selfplay or is_gpu_helper or (job.task.kind == "trial" and job.task.needs_gpu):
            return NO_GPU

        cores = self.job_cores(job)
        if job.kind not in {"selfplay", "canary"}:  # a canary is short, and a rollback may depend on it
            if self.reserved:
                return CORES_RESERVED
            if self.gpus and _is_long_match(job) and self.long_matches >= max(1, self.other_cores_max - 1):
                return SMALL_BOARD_CORE
            # Jobs stay within the cores that are not kept for selfplay, but the first one may always start.
            other_cores = self.other_cores - (self.gauntlet_cores if job.kind == "training" else 0)
            if job.kind != "trial" and other_cores > 0 and other_cores + cores > self.other_cores_max:
                return SELFPLAY_SHARE if self.other_cores_max < self.member.cores else TOO_FEW_CORES
        available_cores = self.free_cores + sum(victim.cores for victim in self._victims(job))
        return TOO_FEW_CORES if available_cores < cores else None

    def _victims(self, job: Job) -> list[Job]:
        """The selfplay that a job may preempt; the last one is cancelled first."""
        if is_preemptible(job):
            return []
        if not self.gets_gpu(job):
            return [victim for victim in self.selfplay if not victim.gpus]
        # Other games keep their turns if possible, and the turn that has lasted longest ends first.
        on_gpus = [victim for victim in reversed(self.selfplay) if victim.gpus]
        return sorted(on_gpus, key=lambda victim: victim.game == job.game)

    def _available_bytes(self, job: Job) -> float:
        return self.memory_bytes + sum(map(_booked_bytes, self._victims(job)))

    def explain_unschedulable(self, job: Job) -> str:
        """Why a job cannot begin here, as a message for people; "" when it can."""
        condition = self.unschedulable_reason(job)
        if condition is TOO_LITTLE_MEMORY:
            left_gb = max(0.0, self._available_bytes(job)) / GB
            needed_gb = self.job_memory_needed(job) / GB
            return f"has {left_gb:.2f} GB of memory left for jobs; the job needs {needed_gb:.2f} GB"
        if condition is TOO_FEW_CORES:
            free_cores = max(0, self.free_cores)
            return f"{free_cores} of {self.member.cores} cores are free; the job needs {self.job_cores(job)}"
        return "" if condition is None else condition.message

    def reserve_and_assign(self, job: Job) -> list[CommandPayload]:
        """Reserve capacity for a job, and return its commands: selfplay jobs to cancel, then the assignment."""
        gpus = self._choose_gpu_count(job)
        cores = self.job_cores(job)
        needed_bytes = self.job_memory_needed(job)

        # Preempt selfplay until the job fits.
        commands = list[CommandPayload]()
        victims = self._victims(job)
        while (self.free_gpus < gpus if gpus else self.free_cores < cores) or self.memory_bytes < needed_bytes:
            commands.append(self._preempt_selfplay(victims.pop(), job))

        # Book the job, so that later jobs of this decision see what is left.
        self.free_gpus -= gpus
        self.free_cores -= cores
        self.memory_bytes -= needed_bytes
        self.assigned_cores += cores
        self.long_matches += _is_long_match(job)
        self.is_training |= job.process_kind == "training"
        if job.kind not in ON_SELFPLAY_CORES:
            self.other_cores += cores
        if job.kind in GAUNTLET_KINDS:
            self.gauntlet_cores += cores
        if job.kind == "trial":
            self.trials += 1
        return [*commands, Assign(job=job.id, node=self.member.node, session=self.member.session, gpus=gpus)]

    def _choose_gpu_count(self, job: Job) -> int:
        """A run with a large batch gets several GPUs, but only those that are free or play its own game."""
        if not self.gets_gpu(job):
            return 0
        if job.task.kind != "training":
            return _count_required_gpus(job)
        own_gpus = sum(victim.gpus for victim in self._victims(job) if victim.game == job.game)
        return gpus_used_for_batch(max(1, self.free_gpus + own_gpus), job.task.batch)

    def _preempt_selfplay(self, victim: Job, job: Job) -> Cancel:
        self.selfplay = [other for other in self.selfplay if other is not victim]
        self.free_gpus += victim.gpus
        self.free_cores += 0 if victim.gpus else victim.cores
        self.memory_bytes += _booked_bytes(victim)
        return Cancel(job=victim.id, reason=f"stopped to make room for {job.id}")


def _count_required_gpus(job: Job) -> int:
    """The fewest GPUs that a job can start with. A DDP helper needs as many as its run has."""
    return max(1, job.task.devices) if job.task.kind == "helper" else 1


def _is_long_match(job: Job) -> bool:
    return job.kind in {"gauntlet", "rating"} and is_on_large_board(job.task)


def _booked_bytes(job: Job) -> int:
    return job_memory_bytes(job.task, on_gpu=job.gpus > 0)


def usable_gpus(member: Member, machine: ReportedCapacity | None) -> int:
    """The GPUs that jobs may use on a node; until its first heartbeat the member record counts."""
    return member.gpus if machine is None else min(member.gpus, machine.gpus)


def free_memory_bytes(member: Member, running: Collection[Job], machine: ReportedCapacity | None) -> float:
    """Bytes left for further jobs; infinite where the node reports no memory.

    The lower of two figures: the node's memory minus the needs of all its jobs, and the free memory in its latest
    heartbeat minus the needs of the jobs that it did not run yet at that time.
    """
    left_bytes = math.inf
    if member.memory_bytes:
        left_bytes = member.memory_bytes - sum(map(_booked_bytes, running))
    if machine is not None:
        unreported_bytes = (_booked_bytes(job) for job in running if job.id not in machine.jobs)
        left_bytes = min(left_bytes, machine.memory_free_bytes - sum(unreported_bytes))
    return left_bytes
