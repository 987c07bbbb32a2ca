"""FreeCapacity: the cores, GPU slots and memory that a node has left while the Dispatcher assigns jobs."""

import math
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

from managers.deciders.scheduling.job_resources import job_devices_max, job_memory_bytes, uses_gpu
from managers.deciders.scheduling.teams import is_preemptible, process_count
from managers.deciders.scheduling.trial_scheduler import member_trial_slots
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


@dataclass(frozen=True, slots=True)
class ReportedCapacity:
    """The part of a node's latest heartbeat that decides which jobs it gets."""

    memory_free_bytes: int
    gpus: int  # number of working GPUs that jobs may use
    jobs: frozenset[str]  # the jobs that were running, whose memory is already deducted from `memory_free_bytes`
    on_gpu: frozenset[str]  # the jobs that were granted a GPU


@dataclass(slots=True)
class FreeCapacity:
    """What a node has left for jobs.

    Selfplay gets free GPU slots only. Other jobs may also use the slots that selfplay has, and share the device with
    it: the node grants devices by the same rule (managers/jobs/gpu/allocator.py).
    """

    member: Member
    free_cores: int
    other_cores: int  # cores of jobs other than selfplay and trials
    gauntlet_cores: int  # the part of `other_cores` that gauntlets have; a training run does not wait for it
    other_cores_max: int  # limit of `other_cores`: the rest is kept for selfplay
    slots: int  # all GPU slots, taken or not
    on_gpu: dict[str, Job]  # the jobs that have a slot for each of their processes, by name
    memory_bytes: float  # memory that is left for further jobs
    selfplay: list[Job]  # preemptible jobs; the last one is cancelled first
    memory_max_bytes: float  # memory that would be free if no job ran
    is_training: bool  # it has a training or helper job
    trials: int = 0  # number of experiment trials on the node
    assigned_cores: int = 0  # cores that this decision has assigned
    reserved: bool = False  # reserved for a job that has waited long: only selfplay and canaries may still begin

    @classmethod
    def from_member(
        cls,
        member: Member,
        running: Sequence[Job],
        kept_for_selfplay: int,
        slots: int,
        machine: ReportedCapacity | None,
    ) -> "FreeCapacity":
        """The free capacity of a node that has the `running` jobs and GPUs with this many `slots`.

        The smallest selfplay job is the first to be cancelled, and of equal ones the youngest; those on a GPU are last.
        """
        on_gpu = {job.id: job for job in jobs_on_gpu(running, slots, machine)}
        free_bytes = free_memory_bytes(member, running, machine, gpus=slots > 0)
        return cls(
            member,
            free_cores=member.cores - sum(job.cores for job in running),
            other_cores=sum(job.cores for job in running if job.kind not in ON_SELFPLAY_CORES),
            gauntlet_cores=sum(job.cores for job in running if job.kind in GAUNTLET_KINDS),
            other_cores_max=member.cores - kept_for_selfplay,
            slots=slots,
            on_gpu=on_gpu,
            memory_bytes=free_bytes,
            selfplay=sorted(
                (job for job in running if is_preemptible(job)),
                key=lambda job: (job.id not in on_gpu, -job.cores, start_time_key(job)),
            ),
            memory_max_bytes=free_bytes + sum(job_memory_bytes(job, gpus=slots > 0) for job in running),
            is_training=any(job.process_kind == "training" for job in running),
            trials=sum(job.kind == "trial" for job in running),
        )

    def job_cores(self, job: Job) -> int:
        """The cores that a job gets here; one that requests more than the node has gets all of them."""
        return min(job.cores, self.member.cores)

    def job_memory_needed(self, job: Job) -> int:
        """The memory that a job needs here."""
        return job_memory_bytes(job, gpus=self.slots > 0)

    def can_fit(self, job: Job) -> bool:
        """Whether a job can begin here, if need be after selfplay jobs were cancelled for it."""
        return self.unschedulable_reason(job) is None

    def unschedulable_reason(self, job: Job) -> Condition | None:
        """Why a job cannot begin here; None when it can."""
        cores = self.job_cores(job)
        if process_count(job) > self.member.cores:  # this team was sized for a larger machine
            return TOO_FEW_CORES
        if reason := self._optional_job_wait_reason(job):
            return reason

        if job.kind not in {"selfplay", "canary"}:  # a canary is short, and a rollback may depend on it
            if self.reserved:
                return CORES_RESERVED
            # Jobs stay within the cores that are not kept for selfplay, but the first one may always start.
            other_cores = self.other_cores - (self.gauntlet_cores if job.kind == "training" else 0)
            if job.kind != "trial" and other_cores > 0 and other_cores + cores > self.other_cores_max:
                return SELFPLAY_SHARE if self.other_cores_max < self.member.cores else TOO_FEW_CORES

        # What selfplay holds counts as free for a job that may preempt it.
        free_cores = self.free_cores
        free_bytes = self.memory_bytes
        if not is_preemptible(job):
            free_cores += sum(victim.cores for victim in self.selfplay)
            free_bytes += sum(map(self.job_memory_needed, self.selfplay))
        if free_cores < cores:
            return TOO_FEW_CORES
        return TOO_LITTLE_MEMORY if free_bytes < self.job_memory_needed(job) else None

    def _optional_job_wait_reason(self, job: Job) -> Condition | None:
        """Why a helper or trial must wait, rather than compute slowly here."""
        if is_child_task(job.task) and (self.is_training or (self.member.gpus and not self.uses_gpu_slots_well(job))):
            return ALREADY_TRAINING if self.is_training else NO_GPU
        if job.task.kind == "trial" and (job.task.needs_gpu or self.slots):
            fits = self.uses_gpu_slots_well(job) and self.trials < member_trial_slots(self.member, needs_gpu=True)
            return None if fits else NO_GPU
        return None

    def explain_unschedulable(self, job: Job) -> str:
        """Why a job cannot begin here, as a message for people; "" when it can."""
        condition = self.unschedulable_reason(job)
        if condition is TOO_LITTLE_MEMORY:
            preemptible_bytes = 0 if is_preemptible(job) else sum(map(self.job_memory_needed, self.selfplay))
            left_gb = max(0.0, self.memory_bytes + preemptible_bytes) / GB
            needed_gb = self.job_memory_needed(job) / GB
            return f"has {left_gb:.2f} GB of memory left for jobs; the job needs {needed_gb:.2f} GB"
        if condition is TOO_FEW_CORES:
            free_cores = max(0, self.free_cores)
            return f"{free_cores} of {self.member.cores} cores are free; the job needs {self.job_cores(job)}"
        return "" if condition is None else condition.message

    def uses_gpu_slots_well(self, job: Job) -> bool:
        """Whether placing a job here makes good use of the GPUs.

        A job with a net must find a GPU slot. Any other job must leave a free core for each free GPU slot.
        """
        if not uses_gpu(job.task):
            free_slots = self.slots - sum(map(process_count, self.on_gpu.values()))
            return self.free_cores - self.job_cores(job) >= free_slots
        competitors = [other for other in self.on_gpu.values() if job.kind == "selfplay" or other.kind != "selfplay"]
        return sum(map(process_count, competitors)) < self.slots

    @property
    def has_gpu_without_training(self) -> bool:
        """Whether this node has a GPU that no training run is using."""
        trainings = (job for job in self.on_gpu.values() if job.process_kind == "training")
        return sum(job_devices_max(job.task) for job in trainings) < self.member.gpus

    def reserve_and_assign(self, job: Job) -> list[CommandPayload]:
        """Reserve capacity for a job, and return its commands: selfplay jobs to cancel, then the assignment."""
        cores = self.job_cores(job)
        needed_bytes = self.job_memory_needed(job)

        # Preempt selfplay until the job fits.
        commands = list[CommandPayload]()
        is_pinned_selfplay = job.kind == "selfplay" and job.pinned_node is not None
        if is_pinned_selfplay and uses_gpu(job.task) and not self.uses_gpu_slots_well(job):
            gpu_selfplay_jobs = [other for other in self.selfplay if other.id in self.on_gpu]
            if gpu_selfplay_jobs:
                commands.append(self._preempt_selfplay(gpu_selfplay_jobs[-1], job))
        while self.free_cores < cores or self.memory_bytes < needed_bytes:
            commands.append(self._preempt_selfplay(self.selfplay[-1], job))

        # Book the job, so that later jobs of this decision see what is left.
        if uses_gpu(job.task) and self.uses_gpu_slots_well(job):
            self.on_gpu[job.id] = job
        self.free_cores -= cores
        self.memory_bytes -= needed_bytes
        self.assigned_cores += cores
        self.is_training |= job.process_kind == "training"
        if job.kind not in ON_SELFPLAY_CORES:
            self.other_cores += cores
        if job.kind in GAUNTLET_KINDS:
            self.gauntlet_cores += cores
        if job.kind == "trial":
            self.trials += 1
        return [*commands, Assign(job=job.id, node=self.member.node, session=self.member.session)]

    def _preempt_selfplay(self, victim: Job, job: Job) -> Cancel:
        self.selfplay = [other for other in self.selfplay if other is not victim]
        self.free_cores += victim.cores
        self.memory_bytes += self.job_memory_needed(victim)
        self.on_gpu.pop(victim.id, None)
        return Cancel(job=victim.id, reason=f"stopped to make room for {job.id}")


