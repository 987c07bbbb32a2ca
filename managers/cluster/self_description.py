"""What this node reports about itself: its record when it joins, and its machine and jobs in heartbeats.

Heartbeats carry the report, and this node's own deciders, status and gossip read it.
"""

from collections.abc import Mapping
from dataclasses import asdict, dataclass
from itertools import islice

from managers.cluster.hardware_reports import (
    CONDITIONS_MAX,
    GPU_JOBS_MAX,
    GPUS_MAX,
    OWN_VERSIONS,
    UNREACHED_MAX,
    GpuReport,
    MachineReport,
    NodeGpus,
    NodeResources,
)
from managers.cluster.heartbeat_table import JOBS_MAX, NodeReport, ReportedRunningJob
from managers.deciders.scheduling.gauntlet_parts import parse_pending_chunks
from managers.jobs.job_manager import JobManager
from managers.jobs.progress_summary import JobProgress
from managers.machine.local_machine import LocalMachine
from managers.machine.resource_monitor import ResourceMonitor, ResourceSnapshot
from managers.runtime.circuit_breaker import CircuitBreaker, CircuitState
from managers.state.commands import Join
from managers.state.printable_line import one_line
from managers.state.records.members import NodeTrustOrigin
from ringrift_core.config.schema import Settings
from ringrift_core.system.resources import usable_cores


@dataclass(frozen=True, slots=True)
class OwnMemberFields:
    """The fields of a member record that the node's settings and files decide (managers/state/records/members.py)."""

    session: int  # greater than that of any earlier session of the node
    public_key: str = ""
    addresses: tuple[str, ...] = ()
    raft_address: str = ""
    spot: bool = False
    protocol: int = 0
    rules: str = ""
    # A guest claims the least trusted origin; its invitation determines the real one.
    origin: NodeTrustOrigin = NodeTrustOrigin.OWN

    @property
    def is_guest(self) -> bool:
        """Whether the node joins with a token of its own."""
        return self.origin is not NodeTrustOrigin.OWN


def build_join_command(settings: Settings, resources: ResourceMonitor, own: OwnMemberFields) -> Join:
    """Build the command that begins a session. It measures the machine, so call it in a thread."""
    node = settings.node
    snapshot = resources.measure()
    cores = (node.cores or usable_cores()) if node.runs_jobs else 0
    gpus = snapshot.gpus.usable if cores else 0
    return Join(node=node.node_id, cores=cores, gpus=gpus, memory_bytes=snapshot.memory_bytes, **asdict(own))


def build_node_report(
    session: int,
    machine: LocalMachine,
    jobs: JobManager,
    progress: Mapping[str, JobProgress],
    champions: Mapping[str, str],
    breaker: CircuitBreaker,
) -> NodeReport:
    """Build the report for a heartbeat.

    `champions` has the installed champions by game. `breaker` is the circuit breaker of calls to other nodes.
    """
    resources = machine.resources
    unschedulable = machine.unschedulable
    unfit = "" if unschedulable is None else unschedulable.summary
    gpus = build_gpu_reports(resources, {name: running.gpus for name, running in jobs.running.items()})
    return NodeReport(
        session=session,
        versions=OWN_VERSIONS,
        resources=None if resources is None else summarize_resources(resources, unfit, jobs.gpus.usable_gpu_count),
        jobs=tuple(
            ReportedRunningJob(
                job=name, fence=running.job.fence, ahead=parse_pending_chunks(running.progress), word=progress[name]
            )
            for name, running in islice(jobs.running.items(), JOBS_MAX)
        ),
        champions=dict(champions),
        gpus=NodeGpus(devices=gpus, astray=one_line(jobs.device_mismatch)),
        machine=_build_machine_report(machine, breaker),
        unschedulable=unschedulable,
    )


def build_gpu_reports(
    measured: ResourceSnapshot | None, granted: Mapping[str, tuple[int, ...]]
) -> tuple[GpuReport, ...]:
    """Report each GPU of a node with its jobs. `granted` has the GPU indices of each job."""
    jobs_by_gpu: dict[int, list[str]] = {}
    for name, gpus in granted.items():
        for gpu in gpus:
            jobs_by_gpu.setdefault(gpu, []).append(name)
    devices = () if measured is None else measured.gpus.devices[:GPUS_MAX]
    return tuple(
        GpuReport(
            **{name: value for name, value in asdict(gpu).items() if name in GpuReport.model_fields},
            jobs=tuple(jobs_by_gpu.get(gpu.index, ())[:GPU_JOBS_MAX]),
        )
        for gpu in devices
    )


def summarize_resources(measured: ResourceSnapshot, unfit: str, gpus: int | None = None) -> NodeResources:
    """Summarize a measurement of the machine.

    `unfit` says why it runs no jobs. If `gpus` is given, it replaces the measured number of usable GPUs.
    """
    return NodeResources(
        cpu_percent=measured.cpu_percent,
        memory_free_bytes=measured.memory_free_bytes,
        memory_bytes=measured.memory_bytes,
        disk_free_bytes=measured.disk_free_bytes,
        disk_bytes=measured.disk_bytes,
        gpus=measured.gpus.usable if gpus is None else gpus,
        unfit=unfit,
    )


def _build_machine_report(machine: LocalMachine, breaker: CircuitBreaker) -> MachineReport:
    """Report the machine's hardware and conditions, and the nodes that it failed to call several times in a row."""
    failing = (status for status in breaker.status() if status.circuit is CircuitState.OPEN)
    unreached = {status.target: status.reason for status in islice(failing, UNREACHED_MAX)}
    snapshot = machine.resources
    if snapshot is None:
        return MachineReport(unreached=unreached)
    conditions = machine.conditions[:CONDITIONS_MAX]
    return MachineReport(**asdict(snapshot.hardware), conditions=conditions, unreached=unreached)
