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
REPLACE_AFTER_S = 180.0  # of silence, before another node takes a voter's place
# Heartbeats without a gap that make a node stable. Silence shows after 20 s (VOTER_SILENCE_MAX_S): where machines come
# and go together, it is known by then which are gone, and a machine that fails soon after its start never votes.
STABLE_S = 60.0


class VoterPolicy:
    """Decides which nodes vote; only the leader uses it."""

    def __init__(self) -> None:
        self.stable: Set[str] = frozenset()  # nodes that have been heard for STABLE_S, as of the latest decision
        self._epoch = -1
        self._heard_since: dict[tuple[str, int], float] = {}  # without a gap in this epoch, by node and session

    def decide(self, state: ClusterState, now: float, silent_s: Mapping[str, float]) -> Decision:
        """A change of voters, if one is due; `silent_s` are the nodes without heartbeats, and for how long."""
        known = self._heard_since if state.epoch == self._epoch else {}  # a new leader starts counting again
        heard = [(it.node, it.session) for it in state.members.values() if it.node not in silent_s]
        self._epoch, self._heard_since = state.epoch, {it: known.get(it, now) for it in heard}
        self.stable = {node for (node, _), since in self._heard_since.items() if now - since >= STABLE_S}
        wanted = choose_voters(state, silent_s, self.stable)
        return Decision() if wanted == state.voters else Decision((SetVoters(voters=wanted),))


def choose_voters(state: ClusterState, silent_s: Mapping[str, float], stable: Set[str]) -> tuple[str, ...]:
    """The nodes that should vote, in alphabetical order; none while the leader alone has the state and keeps it."""
    leader = current_leader(state)
    if leader is not None and leader.addresses and not leader.raft_address:  # its Raft is switched off
        return state.voters
    alone = [] if leader is None or not leader.raft_address else [leader]
    present = [state.members[it] for it in state.voters if it in state.members] if state.voters else alone
    kept = [it for it in present if silent_s.get(it.node, 0.0) < REPLACE_AFTER_S and not it.draining]
    heard = [
        it for it in state.members.values() if is_eligible_voter(it) and it not in present and it.node not in silent_s
    ]
    eligible = [*kept, *(it for it in heard if it.node in stable)]
    if len(present) >= GROUP:
        whole = not any(it.node in silent_s for it in present)
        size = GROUP_MAX if whole and _count_durable(eligible) >= GROUP_MAX else _odd_size_without_growth(present, kept)
    elif len(kept) + len(heard) >= GROUP and _count_durable([*kept, *heard]) != 1:
        size = GROUP
        eligible = [*kept, *heard]
    else:  # no second one: both would be needed. Nor two spot instances, which may be taken away at once
        size = max(1, _count_durable(kept) if _count_durable(eligible) else len(kept))
    ranked = sorted(
        eligible, key=lambda it: (not is_durable_voter(it), it not in kept, it != leader, it.cores > 0, it.joined_at)
    )
    chosen = ranked[:size]
    if not state.voters and alone and leader not in chosen:  # it brings the state into the group, and leaves it later
        chosen = [*alone, *chosen[: max(1, size - 1)]]
    chosen += [it for it in present if it not in chosen][: max(0, size - len(chosen))]  # they may yet come back
    if {it.node for it in chosen} == {*state.voters} or (not state.voters and chosen == alone):
        return state.voters
    return tuple(sorted(it.node for it in chosen if it.raft_address)) or state.voters  # the state accepts no others


def describe_voter_shortage(state: ClusterState, silent_s: Mapping[str, float]) -> str:
    """What is missing for three voters, and what will be done about silent ones, as a message; "" without either."""
    parts = []
    members = state.members
    voters = state.voters
    heard = [it.node for it in members.values() if is_eligible_voter(it) and it.node not in silent_s]
    if max(len(heard), len(voters)) < GROUP:
        parts.append(f"for {GROUP} nodes that can vote; reachable: {', '.join(heard) or 'nobody'}")
    elif len(voters) < GROUP and _count_durable([members[it] for it in heard]) == 1:
        parts.append("for a second node that can vote and is not a spot instance")
    spare = sorted(set(heard) - set(voters))
    for node in voters:
        for_s = silent_s.get(node)
        if for_s is None:
            continue
        then = f"{spare[0]} takes its place after {REPLACE_AFTER_S:.0f} s" if spare else "no node can take its place"
        parts.append(f"for {node}, silent for {for_s:.0f} s: {then}")
    return "; ".join(parts)


def find_better_leader(state: ClusterState, stable: Set[str]) -> str | None:
    """The voter that should lead in place of a spot instance; None while the leader is as good as any."""
    leader = current_leader(state)
    voters = [state.members[it] for it in state.voters if it in state.members]
    if leader is None or is_durable_voter(leader):
        return None
    return next((it.node for it in voters if is_durable_voter(it) and it.node in stable), None)


def next_single_voter_change(voters: Set[str], wanted: Set[str], heard: Set[str], leader: str) -> Set[str]:
    """The group after its next change towards `wanted`, which adds or removes one voter; the same while none is safe.

    A voter that is gone leaves before its successor comes: until then one more node would be needed for a majority.
    If no successor is wanted, the group shrinks as instructed.
    """
    missing = sorted(wanted - voters)
    extra = sorted(voters - wanted, key=lambda it: (it == leader, it))
    ready = [it for it in missing if it in heard]
    if missing and not ready:
        return voters
    changes: list[Set[str]] = [voters - {it} for it in extra if it not in heard]
    changes += [voters | {it} for it in ready]
    changes += [voters - {it} for it in extra if it in heard]
    return next((it for it in changes if not missing or len(voters) == 1 or is_safe_change(voters, it, heard)), voters)


def is_safe_change(before: Set[str], after: Set[str], heard: Set[str]) -> bool:
    """Whether a change preserves the group's majority, both with no node lost and with any one node lost."""
    losses: list[Set[str]] = [set(), *({it} for it in before | after)]
    return all(has_majority(after, heard - lost) for lost in losses if has_majority(before, heard - lost))


def has_majority(voters: Set[str], heard: Set[str]) -> bool:
    """Whether more than half of the voters are heard."""
    return 2 * len(voters & heard) > len(voters)


def is_eligible_voter(member: Member) -> bool:
    """Whether a node can be made a voter while it is heard."""
    return bool(member.raft_address) and not member.draining and not member.is_guest


def is_durable_voter(member: Member) -> bool:
    """Whether a node is a good voter: not a spot instance, and reachable by the others."""
    return bool(member.raft_address) and not member.spot


def current_leader(state: ClusterState) -> Member | None:
    """The member that leads; None if there is none."""
    role = state.roles.get(LEADER)
    return None if role is None else state.members.get(role.node)


def _count_durable(members: Sequence[Member]) -> int:
    return sum(is_durable_voter(it) for it in members)


def _odd_size_without_growth(present: Sequence[Member], kept: Sequence[Member]) -> int:
    """The size of a group that does not grow: an odd one for those that stay, if they are enough for a group."""
    return len(kept) | 1 if len(kept) >= GROUP else len(present)
