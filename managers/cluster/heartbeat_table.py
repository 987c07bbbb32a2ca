"""What the leader last heard from each node: its machine and jobs, and whether it runs twice. Pure.

A node reports its machine and jobs with every heartbeat; only the latest report of its latest session counts. The
leader's own report is not stored here. Heartbeats of two sessions at once show that a node runs twice.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from types import MappingProxyType
from typing import Annotated

from pydantic import Field

from managers.cluster.game_rates import NodeThroughput
from managers.cluster.hardware_reports import (
    OWN_VERSIONS,
    MachineReport,
    NodeGpus,
    NodeResources,
    NodeVersions,
)
from managers.deciders.scheduling.free_capacity import ReportedCapacity
from managers.deciders.scheduling.gauntlet_parts import PendingChunks
from managers.jobs.progress_summary import JobProgress
from managers.runtime.condition import Condition
from managers.runtime.unschedulable_reasons import (
    DUPLICATE_KEY,
    RULES_DIFFER,
    unschedulable_condition,
)
from managers.state.cluster_state import ClusterState
from managers.state.printable_line import Line
from managers.state.records.base import Count, Digest, Game, Name, StateRecord
from managers.state.records.jobs import Job
from managers.state.records.members import MEMBERS_MAX, Member, describe_implausible_member

LATE_S = 5.0  # late heartbeats of a process that has ended arrive within this time; more mean that it is still running
FORGET_S = 60.0
JOBS_MAX = 256  # a node reports at most this many jobs
# The fields of a report that a node leaves out if its leader refuses them.
OPTIONAL_FIELDS = frozenset({"gpus", "machine", "accused"})
FORWARDED_MAX = 5  # a heartbeat forwards at most this many conditions
ACCUSED_MAX = 64
CHAMPIONS_MAX = 64
SECONDS_MAX = 1e6
DUPLICATE_NODE = unschedulable_condition(
    DUPLICATE_KEY, "two processes run with its key, because its data folder was copied", "stop one of them"
)
Seconds = Annotated[float, Field(ge=-SECONDS_MAX, le=SECONDS_MAX)]


class ReportedRunningJob(StateRecord):
    """A job that a node is running."""

    job: Name
    fence: Count
    ahead: PendingChunks = ()  # the chunks that a gauntlet will need but is not playing now
    word: JobProgress = JobProgress()


class NodeReport(StateRecord):
    """The machine and the jobs of a node; self_description.py makes it."""

    session: Count
    versions: NodeVersions
    resources: NodeResources | None = None  # None: not polled yet
    jobs: Annotated[tuple[ReportedRunningJob, ...], Field(max_length=JOBS_MAX)] = ()
    # The digest of each installed champion, by game.
    champions: Annotated[dict[Game, Digest], Field(max_length=CHAMPIONS_MAX)] = Field(default_factory=dict)
    round_trip_s: Seconds | None = None  # the round trip of its previous heartbeat
    clock_ahead_s: Seconds | None = None  # how far its clock was ahead of the leader's at the previous heartbeat
    gpus: NodeGpus | None = None  # None: not reported; see OPTIONAL_FIELDS
    machine: MachineReport | None = None  # None: not reported
    # guests whose games failed this node's verification, and the fault (p2p/exchange/audits/verifying_fetcher.py)
    accused: Annotated[dict[Name, Line], Field(max_length=ACCUSED_MAX)] = Field(default_factory=dict)
    conditions: Annotated[tuple[Condition, ...], Field(max_length=FORWARDED_MAX)] = ()  # see forwarded_conditions.py
    unschedulable: Condition | None = None  # why it starts no jobs


@dataclass(frozen=True, slots=True)
class HeartbeatRecord:
    """A report and when it arrived, in monotonic seconds."""

    report: NodeReport
    at: float


@dataclass(frozen=True)
class NodesSnapshot:
    """What is known of nodes at a moment, for rows of a status."""

    # This node's report and, while it leads, those of the others.
    reports: Mapping[str, NodeReport] = field(default_factory=dict)
    unfit: Mapping[str, Condition] = field(default_factory=dict)  # why nodes get no jobs
    heard_ago_s: Mapping[str, float] = field(default_factory=dict)  # seconds since each was heard
    health: Mapping[str, str] = field(default_factory=dict)  # the health that each node reports
    outputs: Mapping[str, NodeThroughput] = field(default_factory=dict)  # by node, as counted here
    probed: Mapping[str, str] = field(default_factory=dict)  # how silent nodes respond to a direct probe

    @cached_property
    def gpus(self) -> Mapping[str, NodeGpus]:
        """The GPUs of the nodes that report them."""
        return {node: report.gpus for node, report in self.reports.items() if report.gpus is not None}

    @cached_property
    def machines(self) -> Mapping[str, MachineReport]:
        """The machines of the nodes that report them."""
        return {node: report.machine for node, report in self.reports.items() if report.machine is not None}


EMPTY_SNAPSHOT = NodesSnapshot()


class DuplicateNodeDetector:
    """Detects from their heartbeats the nodes that run twice."""

    def __init__(self) -> None:
        # When the first and the latest heartbeat of a superseded session arrived, in monotonic seconds. The key is the
        # node and its current session.
        self._earlier: dict[tuple[str, int], tuple[float, float]] = {}

    def record_heartbeat(self, member: Member, session: int, at: float) -> bool:
        """Record a member's heartbeat; return whether an earlier process is running alongside its sender."""
        self._earlier = {
            key: (first_at, latest_at)
            for key, (first_at, latest_at) in self._earlier.items()
            if at - latest_at < FORGET_S
        }
        if session < member.session:
            key = member.node, member.session
            first_at, _ = self._earlier.get(key, (at, at))
            self._earlier[key] = first_at, at
        return session == member.session and self.is_running_twice(member)

    def is_running_twice(self, member: Member) -> bool:
        """Whether a process of an earlier session is still running alongside the one that joined last."""
        first_at, latest_at = self._earlier.get((member.node, member.session), (0.0, 0.0))
        return latest_at - first_at > LATE_S


