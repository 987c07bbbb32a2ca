"""IncidentHistory: publishes the events that the journal retains, and saves them in the node's database."""

import logging
from collections.abc import Iterator, Mapping

from pydantic import BaseModel, ValidationError

from managers.events.base import Event
from managers.events.catalog import ConditionCleared, ConditionEvent, make_event_by_name
from managers.events.event_journal import Cursor, JournalEntry
from managers.events.event_router import EventRouter
from managers.machine.state_manager import StateManager
from managers.runtime.condition import Condition, ConditionKey
from ringrift_core.errors import RulesError

KIND = "event/1"  # the kind of the database records, which includes the version of their format

logger = logging.getLogger(__name__)


class _StoredEvent(BaseModel):
    cursor: Cursor
    type: str
    timestamp: float
    source: str
    payload: dict[str, object]


class IncidentHistory:
    """The durable part of one node's journal. Of the events of other nodes, only their crashes enter it."""

    def __init__(self, router: EventRouter, store: StateManager) -> None:
        self._router = router
        self._journal = router.journal
        self._store = store
        self._saved: set[str] = set()  # event ids
        self._saved_entries = self._journal.retained  # the journal replaces this tuple at every change

    async def restore(self) -> dict[ConditionKey, Condition]:
        """Put the saved events back into the journal, and return the incidents that were left open.

        Raise StorageError if the database cannot be read.
        """
        entries = list(_decode_entries(await self._store.load_records(KIND)))
        self._journal.restore(entries)
        self._saved = {entry.event.event_id for entry in entries}
        self._saved_entries = self._journal.retained

        incidents = {}
        for event in (entry.event for entry in entries):
            if isinstance(event, ConditionEvent):
                condition = event.to_condition()
                incidents[condition.key] = condition
                if isinstance(event, ConditionCleared):
                    del incidents[condition.key]
        return incidents

    def publish_and_retain(self, kind: type[Event], payload: Mapping[str, object]) -> Event:
        """Publish an event on this node, have the journal retain it, and return it."""
        published = self._router.publish_here(kind, payload)
        self._journal.pin_latest_event()
        return published.event

    async def save(self) -> None:
        """Write what has changed; after a StorageError the next call tries again."""
        retained = self._journal.retained
        if retained is self._saved_entries:
            return
        entries = {entry.event.event_id: entry for entry in retained}
        added = {name: _encode_entry(entry) for name, entry in entries.items() if name not in self._saved}
        deleted = dict.fromkeys(self._saved - entries.keys())  # a value of None deletes the record
        await self._store.save_records(KIND, {**deleted, **added})
        self._saved = set(entries)
        self._saved_entries = retained


def _encode_entry(entry: JournalEntry) -> str:
    return _StoredEvent(cursor=entry.cursor, **entry.event.as_json()).model_dump_json()


def _decode_entries(records: Mapping[str, str]) -> Iterator[JournalEntry]:
    for event_id, text in records.items():
        try:
            stored = _StoredEvent.model_validate_json(text)
            event = make_event_by_name(stored.type, stored.payload, stored.source, stored.timestamp)
            if isinstance(event, ConditionEvent):
                event.to_condition()  # validates it
        except (ValidationError, RulesError) as error:
            logger.warning("skipping the unreadable event %s in the incident history: %s", event_id, error)
        else:
            yield JournalEntry(stored.cursor, event.model_copy(update={"event_id": event_id}))
