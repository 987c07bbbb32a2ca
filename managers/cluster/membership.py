"""Membership: what this node knows about the other members now.

The managers and the status get everything about other nodes from here. Every node knows through gossip who is online.
Details of machines and jobs come with heartbeats to the leader, and the other nodes get a summary of them. The
replicated state says who the members are.
"""

import math
from collections.abc import Mapping

from managers.cluster.contacts import ContactTracker, GossipView, champions_digest
from managers.cluster.heartbeat_table import HeartbeatTable, NodeReport, NodesSnapshot
from managers.cluster.leader_summary import LeaderSummary, build_summary
from managers.cluster.stalled_jobs import StalledJobReaper
from managers.cluster.unreliable_members import UnreliableMemberTracker
from managers.deciders.decision import Decision
from managers.deciders.scheduling.gauntlet_parts import PendingChunks
from managers.deciders.scheduling.job_reaper import expire_silent_leases
from managers.jobs.job_manager import JobManager, NodeIdentity
from managers.jobs.progress_summary import JobProgress, build_job_progress
from managers.machine.local_machine import LocalMachine
from managers.runtime.condition import Condition
from managers.runtime.live_settings import LiveSettings
from managers.runtime.unschedulable_reasons import unschedulable_condition
from managers.state.cluster_state import ClusterState
from managers.state.leadership_claim import Leadership
from managers.state.records.members import Member

NO_HEARTBEAT = "it has not sent a heartbeat yet"
VOTER_SILENCE_MAX_S = 20.0  # a node that has been silent for longer is not made a voter
FRESH_S = 1.0  # all nodes that request the leader's summary in this time get the same one
# The kinds of jobs whose progress is needed to predict when they end.
FORECAST_KINDS = frozenset({"training", "gauntlet", "canary", "rating", "helper", "trial"})


