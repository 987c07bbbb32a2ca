"""SelfReporter: what a node reports about itself, by gossip or by heartbeat: docs/design/membership.md."""

from collections.abc import Callable
from dataclasses import asdict
from itertools import islice

from managers.cluster.contacts import champions_digest
from managers.cluster.forwarded_conditions import select_forwarded
from managers.cluster.heartbeat_table import ACCUSED_MAX, NodeReport
from managers.pipeline import Pipeline
from managers.runtime.health import compute_health
from managers.state.cluster_state import is_large_cluster
from managers.state.ports import JobMessage
from managers.state.records.jobs import Job
from p2p.file_services.file_exchange import PeerFileExchange
from p2p.gossip.member_record import ADDRESSES_MAX, Dialability, MemberHealth, NodeMetadata
from p2p.membership.liveness.heartbeat_sender import RoundTripAndSkew

# Every new manifest root is gossiped to all members, so the least time between two grows by this much per member.
ROOT_CHANGE_S = 0.2


class SelfReporter:
    """Makes the content of a node's gossip record and of its heartbeats."""

    def __init__(self, pipeline: Pipeline, exchange: PeerFileExchange, monotonic: Callable[[], float]) -> None:
        self._pipeline = pipeline
        self._node = pipeline.node
        self._exchange = exchange
        self._monotonic = monotonic
        self._sent_root = b""
        self._sent_at = 0.0

    # ---- by gossip, to all members: its addresses, health and files ----

    def build_gossip_record(self) -> NodeMetadata:
        """Build the current content of the gossip record."""
        addresses = self._node.own_record.addresses
        health, cause = self._current_health()
        return NodeMetadata(
            addresses=addresses[:ADDRESSES_MAX],
            reach=Dialability.DIALABLE if addresses else Dialability.OUTBOUND,
            health=health,
            cause=cause,
            manifest=self._throttled_manifest_root(),
            champions=champions_digest(self._node.report.champions),
        )

    def _current_health(self) -> tuple[MemberHealth, str]:
        health = compute_health(self._pipeline.supervisor.status().values(), "", halted=False)
        if health.status == "failing":
            return MemberHealth.FAILING, "services"
        if self._node.machine.pause.reason:
            return MemberHealth.DEGRADED, "paused"
        if self._node.name in self._node.unfit_nodes:
            return MemberHealth.DEGRADED, "no room for jobs"
        return (MemberHealth.DEGRADED, "services") if health.degraded else (MemberHealth.OK, "")

    def _throttled_manifest_root(self) -> bytes:
        """Return the root hash of this node's file list, which changes at a limited rate.

        It is empty in a large cluster, where only the node's neighbours read the list.
        """
        if is_large_cluster(self._node.state):
            return b""
        root = bytes.fromhex(self._exchange.manifest_root)
        now = self._monotonic()
        if root != self._sent_root and now - self._sent_at >= ROOT_CHANGE_S * len(self._node.state.members):
            self._sent_root = root
            self._sent_at = now
        return self._sent_root

    # ---- by heartbeat, to the leader: its machine and its jobs ----

    def build_heartbeat(self, measured: RoundTripAndSkew) -> NodeReport:
        """Build a heartbeat: the node's current report, plus what only the leader needs."""
        accused = dict(islice(self._pipeline.files.audit_failures.items(), ACCUSED_MAX))
        conditions = select_forwarded(self._node.conditions.active, self._node.name)
        fields = {**dict(self._node.report), **asdict(measured), "accused": accused, "conditions": conditions}
        return NodeReport.model_validate(fields)

    def can_skip_heartbeat(self) -> bool:
        """Whether no heartbeat is needed now: no node has a job, and gossip shows every member to everybody.

        The jobs of other nodes count because their progress arrives with the leader's response.
        """
        if self._node.jobs.running or any(job.node for job in self._node.state.jobs.active.values()):
            return False
        members = self._node.state.members
        observed = self._node.membership.gossip.member_observations()
        return len(observed.keys() & members.keys()) == len(members) - 1

    def wake_on_gauntlet_progress(self, wake: Callable[[], None]) -> None:
        """Call `wake` when a gauntlet begins its next games, so that the leader can share out the remaining ones."""

        def on_report(_job: Job, report: JobMessage) -> None:
            if report.get("event") == "playing":
                wake()

        self._node.report_listeners.append(on_report)
