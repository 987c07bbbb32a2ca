"""VoterPolicy: chooses the nodes that vote in the consensus.

One, three or five nodes vote: an even number tolerates no more losses than the odd one below it. A group of three
admits only nodes that have proven to be stable, and grows only while all its voters are in contact. A voter that is in
contact stays, unless it is a spot instance and a better node can take its place: every change costs a little safety,
and a restarted machine is back sooner.
"""

from collections.abc import Mapping, Sequence, Set

from managers.deciders.decision import Decision
from managers.state.cluster_state import ClusterState
from managers.state.commands import SetVoters
from managers.state.records.members import LEADER, Member

GROUP = 3  # voters of the smallest group that survives a loss
GROUP_MAX = 5
REPLACE_AFTER_S = 180.0  # another node takes a voter's place after this much silence
# A node is stable after this much time of uninterrupted heartbeats. Silence is noticed after 20 s
# (VOTER_SILENCE_MAX_S), so machines that have vanished together are known by then, and one that fails soon after its
# start never votes.
STABLE_S = 60.0


class VoterPolicy:
    """Decides which nodes vote; only the leader uses it."""

    def __init__(self) -> None:
        self.stable: Set[str] = frozenset()  # nodes that have been in contact for STABLE_S, as of the latest decision
        self._epoch = -1
        # Since when each (node, session) has been in contact without a gap, in this epoch.
        self._heard_since: dict[tuple[str, int], float] = {}

    def decide(self, state: ClusterState, now: float, silent_s: Mapping[str, float]) -> Decision:
        """Change the voters if that is due. `silent_s` maps nodes without heartbeats to the length of their silence."""
        if state.epoch != self._epoch:  # a new leader starts counting again
            self._epoch = state.epoch
            self._heard_since = {}
        sessions = [(member.node, member.session) for member in state.members.values() if member.node not in silent_s]
        self._heard_since = {session: self._heard_since.get(session, now) for session in sessions}
        self.stable = {node for (node, _), since in self._heard_since.items() if now - since >= STABLE_S}
        wanted = choose_voters(state, silent_s, self.stable)
        return Decision() if wanted == state.voters else Decision((SetVoters(voters=wanted),))


def choose_voters(state: ClusterState, silent_s: Mapping[str, float], stable: Set[str]) -> tuple[str, ...]:
    """Return the nodes that should vote, in alphabetical order. The result is empty while the leader stays alone."""
    leader = current_leader(state)
    if leader is not None and leader.addresses and not leader.raft_address:  # its Raft is switched off
        return state.voters

    leader_only = [] if leader is None or not leader.raft_address else [leader]
    voters = [state.members[node] for node in state.voters if node in state.members] if state.voters else leader_only
    staying = [voter for voter in voters if silent_s.get(voter.node, 0.0) < REPLACE_AFTER_S and not voter.draining]
    newcomers = [
        member
        for member in state.members.values()
        if is_eligible_voter(member) and member not in voters and member.node not in silent_s
    ]
    eligible = [*staying, *(member for member in newcomers if member.node in stable)]

    # Choose the size of the group.
    if len(voters) >= GROUP:
        all_in_contact = not any(voter.node in silent_s for voter in voters)
        size = (
            GROUP_MAX
            if all_in_contact and _count_durable(eligible) >= GROUP_MAX
            else _odd_size_without_growth(voters, staying)
        )
    elif len(staying) + len(newcomers) >= GROUP and _count_durable([*staying, *newcomers]) != 1:
        size = GROUP
        eligible = [*staying, *newcomers]
    else:
        # Do not grow: of two voters both would be needed, and two spot instances may be taken away at once.
        size = max(1, _count_durable(staying) if _count_durable(eligible) else len(staying))

    # Prefer durable nodes, then present voters, the leader, nodes without jobs, and the oldest members.
    ranked = sorted(
        eligible,
        key=lambda member: (
            not is_durable_voter(member),
            member not in staying,
            member != leader,
            member.cores > 0,
            member.joined_at,
        ),
    )
    chosen = ranked[:size]
    if not state.voters and leader_only and leader not in chosen:
        # The first group must include the leader, which has the only copy of the state. It can leave later.
        chosen = [*leader_only, *chosen[: max(1, size - 1)]]
    # Absent voters fill the remaining places, since they may yet come back.
    chosen += [voter for voter in voters if voter not in chosen][: max(0, size - len(chosen))]

    if {member.node for member in chosen} == {*state.voters} or (not state.voters and chosen == leader_only):
        return state.voters
    # The state accepts only voters with a Raft address.
    return tuple(sorted(member.node for member in chosen if member.raft_address)) or state.voters


