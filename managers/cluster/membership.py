"""Membership: what this node knows about the other members now.

The managers and the status get everything about other nodes from here. Every node knows through gossip who is online.
Details of machines and jobs come with heartbeats to the leader, and the other nodes get a summary of them. The
replicated state says who the members are.
"""

import math
from collections.abc import Mapping

from managers.audit.unreliable_members import UnreliableMemberTracker
from managers.cluster.contacts import ContactTracker, GossipView, champions_digest
from managers.cluster.heartbeat_table import HeartbeatTable, NodeReport, NodesSnapshot
from managers.cluster.leader_summary import LeaderSummary, build_summary
from managers.cluster.peer_schemas import TOO_OLD, PeerSchemaTracker
from managers.cluster.stalled_jobs import StalledJobReaper
from managers.deciders.decision import Decision
from managers.deciders.scheduling.gauntlet_parts import PendingChunks
from managers.deciders.scheduling.job_reaper import expire_silent_leases
from managers.jobs.job_manager import JobManager, NodeIdentity
from managers.jobs.progress_summary import JobProgress, build_job_progress
from managers.runtime.live_settings import LiveSettings
from managers.state.cluster_state import ClusterState
from managers.state.leadership_claim import Leadership
from managers.state.records.members import Member

NO_HEARTBEAT = "it has not sent a heartbeat yet"
VOTER_SILENCE_MAX_S = 20.0  # a node that has been silent for longer is not made a voter
FRESH_S = 1.0  # all nodes that request the leader's summary in this time get the same one
FORECAST_KINDS = frozenset({"training", "gauntlet", "canary", "rating", "helper", "rival", "trial"})


