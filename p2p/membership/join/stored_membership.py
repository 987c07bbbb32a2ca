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
from managers.state.commands import FinalizeUpgrade, InitClusterId
from managers.state.ports import Consensus
from managers.state.proposer import Proposer
from managers.state.records.base import Address, Count
from managers.state.schema import SCHEMA_NEWEST
from p2p.membership.join.bootstrap import CONTACTS_MAX, AdoptedClusterId, NodeContact
from ringrift_core.errors import RingriftError, StorageError

CLUSTER_ID_FACT = "cluster_id"  # facts of the StateManager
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
        """All stored facts, by name."""

    async def save_state(self, facts: Mapping[str, Json]) -> None:
        """Store facts by name; None deletes one."""


async def load_or_create_cluster_id(
    consensus: Consensus[ClusterState, CommandResult],
    store: StateManager,
    founder: Proposer,
    folder: NodeFolder,
    new_id: str,
    schema: int = SCHEMA_NEWEST,
) -> str:
    """Return the cluster id of the node in a folder; without one, found the cluster `new_id` (random) at `schema`.

    StorageError, before anything is written, when the log and the stored id belong to two clusters.
    """
    known = (await store.load_state()).get(CLUSTER_ID_FACT)
    found = consensus.state.cluster_id
    if known is not None and known != found:
        log = f"belongs to the cluster {found}" if found else "belongs to no cluster"
        raise StorageError(
            f"{folder.root}: {folder.log.name}/ {log}, but {folder.node_state.name} belongs to the cluster "
            f"{str(known)[:64]}; restore whichever is incorrect from a backup, or move {folder.node_state} away "
            "to continue with the log"
        )
    if consensus.state.seq == 0 and schema > 1:  # a new cluster has no earlier release to go back to
        await founder.propose(FinalizeUpgrade(schema_version=schema))
    if not found:
        result = await founder.propose(InitClusterId(cluster_id=new_id))
        if not result.accepted:
            raise RingriftError(f"cannot create the cluster: {result.reason}")
        found = consensus.state.cluster_id
        logger.info("founded the cluster %s", found)
    if known is None:
        await store.save_state({CLUSTER_ID_FACT: found})
    return found


async def load_adopted_id(facts: NodeFactStore) -> AdoptedClusterId | None:
    """The cluster id that this node has adopted, if any; StorageError if the stored fact is invalid."""
    return parse_adopted_id(await facts.load_state())


def parse_adopted_id(facts: Mapping[str, Json]) -> AdoptedClusterId | None:
    """The adopted cluster id among a node's facts, if any; StorageError if that fact is invalid."""
    found = facts.get(ADOPTED_FACT)
    try:
        return None if found is None else AdoptedClusterId.model_validate(found)
    except ValidationError:
        raise StorageError(
            f"the stored value {ADOPTED_FACT} is not a valid cluster id: restore the node's file from a backup"
        ) from None


async def save_adopted_id(facts: NodeFactStore, adoption: AdoptedClusterId) -> None:
    """Store the adopted cluster id; it is on the disk when this returns."""
    await facts.save_state({ADOPTED_FACT: adoption.model_dump(mode="json")})


async def load_contacts(facts: NodeFactStore) -> tuple[NodeContact, ...]:
    """The stored contacts: members to ask after a restart, the best first; empty if none is valid."""
    try:
        return _CONTACTS.validate_python((await facts.load_state()).get(CONTACTS_FACT) or ())
    except ValidationError:
        return ()


async def load_last_session_number(facts: NodeFactStore) -> int:
    """The latest session in which this node was admitted; 0 before the first."""
    try:
        return _SESSION.validate_python((await facts.load_state()).get(SESSION_FACT) or 0)
    except ValidationError:
        return 0


async def save_contacts(facts: NodeFactStore, contacts: Iterable[NodeContact], session: int | None = None) -> None:
    """Store the contacts for the next start, the best first; with `session`, also the session of an admission."""
    values: dict[str, Json] = {CONTACTS_FACT: [it.model_dump(mode="json") for it in tuple(contacts)[:CONTACTS_MAX]]}
    await facts.save_state(values if session is None else {**values, SESSION_FACT: session})


async def load_own_addresses(facts: NodeFactStore) -> tuple[str, ...] | None:
    """The stored addresses at which others have reached this node; None if none is valid."""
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
