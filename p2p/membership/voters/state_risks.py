"""Finds risks to the cluster's state. Pure."""

from collections.abc import Iterator, Sequence, Set

from managers.audit.implausible_records import find_implausible_records
from managers.deciders.voter_policy import current_leader
from managers.runtime.condition import Condition, ConditionType, Severity
from managers.state.cluster_state import ClusterState
from managers.state.records.learners import COUNTED_MAX
from managers.state.records.members import MEMBERS_MAX, Member, member_removal_advice

WARNING_SHARE = 0.9  # share of a limit at which a warning is shown


def find_state_risks(state: ClusterState, node: str, copies: Set[str], peers: Sequence[str]) -> Iterator[Condition]:
    """Yield a condition for each risk to the cluster's state that a person should fix. Only the leader reports any.

    `copies` are the non-voters that have a copy of the state. `peers` are this node's configured peer addresses.
    """
    leader = current_leader(state)
    members = state.members
    if leader is None or leader.node != node or (len(members) == 1 and not peers):
        return

    voters = [members[name] for name in state.voters if name in members] or [leader]
    if len(voters) == 1 and not copies & members.keys():
        yield _unreplicated_state_warning(state, node, peers)
    yield from _spot_voter_warnings(voters)
    if not leader.addresses and len(members) > 1:
        yield _unreachable_leader_warning(node)
    yield from state_size_warnings(state)
    yield from _implausible_data_warnings(state)


def _unreplicated_state_warning(state: ClusterState, node: str, peers: Sequence[str]) -> Condition:
    remedy = "start a node on another machine, so that it keeps a copy of the state"
    severity = Severity.WARNING
    if len(state.members) == 1:
        remedy = f"start the node at {peers[0]} too, and let it join"
    elif all(member.is_guest for member in state.members.values() if member.node != node):
        remedy = "rented and invited machines keep no copy, so save your results with `ringrift backup`"
        severity = Severity.INFO  # one own machine with rented ones is the recommended setup
    text = f"the cluster state is stored only on {node}"
    return Condition(type=ConditionType.STATE_NOT_REPLICATED, severity=severity, message=text, remedy=remedy)


def _spot_voter_warnings(voters: Sequence[Member]) -> Iterator[Condition]:
    """Yield a warning if the voters on permanent machines are not a majority."""
    spot_voters = [voter.node for voter in voters if voter.spot]
    if 2 * len(spot_voters) >= len(voters):
        text = f"the cluster will stop when its spot instances are reclaimed ({', '.join(spot_voters)})"
        remedy = "start a node without --spot on a permanent machine; it will take over after a minute"
        yield Condition(type=ConditionType.VOTERS_PREEMPTIBLE, message=text, remedy=remedy)


def _unreachable_leader_warning(node: str) -> Condition:
    text = f"{node} is the leader, but no other node can reach it directly"
    remedy = "open its port to the other nodes, or start a reachable node, which will take over after a minute"
    return Condition(type=ConditionType.LEADER_UNREACHABLE, message=text, remedy=remedy)


def _implausible_data_warnings(state: ClusterState) -> Iterator[Condition]:
    for node, reason in find_implausible_records(state).items():
        if state.members[node].is_real:  # other members count as unfit instead
            text = f"{node} has reported implausible data, {reason}"
            remedy = member_removal_advice(node)
            yield Condition(type=ConditionType.IMPLAUSIBLE_DATA, message=text, remedy=remedy, node=node)


def state_size_warnings(state: ClusterState) -> Iterator[Condition]:
    """Yield a warning for each size limit that the state is about to reach."""
    count = state.member_and_token_count
    if count > WARNING_SHARE * MEMBERS_MAX:
        text = f"the cluster has {count:,} members and invitations, and the maximum is {MEMBERS_MAX:,}"
        remedy = "remove nodes that no longer exist (ringrift nodes remove)"
        yield Condition(type=ConditionType.MEMBER_LIMIT_NEAR, message=text, remedy=remedy)

    for game, learner in state.learners.items():
        count = len(learner.data)
        if count > WARNING_SHARE * COUNTED_MAX:
            text = (
                f"{count:,} machines have played {game}, but only the games of {COUNTED_MAX:,} machines can be counted"
            )
            remedy = "restart machines with their existing data folders instead of adding them as new nodes"
            yield Condition(type=ConditionType.COUNT_LIMIT_NEAR, message=text, game=game, remedy=remedy)