def usable_gpus(member: Member, machine: ReportedCapacity | None) -> int:
    """The GPUs that jobs may use on a node; until its first heartbeat the member record counts."""
    return member.gpus if machine is None else min(member.gpus, machine.gpus)


def start_time_key(job: Job) -> float:
    """When a job began, for sorting; NOT_STARTED if it has not."""
    return job.started_at or NOT_STARTED


def jobs_on_gpu(running: Iterable[Job], slots: int, machine: ReportedCapacity | None) -> list[Job]:
    """The jobs that have a GPU slot by the node's latest heartbeat, and newer ones that will get the slots left."""
    gpu_jobs = sorted((job for job in running if uses_gpu(job.task)), key=start_time_key)
    if machine is None:
        return gpu_jobs[:slots]
    unreported_jobs = [job for job in gpu_jobs if job.id not in machine.jobs]
    slot_holders = [job for job in gpu_jobs if job.id in machine.on_gpu]
    return [*slot_holders, *unreported_jobs[: max(0, slots - len(slot_holders))]]


def free_memory_bytes(
    member: Member, running: Collection[Job], machine: ReportedCapacity | None, *, gpus: bool
) -> float:
    """Bytes left for further jobs; infinite where the node reports no memory.

    The lower of two figures: the node's memory minus the needs of all its jobs, and the free memory in its latest
    heartbeat minus the needs of the jobs that it did not run yet at that time.
    """
    left_bytes = math.inf
    if member.memory_bytes:
        left_bytes = member.memory_bytes - sum(job_memory_bytes(job, gpus=gpus) for job in running)
    if machine is not None:
        unreported_bytes = (job_memory_bytes(job, gpus=gpus) for job in running if job.id not in machine.jobs)
        left_bytes = min(left_bytes, machine.memory_free_bytes - sum(unreported_bytes))
    return left_bytes
