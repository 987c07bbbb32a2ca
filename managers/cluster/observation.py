"""GossipObservation: what this node knows of another member by gossip, without asking the leader."""

from collections.abc import Mapping
from dataclasses import dataclass
from hashlib import blake2b

CHAMPIONS_BYTES = 16


@dataclass(frozen=True, slots=True)
class GossipObservation:
    """The latest record of a member, and whether it is online."""

    session: int  # in which it has signed the record
    is_alive: bool  # False: it is suspected, dead, or has left
    has_left: bool = False  # in good order
    addresses: tuple[str, ...] = ()
    health: str = "ok"  # ok, degraded or failing, by its own judgement
    cause: str = ""  # why it is not ok, as a short code
    files: str = ""  # a digest that changes with its files and installed champions; "": it does not tell
    champions: bytes = b""  # `champions_digest` of those that it has installed

    @property
    def health_text(self) -> str:
        """Its health in words."""
        return f"{self.health}: {self.cause}" if self.cause else self.health


def champions_digest(champions: Mapping[str, str]) -> bytes:
    """One digest of all champions of a node; empty where there are none."""
    text = "\n".join(f"{game} {sha256}" for game, sha256 in sorted(champions.items()))
    return blake2b(text.encode(), digest_size=CHAMPIONS_BYTES).digest() if text else b""
