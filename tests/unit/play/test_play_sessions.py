"""Games between people and computer players."""

import os
import re
from pathlib import Path
from queue import Empty, SimpleQueue
from types import SimpleNamespace

import pytest

from ringrift_core.errors import InvalidArgumentError, StorageError
from ringrift_core.play import play_sessions, session_files
from ringrift_core.play.annotated_replay import GameReplay, describe_planned_turn
from ringrift_core.play.game_archive import GameArchive, GameFolders
from ringrift_core.play.lesson_attempt import replay_lesson_attempt
from ringrift_core.play.lessons import find_lesson
from ringrift_core.play.play_sessions import (
    PERSON,
    GameStateError,
    MissingSessionError,
    PlayBusyError,
    PlaySessions,
    SessionPlayer,
)
from ringrift_core.records.seat_info import SeatInfo
from tests.browser.fake_game_routes import RandomSearcher

SEATS = [
    SessionPlayer("random", SeatInfo(name="random", sha256="e" * 64)),
    SessionPlayer(PERSON, SeatInfo(name=PERSON)),
]


@pytest.mark.parametrize("swaps", [False, True])
def test_who_plays_on_from_a_recorded_game_gets_the_seat_that_was_chosen(tmp_path: Path, swaps: bool):
    """After a swap the players have changed seats."""
    tape = GameReplay("hex8_2p")
    while "SW" not in (legal := tape.game.legal_plies()):
        tape.play_ply(legal[0])
    tape.play_ply("SW" if swaps else legal[0])
    found = PlaySessions("n1", tmp_path, 1, RandomSearcher(), lambda: 0.0).start_game(
        "hex8_2p", SEATS, [it.text for it in tape.plies], ""
    )
    assert [it.name for it in found.seats] == ["random", PERSON]


def two_people(folder: Path, game: str = "hex8_2p") -> tuple[PlaySessions, str]:
    tables = PlaySessions("n1", folder, 1 << 20, RandomSearcher(), lambda: 0.0)
    return tables, tables.start_game(game, SEATS[1:] * int(game[-2]), [], "").id


def test_turns_are_taken_back_one_by_one_to_the_start(tmp_path: Path):
    tables, table = two_people(tmp_path)
    for text in ("P 0,0 1", "M 0,0>1,0", "P 2,2 1", "M 2,2>3,1"):
        state = tables.play(table, text)
    assert (state.may_undo, state.may_take_back) == (False, True)
    tables.undo_last_turn(table)
    assert [it.text for it in tables.state(table, 0).plies] == ["P 0,0 1", "M 0,0>1,0", "NL", "NT"]
    assert not tables.undo_last_turn(table).may_take_back
    assert tables.state(table, 0).plies == ()
    with pytest.raises(GameStateError, match="there is no turn to take back"):
        tables.undo_last_turn(table)


@pytest.mark.parametrize(
    ("game", "plies", "winner"),
    [("hex8_2p", [], 2), ("hex8_2p", ["P 0,0 1", "M 0,0>1,0", "SW"], 1),
     ("hex8_3p", ["P 0,0 1", "M 0,0>1,0", "P 0,2 1", "M 0,2>0,0"], 2)],
)  # fmt: skip
def test_a_resigned_game_is_won_by_the_best_of_the_others_and_can_be_saved(tmp_path: Path, game, plies, winner):
    tables, table = two_people(tmp_path, game)
    for text in plies:
        tables.play(table, text)
    ended = tables.resign(table)
    assert (ended.winner, ended.ending, ended.to_move, ended.legal) == (winner, "by resignation", None, ())
    for refused in (tables.resign, tables.undo_last_turn, tables.undo_last_choice, tables.hint):
        with pytest.raises(GameStateError):
            refused(table)
    saved = GameArchive(GameFolders("n1", *[tmp_path] * 4), lambda: 0.0).get_recording(
        tables.save_finished_game(table).id
    )
    assert (saved.winner, saved.ending, saved.plies) == (winner, "by resignation", tables.state(table, 0).plies)


def test_a_ply_without_search_data_is_only_called_forced_if_it_was(tmp_path: Path):
    tables, table = two_people(tmp_path)
    tables.play(table, "P 0,0 1")
    tables.play(table, "M 0,0>1,0")
    assert [it.forced for it in tables.state(table, 0).plies] == [False, False, True, True]


