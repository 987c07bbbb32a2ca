"""The records of state schemas 1 to 4, as far as they differ from today's."""

from typing import Annotated, Literal

from pydantic import Field

from managers.state.cluster_state import ClusterState
from managers.state.commands import CommandEnvelope, CommandPayload
from managers.state.records.base import Name, StateRecord, optional_field
from managers.state.records.members import MEMBERS_MAX, Member, RoleLease
from managers.state.records.tokens import GuestName


class EarlierState(ClusterState):
    """A state that has not been migrated yet. Every log of releases up to 0.6.0 begins with an empty one."""

    form: Annotated[str, Field(pattern=r"^ringrift\.state/[1-4]$")] = "ringrift.state/1"
    # Guests from schema 1 that count as rented, but may have been invited.
    unconfirmed_rentals: tuple[Name, ...] = optional_field(())
    # Tokens in their schema 1 encoding, each with its position in the table of members or roles. Never written.
    schema1_members: dict[str, tuple[int, Member]] = optional_field({})
    schema1_roles: dict[str, tuple[int, RoleLease]] = optional_field({})

    @property
    def search_version(self) -> int:
        """Releases of schema 1 have only the first version of the search."""
        return 1 if self.schema_version == 1 else 2


class FinalizeUpgrade(StateRecord):
    """The command with which releases 0.4.0 to 0.6.0 raised the schema."""

    kind: Literal["finalize"] = "finalize"
    schema_version: Annotated[int, Field(ge=2, le=4)]


class ConfirmRentals(StateRecord):
    """Name the unconfirmed rentals that are in the renter's ledger; the others become invited guests."""

    kind: Literal["confirm_rentals"] = "confirm_rentals"
    nodes: Annotated[tuple[GuestName, ...], Field(max_length=MEMBERS_MAX)]


class EarlierCommand(CommandEnvelope):
    """A command that names its schema in `version`. Those releases refuse today's `form`, so it is in no old log."""

    version: int = 1
    body: CommandPayload | FinalizeUpgrade | ConfirmRentals  # type: ignore[assignment]
