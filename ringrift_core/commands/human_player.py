"""HumanPlayer: prompts a person at the terminal for a ply, and handles the commands typed in between."""

import json
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

import numpy as np
from rich.console import Console
from rich.text import Text

from ringrift_core.errors import RulesError, StorageError
from ringrift_core.game import Game
from ringrift_core.game.illegal_plies import PLY_MEANINGS, legal_ply_prefixes
from ringrift_core.game.ply_descriptions import describe_ply, turn_prompt
from ringrift_core.game.svg_board import SEAT_COLOURS
from ringrift_core.game.text_board import CELL_WIDTH, LEGEND, fit_cell_width, render_text_board
from ringrift_core.game.typed_plies import match_abbreviation, normalise_ply
from ringrift_core.play.engine import PlayEngine, compute_hint
from ringrift_core.play.lessons import LESSONS, Lesson, lessons_for_plies
from ringrift_core.players.names import EXPERT
from ringrift_core.text_normalization import normalize_keyword

UNDO = "undo"
RESIGN = "resign"
SEAT_STYLES = {seat: f"bold {style.fill}" for seat, style in SEAT_COLOURS.items()}
LISTED_PLIES_MAX = 40  # longest list of legal plies that is printed
MENU_MAX = 12  # with at most this many legal plies, the menu is shown automatically
HELP = """\
Type a number from the list, a move in notation, or just some of its cells:
  0,0 2      place 2 rings on 0,0
  0,0 2,0    move or capture from 0,0 to 2,0
  2,0        the move, line or region with this cell; if there are several, they are listed
Or one of:
  ?          explain this step and list the legal moves
  ? TEXT     list the legal moves that begin with TEXT, for example: ? M 0,0
  rules      show all rules
  hint       ask the computer for a move
  undo       undo your last move; repeat it to go further back
  svg FILE   save a picture of the position
  save FILE  save the record of the game so far
  resign     give up the game
  quit       end the session"""


class HumanPlayer:
    """A person at the terminal, who is prompted until the input is a legal ply."""

    def __init__(self, console: Console, read: Callable[[str], str]) -> None:
        self._console = console
        self._read = read
        self._engine = PlayEngine(np.random.default_rng(0))
        self._menu: Sequence[str] = ()  # the plies of the latest numbered list

    def choose(self, game: Game, task: str = "", hint: str = "") -> str | None:
        """Read commands until one is a legal ply, UNDO or RESIGN; None ends the session.

        A lesson replaces the usual prompt with its `task`, and the computer's advice with its `hint`.
        """
        show_board(self._console, game)
        plies = game.legal_plies()
        print_wrapped(self._console, task or turn_prompt(game, plies), "bold")
        self._menu = ()
        options = self._build_ply_menu(game, plies) if len(plies) <= MENU_MAX else _input_instructions(plies)
        print_wrapped(self._console, options)

        while (line := self.prompt_line(f"seat {game.player}, {game.phase.replace('_', ' ')}> ")) is not None:
            if normalize_keyword(line) in {UNDO, RESIGN}:
                return normalize_keyword(line)
            matches = self._match_input_to_plies(line, plies)
            if len(matches) == 1:
                return matches[0]
            response = self._build_ply_menu(game, matches) if matches else self._handle_command(game, line, hint)
            print_wrapped(self._console, response)
        return None

    def prompt_line(self, prompt: str) -> str | None:
        """Read a line from the person. Return None if they quit or the input ends."""
        try:
            line = self._read(prompt).strip()
        except EOFError, KeyboardInterrupt:
            self._console.print()
            return None
        except UnicodeDecodeError:
            raise StorageError("the input is not UTF-8; save the ply file as UTF-8") from None
        return None if normalize_keyword(line) in {"quit", "exit", "q"} else line

    def _match_input_to_plies(self, line: str, plies: Sequence[str]) -> list[str]:
        """Return the legal plies that the input may mean: by exact notation, menu number or abbreviation."""
        text = normalise_ply(line)
        if text in plies:
            return [text]
        numbered = [ply for number, ply in enumerate(self._menu, 1) if text == str(number)]
        return numbered or match_abbreviation(line, plies)

    def _build_ply_menu(self, game: Game, plies: Sequence[str]) -> str:
        self._menu = plies[:LISTED_PLIES_MAX]
        state = game.row
        lines = [f"{number:4}  {describe_ply(game.board, state, ply)}" for number, ply in enumerate(self._menu, 1)]
        return "\n".join(lines) + _truncation_note(plies)

    def _handle_command(self, game: Game, line: str, hint: str) -> str:
        first, rest = [*line.split(maxsplit=1), "", ""][:2]
        command = normalize_keyword(first)
        try:
            match command:
                case "?":
                    return explain_phase(game, normalise_ply(rest))
                case "" | "help":
                    return HELP
                case "rules":
                    return _format_rules(LESSONS)
                case "hint":
                    return hint or compute_hint(game, self._engine, EXPERT).says
                case "svg" | "save":
                    default_name = "game.svg" if command == "svg" else "game.json"
                    return save_record_or_svg(Path(rest or default_name), command, game)
            if command.lstrip("-")[:1].isdigit():
                return f"No legal move matches {line!r}. Type ? to see the rule and the legal moves."
            game.play(line)  # raises a RulesError that explains why the ply is illegal
        except (RulesError, StorageError) as error:
            return str(error)
        raise AssertionError("a ply that is not in the legal list was played")