def test_advice_to_swap_sides_leaves_out_what_the_other_player_does_then():
    tape = GameReplay("hex8_2p")
    for text in ("P 0,0 1", "M 0,0>1,0", "NL", "NT"):
        tape.play_ply(text)
    swap, place = (tape.game.ids_of(text)[0] for text in ("SW", "P 2,2 1"))
    assert [it.text for it in describe_planned_turn(tape.game, [swap, place])] == ["SW"]


class NonBlockingQueue(SimpleQueue):
    def get(self):
        return super().get(block=False)


@pytest.fixture
def engine():
    return RandomSearcher()


@pytest.fixture
def clock():
    return SimpleNamespace(now=10_000.0)


@pytest.fixture
def sessions(tmp_path, monkeypatch, engine, clock):
    monkeypatch.setattr(play_sessions, "SimpleQueue", NonBlockingQueue)
    return PlaySessions("n1", tmp_path, 1 << 20, engine, lambda: clock.now)


def run_until_idle(sessions):
    with pytest.raises(Empty):
        sessions.run_computer_players()


def test_the_person_waits_until_the_computer_has_played_its_whole_turn(sessions, tmp_path):
    begun = sessions.start_game("hex8_2p", SEATS, [], "")
    assert (begun.thinking, begun.legal, begun.asks) == (True, (), "random is thinking.")
    with pytest.raises(GameStateError, match="it is random's turn"):
        sessions.play(begun.id, "P 0,0 1")
    run_until_idle(sessions)
    state = sessions.state(begun.id, 0)
    assert (state.thinking, state.to_move, state.searched) == (False, 2, True)
    assert [ply.forced for ply in state.plies] == [False, False, True, True]
    assert state.changes > begun.changes

    with pytest.raises(GameStateError, match="only finished games"):
        sessions.save_finished_game(begun.id)
    sessions.resign(begun.id)
    saved = sessions.save_finished_game(begun.id)
    assert sessions.save_finished_game(begun.id) == saved
    archive = GameArchive(GameFolders("n1", *[tmp_path] * 4), lambda: 0.0)
    assert archive.get_recording(saved.id).plies == state.plies


def start_and_play_a_turn(sessions):
    session = sessions.start_game("hex8_2p", SEATS[::-1], [], "").id
    sessions.play(session, "P 0,0 1")
    sessions.play(session, "M 0,0>1,0")
    return session


def test_a_move_is_dropped_if_the_turn_was_taken_back_during_its_search(sessions, engine):
    session = start_and_play_a_turn(sessions)

    def take_back_and_choose(*arguments, **options):
        sessions.undo_last_turn(session)
        return RandomSearcher().choose_move(*arguments, **options)

    engine.choose_move = take_back_and_choose
    run_until_idle(sessions)
    assert sessions.state(session, 0).plies == ()


@pytest.mark.parametrize("cancel", [PlaySessions.discard_session, PlaySessions.undo_last_turn])
def test_a_queued_move_that_is_no_longer_needed_is_not_searched(sessions, engine, cancel):
    engine.choose_move = lambda *_arguments, **_options: pytest.fail("a search was started")
    cancel(sessions, start_and_play_a_turn(sessions))
    run_until_idle(sessions)


@pytest.mark.parametrize(
    ("error", "reason"), [(MemoryError(), "not enough memory"), (StorageError("no net"), "no net")]
)
def test_the_person_learns_why_the_computer_cannot_play(sessions, engine, error, reason):
    def fail(*_arguments, **_options):
        raise error

    engine.choose_move = fail
    session = start_and_play_a_turn(sessions)
    run_until_idle(sessions)
    with pytest.raises(StorageError, match=f"random cannot play: {reason}"):
        sessions.state(session, 0)
    del engine.choose_move
    run_until_idle(sessions)
    assert not sessions.state(session, 0).thinking, "it tries again"


