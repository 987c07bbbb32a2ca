"""`ringrift play`: a session with scripted people."""

import io
import json
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest
from rich.console import Console

from ringrift_core.commands import play as play_command
from ringrift_core.commands.human_player import show_board
from ringrift_core.commands.play import ComputerPlayerAdapter, TerminalGame, make_agents
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.game import Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.play.lesson_attempt import lesson_start_state
from ringrift_core.play.lessons import LESSONS, find_lesson
from tests.support.builders.positions import play, position


def session(game: Game, names: list[str], lines: list[str]) -> str:
    """What a session prints when people type these lines and then close the input."""
    out = io.StringIO()
    console = Console(file=out, width=150, color_system=None)
    typed: Iterator[str] = iter(lines)

    def read(prompt: str) -> str:
        console.print(prompt, end="")
        line = next(typed, None)
        if line is None:
            raise EOFError
        console.print(line)
        return line

    TerminalGame(game, make_agents(names, game.config_key, 1, console, read), console).run()
    return out.getvalue()


def test_a_person_plays_against_random():
    game = Game.start("hex8_2p")
    shown = session(game, ["human"], ["P 0,0 1", "M 0,0>1,0"])
    assert game.plies[:2] == ["P 0,0 1", "M 0,0>1,0"]
    assert "automatic: has no line (NL); has no region to claim (NT)" in shown
    assert game.player == 1  # the computer has answered
    assert "stopped after" in shown


@pytest.mark.parametrize(
    ("key", "columns"), [("hex8_2p", 48), ("square8_2p", 48), ("hexagonal_2p", 118), ("square19_2p", 118)]
)
def test_a_narrow_terminal_shows_every_cell_and_count(key: str, columns: int):
    game, out = Game.start(key), io.StringIO()
    show_board(Console(file=out, width=columns, color_system=None, force_terminal=True), game)
    rows = [line for line in out.getvalue().splitlines() if "." in line]
    assert (len(rows), "".join(rows).count(".")) == (len({y for _, y in game.board.cells}), game.board.cell_count)
    assert out.getvalue().count("territory") == 2


def test_a_question_mark_explains_phase_and_legal_plies():
    shown = session(Game.start("hex8_2p"), ["human"], ["?", "? P 0,0", "? Z", "help"])
    assert "Place 1 to 3 rings on an empty cell" in shown
    assert "place rings: P cell count (183)" in shown
    assert "P 0,0 1\nP 0,0 2\nP 0,0 3" in shown
    assert "no legal move begins with 'Z'" in shown
    assert shown.count("undo       undo your") == 2


def test_an_illegal_line_is_answered_with_the_rule_and_asked_again():
    game = Game.start("hex8_2p")
    shown = session(game, ["human"], ["P 9,9 1", "[bold]x", "P 0,0 1"])
    assert "9,9 is not on hex8 (R001)" in shown
    assert "no move begins with '[bold]x'" in shown
    assert game.plies == ["P 0,0 1"]


def test_plies_and_commands_may_be_typed_in_other_ways():
    game = Game.start("hex8_2p")
    shown = session(game, ["human"], ["p 0, 0 1", "m 0,0 -> 1,0", "UNDO", "? m 0,0 > 1", "Help", "Quit", "M 0,0>1,0"])
    assert game.plies == ["P 0,0 1"]
    assert "M 0,0>1,0" in shown
    assert "undo       undo your" in shown


def test_a_file_of_plies_in_another_encoding_is_refused_with_the_cause(monkeypatch):
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO("P 0,0 1\n".encode("utf-16")), encoding="utf-8"))
    with pytest.raises(StorageError, match="not UTF-8; save the ply file as UTF-8"):
        play_command.play_in_terminal(Game.start("hex8_2p"), ["human"], 1, None, Console(file=io.StringIO()))


def test_undo_goes_back_to_the_persons_last_choice():
    game = Game.start("hex8_2p")
    session(game, ["human"], ["P 0,0 1", "M 0,0>1,0", "undo"])
    assert game.plies == ["P 0,0 1"]
    session(game, ["human"], ["undo", "undo"])
    assert game.plies == []


def test_pictures_and_records_are_written_in_the_middle(tmp_path: Path):
    game = Game.start("hex8_2p")
    record, picture = tmp_path / "r.json", tmp_path / "p.svg"
    shown = session(game, ["human"], ["P 0,0 1", f"save {record}", f"svg {picture}", "svg /proc/x/y.svg", "quit"])
    assert Game.from_json(json.loads(record.read_text())).hash() == game.hash()
    assert picture.read_text().startswith("<svg")
    assert "cannot write /proc/x/y.svg" in shown


def test_computers_play_a_whole_game_and_the_record_replays(tmp_path: Path):
    game = Game.start("square8_3p")
    out = io.StringIO()
    play_command.play_in_terminal(game, ["random"] * 3, 5, tmp_path / "game.json", Console(file=out, width=150))
    record = json.loads((tmp_path / "game.json").read_text())
    assert record["end"]["n"] == len(game.plies)
    assert Game.from_json(record).outcome == game.outcome
    assert "wins by" in out.getvalue()
    again = Game.start("square8_3p")
    play_command.play_in_terminal(again, ["random"] * 3, 5, None, Console(file=io.StringIO()))
    assert again.plies == game.plies


