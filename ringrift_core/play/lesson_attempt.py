"""LessonAttempt: a learner's progress through one lesson, checked ply by ply."""

from collections.abc import Sequence
from fnmatch import fnmatchcase
from typing import Any

from ringrift_core.errors import PreconditionError
from ringrift_core.game import Board, Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.state_vector import initial_state
from ringrift_core.play import annotated_replay
from ringrift_core.play.lessons import GAME, Lesson
from ringrift_core.play.play_sessions import build_legal_ply
from ringrift_core.play.schemas import LessonState, LessonVerdict


class LessonAttempt:
    """One attempt at a lesson, which ends with the last task or the first wrong ply."""

    def __init__(self, lesson: Lesson) -> None:
        game = Game.from_state(GAME, lesson_start_state(lesson))
        for text in lesson.before:
            game.play(text)
        game.advance()
        self.lesson = lesson
        self.replay = annotated_replay.GameReplay(game)
        self.verdict: LessonVerdict = "open"
        self._tasks_done = 0

    @property
    def feedback_text(self) -> str:
        """The present task, the help after a wrong ply, or what was achieved."""
        if self.verdict == "solved":
            return self.lesson.success
        task = self.lesson.tasks[self._tasks_done]
        return task.prompt if self.verdict == "open" else task.help

    @property
    def solutions(self) -> list[str]:
        """The legal plies that solve the present task."""
        if self.verdict != "open":
            return []
        patterns = self.lesson.tasks[self._tasks_done].solutions
        return [
            text for text in self.replay.game.legal_plies() if any(fnmatchcase(text, pattern) for pattern in patterns)
        ]

    def play(self, text: str) -> None:
        """Play a ply and the forced ones after it; RulesError if it is illegal, PreconditionError after the end."""
        if self.verdict != "open":
            raise PreconditionError("this attempt has ended; start the lesson again")
        solutions = self.solutions
        number = len(self.replay.plies)
        self.replay.play_ply(text)
        self.replay.play_forced()
        if self.replay.plies[number].text not in solutions:
            self.verdict = "wrong"
            return
        self._tasks_done += 1
        if self._tasks_done == len(self.lesson.tasks):
            self.verdict = "solved"


def replay_lesson_attempt(lesson: Lesson, plies: Sequence[str]) -> LessonState:
    """Return the state of a lesson after the plies that a learner has chosen."""
    attempt = LessonAttempt(lesson)
    for text in plies:
        attempt.play(text)
    game = attempt.replay.game
    board = game.board
    state = game.row
    legal = game.legal_plies() if attempt.verdict == "open" else []
    return LessonState(
        board=annotated_replay.build_board_shape(board),
        limits=annotated_replay.game_rule_thresholds(game),
        cells=annotated_replay.changed_cells(board, initial_state(board, game.variant), state),
        standing=annotated_replay.seat_scores(state),
        plies=tuple(attempt.replay.plies),
        verdict=attempt.verdict,
        says=attempt.feedback_text,
        legal=tuple(build_legal_ply(board, state, text) for text in legal),
        solution=next(iter(attempt.solutions), None),
    )


def lesson_start_state(lesson: Lesson) -> dict[str, Any]:
    """Build a lesson's position in the format of game records. Rings that are nowhere else go to the hands."""
    supply = Board.of(ConfigKey.parse(GAME).board_type).shape.rings_per_player
    rings = "".join(lesson.stacks.values())
    hand = supply - rings.count("1") - lesson.eliminated[0] if lesson.hand is None else lesson.hand
    return {
        "s": dict(lesson.stacks),
        "m": dict(lesson.markers),
        "c": dict(lesson.territory),
        "h": [hand, 2 * supply - len(rings) - sum(lesson.eliminated) - hand],
        "e": list(lesson.eliminated),
        "t": [list(lesson.territory.values()).count(seat) for seat in (1, 2)],
    }
