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

SILENCE_S = 20.0  # without a heartbeat, however short the lease: a busy node may take this long
CLOCK = "clock_off"  # code of a refusal
POLLS_PER_TURN = 3  # of which one includes a voter that seems healthy
FAR_S = 1e9  # stands for the clocks of voters that refuse calls because of it, as if they agreed with each other
SET_CLOCK = "its clock is wrong: correct it (timedatectl set-ntp true)"


class VoterHealthMonitor:
    """The checks of one node."""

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
        self._others = local.membership
        self._heartbeat = heartbeat
        self._published: Set[str] = set()
        self._monotonic = monotonic
        self._leads_since: float | None = None
        self._is_outvoted = False  # most nodes have another time than this leader
        self._polls = 0

    def update_leader_eligibility(self) -> None:
        """Decide whether this node should lead, and let Raft know; publish what Raft has found out about voters.

        After it has given up the leadership it should not until the next leader accepts its heartbeat.
        """
        leads = self._local.is_leader
        engine = self._consensus.engine
        if leads != (self._leads_since is not None):
            self._leads_since = self._monotonic() if leads else None
            self._others.problems = {}
            self._is_outvoted = False
        outdated = self._recently_resynced_nodes()
        for node in outdated.keys() - self._published:
            self._local.events.publish_state_replaced(node, outdated[node])
        self._published = outdated.keys()
        if not isinstance(engine, RaftConsensus):
            return
        if leads:
            engine.may_lead = self._is_reached_by_majority({*engine.connected_peers}) and not self._is_outvoted
        else:
            engine.may_lead = engine.may_lead or self._heartbeat.answer is not None

    def _is_reached_by_majority(self, connected: set[str]) -> bool:
        """Whether most nodes that live send this leader heartbeats; `connected` are the voters that Raft reaches."""
        now = self._monotonic()
        timeout_s = max(self._local.settings.jobs.lease_seconds, SILENCE_S)
        if self._leads_since is None or now - self._leads_since < timeout_s:
            return True
        alive = connected | {node for node, it in self._others.gossip.member_observations().items() if it.is_alive}
        heard = {node for node, it in self._others.sightings.latest.items() if now - it.at < timeout_s}
        return 2 * (1 + len(alive & heard)) > 1 + len(alive)

    def _clock_offsets_s(self) -> dict[str, float]:
        """By how many seconds the clocks of other nodes are ahead of this leader's.

        The first heartbeats to a new leader still compare with the clock of the previous one.
        """
        interval_s = self._local.settings.jobs.lease_seconds / BEATS_PER_LEASE
        since = math.inf if self._leads_since is None else self._leads_since + interval_s
        latest = self._others.sightings.latest.items()
        return {node: it.report.clock_ahead_s or 0.0 for node, it in latest if it.at >= since}

    async def update_node_problems(self) -> None:
        """Find out what is wrong with nodes: on the leader with all, else with this one."""
        problem = self._heartbeat.trouble
        if self._local.is_leader:
            self._others.problems = await self._find_voter_problems()
        else:
            own = {self._node: f"its heartbeats are not reaching the leader: {problem}"}
            found = own if problem else self._recently_resynced_nodes()
            self._others.problems = {node: text for node, text in found.items() if node == self._node}

    @property
    def health_conditions(self) -> Iterator[Condition]:
        """Whether this node's state has recently diverged from its leader's."""
        engine = self._consensus.engine
        if isinstance(engine, RaftConsensus | NonVoterConsensus):
            yield from engine.outdated.conditions(self._node)

    def _recently_resynced_nodes(self) -> dict[str, str]:
        """Nodes that had to be brought up to date recently, and why."""
        engine = self._consensus.engine
        return engine.outdated.reasons if isinstance(engine, RaftConsensus | NonVoterConsensus) else {}

    async def _find_voter_problems(self) -> dict[str, str]:
        state = self._consensus.state
        engine = self._consensus.engine
        connected = engine.connected_peers if isinstance(engine, RaftConsensus) else ()
        voters = sorted({*state.voters} - {self._node})
        responses = await fetch_voter_reports(self._calls, self._choose_voters_to_poll(voters, connected))
        if any(isinstance(it, CallError) or it.trouble for it in responses.values()):  # the fault may be our own
            responses |= await fetch_voter_reports(self._calls, [it for it in voters if it not in responses])
        ahead_s = self._clock_offsets_s()
        ahead_s |= {node: FAR_S for node, it in responses.items() if isinstance(it, CallError) and CLOCK in it.codes}
        self._is_outvoted = is_own_clock_wrong(ahead_s.values())
        if self._is_outvoted:
            return {self._node: SET_CLOCK}
        found = {node: describe_voter_problem(it, connected=node in connected) for node, it in responses.items()}
        found |= {node: SET_CLOCK for node, it in ahead_s.items() if abs(it) > SKEW_S}
        return self._recently_resynced_nodes() | {node: text for node, text in found.items() if text}

    def _choose_voters_to_poll(self, voters: Sequence[str], connected: Collection[str]) -> list[str]:
        """Those that may have a problem, and now and then one of the others in turn."""
        observed = self._others.gossip.member_observations()
        problems = self._others.problems
        healthy = {node for node, it in observed.items() if it.is_alive and it.health == "ok"}
        suspect = [it for it in voters if it not in healthy or it not in connected or it in problems]
        rest = [it for it in voters if it not in suspect]
        self._polls += 1
        turn, is_due = divmod(self._polls, POLLS_PER_TURN)
        return suspect if is_due or not rest else [*suspect, rest[turn % len(rest)]]


def is_own_clock_wrong(ahead_s: Collection[float]) -> bool:
    """Whether most clocks agree with each other but not with this node's; `ahead_s` are the others' leads over it."""
    clocks = [0.0, *ahead_s]
    return any(
        abs(clock) > SKEW_S and 2 * sum(abs(clock - it) <= SKEW_S for it in clocks) > len(clocks) for clock in ahead_s
    )


def describe_voter_problem(response: VoterReport | CallError, *, connected: bool) -> str:
    """What is wrong with a voter whose health was polled; "" for nothing, or for one that is gone altogether."""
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