class HeartbeatTable:
    """Holds the latest report of each node, for at most MEMBERS_MAX nodes."""

    def __init__(self) -> None:
        self._latest: dict[str, HeartbeatRecord] = {}
        self.twins = DuplicateNodeDetector()

    @property
    def latest(self) -> Mapping[str, HeartbeatRecord]:
        """The latest heartbeat of each node."""
        return MappingProxyType(self._latest)

    def heard(self, node: str, report: NodeReport, at: float) -> bool:
        """Store a report. Return False instead if its session has ended or the table is full."""
        previous = self._latest.get(node)
        if previous is not None and previous.report.session > report.session:
            return False
        if previous is None and len(self._latest) >= MEMBERS_MAX:
            return False
        self._latest[node] = HeartbeatRecord(report, at)
        return True

    def ahead(self, state: ClusterState) -> Mapping[str, PendingChunks]:
        """Return the pending chunks that nodes report for their current gauntlets, by job."""
        return {job.id: running.ahead for job, running in self._reported_jobs(state) if job.kind == "gauntlet"}

    def words(self, state: ClusterState) -> Mapping[str, JobProgress]:
        """Return the progress that nodes report for their current jobs, by job."""
        return {job.id: running.word for job, running in self._reported_jobs(state)}

    def _reported_jobs(self, state: ClusterState) -> Iterator[tuple[Job, ReportedRunningJob]]:
        for node, heartbeat in self._latest.items():
            for running in heartbeat.report.jobs:
                job = state.jobs.active.get(running.job)
                if job is not None and (job.node, job.fence) == (node, running.fence):
                    yield job, running

    def accused(self, state: ClusterState) -> dict[str, str]:
        """Return the guests whose games failed verification on one of the cluster's own nodes, and why."""
        return {
            guest: reason
            for node, heartbeat in self._latest.items()
            if not state.is_guest(node)
            for guest, reason in heartbeat.report.accused.items()
            if state.is_guest(guest)
        }

    def keep(self, members: Iterable[str]) -> None:
        """Drop the reports of all nodes but these."""
        kept = set(members)
        self._latest = {node: heartbeat for node, heartbeat in self._latest.items() if node in kept}

    def unschedulable_nodes(self, state: ClusterState) -> dict[str, Condition]:
        """Return the members that should get no jobs because of their records or reports, with a condition for each."""
        reasons = ((node, self._unschedulable_reason(member)) for node, member in state.members.items())
        return {node: condition for node, condition in reasons if condition}

    def _unschedulable_reason(self, member: Member) -> Condition | None:
        if self.twins.is_running_twice(member):
            return DUPLICATE_NODE
        if not member.is_real:
            return unschedulable_condition("ImplausibleRecord", describe_implausible_member(member))

        # Until the current session has sent a heartbeat, the member's record gives its versions.
        heartbeat = self._latest.get(member.node)
        if heartbeat is not None and heartbeat.report.session == member.session:
            rules = heartbeat.report.versions.rules
            reported = heartbeat.report.unschedulable
        else:
            rules = member.rules
            reported = None

        if rules and rules != OWN_VERSIONS.rules:
            text = f"plays by other rules ({rules[:12]}, but this node's rules are {OWN_VERSIONS.rules[:12]})"
            return unschedulable_condition(RULES_DIFFER, text, "update it")
        if reported is None:
            return None
        # The leader passes this on to all nodes, so a member chooses neither its type nor more than one line of text.
        condition = unschedulable_condition(reported.reason, reported.summary, value=reported.value)
        return condition.model_copy(update={"since": reported.since})


def reported_capacities(reports: Mapping[str, NodeReport]) -> dict[str, ReportedCapacity]:
    """Return the capacity that each node has for jobs. A node that does not report its GPUs offers none."""
    return {
        node: ReportedCapacity(
            memory_free_bytes=report.resources.memory_free_bytes,
            gpus=0 if report.gpus is None else report.resources.gpus,
            jobs=frozenset(running.job for running in report.jobs),
        )
        for node, report in reports.items()
        if report.resources is not None
    }
