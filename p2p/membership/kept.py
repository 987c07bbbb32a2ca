"""What a node stores about its membership for its next start: adopted cluster id, contacts, session, addresses."""

from collections.abc import Iterable, Mapping
from typing import Protocol

from pydantic import TypeAdapter, ValidationError

from managers.runtime.node_store import Json
from managers.state.record import Address, Count
from p2p.membership.bootstrap import CONTACTS_MAX, Adoption, Contact
from ringrift_core.errors import StorageError

ADOPTED = "adopted"  # facts of the StateManager
CONTACTS = "contacts"
SESSION = "session"
REACHED = "reached"
REACHED_MAX = 3  # addresses that a node stores for its member record

_CONTACTS = TypeAdapter(tuple[Contact, ...])
_SESSION = TypeAdapter(Count)
_REACHED = TypeAdapter(tuple[Address, ...])


class Facts(Protocol):
    """The facts of a node (managers/runtime/state_manager.py)."""

    async def load_state(self) -> dict[str, Json]:
        """All stored facts, by name."""

    async def save_state(self, facts: Mapping[str, Json]) -> None:
        """Store facts by name; None deletes one."""


async def load_adoption(facts: Facts) -> Adoption | None:
    """The cluster id that this node has adopted, if any; StorageError if the stored fact is invalid."""
    return adoption_of(await facts.load_state())


def adoption_of(facts: Mapping[str, Json]) -> Adoption | None:
    """The adopted cluster id among a node's facts, if any; StorageError if that fact is invalid."""
    found = facts.get(ADOPTED)
    try:
        return None if found is None else Adoption.model_validate(found)
    except ValidationError:
        raise StorageError(
            f"the stored value {ADOPTED} is not a valid cluster id: restore the node's file from a backup"
        ) from None


async def save_adoption(facts: Facts, adoption: Adoption) -> None:
    """Store the adopted cluster id; it is on the disk when this returns."""
    await facts.save_state({ADOPTED: adoption.model_dump(mode="json")})


async def load_contacts(facts: Facts) -> tuple[Contact, ...]:
    """The stored contacts: members to ask after a restart, the best first; empty if none is valid."""
    try:
        return _CONTACTS.validate_python((await facts.load_state()).get(CONTACTS) or ())
    except ValidationError:
        return ()


async def load_last_session(facts: Facts) -> int:
    """The latest session in which this node was admitted; 0 before the first."""
    try:
        return _SESSION.validate_python((await facts.load_state()).get(SESSION) or 0)
    except ValidationError:
        return 0


async def save_contacts(facts: Facts, contacts: Iterable[Contact], session: int | None = None) -> None:
    """Store the contacts for the next start, the best first; with `session`, also the session of an admission."""
    values: dict[str, Json] = {CONTACTS: [it.model_dump(mode="json") for it in tuple(contacts)[:CONTACTS_MAX]]}
    await facts.save_state(values if session is None else {**values, SESSION: session})


async def load_own_addresses(facts: Facts) -> tuple[str, ...] | None:
    """The stored addresses at which others have reached this node; None if none is valid."""
    try:
        return _REACHED.validate_python((await facts.load_state()).get(REACHED))
    except ValidationError:
        return None


async def add_reached(facts: Facts, addresses: tuple[str, ...]) -> None:
    """Store this node's addresses and a few earlier ones: some members may reach it only at those."""
    earlier = await load_own_addresses(facts) or ()
    await save_own_addresses(facts, tuple(dict.fromkeys((*addresses, *earlier)))[:REACHED_MAX])


async def save_own_addresses(facts: Facts, addresses: tuple[str, ...] | None) -> None:
    """Store the addresses at which others have reached this node, for its member record."""
    await facts.save_state({REACHED: None if addresses is None else [*addresses]})
