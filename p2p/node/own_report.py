"""OwnReport: what a node tells the leader in its heartbeats."""

from collections.abc import Callable
from itertools import islice

from managers.cluster.sightings import ACCUSED_MAX, NodeReport, RunningJob, short
from managers.cluster.versions import PRESENT
from managers.deciders.gauntlet_parts import ahead_of
from managers.pipeline import Pipeline
from managers.state.jobs import Job
from managers.state.members import nodes_in
from managers.state.ports import Report
from p2p.membership.gossip_service import GossipService
from p2p.membership.heartbeat import HeartbeatTimes

JOBS_LISTED_MAX = 256


class OwnReport:
    """The present report; calling it returns it."""

    def __init__(self, pipeline: Pipeline, gossip: GossipService, root: Callable[[], str]) -> None:
        """`root`: of the manifest of this node's files, in hex."""
        self._pipeline = pipeline
        self._gossip = gossip
        self._root = root

    def __call__(self, measured: HeartbeatTimes) -> NodeReport:
        """The report as of now."""
        pipeline = self._pipeline
        running = list(pipeline.node.jobs.running.values())[:JOBS_LISTED_MAX]
        progress = pipeline.node.membership.own_progress()
        return NodeReport(
            session=pipeline.node.session,
            versions=PRESENT,
            resources=short(pipeline.node.machine.resources, pipeline.node.machine.pause.reason),
            jobs=tuple(
                RunningJob(job=it.job.id, fence=it.job.fence, ahead=ahead_of(it.progress), word=progress[it.job.id])
                for it in running
            ),
            manifest=self._root(),
            champions=dict(pipeline.node.installer.installed),
            round_trip_s=measured.round_trip_s,
            clock_ahead_s=measured.clock_ahead_s,
            gpus=pipeline.node.membership.own_gpus(pipeline.node.machine.resources),
            machine=pipeline.node.own_machine,
            accused=dict(islice(pipeline.files.accused.items(), ACCUSED_MAX)),
        )

    def is_calm(self) -> bool:
        """Whether the leader needs no heartbeat now: this node is idle, and gossip shows every member to everybody."""
        members, observed = nodes_in(self._pipeline.consensus.state.members), self._gossip.observations()
        return not self._pipeline.node.jobs.running and len(observed.keys() & members.keys()) == len(members) - 1

    def wakes(self, wake: Callable[[], None]) -> None:
        """Call `wake` when a gauntlet begins its next games: the leader gives parts of the rest to other nodes."""

        def on_report(_job: Job, report: Report) -> None:
            if report.get("event") == "playing":
                wake()

        self._pipeline.node.report_listeners.append(on_report)
