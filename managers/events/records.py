"""The records in which a node reports events to people and programs. Clients import them too."""

from collections.abc import Mapping
from typing import Literal

from managers.state.printable_line import Line
from managers.state.records.base import StateRecord, Time

DIGEST_CHARS = 10  # texts for people show this many characters of a net's digest
Importance = Literal["outcome", "step", "trouble"]  # a result of the loop; a step towards one; a problem


class ActivityLine(StateRecord):
    """A line for people about something that happened, such as a promotion or a problem."""

    at: Time
    event: str  # the kind of transition, such as "champion_promoted", or else "trouble" or "recovered"
    game: str | None = None
    job: str | None = None
    node: str | None = None
    weight: Importance
    text: Line


def short_digest(sha256: str | None) -> str:
    """Shorten a net's digest for people."""
    return "none" if sha256 is None else sha256[:DIGEST_CHARS]


class EventRow(StateRecord):
    """An event as `/events` and `/status` show it."""

    seq: int  # the transition that it stems from, or after which it was published
    type: str
    timestamp: float  # unix seconds
    source: str
    event_id: str  # seq.index for a transition, the same on every node; otherwise node/boot id/number
    payload: Mapping[str, object]
    weight: Importance = "step"
    text: Line = ""  # the event as a sentence