def test_a_full_node_unloads_finished_and_idle_games_and_loses_none(sessions, clock, monkeypatch):
    monkeypatch.setattr(play_sessions, "SESSIONS_MAX", 2)
    for _ in range(3):
        sessions.resign(sessions.start_game("hex8_2p", SEATS[::-1], [], "").id)
    active = sessions.start_game("hex8_2p", SEATS, [], "").id
    idle = sessions.start_game("hex8_2p", SEATS, [], "").id
    with pytest.raises(PlayBusyError):
        sessions.start_game("hex8_2p", SEATS, [], "")
    clock.now += play_sessions.IDLE_TIMEOUT_S
    sessions.state(active, 0)
    sessions.discard_session(sessions.start_game("hex8_2p", SEATS, [], "").id)
    assert {row.id for row in sessions.list_games()} == {active, idle}
    assert sessions.state(idle, 0).id == idle


def test_a_game_survives_a_restart_and_is_recorded_when_it_ends(sessions, tmp_path, engine, clock):
    def restart():
        return PlaySessions("n1", tmp_path, 1 << 20, engine, lambda: clock.now)

    session = sessions.start_game("hex8_2p", SEATS[::-1], ["P 0,0 1"], "").id
    before = sessions.play(session, "M 0,0>1,0")
    sessions = restart()
    assert sessions.state(session, 1) == before
    run_until_idle(sessions)
    before = sessions.state(session, 0)
    assert (before.thinking, before.continued_at) == (False, 1)

    sessions = restart()
    assert sessions.state(session, 0) == before
    assert sessions.undo_last_turn(session).rewinds == 1
    sessions.resign(session)
    recording = GameArchive(GameFolders("n1", *[tmp_path] * 4), lambda: 0.0).get_recording(f"{session}~n1")
    assert (recording.reason, recording.continued_at, restart().list_games()) == ("resigned", 1, ())


def test_only_the_latest_readable_games_are_kept_and_no_id_names_another_file(sessions, tmp_path, monkeypatch):
    monkeypatch.setattr(session_files, "FILES_MAX", 2)
    oldest, damaged = (sessions.start_game("hex8_2p", SEATS, [], "").id for _ in range(2))
    os.utime(tmp_path / "playing" / f"{oldest}.json", (0, 0))
    (tmp_path / "playing" / f"{damaged}.json").write_text("{")
    latest = sessions.start_game("hex8_2p", SEATS, [], "").id
    assert [row.id for row in sessions.list_games()] == [latest]
    with pytest.raises(MissingSessionError):
        sessions.state(f"../playing/{latest}", 0)


@pytest.mark.parametrize("action", ["undo_last_choice", "undo_last_turn", "resign", "hint"])
def test_an_action_for_another_position_is_refused(sessions, action):
    begun = sessions.start_game("hex8_2p", SEATS[::-1], [], "")
    sessions.play(begun.id, "P 0,0 1", begun.changes)
    with pytest.raises(GameStateError, match="has changed"):
        getattr(sessions, action)(begun.id, begun.changes)


def test_a_game_needs_a_player_for_each_seat(sessions):
    with pytest.raises(InvalidArgumentError, match="3 seats, not 2"):
        sessions.start_game("hex8_3p", SEATS, [], "")


def test_a_continued_game_begins_at_the_next_choice_which_can_be_undone(sessions):
    begun = sessions.start_game("hex8_2p", SEATS, ["P 0,0 1", "M 0,0>1,0"], "")
    assert (begun.to_move, len(begun.plies)) == (2, 4)
    assert sessions.play(begun.id, "P 2,2 1").may_undo
    assert sessions.undo_last_choice(begun.id).legal == begun.legal


def test_saving_a_game_enforces_the_size_limit_of_the_folder(tmp_path):
    sessions = PlaySessions("n1", tmp_path, 0, RandomSearcher(), lambda: 0.0)
    session = sessions.start_game("hex8_2p", SEATS[::-1], [], "").id
    sessions.resign(session)
    sessions.save_finished_game(session)
    assert list((tmp_path / PERSON).iterdir()) == []


@pytest.mark.parametrize("lesson", ["place", "capture", "long-line", "blocked", "recovery"])
def test_a_legal_ply_gives_a_role_to_every_cell_that_it_names(lesson):
    state = replay_lesson_attempt(find_lesson(lesson), [])
    for ply in state.legal:
        cells = [cell for cell in (ply.from_, ply.over, ply.to, *ply.cells) if cell is not None]
        assert [state.board.names[cell] for cell in cells] == re.findall(r"-?\d,-?\d", ply.text)
