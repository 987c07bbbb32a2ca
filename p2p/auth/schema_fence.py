"""Refuses requests of nodes whose release does not support the cluster's state schema (docs/design/upgrades.md)."""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from p2p.auth.refusal import Refusal

SCHEMA_HEADER = "X-RingRift-Schema"  # the newest schema that the sender supports; releases before 0.4.0 send none
SCHEMA_TOO_OLD = "schema_too_old"


@dataclass(frozen=True, slots=True)
class OutdatedNodeFence:
    """What the auth middleware needs to refuse outdated nodes."""

    cluster_schema: Callable[[], int] = lambda: 1
    record: Callable[[str, int], None] = lambda _node, _schema: None  # gets the sender of each signed request


def parse_schema_header(headers: Mapping[str, str]) -> int:
    """Return the newest schema that the sender of a request supports, or 1 if it sent no valid header."""
    text = headers.get(SCHEMA_HEADER, "")
    return int(text) if re.fullmatch("[1-9][0-9]{0,5}", text) else 1


def check_schema_support(node: str, supported: int, needed: int) -> Refusal | None:
    """Return a refusal if a node is too old, or else None. Earlier releases show its message to their operators."""
    if supported >= needed:
        return None
    text = (
        f"{node} is too old for this cluster, which uses state schema {needed}: upgrade RingRift on {node} and restart "
        "it with the same data folder"
    )
    return Refusal(SCHEMA_TOO_OLD, 409, text)
