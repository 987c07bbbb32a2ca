"""Incidents outlast routine events and restarts, in the order of the journal."""

import asyncio
import sqlite3
from contextlib import closing

import pytest

from managers.events import event_journal
from managers.events.catalog import INCIDENT_TYPES, ConditionCleared, ConditionRaised, LeaderChanged
from managers.events.event_journal import BEGINNING, EventFilter, EventJournal
from managers.events.event_router import EventRouter
from managers.events.incident_persistence import IncidentHistory
from managers.machine.state_manager import StateManager
from managers.runtime.condition import Condition, ConditionType

INCIDENTS = EventFilter(INCIDENT_TYPES)


def down(node):
    return Condition(type=ConditionType.NODE_DOWN, node=node, message=f"{node} is down.", since=5.0)


def event(kind, node):
    return kind, {**kind.build_payload(down(node)), "summary": node}


def run_node(folder, seq, events=()):
    """One run of a node; returns its journal and the incidents that it found open."""

    async def run():
        router = EventRouter("a", f"boot-{seq}", lambda: 10.0, EventJournal(kept_max=5))
        router.journal.begin(seq)
        async with StateManager(folder / "node.sqlite", lambda: 10.0) as store:
            history = IncidentHistory(router, store)
            incidents = await history.restore()
            router.publish(*event(ConditionRaised, "published by a program"))
            for kind, payload in events:
                router.journal.advance(router.journal.end[0] + 1)
                history.publish_and_retain(kind, payload)
                await history.save()
        for _ in range(20):
            router.publish("DAEMON_STARTED", {"daemon": "X"})
        return router.journal, incidents

    return asyncio.run(run())


def read_nodes(journal):
    nodes, page = [], journal.after(None, 1, INCIDENTS)
    while page.entries:
        assert not page.gap
        nodes.append(page.entries[0].event.node_id)
        page = journal.after(page.next, 1, INCIDENTS)
    return nodes


@pytest.mark.parametrize("seq", [0, 3, 13, 500])
def test_incidents_keep_their_order_wherever_the_state_restarts(tmp_path, seq):
    run_node(tmp_path, 10, [event(ConditionRaised, "b"), event(ConditionRaised, "c"), event(ConditionCleared, "b")])
    journal, incidents = run_node(tmp_path, seq, [event(ConditionRaised, "d")])
    assert incidents == {down("c").key: down("c")}
    assert read_nodes(journal) == read_nodes(run_node(tmp_path, 600)[0]) == list("bcbd")
    assert journal.after(BEGINNING, 100).gap, "routine events are missing"


def test_a_flapping_condition_does_not_erase_other_incidents(tmp_path, monkeypatch):
    monkeypatch.setattr(event_journal, "RETAINED_MAX", 6)
    flapping = [event(ConditionRaised, "c"), event(ConditionCleared, "c")] * 6
    run_node(tmp_path, 1, [(LeaderChanged, {"node_id": "b", "previous": "a"}), *flapping])
    journal, incidents = run_node(tmp_path, 100)
    assert (read_nodes(journal), incidents) == (list("bcccc"), {})


def test_an_unreadable_event_is_skipped_and_earlier_releases_can_open_the_database(tmp_path, caplog):
    run_node(tmp_path, 1, [event(ConditionRaised, "b"), event(ConditionRaised, "c")])
    with closing(sqlite3.connect(tmp_path / "node.sqlite")) as database, database:
        assert database.execute("PRAGMA user_version").fetchone() == (1,)
        database.execute("UPDATE records SET value = '{' WHERE id = 1")
    assert read_nodes(run_node(tmp_path, 100)[0]) == ["c"]
    assert "unreadable event" in caplog.text
