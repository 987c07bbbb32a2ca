"""VoterHealthMonitor: whether this voter should lead, and what is wrong with the others.

Raft has connections and a process of its own. Both keep working when the rest of a node does not: its main process
hangs, its clock is wrong, or its port is blocked. So a leader whom most nodes cannot call, or whose clock most others
contradict, hands its leadership over; and it polls the health of the other voters, so that every node can report it.
"""

import math
import time
from collections.abc import Callable, Collection, Iterator, Sequence, Set

from managers.local_node import LocalNode
from managers.runtime.condition import Condition
from managers.state.cluster_state import ClusterState, CommandResult
from p2p.auth.request_signatures import SKEW_S
from p2p.consensus.engine_switch import ConsensusSwitch
from p2p.consensus.nonvoter.polling_replica import NonVoterConsensus, SignedRequestSender
from p2p.consensus.voter_replica import RaftConsensus
from p2p.membership.liveness.heartbeat_sender import BEATS_PER_LEASE, HeartbeatSender
from p2p.membership.voters.monitor import fetch_voter_reports
from p2p.membership.voters.status_reports import VoterReport
from p2p.transport.client.failure_reasons import EXPIRED, TLS_ERROR_CODES
from p2p.transport.client.signed_calls import CallError

SILENCE_S = 20.0  # a heartbeat is missed only after this long, however short the lease: a node may be busy
CLOCK = "clock_off"  # the error code of a call that was refused because the clocks differ
POLLS_PER_TURN = 3  # once in this many polls, a voter that seems healthy is polled too
# The clock offset assumed for voters that refuse calls with CLOCK. All get the same, so they count as agreeing.
FAR_S = 1e9
SET_CLOCK = "its clock is wrong: correct it (timedatectl set-ntp true)"


