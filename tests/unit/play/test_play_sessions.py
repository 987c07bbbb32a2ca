"""Games between people and computer players."""

from pathlib import Path

import pytest

from ringrift_core.play.annotated_replay import GameReplay, describe_planned_turn
from ringrift_core.play.game_archive import GameArchive, GameFolders
from ringrift_core.play.play_sessions import PERSON, GameStateError, PlaySessions, SessionPlayer
from ringrift_core.play.schemas import SeatInfo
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
