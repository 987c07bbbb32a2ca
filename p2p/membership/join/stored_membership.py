"""What a node stores about its membership for its next start: cluster id, contacts, session, addresses.

A node adopts at most one cluster id. It is stored in the replicated state and outside it, and both must agree. A node
that finds none in either place founds a single-node cluster. The id is on the disk before the node serves requests.
"""

import logging
from collections.abc import Iterable, Mapping
from typing import Protocol

from pydantic import TypeAdapter, ValidationError

from managers.machine.node_folder import NodeFolder
from managers.machine.node_store import Json
from managers.machine.state_manager import StateManager
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import InitClusterId
from managers.state.ports import Consensus
from managers.state.proposer import Proposer
from managers.state.records.base import Address, Count
from p2p.membership.join.bootstrap import CONTACTS_MAX, AdoptedClusterId, NodeContact
from ringrift_core.errors import RingriftError, StorageError

# The names of the facts that the StateManager stores.
CLUSTER_ID_FACT = "cluster_id"
ADOPTED_FACT = "adopted"
CONTACTS_FACT = "contacts"
SESSION_FACT = "session"
REACHED_FACT = "reached"
REACHED_MAX = 3  # addresses that a node stores for its member record
_CONTACTS = TypeAdapter(tuple[NodeContact, ...])
_SESSION = TypeAdapter(Count)
_REACHED = TypeAdapter(tuple[Address, ...])

logger = logging.getLogger(__name__)


class NodeFactStore(Protocol):
    """The facts of a node (managers/machine/state_manager.py)."""

    async def load_state(self) -> dict[str, Json]:
        """Return all stored facts, by name."""

    async def save_state(self, facts: Mapping[str, Json]) -> None:
        """Store facts by name. None deletes one."""


async def load_or_create_cluster_id(
    consensus: Consensus[ClusterState, CommandResult],
    store: StateManager,
    founder: Proposer,
    folder: NodeFolder,
    new_id: str,
) -> str:
    """Return the cluster id of the node in a folder. If it has none, found the cluster `new_id`.

    Raises StorageError, before anything is written, if the log and the stored id belong to different clusters.
    """
    stored_id = (await store.load_state()).get(CLUSTER_ID_FACT)
    cluster_id = consensus.state.cluster_id
    if stored_id is not None and stored_id != cluster_id:
        log = f"belongs to the cluster {cluster_id}" if cluster_id else "belongs to no cluster"
        raise StorageError(
            f"{folder.log.name}/ {log}, but {folder.node_state.name} belongs to the cluster "
            f"{str(stored_id)[:64]}; restore whichever is incorrect from a backup, or move {folder.node_state} away "
            "to continue with the log",
            path=folder.root,
        )

    if not cluster_id:
        result = await founder.propose(InitClusterId(cluster_id=new_id))
        if not result.accepted:
            raise RingriftError(f"cannot create the cluster: {result.reason}")
        cluster_id = consensus.state.cluster_id
        logger.info("founded the cluster %s", cluster_id)
    if stored_id is None:
        await store.save_state({CLUSTER_ID_FACT: cluster_id})
    return cluster_id


async def load_adopted_id(facts: NodeFactStore) -> AdoptedClusterId | None:
    """Return the cluster id that this node has adopted, if any.

    Raises StorageError if the stored fact is invalid.
    """
    return parse_adopted_id(await facts.load_state())


def parse_adopted_id(facts: Mapping[str, Json]) -> AdoptedClusterId | None:
    """Return the adopted cluster id among a node's facts, if any.

    Raises StorageError if that fact is invalid.
    """
    fact = facts.get(ADOPTED_FACT)
    try:
        return None if fact is None else AdoptedClusterId.model_validate(fact)
    except ValidationError:
        raise StorageError(
            f"the stored value {ADOPTED_FACT} is not a valid cluster id: restore the node's file from a backup"
        ) from None


async def save_adopted_id(facts: NodeFactStore, adoption: AdoptedClusterId) -> None:
    """Store the adopted cluster id. It is on the disk when this returns."""
    await facts.save_state({ADOPTED_FACT: adoption.model_dump(mode="json")})


async def load_contacts(facts: NodeFactStore) -> tuple[NodeContact, ...]:
    """Return the members to contact after a restart, the best first. A missing or invalid fact yields none."""
    try:
        return _CONTACTS.validate_python((await facts.load_state()).get(CONTACTS_FACT) or ())
    except ValidationError:
        return ()


async def load_last_session_number(facts: NodeFactStore) -> int:
    """Return the latest session that this node has used, or 0 before the first."""
    try:
        return _SESSION.validate_python((await facts.load_state()).get(SESSION_FACT) or 0)
    except ValidationError:
        return 0


async def save_contacts(facts: NodeFactStore, contacts: Iterable[NodeContact], session: int | None = None) -> None:
    """Store the contacts for the next start, the best first, and the `session` of an admission if it is given."""
    values: dict[str, Json] = {
        CONTACTS_FACT: [contact.model_dump(mode="json") for contact in tuple(contacts)[:CONTACTS_MAX]]
    }
    if session is not None:
        values[SESSION_FACT] = session
    await facts.save_state(values)


async def load_own_addresses(facts: NodeFactStore) -> tuple[str, ...] | None:
    """Return the stored addresses at which others have reached this node, or None if none is valid."""
    try:
        return _REACHED.validate_python((await facts.load_state()).get(REACHED_FACT))
    except ValidationError:
        return None


async def add_own_addresses(facts: NodeFactStore, addresses: tuple[str, ...]) -> None:
    """Store this node's addresses and a few earlier ones: some members may reach it only at those."""
    earlier = await load_own_addresses(facts) or ()
    await save_own_addresses(facts, tuple(dict.fromkeys((*addresses, *earlier)))[:REACHED_MAX])


async def save_own_addresses(facts: NodeFactStore, addresses: tuple[str, ...] | None) -> None:
    """Store the addresses at which others have reached this node, for its member record."""
    await facts.save_state({REACHED_FACT: None if addresses is None else [*addresses]})