class Membership:
    """Knows who is silent, who gets no jobs and why, and what the other machines report.

    Every `at` argument is in monotonic seconds.
    """

    def __init__(
        self,
        own: NodeIdentity,
        settings: LiveSettings,
        jobs: JobManager,
        machine: LocalMachine,
        leadership: Leadership,
        gossip: GossipView,
    ) -> None:
        self._own = own
        self._jobs = jobs
        self._machine = machine
        self._leadership = leadership
        self._settings = settings
        self.gossip = gossip
        self.sightings = HeartbeatTable()  # the latest heartbeat of every other node, received while this one leads
        self.problems: Mapping[str, str] = {}  # the faults that this node has detected, each with its remedy, by node
        self.reliability = UnreliableMemberTracker(settings)
        self._stalled = StalledJobReaper(settings)
        self._contacts = ContactTracker()
        self._summary = LeaderSummary()  # the latest summary that was received from a leader
        self._own_summary = LeaderSummary()  # the latest summary that this node built as the leader
        self._own_summary_at = -math.inf

    @property
    def _lease_s(self) -> float:
        return self._settings.current.jobs.lease_seconds

    # ---- inputs ----

    def update(self, state: ClusterState, at: float) -> None:
        """Record what gossip knows; call it once a second."""
        self.sightings.keep(state.members)
        self._contacts.record_contact(self._own.node, self._own.session, at)
        self._contacts.update(state, self.gossip, at)

    def record_heartbeat(self, node: str, report: NodeReport, at: float) -> None:
        """Record a heartbeat that a member has sent to this node as the leader."""
        if self.sightings.heard(node, report, at):
            self._contacts.record_contact(node, report.session, at)

    def record_leader_response(
        self, state: ClusterState, leader: str, summary: LeaderSummary | None, at: float
    ) -> None:
        """Record the leader's response to a heartbeat, which may lack a summary."""
        if summary is not None:
            self._summary = summary
        observed = self.gossip.member_observations()
        for member in state.members.values():
            if member.node == leader:
                self._contacts.record_contact(member.node, member.session, at)
            elif summary is not None and member.node not in observed:  # only the leader hears from this member
                silent_s = summary.silent_s.get(member.node, 0.0)
                self._contacts.record_contact(member.node, member.session, at - silent_s)

    # ---- who is online ----

    def stall_adjusted_now(self, at: float) -> float:
        """Return the time to measure silence against.

        If this node has stalled since its last update, `at` would make all others seem silent, so the time of that
        update is returned instead.
        """
        return self._contacts.stall_adjusted_now(at)

    def silent_nodes_s(self, state: ClusterState, at: float) -> dict[str, float]:
        """Return the other nodes that were not heard for a whole lease, with the length of their silence."""
        return self._silent_longer_than(self._lease_s, state, at)

    def silent_reasons(self, state: ClusterState, at: float) -> dict[str, str]:
        """Return a message for each other node that was not heard for a whole lease."""
        return {node: f"silent for {for_s:.0f} s" for node, for_s in self.silent_nodes_s(state, at).items()}

    def ineligible_voters_s(self, state: ClusterState, at: float) -> dict[str, float]:
        """Return the nodes that must not be made voters, with the length of their silence.

        They are silent, or have sent this leader no heartbeat yet, which counts as 0 seconds.
        """
        established_nodes = {self._own.node, *self.sightings.latest, *state.voters}
        new_nodes = {node: 0.0 for node in state.members if node not in established_nodes}
        return new_nodes | self._silent_longer_than(VOTER_SILENCE_MAX_S, state, at)

    def _silent_longer_than(self, seconds: float, state: ClusterState, at: float) -> dict[str, float]:
        silences_s = self._contacts.silent_longer_than(seconds, state, at)
        silences_s.pop(self._own.node, None)
        return silences_s

    def is_newer_session_gone(self, member: Member, session: int) -> bool:
        """Return whether a session newer than `session` has joined as this member, and the leader finds it silent."""
        return member.session > session and member.node in self._summary.silent_s

    def decide_lease_revocations(
        self, state: ClusterState, at: float, suspects: Mapping[str, str] | None = None
    ) -> Decision:
        """Decide which leases end because nodes are silent or jobs are stuck. Only the leader ends any.

        Members whose games failed verification, here (`suspects`) or on other nodes, get no more jobs.
        """
        if not self._leadership.is_leader:
            return Decision()

        progress = self.job_progress(state)
        adjusted_now = self._contacts.clock_excluding_outages(at)
        reporting = {node for node, heartbeat in self.sightings.latest.items() if at - heartbeat.at <= self._lease_s}
        requeues = self.reliability.reclaim_unstarted(state, progress, adjusted_now)
        requeues += self._stalled.decide(state, progress, reporting, adjusted_now)
        drains = self.reliability.drain_suspects(state, {**self.sightings.accused(state), **(suspects or {})})
        return expire_silent_leases(state, self.silent_nodes_s(state, at)) + requeues + drains

    # ---- who gets jobs ----

    def unschedulable_nodes(self, state: ClusterState, at: float) -> dict[str, Condition]:
        """Return why nodes get no jobs, other than for their silence."""
        faults: Mapping[str, str] = {}
        reported: Mapping[str, Condition] = self._summary.unfit
        if self._leadership.is_leader:
            adjusted_now = self._contacts.clock_excluding_outages(at)
            faults = {**self.reliability.unfit_nodes(adjusted_now), **self._stalled.penalized_nodes(adjusted_now)}
            reported = self.sightings.unschedulable_nodes(state)

        conditions = {**_to_conditions(faults), **reported, **_to_conditions(self.problems)}
        if own_condition := self._machine.unschedulable:
            conditions[self._own.node] = own_condition
        return conditions

    def unfit_nodes(self, state: ClusterState, at: float) -> dict[str, str]:
        """Return all nodes that get no jobs now, each with the reason in words."""
        reasons = {node: condition.summary for node, condition in self.unschedulable_nodes(state, at).items()}
        reasons |= self.silent_reasons(state, at)
        if not self._leadership.is_leader:
            return reasons
        if not self._machine.unschedulable:
            reasons.pop(self._own.node, None)  # only its machine keeps the leader from taking jobs
        reporting = {node for node, report in self.reports.items() if is_current_session(state, node, report.session)}
        return dict.fromkeys(state.members.keys() - reporting - {self._own.node}, NO_HEARTBEAT) | reasons

    @property
    def reports(self) -> dict[str, NodeReport]:
        """The latest report of each other node; only the leader has them."""
        return (
            {node: heartbeat.report for node, heartbeat in self.sightings.latest.items()}
            if self._leadership.is_leader
            else {}
        )

    def installed_champions(
        self, state: ClusterState, listed: Mapping[str, Mapping[str, str]]
    ) -> dict[str, Mapping[str, str]]:
        """Return the digests of the champions that the others have installed, by node and configuration.

        Gossip shows who has all current ones. What the rest have is known from their heartbeats, or else from their
        lists of files (`listed`).
        """
        champions = {
            learner.game: learner.champion for learner in state.learners.values() if learner.champion is not None
        }
        digest = champions_digest(champions)
        up_to_date_nodes = (
            node
            for node, observation in self.gossip.member_observations().items()
            if is_current_session(state, node, observation.session) and observation.champions == digest
        )
        reported = {node: report.champions for node, report in self.reports.items()}
        return {**listed, **reported, **dict.fromkeys(up_to_date_nodes, champions)}

    def peer_files_digest(self, node: str) -> str:
        """Return a digest that changes with another node's files and champions, or "" if gossip has none."""
        observation = self.gossip.member_observations().get(node)
        return "" if observation is None else observation.files

    def pending_chunks(self, state: ClusterState) -> Mapping[str, PendingChunks]:
        """Return the chunks that the gauntlets of other nodes have yet to play, by job."""
        return self.sightings.ahead(state)

    # ---- for the status ----

    def nodes_snapshot(self, state: ClusterState, at: float) -> NodesSnapshot:
        """Take a snapshot of all that is known about the other nodes."""
        others = [member for member in state.members.values() if member.node != self._own.node]
        return NodesSnapshot(
            reports=self.reports,
            unfit=self.unschedulable_nodes(state, at),
            heard_ago_s={
                member.node: self._contacts.since_contact_s(member.node, member.session, at) for member in others
            },
            health={
                node: observation.health_text
                for node, observation in self.gossip.member_observations().items()
                if observation.is_alive
            },
        )

    def leader_summary(self, state: ClusterState, at: float) -> LeaderSummary:
        """Return the summary that this node sends to the others as their leader. It is cached for FRESH_S."""
        if not self._own_summary_at <= at < self._own_summary_at + FRESH_S:
            progress = self.job_progress(state)
            # The summary is truncated, so put the jobs that the forecasts need first.
            active = state.jobs.active.values()
            forecast_jobs = {
                job.id: progress[job.id] for job in active if job.id in progress and job.kind in FORECAST_KINDS
            }
            jobs = forecast_jobs | dict(progress)
            self._own_summary = build_summary(self.silent_nodes_s(state, at), self.unschedulable_nodes(state, at), jobs)
            self._own_summary_at = at
        return self._own_summary

    def job_progress(self, state: ClusterState) -> Mapping[str, JobProgress]:
        """Return the last reported progress of the jobs of all nodes, by job."""
        own_progress = self.own_job_progress()
        peer_progress = self.sightings.words(state) if self._leadership.is_leader else self._summary.jobs
        return own_progress | {job: progress for job, progress in peer_progress.items() if job not in own_progress}

    # ---- this node's jobs ----

    def own_job_progress(self) -> dict[str, JobProgress]:
        """The progress of this node's jobs."""
        usage = self._jobs.usage()
        hang_s = self._settings.for_own_jobs.jobs.hang_seconds
        silent_s = {name: job_usage.silent_s for name, job_usage in usage.items()}
        return {
            name: build_job_progress(
                running.job.kind, running.progress, silent_s.get(name), hang_s, running.progress_metrics
            )
            for name, running in self._jobs.running.items()
        }


def is_current_session(state: ClusterState, node: str, session: int) -> bool:
    """Whether a node is a member with this session."""
    member = state.members.get(node)
    return member is not None and member.session == session


def _to_conditions(faults: Mapping[str, str]) -> dict[str, Condition]:
    return {node: unschedulable_condition("", message) for node, message in faults.items()}
