"""Proves which node has published an event, whichever node forwards it.

A node signs the events that its programs publish. The signature is the last part of the event's id on its way between
nodes: `NODE/SESSION/NUMBER/SIGNATURE`. Within a node, the id has no signature part.
"""

import json
from typing import Annotated

from pydantic import Field

from managers.events.base import Event
from managers.state.ports import StateSource
from managers.state.records.base import StateRecord
from p2p.auth.member_keys import MemberKeys
from p2p.auth.node_key import NodeKey, decode_base64url, encode_base64url, verify_signature

DOMAIN = b"ringrift-event/1\0"  # signed too, so that no signature made for another purpose is valid here
# Occurs in every event id except those of state transitions, which are derived locally and never broadcast.
OWN_ID = "/"
PARTS = 3  # the number of parts in an id without a signature


class BroadcastEvent(StateRecord):
    """An event that a program has published in some node."""

    type: str
    payload: dict[str, object]
    source: str
    at: float
    event_id: Annotated[str, Field(pattern=OWN_ID, max_length=200)]

    @property
    def unsigned_id(self) -> str:
        """The event's id, without a signature."""
        return "/".join(self.event_id.split("/")[:PARTS])

    @property
    def publisher(self) -> str:
        """The node that has published it, as its id says."""
        return self.event_id.partition("/")[0]

    @property
    def signature(self) -> str:
        """The publisher's signature."""
        return "/".join(self.event_id.split("/")[PARTS:])


class EventSigner:
    """Signs the events of one node, and checks those of others."""

    def __init__(self, node: str, key: NodeKey, source: StateSource) -> None:
        self.node = node
        self._key = key
        self._keys = MemberKeys(lambda: source.state, node)
        self._source = source

    def sign_event(self, event: Event) -> BroadcastEvent:
        """Sign an event that was published here, for sending to other nodes."""
        unsigned = BroadcastEvent(
            type=event.type.value, payload=event.payload, source=event.source, at=event.at, event_id=event.event_id
        )
        signature = encode_base64url(self._key.sign(self._build_signed_bytes(unsigned)))
        return unsigned.model_copy(update={"event_id": f"{event.event_id}/{signature}"})

    def has_valid_signature(self, shared: BroadcastEvent) -> bool:
        """Return whether the node in an event's id has signed it."""
        publisher = self._keys.known(shared.publisher)
        try:
            signature = decode_base64url(shared.signature)
        except ValueError:
            return False
        return publisher is not None and verify_signature(publisher.public, self._build_signed_bytes(shared), signature)

    def _build_signed_bytes(self, event: BroadcastEvent) -> bytes:
        cluster_id = self._source.state.cluster_id
        content = [cluster_id, event.unsigned_id, event.type, event.payload, event.source, event.at]
        return DOMAIN + json.dumps(content, sort_keys=True).encode()