def describe_voter_shortage(state: ClusterState, silent_s: Mapping[str, float]) -> str:
    """Describe what is missing for three voters, and what will happen to silent ones. Return "" if all is well."""
    parts = []
    members = state.members
    voters = state.voters
    reachable_nodes = [
        member.node for member in members.values() if is_eligible_voter(member) and member.node not in silent_s
    ]
    if max(len(reachable_nodes), len(voters)) < GROUP:
        parts.append(f"for {GROUP} nodes that can vote; reachable: {', '.join(reachable_nodes) or 'nobody'}")
    elif len(voters) < GROUP and _count_durable([members[node] for node in reachable_nodes]) == 1:
        parts.append("for a second node that can vote and is not a spot instance")

    spare_nodes = sorted(set(reachable_nodes) - set(voters))
    for node in voters:
        silence_s = silent_s.get(node)
        if silence_s is None:
            continue
        outlook = (
            f"{spare_nodes[0]} takes its place after {REPLACE_AFTER_S:.0f} s"
            if spare_nodes
            else "no node can take its place"
        )
        parts.append(f"for {node}, silent for {silence_s:.0f} s: {outlook}")
    return "; ".join(parts)


def find_better_leader(state: ClusterState, stable: Set[str]) -> str | None:
    """The voter that should lead in place of a spot instance; None while the leader is as good as any."""
    leader = current_leader(state)
    voters = [state.members[node] for node in state.voters if node in state.members]
    if leader is None or is_durable_voter(leader):
        return None
    return next((voter.node for voter in voters if is_durable_voter(voter) and voter.node in stable), None)


def next_single_voter_change(voters: Set[str], wanted: Set[str], heard: Set[str], leader: str) -> Set[str]:
    """Return the voters after adding or removing one towards `wanted`, or unchanged if no such step is safe.

    A voter that is gone leaves before its successor comes: until then one more node would be needed for a majority.
    If no successor is wanted, the group shrinks as instructed.
    """
    missing = sorted(wanted - voters)
    extra = sorted(voters - wanted, key=lambda node: (node == leader, node))
    ready = [node for node in missing if node in heard]
    if missing and not ready:
        return voters

    # In order of preference: remove a silent voter, add a reachable node, remove a reachable voter.
    changes: list[Set[str]] = [voters - {node} for node in extra if node not in heard]
    changes += [voters | {node} for node in ready]
    changes += [voters - {node} for node in extra if node in heard]
    for group in changes:
        if not missing or len(voters) == 1 or is_safe_change(voters, group, heard):
            return group
    return voters


def is_safe_change(before: Set[str], after: Set[str], heard: Set[str]) -> bool:
    """Whether a change preserves the group's majority, both with no node lost and with any one node lost."""
    losses: list[Set[str]] = [set(), *({node} for node in before | after)]
    return all(has_majority(after, heard - lost) for lost in losses if has_majority(before, heard - lost))


def has_majority(voters: Set[str], heard: Set[str]) -> bool:
    """Whether more than half of the voters are in contact (`heard`)."""
    return 2 * len(voters & heard) > len(voters)


def is_eligible_voter(member: Member) -> bool:
    """Whether a node can be made a voter, provided that it is in contact."""
    return bool(member.raft_address) and not member.draining and not member.is_guest


def is_durable_voter(member: Member) -> bool:
    """Whether a node is a good voter: not a spot instance, and reachable by the others."""
    return bool(member.raft_address) and not member.spot


def current_leader(state: ClusterState) -> Member | None:
    """The member that leads; None if there is none."""
    role = state.roles.get(LEADER)
    return None if role is None else state.members.get(role.node)


def _count_durable(members: Sequence[Member]) -> int:
    return sum(is_durable_voter(member) for member in members)


def _odd_size_without_growth(voters: Sequence[Member], staying: Sequence[Member]) -> int:
    """Round the number of staying voters up to an odd one. If they are too few for a group, keep its size."""
    return len(staying) | 1 if len(staying) >= GROUP else len(voters)
