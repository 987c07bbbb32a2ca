"""CustomEvent: an event of a type that a user defines, with any small JSON object as its payload."""

import json
from collections.abc import Mapping
from typing import Any

from managers.events.event import ENTRIES_MAX, CustomEventType, Event
from ringrift_core.errors import InvalidArgumentError

PAYLOAD_BYTES_MAX = 4096  # every node keeps thousands of events, and shows the latest in its status
DEPTH_MAX = 8


class CustomEvent(Event):
    """An event that only users' programs publish and interpret."""

    type_name: str
    payload_json: str  # as text, so that one handler cannot change it for the next

    @property
    def type(self) -> CustomEventType:  # type: ignore[override]
        """Its type."""
        return CustomEventType(self.type_name)

    @property
    def payload(self) -> dict[str, Any]:
        """The payload as it was published."""
        return dict(json.loads(self.payload_json))


def encode_payload(name: str, payload: Mapping[str, object]) -> str:
    """The payload of a custom event as JSON; InvalidArgumentError unless every node and dashboard can show it."""
    try:
        _validate_payload(dict(payload), DEPTH_MAX)
        text = json.dumps(dict(payload), allow_nan=False, ensure_ascii=False)
        size_bytes = len(text.encode())
    except (TypeError, ValueError) as error:
        raise InvalidArgumentError(f"{name}: invalid payload: {error}") from None
    if size_bytes > PAYLOAD_BYTES_MAX or len(payload) > ENTRIES_MAX:
        raise InvalidArgumentError(
            f"{name}: a payload may have at most {ENTRIES_MAX} fields and {PAYLOAD_BYTES_MAX} bytes"
        )
    return text


def _validate_payload(value: object, levels_left: int) -> None:
    if levels_left < 0:
        raise ValueError(f"it is nested more than {DEPTH_MAX} levels deep")
    if isinstance(value, int) and not -(1 << 63) <= value < 1 << 64:
        raise ValueError("an integer has more than 64 bits")
    if isinstance(value, dict):
        if "toString" in value:  # JavaScript cannot convert such an object to text
            raise ValueError("the field name toString is reserved")
        value = list(value.values())
    if isinstance(value, list | tuple):
        for item in value:
            _validate_payload(item, levels_left - 1)
