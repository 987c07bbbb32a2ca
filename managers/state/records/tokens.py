"""Tokens that every node can verify: invitations of guests, view tokens, and the cluster's admin token."""

import re
from typing import Annotated, Literal

from pydantic import Field

from managers.state.records.base import Count, Name, PublicKey, StateRecord, Time
from managers.state.records.members import Member, NodeTrustOrigin
from managers.state.refusals import CommandRefused, RefusalCode

GUEST_NAME = re.compile(r"guest\.[0-9a-f]{8}")  # the syntax that manifests and ledgers require; it grants nothing

GuestName = Annotated[str, Field(pattern=f"^{GUEST_NAME.pattern}$")]
GuestOrigin = Literal[NodeTrustOrigin.RENTED, NodeTrustOrigin.INVITED]
Expiry = Annotated[int, Field(ge=1, lt=100_000_000_000)]  # unix seconds
TokenDigest = Annotated[str, Field(max_length=200)]


class GuestInvitation(StateRecord):
    """An invitation that has not been used: its key may sign calls, and its first `join` makes it a member."""

    node: GuestName
    origin: GuestOrigin
    public_key: PublicKey
    created_at: Time
    expires_at: Expiry
    draining: bool = False

    def to_admitted_member(self, member: Member) -> Member:
        """The record with which the guest joins; CommandRefused if it has another key."""
        if self.public_key not in {"", member.public_key}:
            raise CommandRefused(RefusalCode.WRONG_KEY, node=self.node, key=self.public_key)
        return member.model_copy(update={"origin": self.origin, "draining": self.draining})


class ViewToken(StateRecord):
    """A read-only token for the dashboard."""

    name: GuestName
    digest: TokenDigest
    created_at: Time
    expires_at: Expiry


class AdminTokenRecord(StateRecord):
    """The salted digest of the cluster's admin token, and the node that may replace it."""

    digest: TokenDigest
    node: Name
    session: Count
