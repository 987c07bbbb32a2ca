"""Origins and tokens, which schema 1 encodes in the tables of members and roles.

    a guest           the name `guest.` and 8 hex digits; if they begin with 00, a person has invited it
    an invitation     a guest whose session number is its expiry in unix seconds
    a view token      such a guest that is not `spot`, with the token's digest as its public key
    the admin token   the newest role named `ADMIN_TOKEN.` and the token's digest

Earlier releases apply every command to these entries as to any member or role. To give the same results,
`apply_command` puts them back at their places, applies the command in its old encoding, and takes them out again.
"""

import re
from collections.abc import Iterable
from functools import lru_cache

from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import (
    AddViewToken,
    CommandEnvelope,
    CommandPayload,
    Invite,
    Join,
    RemoveMember,
    RevokeAdminToken,
    SetAdminToken,
    SetVoters,
    TakeRole,
    YieldRole,
)
from managers.state.migrations.earlier_formats import EarlierState
from managers.state.records.members import Member, NodeTrustOrigin, RoleLease
from managers.state.records.tokens import (
    AdminTokenRecord,
    GuestInvitation,
    GuestOrigin,
    ViewToken,
)
from managers.state.reducers.apply_command import Reducer, apply

GUEST_NAME = re.compile(r"guest\.[0-9a-f]{8}")
INVITED_PREFIX = "guest.00"
SESSION_MIN = 100_000_000_000  # real sessions are start times in milliseconds; a lower number is a token's expiry
ADMIN_ROLE_PREFIX = "ADMIN_TOKEN."
ADMIN_LEASE_S = 1.0
RENTER_ROLE = "RENTER"
RENTER_ABSENCE_MAX_S = 86_400.0  # rented machines may outlast the lease of their renter by this long


@lru_cache(maxsize=1 << 15)  # each join classifies all present and former members
def is_guest_name(node: str) -> bool:
    """Whether a name makes its node a guest."""
    return GUEST_NAME.fullmatch(node) is not None


# ---- commands ----


def upgrade_command(payload: CommandPayload) -> CommandPayload:
    """Convert a command to its typed form, provided that converting back gives exactly the same command."""
    typed: CommandPayload = payload
    if isinstance(payload, Join) and _is_token_entry(payload):
        if payload.spot:
            origin = _decode_guest_origin(payload.node, is_renting=True)
            typed = Invite(node=payload.node, origin=origin, public_key=payload.public_key, expires_at=payload.session)
        else:
            typed = AddViewToken(name=payload.node, digest=payload.public_key, expires_at=payload.session)
    elif isinstance(payload, TakeRole | YieldRole) and payload.role.startswith(ADMIN_ROLE_PREFIX):
        command_type = SetAdminToken if isinstance(payload, TakeRole) else RevokeAdminToken
        digest = payload.role.removeprefix(ADMIN_ROLE_PREFIX)
        typed = command_type(digest=digest, node=payload.node, session=payload.session)
    if typed is not payload and downgrade_command(typed) == payload:
        return typed
    if isinstance(payload, Join) and is_guest_name(payload.node):
        return payload.model_copy(update={"origin": NodeTrustOrigin.INVITED})
    return payload


def downgrade_command(payload: CommandPayload) -> CommandPayload:
    """Convert a command to its encoding in schema 1."""
    match payload:
        case Join() if is_guest_name(payload.node):
            return payload.model_copy(update={"origin": NodeTrustOrigin.OWN})
        case Invite() if payload.origin is _decode_guest_origin(payload.node, is_renting=True):
            return Join(
                node=payload.node, session=payload.expires_at, cores=0, public_key=payload.public_key, spot=True
            )
        case AddViewToken():
            return Join(node=payload.name, session=payload.expires_at, cores=0, public_key=payload.digest)
        case SetAdminToken():
            role = ADMIN_ROLE_PREFIX + payload.digest
            return TakeRole(role=role, node=payload.node, session=payload.session, lease_s=ADMIN_LEASE_S)
        case RevokeAdminToken():
            return YieldRole(role=ADMIN_ROLE_PREFIX + payload.digest, node=payload.node, session=payload.session)
        case _:
            return payload


def apply_command(
    state: EarlierState, command: CommandEnvelope, reducer: Reducer
) -> tuple[ClusterState, CommandResult]:
    """Apply a command to a state of schema 1."""
    payload = downgrade_command(command.body)
    names_token = getattr(payload, "node", None) in state.schema1_members
    if names_token or isinstance(payload, Join | RemoveMember | TakeRole | YieldRole | SetVoters):
        merged, result = apply(_fold_tokens_into_tables(state), command.model_copy(update={"body": payload}), reducer)
        after = upgrade_state(merged)
        if after.members == state.members:  # readers cache by the identity of this table
            after = after.model_copy(update={"members": state.members})
        return after, result

    # Origins depend on whether the cluster has rented recently, so decode them again if that changes.
    after, result = apply(state, command, reducer)
    if _has_recent_renter(after) != _has_recent_renter(state):
        after = upgrade_state(_fold_tokens_into_tables(after))
    return after, result


# ---- states ----


