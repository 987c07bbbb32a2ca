"""Every lesson says what the engine does."""

from collections.abc import Callable, Iterator

import pytest

from ringrift_core.errors import RulesError
from ringrift_core.game import Game
from ringrift_core.game.illegal_plies import PLY_MEANINGS
from ringrift_core.game.ply_descriptions import PASSES
from ringrift_core.play.lesson_attempt import LessonAttempt, replay_lesson_attempt
from ringrift_core.play.lessons import LESSONS, Lesson, find_lesson, lessons_for_plies


def gained(game: Game) -> tuple[int, int]:
    """The eliminated rings and the territory of the learner."""
    return game.state()["e"][0], game.state()["t"][0]


def stacks(game: Game) -> list[str]:
    return sorted(game.state()["s"].values())


def is_won(game: Game) -> bool:
    return game.outcome is not None and (game.outcome.winner, game.outcome.reason) == (1, "ring")


def distance(text: str) -> int:
    """Of a move from the centre."""
    x, y = map(int, text.partition(">")[2].split(","))
    return max(abs(x), abs(y), abs(x + y))


ACHIEVED: dict[str, Callable[[Game], bool]] = {  # what the tasks ask for and the success claims
    "aim": is_won,
    "move": lambda it: distance(it.plies[0]) == 3 and it.state()["m"] == {"0,0": 1},
    "place": lambda it: gained(it) == (1, 0) and it.state()["s"].get("2,0") == "1",
    "control": lambda it: it.state()["s"].get("0,0") == "221",
    "markers": lambda it: gained(it) == (0, 2),
    "capture": lambda it: stacks(it) == ["111", "211", "222"] and gained(it) == (0, 0),
    "chain": lambda it: stacks(it) == ["221"] and it.state()["s"].keys() <= {"1,2", "0,2"},
    "line": lambda it: gained(it) == (1, 4) and stacks(it) == ["1", "21", "22"],
    "long-line": lambda it: gained(it) == (0, 4) and len(it.state()["m"]) == 1,
    "region": lambda it: gained(it) == (5, 9),
    "score": is_won,
    "blocked": lambda it: gained(it) == (10, 0) and it.state()["s"]["-4,0"] == "2",
    "recovery": lambda it: gained(it) == (1, 4) and stacks(it) == ["22"],
}


def ends(lesson: Lesson, plies: tuple[str, ...] = ()) -> Iterator[LessonAttempt]:
    """Every way in which an attempt can end."""
    attempt = LessonAttempt(lesson)
    for text in plies:
        attempt.play(text)
    if attempt.verdict != "open":
        yield attempt
        return
    assert attempt.solutions, f"a right ply leads to a task without a solution: {plies}"
    for text in attempt.replay.game.legal_plies():
        yield from ends(lesson, (*plies, text))


@pytest.mark.parametrize("lesson", LESSONS, ids=lambda it: it.id)
def test_exactly_the_right_plies_achieve_what_a_lesson_asks_for(lesson: Lesson):
    found = {(it.verdict, ACHIEVED[lesson.id](it.replay.game)) for it in ends(lesson)}
    assert found == {("solved", True), ("wrong", False)}


def test_every_kind_of_choice_has_a_rule():
    alone = PLY_MEANINGS.keys() - PASSES.keys() - {"RL1", "RL2", "RF", "RS"} | {"SR"}  # slides come with SR
    assert [letter for letter in alone if not lessons_for_plies([letter])] == []


def test_a_wrong_ply_is_shown_with_help_and_ends_the_attempt():
    lesson = find_lesson("place")
    begun, wrong = replay_lesson_attempt(lesson, []), replay_lesson_attempt(lesson, ["p 0,0 3"])
    assert (begun.verdict, begun.solution, sorted(begun.cells.values())) == ("open", "P 0,0 2", ["m2", "s22"])
    assert (wrong.verdict, wrong.says, wrong.legal) == ("wrong", lesson.tasks[0].help, ())
    assert "s111" in wrong.cells.values()
    with pytest.raises(RulesError, match="start the lesson again"):
        replay_lesson_attempt(lesson, ["P 0,0 3", "M 0,0>3,0"])
    with pytest.raises(RulesError, match="unknown lesson 'x'; choose 1 to 13"):
        find_lesson("x")
