"""EventJournal: keeps a node's latest events in one order, with cursors from which a reader can continue.

A cursor is (seq, number): the replicated transition that an event stems from, or after which it was published, and its
index among the events of that seq. As text it is `seq.number`; `seq` alone is the position after all events of that
seq. The events of transitions are derived again when the log is read back, so cursors survive a restart. Events that
only this node publishes (its services, the progress of its jobs) do not, except for incidents: those are retained
when routine events push them out, and incident_persistence.py saves them.

`after` and `latest` may be called on any thread, the other methods on the event loop's only, except `read_back` before
the loop uses the journal.
"""

import asyncio
import logging
import re
from bisect import bisect_left, bisect_right
from collections import Counter, deque
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from operator import attrgetter

from pydantic import ValidationError

from managers.events.base import DataEventType, Event, EventType
from managers.events.catalog import INCIDENT_TYPES
from managers.events.event_text import describe_event, event_importance
from managers.events.records import EventRow, Importance
from managers.events.transition_events import derive_events
from managers.state.cluster_state import ClusterState, CommandResult
from ringrift_core.errors import InvalidArgumentError, RulesError

EVENTS_KEPT_MAX = 4000
RETAINED_MAX = 3000  # the limit on retained incidents, enough for 1,000 nodes that go down and come back
RESULTS_KEPT_MAX = 4000  # so many older events of RESULT_TYPES stay in memory when others push them out
RESULT_TYPES = frozenset(
    {
        DataEventType.MODEL_PROMOTED,
        DataEventType.MODEL_PROMOTION_FAILED,
        DataEventType.MODEL_ROLLED_BACK,
        DataEventType.CHAMPION_RATED,
        DataEventType.EXPERIMENT_ENDED,
    }
)
HOLES_MAX = 64  # only this many of the latest gaps in the events are remembered
# The cursor number after all events of a transition. Only a node's own events after a snapshot get higher numbers.
LAST = 10**8
CURSOR = re.compile(r"([0-9]{1,18})(?:\.([0-9]{1,9}))?")

Cursor = tuple[int, int]
BEGINNING: Cursor = (0, -1)

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class EventFilter:
    """The events that a reader wants; a criterion that is left out matches all."""

    types: Collection[EventType] = ()
    weights: Collection[Importance] = ()
    game: str | None = None
    node: str | None = None  # the node that the event is about, or that published it

    def accepts(self, event: Event) -> bool:
        """Whether the reader wants an event."""
        return (
            (not self.types or event.type in self.types)
            and (not self.weights or event_importance(event) in self.weights)
            and self.game in {None, getattr(event, "config_key", None)}
            and self.node in {None, event.source, getattr(event, "node_id", None)}
        )


EVERY_EVENT = EventFilter()


@dataclass(frozen=True, slots=True)
class JournalEntry:
    """An event and its cursor."""

    cursor: Cursor
    event: Event

    @property
    def row(self) -> EventRow:
        """The event as `/events` and `/status` show it. It is built on each access."""
        return EventRow(
            seq=self.cursor[0],
            type=self.event.type.value,
            timestamp=self.event.at,
            source=self.event.source,
            event_id=self.event.event_id,
            payload=self.event.payload,
            weight=event_importance(self.event),
            text=describe_event(self.event),
        )


@dataclass(frozen=True, slots=True)
class JournalPage:
    """Events in order, and the cursor to continue from."""

    entries: tuple[JournalEntry, ...]
    next: Cursor
    gap: bool  # events between the requested cursor and the first event here are missing