@pytest.mark.parametrize(
    ("names", "message"),
    [
        (["robot"], "unknown player 'robot'"),
        (["random"] * 3, r"too many agents \(3\) for a game with 2"),
        (["greedy:16"], "greedy has no search"),
        (["heuristic:9999999"], "limited to 100000"),
        (["missing.pth"], "this file does not exist; check the path, or use expert"),
    ],
)
def test_agents_are_checked(names, message):
    with pytest.raises((RulesError, StorageError), match=message):
        make_agents(names, ConfigKey("hex8", 2), 0, Console(), input)


def test_after_a_swap_the_agents_sit_elsewhere():
    """Agent 1 is a person; after agent 2's swap the person plays seat 2."""

    class Swapper:
        def choose(self, game: Game) -> str | None:
            return "SW" if "SW" in game.legal_plies() else None

    out = io.StringIO()
    console = Console(file=out, width=150)
    asked = []
    typed = iter(["P 0,0 1", "M 0,0>1,0"])

    def read(prompt: str) -> str:
        asked.append(prompt)
        line = next(typed, None)
        if line is None:
            raise EOFError
        return line

    game = Game.start("hex8_2p")
    people = make_agents(["human"], game.config_key, 1, console, read)
    TerminalGame(game, [people[0], Swapper()], console).run()
    assert game.agent_of_seat == [2, 1]
    assert asked[-1].startswith("seat 2, ring placement")


def test_a_move_is_chosen_by_its_cells_or_by_its_number_in_a_list():
    game = Game.start("hex8_2p")
    shown = session(game, ["human", "human"], ["7", "0,0", "2", "1,0", "2,0 0,0", "0,0 2,0", "1,1 3"])
    assert "   2  places 2 rings on 0,0" in shown
    assert [line for line in ("7", "1,0", "2,0 0,0") if f"No legal move matches '{line}'" not in shown] == []
    assert game.plies == ["P 0,0 2", "M 0,0>2,0", "NL", "NT", "P 1,1 3"]
    assert "Seat 1 moves a stack of 2 from 0,0 to 2,0." in shown


@pytest.mark.parametrize("line", ["T 4,-3", "t 4,-3 3,-4", "4,-4", "2"])
def test_a_region_is_claimed_by_any_of_its_cells(line: str):
    game = Game.from_state("hex8_2p", lesson_start_state(find_lesson("region")))
    shown = session(game, ["human", "human"], ["SP", "2,-2 0,0", line])
    assert "T 3,-4 3,-3 4,-4 4,-3" in game.plies
    assert "Seat 1 pays for the region with the cap of the stack on 0,0 (2 rings) (the only legal move)." in shown


def test_the_aim_the_rules_and_a_hint_are_at_hand_and_a_person_may_resign():
    shown = session(Game.start("hex8_2p"), ["human"], ["rules", "hint", "resign"])
    assert shown.startswith("To win, eliminate 18 rings, or own at least 31 cells")
    assert [it.id for it in LESSONS if it.rule not in shown] == []
    assert "In your place, the computer places " in shown
    assert shown.endswith("Seat 1 resigns on turn 1.\n")


def test_the_end_says_who_won_by_what_and_for_whom_the_last_ring_scored():
    shown = session(Game.from_state("hex8_2p", lesson_start_state(find_lesson("aim"))), ["human"], ["1,0"])
    assert "landing on a marker eliminates the top ring, which scores for the mover." in shown
    assert "You win by eliminating 18 rings" in shown


def test_a_computer_player_makes_every_decision_of_a_recovery_slide():
    markers = dict.fromkeys(["-2,0", "-1,0", "0,0", "1,1"], 1)
    game = play(position("hex8_2p", {"2,-4": "122", "4,-4": "12"}, markers), "NP")
    ply = "RL1 1,1>1,0 @4,-4"
    wanted = set(game.ids_of(ply))
    player = SimpleNamespace(choose=lambda batch, _rows: list(wanted.intersection(batch.legal()[0].tolist())))
    assert ComputerPlayerAdapter(player).choose(game) == ply


def test_a_swap_is_announced():
    game = play(Game.start("hex8_2p"), "P 0,0 1", "M 0,0>1,0")
    shown = session(game, ["human", "human"], ["SW"])
    assert "The players have swapped seats" in shown


def test_a_long_list_of_plies_is_cut():
    game = play(Game.start("hex8_2p"), "P 0,0 1", "M 0,0>1,0")
    assert "... and 138 more" in session(game, ["human", "human"], ["? P"])


def test_saved_files_get_default_names_and_new_folders(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    session(Game.start("hex8_2p"), ["human", "human"], ["save", "svg new/board.svg"])
    assert (tmp_path / "game.json").exists()
    assert (tmp_path / "new" / "board.svg").exists()