class VoterHealthMonitor:
    """Checks whether this node is fit to lead and, while it leads, how the other voters are doing."""

    def __init__(
        self,
        local: LocalNode,
        calls: SignedRequestSender,
        consensus: ConsensusSwitch[ClusterState, CommandResult],
        heartbeat: HeartbeatSender,
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        self._local = local
        self._node = local.name
        self._calls = calls
        self._consensus = consensus
        self._membership = local.membership
        self._heartbeat = heartbeat
        self._published: Set[str] = set()
        self._monotonic = monotonic
        self._leads_since: float | None = None
        self._is_outvoted = False  # whether most nodes agree on a time that differs from this leader's
        self._polls = 0

    def update_leader_eligibility(self, *, has_wrong_clock: bool = False) -> None:
        """Tell Raft whether this node may lead, and publish which voters had their state replaced.

        A node that has given up the leadership may not lead again until the next leader accepts its heartbeat.
        """
        is_leader = self._local.is_leader
        engine = self._consensus.engine
        if is_leader != (self._leads_since is not None):
            self._leads_since = self._monotonic() if is_leader else None
            self._membership.problems = {}
            self._is_outvoted = False

        resync_reasons = self._recently_resynced_nodes()
        for node in resync_reasons.keys() - self._published:
            self._local.events.publish_state_replaced(node, resync_reasons[node])
        self._published = resync_reasons.keys()

        if not isinstance(engine, RaftConsensus):
            return
        if has_wrong_clock:
            engine.may_lead = False
        elif is_leader:
            engine.may_lead = self._is_reached_by_majority({*engine.connected_peers}) and not self._is_outvoted
        else:
            engine.may_lead = engine.may_lead or self._heartbeat.answer is not None

    def _is_reached_by_majority(self, connected: set[str]) -> bool:
        """Return whether most live nodes send this leader heartbeats. `connected` has the voters that Raft reaches."""
        now = self._monotonic()
        timeout_s = max(self._local.settings.jobs.lease_seconds, SILENCE_S)
        if self._leads_since is None or now - self._leads_since < timeout_s:
            return True
        alive = connected | {
            node for node, observation in self._membership.gossip.member_observations().items() if observation.is_alive
        }
        heard = {
            node for node, heartbeat in self._membership.sightings.latest.items() if now - heartbeat.at < timeout_s
        }
        return 2 * (1 + len(alive & heard)) > 1 + len(alive)  # this node counts as alive and heard

    def _clock_offsets_s(self) -> dict[str, float]:
        """Return by how many seconds the clocks of other nodes are ahead of this leader's.

        The first heartbeats after an election are ignored, because their offsets refer to the previous leader.
        """
        interval_s = self._local.settings.jobs.lease_seconds / BEATS_PER_LEASE
        since = math.inf if self._leads_since is None else self._leads_since + interval_s
        latest = self._membership.sightings.latest.items()
        return {node: heartbeat.report.clock_ahead_s or 0.0 for node, heartbeat in latest if heartbeat.at >= since}

    async def update_node_problems(self) -> None:
        """Find out what is wrong with the voters if this node leads, and otherwise with this node alone."""
        problem = self._heartbeat.trouble
        if self._local.is_leader:
            self._membership.problems = await self._find_voter_problems()
        else:
            own_problem = {self._node: f"its heartbeats are not reaching the leader: {problem}"}
            problems = own_problem if problem else self._recently_resynced_nodes()
            self._membership.problems = {node: text for node, text in problems.items() if node == self._node}

    @property
    def health_conditions(self) -> Iterator[Condition]:
        """The conditions that report a recent divergence of this node's state from its leader's."""
        engine = self._consensus.engine
        if isinstance(engine, RaftConsensus | NonVoterConsensus):
            yield from engine.outdated.conditions(self._node)

    def _recently_resynced_nodes(self) -> dict[str, str]:
        """Return the nodes that had to be brought up to date recently, and why."""
        engine = self._consensus.engine
        return engine.outdated.reasons if isinstance(engine, RaftConsensus | NonVoterConsensus) else {}

    async def _find_voter_problems(self) -> dict[str, str]:
        state = self._consensus.state
        engine = self._consensus.engine
        connected = engine.connected_peers if isinstance(engine, RaftConsensus) else ()
        voters = sorted({*state.voters} - {self._node})
        responses = await fetch_voter_reports(self._calls, self._choose_voters_to_poll(voters, connected))
        # If a voter has a problem, the fault may really be this node's, so poll all other voters too.
        if any(isinstance(response, CallError) or response.trouble for response in responses.values()):
            responses |= await fetch_voter_reports(self._calls, [voter for voter in voters if voter not in responses])

        ahead_s = self._clock_offsets_s()
        ahead_s |= {
            node: FAR_S
            for node, response in responses.items()
            if isinstance(response, CallError) and CLOCK in response.codes
        }
        self._is_outvoted = is_own_clock_wrong(ahead_s.values())
        if self._is_outvoted:
            return {self._node: SET_CLOCK}

        problems = {
            node: describe_voter_problem(response, connected=node in connected) for node, response in responses.items()
        }
        problems |= {node: SET_CLOCK for node, offset_s in ahead_s.items() if abs(offset_s) > SKEW_S}
        return self._recently_resynced_nodes() | {node: text for node, text in problems.items() if text}

    def _choose_voters_to_poll(self, voters: Sequence[str], connected: Collection[str]) -> list[str]:
        """Choose the voters that may have a problem and, every few polls, one of the healthy ones in turn."""
        observed = self._membership.gossip.member_observations()
        problems = self._membership.problems
        healthy = {
            node for node, observation in observed.items() if observation.is_alive and observation.health == "ok"
        }
        suspects = [voter for voter in voters if voter not in healthy or voter not in connected or voter in problems]
        healthy_voters = [voter for voter in voters if voter not in suspects]
        self._polls += 1
        turn, polls_into_turn = divmod(self._polls, POLLS_PER_TURN)
        if polls_into_turn == 0 and healthy_voters:
            return [*suspects, healthy_voters[turn % len(healthy_voters)]]
        return suspects


def is_own_clock_wrong(ahead_s: Collection[float]) -> bool:
    """Return whether most clocks agree with each other but not with this node's, given their offsets from it."""
    offsets_s = [0.0, *ahead_s]
    for offset_s in ahead_s:
        if abs(offset_s) > SKEW_S:
            agreeing_count = sum(abs(offset_s - other_s) <= SKEW_S for other_s in offsets_s)
            if 2 * agreeing_count > len(offsets_s):
                return True
    return False


def describe_voter_problem(response: VoterReport | CallError, *, connected: bool) -> str:
    """Describe what is wrong with a polled voter. Return "" if it is healthy, or gone altogether."""
    if isinstance(response, VoterReport):
        return response.trouble
    if CLOCK in response.codes:
        return SET_CLOCK
    if EXPIRED in response.codes:
        return "its TLS certificate has expired, or that of its CA: renew it; no restart is needed"
    if response.codes & TLS_ERROR_CODES:
        return f"TLS connections to it fail: {response}"
    if connected:
        return (
            "its main process is not responding, although its raft process is: it is paused, overloaded or "
            "waiting for its disk; resume or restart the node"
        )
    return ""