def print_wrapped(console: Console, text: str, style: str | None = None) -> None:
    """Print a string as it is; in a terminal, long lines break between words."""
    console.print(text, style=style, highlight=False, markup=False, emoji=False, soft_wrap=not console.is_terminal)


def explain_phase(game: Game, prefix: str) -> str:
    """Explain the current phase and its legal plies by kind; with a `prefix`, list the plies that begin with it."""
    plies = game.legal_plies()
    if prefix:
        if matches := [ply for ply in plies if ply.startswith(prefix)]:
            return "\n".join(matches[:LISTED_PLIES_MAX]) + _truncation_note(matches)
        return f"no legal move begins with {prefix!r}"

    kinds = []
    for letter in legal_ply_prefixes(plies):
        kind_plies = [ply for ply in plies if ply.split(" ", 1)[0] == letter]
        examples = "; ".join(kind_plies[:4]) + ("; ..." if len(kind_plies) > 4 else "")
        kinds.append(f"  {letter:4}{PLY_MEANINGS[letter]} ({len(kind_plies)}): {examples}")
    return "\n".join([_format_rules(lessons_for_plies(plies)), *kinds, f"Board: {LEGEND}", HELP])


def show_board(console: Console, game: Game) -> None:
    """Print the board, with each seat in its colour."""
    view = game.view()
    cell_width = fit_cell_width(view, console.width) if console.is_terminal else CELL_WIDTH
    text = Text(render_text_board(view, named=True, cell_width=cell_width))

    text.highlight_regex(r"-?\d+,-?\d+", "dim")
    for seat, style in SEAT_STYLES.items():
        text.highlight_regex(rf"(?<=[\s])([*#]{seat}|[1-4]{{0,3}}{seat}|{seat}:\d+/\d+)(?=\s)", style)
        text.highlight_regex(rf"seat {seat} .*", style.removeprefix("bold "))
    if cell_width < CELL_WIDTH:
        # Lines of x coordinates look like rings, so their colour is reset.
        text.highlight_regex(r"(?m)^ +(-?\d+ +)+-?\d+ *$", "not bold dim default")
    console.print()
    console.print(text, soft_wrap=not console.is_terminal)


def save_record_or_svg(path: Path, kind: str, game: Game) -> str:
    """Write a picture (`kind` svg) or the record of a game, and return a confirmation; StorageError if that fails."""
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        text = game.svg() if kind == "svg" else json.dumps(game.to_json(path.stem)) + "\n"
        path.write_text(text, encoding="utf-8")
    except OSError as error:
        raise StorageError(f"cannot write {path}: {error}") from None
    return f"wrote {path}"


def _input_instructions(plies: Sequence[str]) -> str:
    letters = legal_ply_prefixes(plies)
    instruction = (
        "a cell and the number of rings, such as 0,0 2" if "P" in letters else "the cell to move from or to, or both"
    )
    passes = "".join(f"; {letter} to {PLY_MEANINGS[letter]}" for letter in letters if letter in plies)
    return f"Type {instruction}{passes}; ? for help."


def _format_rules(lessons: Iterable[Lesson]) -> str:
    return "\n".join(f"{lesson.title}. {lesson.rule}\n" for lesson in lessons)


def _truncation_note(plies: Sequence[str]) -> str:
    return f"\n... and {len(plies) - LISTED_PLIES_MAX} more" if len(plies) > LISTED_PLIES_MAX else ""
