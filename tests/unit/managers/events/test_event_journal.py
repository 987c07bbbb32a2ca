"""The journal: one order, cursors that outlive a restart, gaps that are told."""

import asyncio
from collections.abc import Iterator

import pytest

from managers.events.base import DataEventType
from managers.events.catalog import ModelPromoted, make_event_by_name
from managers.events.event_journal import (
    BEGINNING,
    LAST,
    Cursor,
    EventFilter,
    EventJournal,
    JournalPage,
    format_cursor,
    parse_cursor,
)
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import CommandEnvelope, CommandPayload, Enqueue, HaltAll, Join, ResumeAll
from managers.state.records.tasks import SelfplayTask
from managers.state.reducers.apply_command import apply
from ringrift_core.errors import RulesError
from tests.support.builders.cluster_state import GAME, NODE, StateBuilder, selfplay
from tests.support.system.waiting import DEADLINE_S

BODIES: tuple[CommandPayload, ...] = (
    Join(node=NODE, session=1, cores=2),
    Enqueue(task=SelfplayTask(game=GAME, model="heuristic", sims=16), priority=50),
    HaltAll(by="admin", reason="a test"),
    ResumeAll(by="admin"),
)


def steps() -> Iterator[tuple[ClusterState, ClusterState, CommandResult]]:
    """Four transitions, of which the first tells nothing."""
    state = ClusterState()
    for number, body in enumerate(BODIES):
        before = state
        state, result = apply(before, CommandEnvelope(client="c", sequence=number + 1, at=float(number + 1), body=body))
        assert result.accepted
        yield before, state, result


def local(name: str = "DAEMON_STARTED", daemon: str = "X"):
    return make_event_by_name(name, {"daemon": daemon}, "here", 1.0).model_copy(update={"event_id": f"here/1/{daemon}"})


def read_back(kept_max: int = 100) -> EventJournal:
    journal = EventJournal(kept_max)
    for step in steps():
        journal.read_back(*step)
    journal.begin(4)
    return journal


def told(page: JournalPage) -> list[tuple[str, Cursor]]:
    return [(entry.event.type.value, entry.cursor) for entry in page.entries]


def test_what_is_read_back_is_there_without_being_told():
    assert told(read_back().after(None, 10)) == [
        ("WORK_QUEUED", (2, 0)),
        ("LOOP_HALTED", (3, 0)),
        ("LOOP_RESUMED", (4, 0)),
    ]


def test_a_cursor_goes_on_behind_what_it_names_and_gap_is_told_only_where_one_is():
    journal = read_back()
    page = journal.after((2, 0), 1)
    assert (told(page), page.next, page.gap) == ([("LOOP_HALTED", (3, 0))], (3, 0), False)
    page = journal.after(page.next, 10)
    assert (told(page), page.next, page.gap) == ([("LOOP_RESUMED", (4, 0))], (4, 0), False)
    assert journal.after(page.next, 10) == JournalPage((), (4, 0), gap=False)
    assert not journal.after(BEGINNING, 10).gap


def test_events_of_the_node_stand_behind_the_transition_after_which_they_were_told():
    journal = read_back()
    journal.append(local(daemon="A"))
    journal.append(local(daemon="B"))
    journal.advance(7)
    journal.append(local(daemon="C"))
    assert [cursor for _, cursor in told(journal.after((3, 0), 10))] == [(4, 0), (4, 1), (4, 2), (7, 0)]
    assert [cursor for _, cursor in told(journal.after((4, LAST), 10))] == [(7, 0)]
    assert journal.latest(1)[0].row.seq == 7


def test_a_type_is_chosen_and_the_others_are_passed_by():
    journal = read_back()
    page = journal.after(None, 10, EventFilter({DataEventType.LOOP_HALTED}))
    assert (told(page), page.next) == ([("LOOP_HALTED", (3, 0))], (4, 0))
    assert journal.after(None, 1, EventFilter({DataEventType.LOOP_HALTED})).next == (3, 0)


def test_what_is_forgotten_is_a_gap():
    journal = read_back(kept_max=2)
    assert journal.after(BEGINNING, 10).gap
    assert not journal.after((2, 0), 10).gap
    assert not journal.after(None, 10).gap, "whoever says nothing gets what there is"


def test_before_a_snapshot_everything_is_forgotten():
    journal = EventJournal()
    for before, after, result in list(steps())[2:]:
        journal.read_back(before, after, result)
    journal.begin(4)
    page = journal.after((1, 0), 10)
    assert (page.gap, told(page)) == (True, [("LOOP_HALTED", (3, 0)), ("LOOP_RESUMED", (4, 0))])
    assert not journal.after((2, LAST), 10).gap
    fresh = EventJournal()
    fresh.begin(4)
    assert fresh.after((3, 0), 10).gap
    assert fresh.after((4, LAST), 10) == JournalPage((), (4, LAST), gap=False)


def test_events_of_the_node_that_follow_a_snapshot_are_kept_and_a_reader_goes_on_with_them():
    journal = EventJournal()
    journal.begin(4)
    start = journal.end
    journal.append(local(daemon="A"))
    journal.append(local(daemon="B"))
    page = journal.after(parse_cursor(format_cursor(start)), 1)
    assert ([entry.row.seq for entry in page.entries], page.gap) == ([4], False)
    page = journal.after(parse_cursor(format_cursor(page.next)), 10)
    assert [entry.event.payload["daemon"] for entry in page.entries] == ["B"]
    journal.note_gap(4, 9)
    assert not journal.after(page.next, 10).gap