def upgrade_state(state: ClusterState) -> ClusterState:
    """Move the encoded facts to typed fields."""
    # Split the table of members into real members, invitations and view tokens.
    is_renting = _has_recent_renter(state)
    members = dict[str, Member]()
    invitations = dict[str, GuestInvitation]()
    view_tokens = dict[str, ViewToken]()
    token_entries = dict[str, tuple[int, Member]]()
    for position, (name, member) in enumerate(state.members.items()):
        if not _is_token_entry(member):
            members[name] = _with_origin(member, _decode_origin(name, is_renting=is_renting))
            continue
        token_entries[name] = position, _with_origin(member, NodeTrustOrigin.OWN)
        if member.spot:
            invitations[name] = GuestInvitation(
                node=name, origin=_decode_guest_origin(name, is_renting=is_renting), public_key=member.public_key,
                created_at=member.joined_at, expires_at=member.session, draining=member.draining,
            )  # fmt: skip
        else:
            view_tokens[name] = ViewToken(
                name=name, digest=member.public_key, created_at=member.joined_at, expires_at=member.session
            )

    roles = enumerate(state.roles.items())
    admin_entries = {name: (position, role) for position, (name, role) in roles if name.startswith(ADMIN_ROLE_PREFIX)}
    former_nodes = set[str]().union(*(learner.data for learner in state.learners.values())) - members.keys()
    rented_nodes = (name for name, node in (members | invitations).items() if node.origin is NodeTrustOrigin.RENTED)
    return state.model_copy(
        update={
            "members": members,
            "invitations": invitations,
            "view_tokens": view_tokens,
            "former_members": {name: _decode_origin(name, is_renting=is_renting) for name in sorted(former_nodes)},
            "unconfirmed_rentals": tuple(rented_nodes),
            "roles": {name: role for name, role in state.roles.items() if name not in admin_entries},
            "admin_token": _decode_admin_token(role for _, role in admin_entries.values()),
            "schema1_members": token_entries if state.schema_version == 1 else {},
            "schema1_roles": admin_entries if state.schema_version == 1 else {},
        }
    )


def downgrade_state(state: ClusterState) -> ClusterState:
    """Move the typed facts back into the tables of members and roles."""
    merged = _fold_tokens_into_tables(state)
    members = {name: _with_origin(member, NodeTrustOrigin.OWN) for name, member in merged.members.items()}
    return merged.model_copy(update={"members": members})


def demote_unlisted_rentals(state: ClusterState, listed: Iterable[str]) -> ClusterState:
    """Turn the unconfirmed rentals that the renter does not list into invited guests."""
    assert isinstance(state, EarlierState)
    unlisted = set(state.unconfirmed_rentals) - set(listed)

    def demote[Node: (Member, GuestInvitation)](table: dict[str, Node]) -> dict[str, Node]:
        nodes = (node for node in unlisted if node in table and table[node].origin is NodeTrustOrigin.RENTED)
        return table | {node: table[node].model_copy(update={"origin": NodeTrustOrigin.INVITED}) for node in nodes}

    tables = {"members": demote(state.members), "invitations": demote(state.invitations), "unconfirmed_rentals": ()}
    return state.model_copy(update=tables)


def _fold_tokens_into_tables(state: ClusterState) -> ClusterState:
    """Put the tokens back into the tables of members and roles.

    The typed fields decide which tokens exist, because a restore or a recovery removes tokens there.
    """
    assert isinstance(state, EarlierState)
    tokens = {name: state.schema1_members[name] for name in (*state.invitations, *state.view_tokens)}
    return state.model_copy(
        update={
            "members": _insert_at_positions(state.members, tokens),
            "invitations": {},
            "view_tokens": {},
            "former_members": {},
            "unconfirmed_rentals": (),
            "roles": _insert_at_positions(state.roles, {} if state.admin_token is None else state.schema1_roles),
            "admin_token": None,
            "schema1_members": {},
            "schema1_roles": {},
        }
    )


def _insert_at_positions[T](table: dict[str, T], entries: dict[str, tuple[int, T]]) -> dict[str, T]:
    items = list(table.items())
    for name, (position, record) in sorted(entries.items(), key=lambda item: item[1][0]):
        items.insert(position, (name, record))
    return dict(items)


def _is_token_entry(record: Member | Join) -> bool:
    """Whether a member record stands for a token. One with cores never does, since it may have been given jobs."""
    return record.session < SESSION_MIN and not record.cores and is_guest_name(record.node)


def _has_recent_renter(state: ClusterState) -> bool:
    role = state.roles.get(RENTER_ROLE)
    return role is not None and state.now < role.until + RENTER_ABSENCE_MAX_S


def _decode_origin(node: str, *, is_renting: bool) -> NodeTrustOrigin:
    return _decode_guest_origin(node, is_renting=is_renting) if is_guest_name(node) else NodeTrustOrigin.OWN


def _decode_guest_origin(node: str, *, is_renting: bool) -> GuestOrigin:
    """Read a guest's origin from its name.

    Release 0.2.0 named invited guests like rented ones, so in a cluster that does not rent, all count as invited.
    """
    return NodeTrustOrigin.RENTED if is_renting and not node.startswith(INVITED_PREFIX) else NodeTrustOrigin.INVITED


def _decode_admin_token(roles: Iterable[RoleLease]) -> AdminTokenRecord | None:
    role = max(roles, key=lambda role: role.seq, default=None)
    if role is None:
        return None
    return AdminTokenRecord(digest=role.name.removeprefix(ADMIN_ROLE_PREFIX), node=role.node, session=role.session)


def _with_origin(member: Member, origin: NodeTrustOrigin) -> Member:
    return member if member.origin is origin else member.model_copy(update={"origin": origin})
