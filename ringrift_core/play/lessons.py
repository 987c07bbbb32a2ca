"""The lessons: each idea of the game as a rule, a position and a move to find. Loads no kernels.

The dashboard and the terminal teach with them, and show the same rules during a game, so a rule must hold on every
board. The learner has seat 1 of GAME. tests/unit/play/test_lessons.py checks each lesson against the engine.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from ringrift_core.errors import InvalidArgumentError

GAME = "hex8_2p"
FIRST_OPPONENT = "beginner"


@dataclass(frozen=True, slots=True)
class LessonTask:
    """A move to find."""

    prompt: str
    solutions: tuple[str, ...]  # plies in notation, with the wildcards of fnmatch
    help: str  # shown after a wrong move


@dataclass(frozen=True, slots=True)
class Lesson:
    """A rule, and a position in which to use it."""

    id: str
    title: str
    rule: str
    letters: tuple[str, ...]  # during a game the rule is shown when a legal ply begins with one of these
    tasks: tuple[LessonTask, ...]
    success: str
    stacks: Mapping[str, str]  # owners of the rings from bottom to top, by cell
    markers: Mapping[str, int] = field(default_factory=dict)
    territory: Mapping[str, int] = field(default_factory=dict)
    eliminated: tuple[int, int] = (0, 0)
    hand: int | None = None  # rings in the learner's hand; None means all that are left
    before: tuple[str, ...] = ("SP",)  # plies of the turn that are already played


# A fifth marker on 2,-2 cuts off the corner's four cells.
CORNER_WALL = dict.fromkeys(("2,-4", "2,-3", "3,-2", "4,-2"), 1)

LESSONS = (
    Lesson(
        id="aim",
        title="How to win",
        rule="Win by eliminating enough rings (18 for two players on a small board) or by taking enough territory "
        "(more than half of the board for two players). Every ring that leaves the game during your turn scores for "
        "you, even one of your own. The simplest way: a stack that lands on any marker loses its top ring, and the "
        "marker disappears.",
        letters=(),
        stacks={"-2,0": "1", "1,-3": "22"},
        markers={"1,0": 2},
        eliminated=(17, 12),
        hand=0,
        before=(),
        tasks=(
            LessonTask(
                "You have eliminated 17 rings and need one more. Land your ring on the marker on 1,0.",
                ("M -2,0>1,0",),
                "Only landing on the marker eliminates a ring. Stop exactly on 1,0.",
            ),
        ),
        success="Your own ring left the game and scored for you. That makes 18, so you win.",
    ),
    Lesson(
        id="move",
        title="Moving",
        rule="Move a stack you control, one with your ring on top, in a straight line. It must go at least as many "
        "cells as it has rings, and may go further. Other stacks and territory block the way. The stack leaves one of "
        "your markers on the cell where it started.",
        letters=("M",),
        stacks={"0,0": "111", "0,2": "2222"},
        territory={"-2,0": 2},
        tasks=(
            LessonTask(
                "Move your stack of 3 the shortest distance that is allowed.",
                ("M 0,0>3,0", "M 0,0>3,-3", "M 0,0>0,-3", "M 0,0>-3,3"),
                "That was 4 cells. A stack of 3 needs to move only 3.",
            ),
        ),
        success="Three rings, three cells. Your marker now lies on 0,0, where the stack started.",
    ),
    Lesson(
        id="place",
        title="Placing rings",
        rule="A turn has five steps: place, move, capture, lines, regions. Place 1 to 3 rings on an empty cell; you "
        "must then move that stack, so it needs room to move. More rings make a stronger stack that has to move "
        "further. You may skip placing if one of your stacks can move. Rings cannot be placed on markers or territory.",
        letters=("P",),
        stacks={"1,-3": "22"},
        markers={"2,0": 2},
        before=(),
        tasks=(
            LessonTask(
                "On 0,0, place the tallest stack that can then land on the marker two cells away.",
                ("P 0,0 2",),
                "Place on 0,0. A stack of 3 would have to pass the marker, and 1 ring is not the most you can use.",
            ),
            LessonTask("Now land the stack on the marker.", ("M 0,0>2,0",), "The marker is on 2,0."),
        ),
        success="The stack lost its top ring on the marker, which scores one ring for you.",
    ),
    Lesson(
        id="control",
        title="Taking over a stack",
        rule="You may instead place exactly one ring on any stack, yours or an opponent's. Whoever owns the top ring "
        "controls the whole stack, and you must then move it, so it needs room to move. In a game of two, the second "
        "player may also swap sides once, on their first turn.",
        letters=("P", "SW"),
        stacks={"0,0": "22", "-3,1": "1"},
        before=(),
        tasks=(
            LessonTask(
                "Take control of your opponent's stack.", ("P 0,0 1",), "Place your ring on top of the stack on 0,0."
            ),
        ),
        success="The stack is yours now, with two of your opponent's rings buried in it. It has to move 3 cells.",
    ),
    Lesson(
        id="markers",
        title="Passing over markers",
        rule="Markers never block a stack. An opponent's marker that you pass over becomes your marker. Your own "
        "marker that you pass over becomes your territory. Territory is permanent: nobody can enter or cross it.",
        letters=("M",),
        stacks={"0,0": "1", "1,-3": "22"},
        markers={"1,0": 1, "2,0": 1, "-1,0": 2, "-2,0": 2},
        tasks=(
            LessonTask(
                "Gain two cells of territory with one move.",
                ("M 0,0>3,0", "M 0,0>4,0"),
                "Only your own markers become territory, and only if you pass over them. Go beyond 2,0.",
            ),
        ),
        success="Both markers became your territory. Your opponent's markers would only have changed colour.",
    ),
    Lesson(
        id="capture",
        title="Capturing",
        rule="The cap of a stack is the run of rings of one colour at its top. To capture, jump over the first stack "
        "in a straight line, even your own; your cap must be at least as tall as its cap. Land beyond it, at least as "
        "many cells from your start as you have rings. Its top ring goes to the bottom of your stack; it stays in the "
        "game and does not score. You may capture instead of moving, or right after a move.",
        letters=("C",),
        stacks={"0,0": "11", "1,0": "222", "-1,0": "1112"},
        tasks=(
            LessonTask(
                "Your cap is 2. Capture a ring from the stack whose cap is low enough.",
                ("C 0,0*-1,0>*",),
                "The cap matters, not the height. The stack on -1,0 has four rings but a cap of 1: jump over it.",
            ),
        ),
        success="You took its top ring. That uncovered a ring of yours, so you now control that stack too.",
    ),
    Lesson(
        id="chain",
        title="Chains of captures",
        rule="After a capture, the same stack must keep capturing for as long as it can. It may turn in any direction "
        "and jump the same stack again. It grows by one ring with each capture, so the shortest jump gets longer.",
        letters=("K",),
        stacks={"-2,0": "1", "-1,0": "2", "1,1": "2"},
        tasks=(
            LessonTask(
                "Capture both rings. Jump over -1,0 and land in line with the ring on 1,1.",
                ("C -2,0*-1,0>[12],0",),
                "Jump over -1,0 and land on 1,0 or 2,0: from there a straight line leads over 1,1.",
            ),
            LessonTask(
                "Now you must capture again. Land as close as your stack of 2 allows.",
                ("K 1,0*1,1>1,2", "K 2,0*1,1>0,2"),
                "That captures too, but a stack of 2 may land right behind the ring, two cells from its start.",
            ),
        ),
        success="The second capture was compulsory. Your stack now holds both captured rings.",
    ),
    Lesson(
        id="line",
        title="Lines and their price",
        rule="Four of your markers in a straight row are a line (three on a small board with more than two players). "
        "After your move, the line becomes your territory. The price is the top ring of any stack you control; that "
        "ring is eliminated and scores for you.",
        letters=("L", "EL"),
        stacks={"1,0": "11", "-4,4": "21", "0,-4": "22"},
        markers={"-2,0": 1, "-1,0": 1, "0,0": 1},
        tasks=(
            LessonTask(
                "Complete a line. Remember that a stack leaves a marker where it starts.",
                ("M 1,0>[1-4],*", "M 1,0>-?,[234]"),
                "Move the stack on 1,0 away, but not across your three markers.",
            ),
            LessonTask(
                "Pay for the line, and keep control of both your stacks.",
                ("EL [1-4],*", "EL -[1-3],*"),
                "Under your ring on -4,4 lies one of your opponent's. Pay with the stack that has two of your rings.",
            ),
        ),
        success="You gained four cells of territory, and the ring you spent counts toward your score.",
    ),
    Lesson(
        id="long-line",
        title="Longer lines",
        rule="If a line is longer than it needs to be, you choose: take all of it and pay one ring, or take only the "
        "minimum length and pay nothing.",
        letters=("O1", "O2"),
        stacks={"0,0": "1", "2,-4": "22"},
        markers={"-2,0": 1, "-1,0": 1, "1,0": 1, "2,0": 1},
        before=("SP", "M 0,0>0,2"),
        tasks=(
            LessonTask(
                "You have a line of five and only one ring on the board. Take territory and keep the ring.",
                ("O2 *",),
                "All five markers cost you your only ring on the board. Choose just four of them.",
            ),
        ),
        success="Four cells for free. The fifth marker stays on the board.",
    ),
    Lesson(
        id="region",
        title="Regions and their price",
        rule="A region is an area cut off by markers of one colour, territory and the edge of the board. You may claim "
        "it if at least one player with rings on the board controls no stack in it. The region and the markers around "
        "it become your territory, and all rings in it are eliminated and score for you. The price is the whole cap of "
        "one of your stacks outside the region.",
        letters=("T", "ET"),
        stacks={"2,-2": "11", "4,-4": "222", "-4,0": "2"},
        markers=CORNER_WALL,
        tasks=(
            LessonTask(
                "Your markers almost cut off the corner at the top right. Close the gap by moving out of it.",
                ("M 2,-2>[0-]*", "M 2,-2>2,[012]"),
                "Move the stack away from the corner, without crossing your markers.",
            ),
            LessonTask("Claim the corner.", ("T 3,-4 *",), "Choose a cell of the corner, such as 4,-4."),
        ),
        success="Four cells and five markers became territory. The three rings inside and the two you paid all scored.",
    ),
    Lesson(
        id="score",
        title="What counts for whom",
        rule="An eliminated ring always scores for the player whose turn it is, whatever its colour. So the rings you "
        "pay score for you too. Captured rings and markers do not score. The winner is decided at the end of a turn.",
        letters=("EL", "ET", "F"),
        stacks={"2,-2": "1", "-3,0": "111", "-1,4": "22"},
        markers=CORNER_WALL,
        eliminated=(15, 9),
        hand=0,
        before=("NP", "M 2,-2>1,-1", "NL", "T 3,-4 3,-3 4,-4 4,-3"),
        tasks=(
            LessonTask(
                "You have 15 of 18 rings and must pay for a region. Pay so that you win.",
                ("ET -3,0",),
                "That makes only 16. Here the higher price is better: pay with the cap of 3.",
            ),
        ),
        success="The three rings you paid scored for you: 18 of 18.",
    ),
    Lesson(
        id="blocked",
        title="When you cannot move",
        rule="If you control a stack but can neither place, move nor capture, you must eliminate the whole cap of one "
        "of your stacks. Those rings score for you. A player who is the only one able to place, move or capture for "
        "three rounds in a row wins.",
        letters=("F",),
        stacks={"-4,0": "2111", "4,0": "11221", "0,3": "22"},
        territory=dict.fromkeys(("-2,0", "-4,2", "-2,-2", "2,0", "4,-2", "2,2"), 2),
        eliminated=(7, 6),
        hand=0,
        before=(),
        tasks=(
            LessonTask(
                "Your hand is empty and both your stacks are blocked. Give up the cap that scores more.",
                ("F -4,0",),
                "That stack is taller, but its cap is only 1. The stack on -4,0 has a cap of 3.",
            ),
        ),
        success="Three rings scored for you. The ring that was under them gives the stack to your opponent.",
    ),
    Lesson(
        id="recovery",
        title="Without a stack",
        rule="If you control no stack but have a buried ring, you may slide one of your markers one cell instead of "
        "moving. The slide must complete a line if any slide can; otherwise it may go to an empty cell, or onto a "
        "stack to eliminate its top ring. A slide costs one of your buried rings, which scores for you.",
        letters=("SR", "ER"),
        stacks={"2,-4": "122"},
        markers={"-2,0": 1, "-1,0": 1, "0,0": 1, "1,1": 1},
        tasks=(
            LessonTask("Slide a marker to complete a line.", ("RL1 1,1>1,0 *",), "Slide the marker on 1,1 to 1,0."),
        ),
        success="The line became your territory, and your buried ring paid for it.",
    ),
)


def find_lesson(name: str) -> Lesson:
    """The lesson with an id, or with a number from 1; InvalidArgumentError if there is none."""
    for number, lesson in enumerate(LESSONS, 1):
        if name in {lesson.id, str(number)}:
            return lesson
    ids = ", ".join(lesson.id for lesson in LESSONS)
    raise InvalidArgumentError(f"unknown lesson {name[:40]!r}; choose 1 to {len(LESSONS)}, or {ids}")


def lessons_for_plies(legal: Iterable[str]) -> list[Lesson]:
    """The lessons whose rules apply to a choice among these plies."""
    letters = {text.partition(" ")[0] for text in legal}
    return [lesson for lesson in LESSONS if letters.intersection(lesson.letters)]