def test_a_transition_that_is_told_late_comes_after_the_present_one():
    journal, (late, *_) = read_back(), read_back().latest(2)
    journal.append(late.event)
    assert told(journal.after((4, 0), 10)) == [("LOOP_HALTED", (4, 1))]


def test_a_log_that_is_read_back_again_adds_nothing():
    """As when a node that runs becomes a voter."""
    journal = read_back()
    for step in steps():
        journal.read_back(*step)
    assert len(journal.latest(100)) == 3
    assert not journal.after((4, 0), 10).gap


def test_a_cursor_that_is_ahead_is_a_gap_and_leads_to_the_end():
    journal = read_back()
    assert journal.after((5, 0), 10) == JournalPage((), (4, 0), gap=True)
    journal.advance(5)
    assert journal.after((5, LAST), 10) == JournalPage((), (5, LAST), gap=False), "a transition that told nothing"


def test_a_jump_is_told_to_who_was_before_it_and_is_a_gap_to_who_stands_within():
    journal = read_back()
    journal.note_gap(4, 4)  # nothing came in between
    assert not journal.after((4, LAST), 10).gap
    journal.note_gap(4, 90)
    missed = make_event_by_name("EVENTS_MISSED", {"node_id": NODE, "first_seq": 5, "last_seq": 90}, NODE, 1.0)
    journal.append(missed)
    journal.advance(95)
    journal.append(local())
    before = journal.after((4, LAST), 10)
    assert (told(before), before.gap) == ([("EVENTS_MISSED", (90, 0)), ("DAEMON_STARTED", (95, 0))], False)
    assert told(journal.after((3, 0), 10))[0] == ("LOOP_RESUMED", (4, 0)), "what was known before still is"
    for within in ((5, LAST), (89, 3)):
        page = journal.after(within, 10)
        assert (page.gap, page.next) == (True, (95, 0))
    assert not journal.after((90, 0), 10).gap
    assert told(journal.after((4, 0), 10, EventFilter({DataEventType.LOOP_HALTED}))) == [("EVENTS_MISSED", (90, 0))]


def test_whoever_waits_is_woken_by_an_event_and_by_time():
    async def run() -> None:
        journal = read_back()
        await journal.wait((4, 0), 0.0)
        waiting = asyncio.create_task(journal.wait((4, 0), 20.0))
        await asyncio.sleep(0)
        journal.append(local())
        async with asyncio.timeout(DEADLINE_S):
            await waiting

    asyncio.run(run())


@pytest.mark.parametrize("cursor", [(0, -1), (1, 0), (120, 7), (120, LAST)])
def test_cursors_are_read_as_they_are_written(cursor: Cursor):
    assert parse_cursor(format_cursor(cursor)) == cursor


@pytest.mark.parametrize("text", ["", "x", "-1", "1.", ".1", "1.2.3", "1e3", "٣", " 1", "9" * 30])
def test_a_text_that_is_no_cursor_is_refused(text: str):
    with pytest.raises(RulesError, match="is not a cursor"):
        parse_cursor(text)


def test_a_node_has_its_share_and_readers_go_on():
    journal = read_back()
    for number in range(5):
        journal.append(local(daemon=str(number)))
    cursor = journal.after((4, 0), 1).next
    journal.keep_latest("here", 2)
    journal.keep_latest("elsewhere", 2)
    assert told(journal.after(None, 10))[-3:] == [
        ("LOOP_RESUMED", (4, 0)),
        ("DAEMON_STARTED", (4, 4)),
        ("DAEMON_STARTED", (4, 5)),
    ]
    assert len(journal.after(cursor, 10).entries) == 2


def test_results_outlast_routine_events_and_the_gap_is_still_told():
    journal = EventJournal(kept_max=2)
    promotion = ModelPromoted.model_construct(seq=1, source="a")
    published_promotion = promotion.model_copy(update={"seq": None})
    for event in (local(), promotion, published_promotion, local(), local()):
        journal.append(event)
    page = journal.after(BEGINNING, 1)
    assert (told(page), page.gap) == ([("MODEL_PROMOTED", (1, 0))], True)
    assert [name for name, _ in told(journal.after(page.next, 10))] == ["DAEMON_STARTED"] * 2


@pytest.mark.parametrize(("interruption", "seqs"), [("none", [2, 3]), ("live", [2]), ("snapshot", [2])])
def test_a_starting_node_catches_up_until_it_goes_live_or_a_snapshot_skips_records(interruption, seqs):
    def apply_one():
        before = cluster.state
        result = cluster.do(Enqueue(task=selfplay(), priority=1))
        journal.catch_up(before, cluster.state, result)

    cluster = StateBuilder()
    cluster.join()
    journal = EventJournal()
    apply_one()
    if interruption == "live":
        assert journal.go_live(2) == EventJournal().go_live(2) == 2
    elif interruption == "snapshot":
        cluster.join("b")
    apply_one()
    assert [entry.event.seq for entry in journal.latest(9)] == seqs
