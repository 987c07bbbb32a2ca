"""Reducers that decide who belongs to the cluster and how far it is trusted. No command raises a member's trust."""

from managers.state.cluster_state import ClusterState
from managers.state.commands import (
    AddViewToken,
    Invite,
    RequestFinalTests,
    RevokeAdminToken,
    SetAdminToken,
    SetRentalEnd,
    SetRentalPauses,
    SetWithdrawal,
)
from managers.state.records import members
from managers.state.records.members import Member, NodeTrustOrigin
from managers.state.records.tokens import AdminTokenRecord, GuestInvitation, ViewToken
from managers.state.records.withdrawals import add_withdrawal
from managers.state.refusals import CommandRefused, RefusalCode


def add_invitation(state: ClusterState, payload: Invite, now: float) -> ClusterState:
    """Add an invitation. Raises CommandRefused if its name is in use or the cluster is full."""
    _require_free_name(state, payload.node)
    invitation = GuestInvitation(**payload.model_dump(exclude={"kind", "begins_rental"}), created_at=now)
    if payload.origin is NodeTrustOrigin.RENTED:
        state = state.model_copy(update={"last_rental_at": now})
        if payload.begins_rental or not state.rental_began_at:
            state = state.model_copy(update={"rental_began_at": now})
    return state.model_copy(update={"invitations": {**state.invitations, payload.node: invitation}})


def add_view_token(state: ClusterState, payload: AddViewToken, now: float) -> ClusterState:
    """Add a view token. Raises CommandRefused if its name is in use or the cluster is full."""
    _require_free_name(state, payload.name)
    token = ViewToken(**payload.model_dump(exclude={"kind"}), created_at=now)
    return state.model_copy(update={"view_tokens": {**state.view_tokens, payload.name: token}})


def join(state: ClusterState, member: Member) -> ClusterState:
    """Add a member or begin its new session; the origin in its record or invitation overrides the one it claims."""
    node = member.node
    if node in state.invitations:
        member = state.invitations[node].to_admitted_member(member)
    elif node in state.members:
        member = member.model_copy(update={"origin": state.members[node].origin})
    else:
        _require_free_name(state, node)
    tables = {
        "members": members.join(state.members, member),
        "invitations": _without_key(state.invitations, node),
        "former_members": _without_key(state.former_members, node),
        "removed_nodes": tuple(name for name in state.removed_nodes if name != node),
    }
    return state.model_copy(update=tables)


def drain(state: ClusterState, node: str, *, draining: bool) -> ClusterState:
    """Stop or resume assigning new jobs to a node, even before it has used its invitation."""
    if node in state.invitations:
        invitation = state.invitations[node].model_copy(update={"draining": draining})
        return state.model_copy(update={"invitations": {**state.invitations, node: invitation}})
    return state.model_copy(update={"members": members.drain(state.members, node, draining=draining)})


def leave(state: ClusterState, name: str) -> ClusterState:
    """Remove a member, an invitation or a view token. A member's origin is remembered if its games are counted."""
    if name in state.invitations:
        return state.model_copy(update={"invitations": _without_key(state.invitations, name)})
    if name in state.view_tokens:
        return state.model_copy(update={"view_tokens": _without_key(state.view_tokens, name)})
    remaining = members.leave(state.members, name)
    former = state.former_members
    if any(name in learner.data for learner in state.learners.values()):
        former = {**former, name: state.members[name].origin}
    return state.model_copy(update={"members": remaining, "former_members": former})


def set_withdrawal(state: ClusterState, payload: SetWithdrawal, _now: float) -> ClusterState:
    """Withdraw or reinstate a guest, which may have left."""
    return state.model_copy(update={"withdrawals": add_withdrawal(state.withdrawals, payload.node, payload.withdrawal)})


def set_rental_pauses(state: ClusterState, payload: SetRentalPauses, _now: float) -> ClusterState:
    """Replace the games that rented machines do not play."""
    return state.model_copy(update={"rental_paused_games": payload.games})


def set_rental_end(state: ClusterState, payload: SetRentalEnd, _now: float) -> ClusterState:
    """Replace the expected end of the rental."""
    return state.model_copy(update={"rental_ends_at": payload.at})


def request_final_tests(state: ClusterState, _payload: RequestFinalTests, now: float) -> ClusterState:
    """Make a test due for the nets that have been trained so far."""
    return state.model_copy(update={"final_tests_at": now})


def set_admin_token(state: ClusterState, payload: SetAdminToken, _now: float) -> ClusterState:
    """Set or replace the admin token."""
    members.require_member(state.members, payload.node, payload.session)
    return state.model_copy(update={"admin_token": AdminTokenRecord(**payload.model_dump(exclude={"kind"}))})


def revoke_admin_token(state: ClusterState, payload: RevokeAdminToken, _now: float) -> ClusterState:
    """Remove the admin token, unless it has been replaced."""
    is_current = state.admin_token == AdminTokenRecord(**payload.model_dump(exclude={"kind"}))
    return state.model_copy(update={"admin_token": None}) if is_current else state


def _require_free_name(state: ClusterState, name: str) -> None:
    if name in state.members or name in state.invitations or name in state.view_tokens:
        raise CommandRefused(RefusalCode.NAME_IN_USE, name=name)
    if state.member_and_token_count >= members.MEMBERS_MAX:
        raise CommandRefused(RefusalCode.TOO_MANY_MEMBERS, limit=members.MEMBERS_MAX)


def _without_key[T](table: dict[str, T], name: str) -> dict[str, T]:
    return {key: value for key, value in table.items() if key != name} if name in table else table