class Membership:
    """Who is silent, who gets no jobs and why, and what the others' machines can take; `at` is monotonic seconds."""

    def __init__(
        self, own: NodeIdentity, settings: LiveSettings, jobs: JobManager, leadership: Leadership, gossip: GossipView
    ) -> None:
        self._own = own
        self._jobs = jobs
        self._leadership = leadership
        self._settings = settings
        self.gossip = gossip
        self.sightings = HeartbeatTable()  # the latest heartbeat of every other node, received while this one leads
        self.schemas = PeerSchemaTracker()
        self.problems: Mapping[str, str] = {}  # nodes that do not work, as this one has detected, and what to do
        self.reliability = UnreliableMemberTracker(settings)
        self._stalled = StalledJobReaper(settings)
        self._contacts = ContactTracker()
        self._summary = LeaderSummary()  # the latest of another leader
        self._own_summary, self._own_summary_at = LeaderSummary(), -math.inf  # the latest as the leader

    @property
    def _lease_s(self) -> float:
        return self._settings.current.jobs.lease_seconds

    # ---- inputs ----

    def update(self, state: ClusterState, at: float) -> None:
        """Record what gossip knows; call it once a second."""
        self.sightings.keep(state.members)
        self._contacts.record_contact(self._own.node, self._own.session, at)
        self._contacts.update(state, self.gossip, at, ignored=self.schemas.outdated_nodes(state, at))

    def record_heartbeat(self, node: str, report: NodeReport, at: float) -> None:
        """Record a heartbeat that a member has sent to this node as the leader."""
        if self.sightings.heard(node, report, at):
            self._contacts.record_contact(node, report.session, at)

    def record_leader_response(
        self, state: ClusterState, leader: str, summary: LeaderSummary | None, at: float
    ) -> None:
        """Record the leader's response to a heartbeat; None: it has no summary."""
        if summary is not None:
            self._summary = summary
        observed = self.gossip.member_observations()
        for member in state.members.values():
            if member.node == leader or (summary is not None and member.node not in observed):
                ago_s = 0.0 if member.node == leader or summary is None else summary.silent_s.get(member.node, 0.0)
                self._contacts.record_contact(member.node, member.session, at - ago_s)

    # ---- who is online ----

    def stall_adjusted_now(self, at: float) -> float:
        """The time for queries between updates; just after a pause of this node, all others would seem silent."""
        return self._contacts.stall_adjusted_now(at)

    def silent_nodes_s(self, state: ClusterState, at: float) -> dict[str, float]:
        """Other nodes that were not heard for a whole lease, and for how long."""
        return self._silent_longer_than(self._lease_s, state, at)

    def silent_reasons(self, state: ClusterState, at: float) -> dict[str, str]:
        """The same as messages."""
        return {node: f"silent for {for_s:.0f} s" for node, for_s in self.silent_nodes_s(state, at).items()}

    def ineligible_voters_s(self, state: ClusterState, at: float) -> dict[str, float]:
        """Nodes that are not made voters: they are silent, or have sent this leader no heartbeat yet (0 s)."""
        known = {self._own.node, *self.sightings.latest, *state.voters}
        new = {node: 0.0 for node in state.members if node not in known}
        return new | self._silent_longer_than(VOTER_SILENCE_MAX_S, state, at)

    def _silent_longer_than(self, seconds: float, state: ClusterState, at: float) -> dict[str, float]:
        found = self._contacts.silent_longer_than(seconds, state, at)
        found.pop(self._own.node, None)
        return found

    def is_newer_session_gone(self, member: Member, session: int) -> bool:
        """Whether a later process of a member, as the leader knows it, is gone, while this `session` is alive."""
        return member.session > session and member.node in self._summary.silent_s

    def decide_lease_revocations(
        self, state: ClusterState, at: float, suspects: Mapping[str, str] | None = None
    ) -> Decision:
        """The leases that end now, because nodes are silent or jobs are stuck; nothing while another node leads.

        Members whose games failed verification, here (`suspects`) or on other nodes, get no more jobs.
        """
        if not self._leadership.is_leader:
            return Decision()
        progress = self.job_progress(state)
        listened = self._contacts.clock_excluding_outages(at)
        reporting = {node for node, heartbeat in self.sightings.latest.items() if at - heartbeat.at <= self._lease_s}
        late = self.reliability.reclaim_unstarted(state, progress, listened)
        late += self._stalled.decide(state, progress, reporting, listened)
        drains = self.reliability.drain_suspects(state, {**self.sightings.accused(state), **(suspects or {})})
        return expire_silent_leases(state, self.silent_nodes_s(state, at)) + late + drains

    # ---- who gets jobs ----

    def unfit_nodes(self, state: ClusterState, at: float) -> dict[str, str]:
        """Nodes that get no jobs now, and why."""
        if not self._leadership.is_leader:
            return {**self._add_own_unfit(self._summary.unfit), **self.silent_reasons(state, at)}
        heard = {node for node, report in self.reports.items() if is_current_session(state, node, report.session)}
        found = dict.fromkeys(state.members.keys() - heard, NO_HEARTBEAT)
        found |= {**self._unfit_as_leader(state, at), **self.silent_reasons(state, at)}
        found.pop(self._own.node, None)  # it needs no heartbeat from itself
        return found

    @property
    def reports(self) -> dict[str, NodeReport]:
        """The latest report of each other node; only the leader has them."""
        return {node: it.report for node, it in self.sightings.latest.items()} if self._leadership.is_leader else {}

    def installed_champions(
        self, state: ClusterState, listed: Mapping[str, Mapping[str, str]]
    ) -> dict[str, Mapping[str, str]]:
        """Digests of the champions that the others have installed, by node and configuration.

        Gossip shows who has all current ones. What the rest have is known from their heartbeats, or else from their
        lists of files (`listed`).
        """
        present = {it.game: it.champion for it in state.learners.values() if it.champion is not None}
        digest = champions_digest(present)
        observed = self.gossip.member_observations().items()
        current = ((node, it) for node, it in observed if is_current_session(state, node, it.session))
        complete = (node for node, it in current if it.champions == digest)
        reported = {node: it.champions for node, it in self.reports.items()}
        return {**listed, **reported, **dict.fromkeys(complete, present)}

    def peer_files_digest(self, node: str) -> str:
        """A digest that changes with the files and champions of another node; "" if gossip has none."""
        found = self.gossip.member_observations().get(node)
        return "" if found is None else found.files

    def pending_chunks(self, state: ClusterState) -> Mapping[str, PendingChunks]:
        """The chunks that the gauntlets of other nodes have yet to play, by job."""
        return self.sightings.ahead(state)

    # ---- for the status ----

    def nodes_snapshot(self, state: ClusterState, at: float) -> NodesSnapshot:
        """All that is known of other nodes."""
        leads = self._leadership.is_leader
        others = [it for it in state.members.values() if it.node != self._own.node]
        return NodesSnapshot(
            reports=self.reports,
            unfit=self._add_own_unfit(self._unfit_as_leader(state, at) if leads else self._summary.unfit),
            unfit_reasons=self._unfit_reasons(state) if leads else self._summary.unfit_reasons,
            heard_ago_s={it.node: self._contacts.since_contact_s(it.node, it.session, at) for it in others},
            health={node: it.health_text for node, it in self.gossip.member_observations().items() if it.is_alive},
        )

    def leader_summary(self, state: ClusterState, at: float) -> LeaderSummary:
        """What this node sends the others as their leader; at most FRESH_S old."""
        if not self._own_summary_at <= at < self._own_summary_at + FRESH_S:
            unfit = self._add_own_unfit(self._unfit_as_leader(state, at))
            progress = self.job_progress(state)
            # A summary holds few jobs, and the forecasts need those that are not selfplay
            active = state.jobs.active.values()
            first = {job.id: progress[job.id] for job in active if job.id in progress and job.kind in FORECAST_KINDS}
            jobs = first | dict(progress)
            self._own_summary = build_summary(self.silent_nodes_s(state, at), unfit, jobs, self._unfit_reasons(state))
            self._own_summary_at = at
        return self._own_summary

    def job_progress(self, state: ClusterState) -> Mapping[str, JobProgress]:
        """The progress of jobs, here and elsewhere, as last reported."""
        own = self.own_job_progress()
        others = self.sightings.words(state) if self._leadership.is_leader else self._summary.jobs
        return own | {job: progress for job, progress in others.items() if job not in own}

    def _unfit_as_leader(self, state: ClusterState, at: float) -> dict[str, str]:
        listened = self._contacts.clock_excluding_outages(at)
        outdated = {node: TOO_OLD for node in self.schemas.outdated_nodes(state, at) if node in state.members}
        unreliable = {**self.reliability.unfit_nodes(listened), **self._stalled.penalized_nodes(listened)}
        return {**unreliable, **self.sightings.unfit(state), **outdated}

    def _unfit_reasons(self, state: ClusterState) -> dict[str, str]:
        conditions = self.sightings.unschedulable_nodes(state)
        return {node: condition.reason for node, condition in conditions.items() if node not in self.problems}

    def _add_own_unfit(self, others: Mapping[str, str]) -> dict[str, str]:
        """The nodes that get no jobs, and why; this node is among them while it is paused."""
        paused = self._jobs.pause_reason
        return {**others, **self.problems, **({self._own.node: paused} if paused else {})}

    # ---- this node's jobs ----

    def own_job_progress(self) -> dict[str, JobProgress]:
        """The progress of this node's jobs."""
        usage = self._jobs.usage()
        hang_s = self._settings.for_own_jobs.jobs.hang_seconds
        silent_s = {name: it.silent_s for name, it in usage.items()}
        return {
            name: build_job_progress(it.job.kind, it.progress, silent_s.get(name), hang_s, it.progress_metrics)
            for name, it in self._jobs.running.items()
        }


def is_current_session(state: ClusterState, node: str, session: int) -> bool:
    """Whether a node is a member with this session."""
    member = state.members.get(node)
    return member is not None and member.session == session
