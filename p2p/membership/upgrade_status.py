"""The records of `ringrift-p2p upgrade`: which members support the newest state schema, and what to do next. Pure."""

from collections.abc import Mapping, Sequence
from typing import Annotated, Literal

from pydantic import Field, StrictBool

from managers.state.records.base import StateRecord
from managers.state.schema import FINALIZE_COMMAND, FINALIZE_HINT, SCHEMA_NEWEST

NAMED_MAX = 20  # most members that a message names
Readiness = Literal["ready", "too_old", "offline"]


class SupportedSchema(StateRecord):
    """The newest state schema that a node supports."""

    supported_schema: Annotated[int, Field(ge=1, le=999_999)]


class MemberSchemaSupport(StateRecord):
    """Whether a member supports the newest state schema."""

    node: str
    status: Readiness
    supported_schema: int | None  # None if the member is offline


class UpgradeStatus(StateRecord):
    """The state schema of the cluster, and whether its members support the newest one."""

    schema_version: int
    newest_schema: int  # the newest schema that the responding node supports
    finalized: bool
    can_finalize: bool
    members: tuple[MemberSchemaSupport, ...]
    text: str  # a summary for people


class FinalizeRequest(StateRecord):
    """A request to switch to the newest state schema."""

    ignore_offline: StrictBool = False  # offline members can then return only with a release that supports it


class FinalizeResponse(StateRecord):
    """The result of finalizing an upgrade."""

    changed: bool  # False if it was finalized already
    schema_version: int
    ignored: tuple[str, ...] = ()  # offline members
    text: str  # a summary for people


def build_upgrade_status(schema_version: int, supported: Mapping[str, int | None]) -> UpgradeStatus:
    """Return the status of a cluster. `supported` has each member's newest schema, or None if it is offline."""
    members = tuple(
        MemberSchemaSupport(node=node, status=_classify_readiness(schema), supported_schema=schema)
        for node, schema in sorted(supported.items())
    )
    finalized = schema_version >= SCHEMA_NEWEST
    blockers = describe_blockers(members)
    if finalized:
        text = f"The cluster uses state schema {schema_version}, the newest that this release supports."
    elif blockers:
        text = f"The cluster uses state schema {schema_version} and cannot be finalized yet. {blockers}"
    else:
        text = f"The cluster uses state schema {schema_version}. {FINALIZE_HINT}"
    return UpgradeStatus(
        schema_version=schema_version,
        newest_schema=SCHEMA_NEWEST,
        finalized=finalized,
        can_finalize=not (finalized or blockers),
        members=members,
        text=text,
    )


def build_finalize_response(*, changed: bool, ignored: Sequence[str] = ()) -> FinalizeResponse:
    """Return the response once the cluster uses the newest schema."""
    text = f"The cluster already uses state schema {SCHEMA_NEWEST}; nothing was changed."
    if changed:
        text = f"The upgrade is finalized: the cluster now uses state schema {SCHEMA_NEWEST}."
    if ignored:
        text += f" Offline members can return only with this release or a later one: {_join_names(ignored)}."
    return FinalizeResponse(changed=changed, schema_version=SCHEMA_NEWEST, ignored=tuple(ignored), text=text)


def members_with_status(members: Sequence[MemberSchemaSupport], status: Readiness) -> list[str]:
    """Return the names of the members with a status."""
    return [member.node for member in members if member.status == status]


def describe_blockers(members: Sequence[MemberSchemaSupport], *, ignore_offline: bool = False) -> str:
    """Describe which members prevent finalizing, and what to do about them. Returns "" if none does."""
    sentences = []
    if too_old := members_with_status(members, "too_old"):
        sentences.append(f"Too old: {_join_names(too_old)}. Upgrade RingRift there first.")
    offline = members_with_status(members, "offline")
    if offline and not ignore_offline:
        sentences.append(
            f"Offline, version unknown: {_join_names(offline)}. Start or remove offline members, or run "
            f"`{FINALIZE_COMMAND} --ignore-offline`."
        )
    return " ".join(sentences)


def _classify_readiness(schema: int | None) -> Readiness:
    if schema is None:
        return "offline"
    return "ready" if schema >= SCHEMA_NEWEST else "too_old"


def _join_names(nodes: Sequence[str]) -> str:
    more = f" and {len(nodes) - NAMED_MAX} more" if len(nodes) > NAMED_MAX else ""
    return ", ".join(nodes[:NAMED_MAX]) + more
