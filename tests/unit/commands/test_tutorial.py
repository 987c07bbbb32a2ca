"""`ringrift learn`: the lessons with a scripted learner."""

import io

from rich.console import Console

from ringrift_core.commands.tutorial import run_tutorial
from ringrift_core.play.lessons import LESSONS, find_lesson

SOLUTIONS = (
    "1,0", "3,0", "0,0 2 / 2,0", "0,0 1", "3,0", "-2,0", "1,0 / 1,2", "1,0 3,0 / 3,0", "2", "0,0 / 4,-4", "-3,0",
    "-4,0", "1",
)  # fmt: skip


def session(first: str, lines: list[str]) -> str:
    out, typed = io.StringIO(), iter([*lines, "quit"])
    run_tutorial(find_lesson(first), Console(file=out, width=1000, color_system=None), lambda _: next(typed))
    return out.getvalue()


def test_all_lessons_are_solved_by_typing_cells_and_numbers_and_a_game_follows():
    shown = session("1", [line for it in SOLUTIONS for line in (*it.split(" / "), "")])
    assert [it.id for it in LESSONS if it.rule not in shown or f"Correct. {it.success}" not in shown] == []
    assert "Not quite" not in shown
    assert shown.endswith("stopped after 0 plies\n")


def test_a_wrong_move_is_explained_and_the_lesson_begins_again():
    shown = session("markers", ["-3,0", "hint"])
    assert "Not quite. Only your own markers become territory" in shown
    assert shown.count("Gain two cells of territory") == 2
    assert "In one solution, seat 1 moves a ring from 0,0 to 3,0." in shown
    assert shown.endswith("To continue later: ringrift learn 5\n")


def test_moves_are_narrated_undo_restarts_the_lesson_and_resigning_leaves_it():
    shown = session("place", ["0,0 2", "undo", "resign"])
    assert shown.startswith("You are seat 1.")
    assert f"Lesson 3 of {len(LESSONS)}" in shown
    assert "Seat 1 places 2 rings on 0,0." in shown
    assert shown.count(find_lesson("place").tasks[0].prompt) == 2
    assert shown.endswith("ringrift learn 3\n")
