"""`ringrift learn`: the lessons in the terminal, and then a first game."""

from collections.abc import Callable

from rich.console import Console

from ringrift_core.commands.human_player import RESIGN, UNDO, HumanPlayer, print_wrapped, show_board
from ringrift_core.commands.play import TerminalGame, make_agents
from ringrift_core.game import Game
from ringrift_core.game.ply_descriptions import PASSES, describe_ply
from ringrift_core.game.text_board import LEGEND
from ringrift_core.play.lesson_attempt import LessonAttempt
from ringrift_core.play.lessons import FIRST_OPPONENT, GAME, LESSONS, Lesson


def run_tutorial(first: Lesson, console: Console, read: Callable[[str], str]) -> None:
    """Teach the lessons from `first` on, until the learner quits."""
    learner = HumanPlayer(console, read)
    introduction = "You are seat 1. Each cell has its name below it. Type hint to see a solution."
    print_wrapped(console, f"{introduction}\nBoard: {LEGEND}")
    for number in range(LESSONS.index(first) + 1, len(LESSONS) + 1):
        lesson = LESSONS[number - 1]
        print_wrapped(console, f"\nLesson {number} of {len(LESSONS)}: {lesson.title}", "bold")
        console.print(lesson.rule, highlight=False, markup=False)
        if not _run_lesson(lesson, learner, console):
            print_wrapped(console, f"To continue later: ringrift learn {number}")
            return
        if learner.prompt_line("Press Enter to continue, or type quit> ") is None:
            return
    print_wrapped(console, f"\nThat was the last lesson. Now play a whole game against {FIRST_OPPONENT}.", "bold")
    game = Game.start(GAME)
    TerminalGame(game, make_agents(["human", FIRST_OPPONENT], game.config_key, 0, console, read), console).run()


def _run_lesson(lesson: Lesson, learner: HumanPlayer, console: Console) -> bool:
    """Prompt for plies until the lesson is solved; False if the learner stops."""
    attempt = LessonAttempt(lesson)
    while attempt.verdict != "solved":
        game = attempt.replay.game
        first_ply = len(attempt.replay.plies)
        hint = f"In one solution, seat 1 {describe_ply(game.board, game.row, attempt.solutions[0])}."
        choice = learner.choose(game, attempt.feedback_text, hint)
        if choice is None or choice == RESIGN:
            return False

        if choice != UNDO:
            attempt.play(choice)
        for ply in attempt.replay.plies[first_ply:]:
            if ply.text not in PASSES:
                print_wrapped(console, f"Seat {ply.seat} {ply.says}.")
        if attempt.verdict == "wrong":
            print_wrapped(console, f"Not quite. {attempt.feedback_text} Try again.", "bold")
        if choice == UNDO or attempt.verdict == "wrong":
            attempt = LessonAttempt(lesson)
    show_board(console, attempt.replay.game)
    print_wrapped(console, f"Correct. {attempt.feedback_text}", "bold")
    return True
