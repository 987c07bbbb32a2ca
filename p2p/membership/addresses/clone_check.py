"""Keeps a copied data folder from running alongside its original, for example after a machine was cloned.

Two processes with one key vote twice and cancel each other's jobs, and the folder's lock only protects against this on
a single machine. So a node calls the addresses of its last run, before it starts and for a minute after: only a clone
can respond there with its key. If they cannot reach each other, the leader notices it and refuses the later one
(managers/cluster/heartbeat_table.py).
"""

from collections.abc import Iterable, Mapping
from pathlib import Path

from managers.machine.node_store import Json
from p2p.membership.addresses.dial_back import OWN_NONCE_PREFIX, KeyProofRequester, find_proven_addresses
from ringrift_core.errors import RingriftError

ADDRESSES_FACT = "addresses"  # the addresses at which others reached the node in its last run
CLONE_CODE = "twin"  # code of the leader's refusal
CLONE_ADVICE = "to add another node, start it with an empty --data-dir; to move the node here, stop the original first"


def last_run_addresses(facts: Mapping[str, Json]) -> list[str]:
    """Return the addresses of a node's last run, from its stored facts."""
    stored = facts.get(ADDRESSES_FACT)
    return [str(address) for address in stored] if isinstance(stored, list) else []


async def require_no_running_clone(
    addresses: Iterable[str], public_key: str, prover: KeyProofRequester, data_dir: Path
) -> None:
    """Raise a RingriftError if another process with the key of this node responds at one of these addresses."""
    if clone_addresses := await find_proven_addresses(prover, public_key, addresses, OWN_NONCE_PREFIX):
        raise RingriftError(
            f"{data_dir} is a copy: its node is already running at {clone_addresses[0]}; {CLONE_ADVICE}"
        )
