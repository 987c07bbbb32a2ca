"""Takes back the jobs of silent nodes, and those that a node was assigned but does not start; pure.

Leases belong to nodes, not to jobs, and are renewed outside the log: a node keeps its jobs as long as it is in contact
(managers/cluster/contacts.py).

A node starts a job once it has fetched what the job needs, and lists the job in its heartbeats in the meantime. A node
that does not even list it loses the job after UNREPORTED_S. A node that lets several jobs lapse in a row waits longer
and longer for the next ones.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from managers.deciders.decision import Decision
from managers.runtime.live_settings import LiveSettings
from managers.state.cluster_state import ClusterState
from managers.state.commands import ExpireLeases, RequeueJob
from managers.state.records.jobs import Job, JobStatus

UNREPORTED_S = 120.0  # time for a node to list a new job in a heartbeat; two leases are allowed if that is longer
FETCH_S = 2000.0  # time to fetch a job's inputs and start it; nodes themselves give up after 1,800 s
PAUSE_S = 60.0  # a node gets no jobs for this long after its first lapse, and four times as long after each further one
PAUSE_MAX_S = 3600.0


@dataclass(frozen=True, slots=True)
class NodeAssignmentBackoff:
    """The jobs that a node let lapse in a row, and until when it gets no other."""

    count: int
    until: float


def expire_silent_leases(state: ClusterState, silent: Collection[str]) -> Decision:
    """Expire the leases of nodes that have jobs and were silent for a full lease period."""
    jobs_by_node = state.jobs.assigned_by_node() if silent else {}
    lost_members = (
        member for member in state.members.values() if member.node in silent and member.node in jobs_by_node
    )
    return Decision(tuple(ExpireLeases(node=member.node, session=member.session) for member in lost_members))


def extend_penalty(previous: NodeAssignmentBackoff | None, at: float) -> NodeAssignmentBackoff:
    """Return a node's penalty after one more lapse. A penalty that ended long ago no longer counts."""
    count = 1 if previous is None or at - previous.until > PAUSE_MAX_S else previous.count + 1
    return NodeAssignmentBackoff(count, at + min(PAUSE_S * 4 ** min(count - 1, 10), PAUSE_MAX_S))


class UnstartedJobReaper:
    """Watches leased jobs while this node leads; `at` is monotonic seconds."""

    def __init__(self, settings: LiveSettings) -> None:
        self._settings = settings
        self._since: dict[tuple[str, int], float] = {}  # when each lease was first seen, by job and fence
        self._penalties: dict[str, NodeAssignmentBackoff] = {}

    def decide(self, state: ClusterState, reported: Collection[str], at: float) -> Decision:
        """Take back the jobs that did not start in time; `reported` are those that their nodes' heartbeats list."""
        if state.halt is not None:  # no node starts jobs during a halt
            self._since = {}
            return Decision()
        active = state.jobs.active.values()
        for job in active:
            if job.status is JobStatus.RUNNING and job.node in self._penalties and (job.id, job.fence) in self._since:
                del self._penalties[job.node]  # the node has started a job, which ends its streak

        leased = {(job.id, job.fence): job for job in active if job.status is JobStatus.LEASED}
        self._since = {key: self._since.get(key, at) for key in leased}
        unreported_limit_s = max(UNREPORTED_S, 2 * self._settings.current.jobs.lease_seconds)
        late_jobs = [
            job for key, job in leased.items()
            if at - self._since[key] > (FETCH_S if job.id in reported else unreported_limit_s)
        ]  # fmt: skip
        for node in {job.node for job in late_jobs if job.node is not None}:
            self._penalties[node] = extend_penalty(self._penalties.get(node), at)
        return Decision(tuple(_release_unstarted(job) for job in late_jobs))

    def penalized_nodes(self, at: float) -> Mapping[str, str]:
        """The nodes that get no jobs now because they let some lapse."""
        return {
            node: (
                f"failed to start {penalty.count} jobs in a row; it will get another job in {penalty.until - at:.0f} s"
            )
            for node, penalty in self._penalties.items()
            if penalty.until > at
        }


def _release_unstarted(job: Job) -> RequeueJob:
    return RequeueJob(job=job.id, fence=job.fence, reason=f"{job.node} did not start the job in time")