class EventJournal:
    """The latest `kept_max` events of a node, its incidents, and older results."""

    def __init__(self, kept_max: int = EVENTS_KEPT_MAX) -> None:
        self._kept_max = kept_max
        self._entries: deque[JournalEntry] = deque()
        self.retained: tuple[JournalEntry, ...] = ()  # in the order of their cursors
        self._old_results: deque[JournalEntry] = deque(maxlen=RESULTS_KEPT_MAX)
        self._forgotten = BEGINNING  # up to this cursor, only retained events and results are kept
        self._seq = 0
        self._is_live = False  # whether the node publishes the events of transitions, so that they are not read back
        self._holes: tuple[tuple[int, int], ...] = ()  # pairs of seqs: no events are known in between
        self._changed = asyncio.Event()  # set, and replaced, with every event

    @property
    def end(self) -> Cursor:
        """The cursor of the last event."""
        return self._entries[-1].cursor if self._entries else self._forgotten

    def read_back(self, before: ClusterState, after: ClusterState, result: CommandResult) -> None:
        """Add the events of a log record that is read back, unless they are known; subscribers do not get them."""
        if after.seq <= self._seq:
            return
        self.begin(before.seq)
        try:
            for event in derive_events(before, after, result):
                self.append(event)
        except RulesError, ValidationError, LookupError:
            logger.exception("cannot reconstruct the events of state transition %s", result.seq)
        self.advance(after.seq)

    def begin(self, seq: int) -> None:
        """Start at this seq of the state, unless there are events of earlier ones already."""
        if not self._seq and seq:
            self._forgotten = (seq, LAST)
            self.advance(seq)

    def catch_up(self, before: ClusterState, after: ClusterState, result: CommandResult) -> None:
        """Read back a record that is applied while the node is starting, unless a snapshot has skipped earlier ones."""
        self.begin(before.seq)
        if not self._is_live and before.seq == self._seq:
            self.read_back(before, after, result)

    def go_live(self, seq: int) -> int:
        """Stop catching up, because the node publishes the events after `seq`. Return the seq that was reached."""
        self.begin(seq)
        self._is_live = True
        return self._seq

    def advance(self, seq: int) -> None:
        """Record the present seq of the state, even when its latest command caused no event."""
        self._seq = max(self._seq, seq)

    def note_gap(self, before: int, after: int) -> None:
        """Record a gap: a snapshot was installed, so no events are known for the seqs after `before`, up to `after`."""
        if after > before:
            self._holes = (*self._holes, (before, after))[-HOLES_MAX:]
            self.advance(after)

    def append(self, event: Event) -> None:
        """Append an event that is published now. An event of an earlier transition is filed under the current seq."""
        self.advance(event.seq or 0)
        seq, number = self.end
        cursor = (seq, number + 1) if seq == self._seq else (self._seq, 0)
        self._entries.append(JournalEntry(cursor, event))
        while len(self._entries) > self._kept_max:
            oldest = self._entries[0]
            # An event without a seq may come from any program, which must not displace the cluster's results.
            if oldest.event.type in RESULT_TYPES and oldest.event.seq is not None:
                self._old_results.append(oldest)
            self._forgotten = self._entries.popleft().cursor
        self._changed.set()
        self._changed = asyncio.Event()

    def pin_latest_event(self) -> None:
        """Keep the latest event beyond `kept_max`.

        At the limit the most frequent kind loses its older half, so a flapping condition does not erase a rare one.
        """
        self.retained = (*self.retained, self._entries[-1])
        if len(self.retained) > RETAINED_MAX:
            ((kind, count),) = Counter(map(_incident_kind, self.retained)).most_common(1)
            cursors = [entry.cursor for entry in self.retained if _incident_kind(entry) == kind]
            cutoff = cursors[count // 2]
            self.retained = tuple(
                entry for entry in self.retained if entry.cursor > cutoff or _incident_kind(entry) != kind
            )

    def restore(self, saved: Iterable[JournalEntry]) -> None:
        """Retain the entries of an earlier run, in their order; each keeps its cursor if that is possible."""
        entries = {entry.cursor: entry for entry in self._entries}
        retained = {entry.event.event_id: entry for entry in self.retained}
        previous = BEGINNING
        for entry in saved:
            if entry.event.event_id in retained:
                continue
            # The state may be behind that of the earlier run until a quorum commits the rest of the log. An entry from
            # a later seq then goes to the end. A cursor that is taken is replaced by the next free one.
            cursor = max(previous, entry.cursor if entry.cursor[0] <= self._seq else self.end)
            while cursor in entries or cursor == previous:
                seq, number = cursor
                cursor = (seq, number + 1)
            restored = JournalEntry(cursor, entry.event)
            entries[cursor] = restored
            retained[entry.event.event_id] = restored
            previous = cursor
        self._entries = deque(entries[cursor] for cursor in sorted(entries) if cursor > self._forgotten)
        self.retained = tuple(sorted(retained.values(), key=attrgetter("cursor")))

    def keep_latest(self, node: str, count: int) -> None:
        """Drop all but the latest `count` events that were published on the given node."""
        indices = [index for index, entry in enumerate(self._entries) if entry.event.event_id.startswith(f"{node}/")]
        for index in reversed(indices[:-count]):
            del self._entries[index]

    def after(self, cursor: Cursor | None, limit: int, wanted: EventFilter = EVERY_EVENT) -> JournalPage:
        """Return the first `limit` wanted events after a cursor, or from the earliest if the cursor is None.

        `gap` is also set for a cursor ahead of this node, such as one from another data folder, and for one inside a
        snapshot's gap. Readers before such a gap get its EVENTS_MISSED event, whatever they want.
        """
        entries = tuple(self._entries)
        retained = self.retained
        forgotten = self._forgotten
        # A reader without a cursor, or one that wants only the retained incidents, cannot have missed anything.
        is_complete = cursor is None or (bool(wanted.types) and INCIDENT_TYPES.issuperset(wanted.types))
        cursor = cursor or BEGINNING
        if cursor[0] > self._seq:
            return JournalPage((), self.end, gap=True)

        # Incidents and results that are older than all other entries come first.
        if cursor < forgotten:
            retained = tuple(sorted((*retained, *self._old_results), key=attrgetter("cursor")))
        older_count = bisect_left(retained, entries[0].cursor, key=attrgetter("cursor")) if entries else len(retained)
        entries = retained[:older_count] + entries
        later_entries = entries[bisect_right(entries, cursor, key=attrgetter("cursor")) :]
        matches = (
            entry
            for entry in later_entries
            if wanted.accepts(entry.event) or entry.event.type is DataEventType.EVENTS_MISSED
        )
        page = tuple(islice(matches, limit))

        # After a page that is not full, the reader continues behind everything that was scanned.
        scanned_to = later_entries[-1].cursor if later_entries else cursor
        next_cursor = page[-1].cursor if len(page) == limit else max(scanned_to, forgotten)
        is_in_gap = any(before < cursor[0] < after for before, after in self._holes)
        return JournalPage(page, next_cursor, gap=not is_complete and (cursor < forgotten or is_in_gap))

    def latest(self, count: int) -> tuple[JournalEntry, ...]:
        """Return the last `count` events, the oldest first."""
        entries = tuple(self._entries)
        return entries[max(0, len(entries) - count) :]

    async def wait(self, cursor: Cursor, timeout_s: float) -> None:
        """Wait until there is an event after the cursor, for up to `timeout_s`."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while self.end <= cursor:
                    await self._changed.wait()


def _incident_kind(entry: JournalEntry) -> str:
    return getattr(entry.event, "condition", entry.event.type)


def format_cursor(cursor: Cursor) -> str:
    """Format a cursor as text."""
    seq, number = cursor
    if number < 0:
        return "0"
    return f"{seq}" if number == LAST else f"{seq}.{number}"


def parse_cursor(text: str) -> Cursor:
    """Parse a cursor. Raise InvalidArgumentError if the text is invalid."""
    match = CURSOR.fullmatch(text)
    if match is None:
        raise InvalidArgumentError(
            f"{text[:40]!r} is not a cursor for events; use a sequence number such as 120, or `next` from an "
            "earlier response"
        )
    seq = int(match[1])
    if match[2] is not None:
        return seq, int(match[2])
    return (seq, LAST) if seq else BEGINNING
