"""`ringrift play`: plays a game in the terminal, with any mix of people and computer players."""

import json
import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

import numpy as np
from rich.console import Console
from rich.text import Text

from ringrift_core.errors import RulesError, StorageError
from ringrift_core.game import Game, GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.explain import MEANINGS, ply_letters
from ringrift_core.game.svg import SEAT_COLOURS
from ringrift_core.game.text_board import LEGEND
from ringrift_core.game.typed_ply import normalise_ply
from ringrift_core.game.words import PASSES, ending
from ringrift_core.players.names import player_name
from ringrift_core.players.player import Player
from ringrift_core.players.roster import player_of
from ringrift_core.typed_text import keyword

SEAT_STYLES = {seat: f"bold {look.fill}" for seat, look in SEAT_COLOURS.items()}
LISTED = 40  # legal plies shown by one `?`
HELP = """\
Type a move as the list shows it, or one of:
  ?          explain this step and list the legal moves
  ? TEXT     list the legal moves that begin with TEXT, for example: ? M 0,0
  undo       undo your last move
  svg FILE   save a picture of the position
  save FILE  save the record of the game so far
  quit       end the session"""
PHASE_HELP = {
    "ring_placement": "Place 1 to 3 rings on an empty cell or one ring on any stack, or skip this step if one of your "
    "stacks can move. You must move the stack that you just placed on.",
    "movement": (
        "Move a stack you control in a straight line, at least as far as it is high; it leaves a marker. Or "
        "capture: jump over the first stack in line if your cap is at least as high as its cap. Opponents' "
        "markers that you pass become yours, and your own collapse to territory; landing on a marker costs your "
        "top ring."
    ),
    "capture": "You may capture with the stack that just moved, or stop here.",
    "chain_capture": "The capturing stack must continue while it can.",
    "line_processing": "Your lines of markers become territory. Taking a whole line costs you the top ring of one of "
    "your stacks; taking only the minimum length of a longer line is free.",
    "territory_processing": "You can claim a region enclosed by markers of one colour, if not every player has a stack "
    "in it. It costs you all rings of your colour on top of a stack outside the region.",
    "forced_elimination": "You had no legal move this turn. Choose a stack to lose its top rings.",
}


class MoveChooser(Protocol):
    """A person or a computer player: chooses the text of a legal ply, "undo", or None to stop the game."""

    def choose(self, game: Game) -> str | None:
        """Choose one of `game.legal_plies()`, "undo" or None."""


class Computer:
    """A player of the roster, asked decision by decision until a ply is complete."""

    def __init__(self, player: Player) -> None:
        self._player = player

    def choose(self, game: Game) -> str | None:
        """Ask the player for decisions until they make up one ply, and return that ply."""
        left = game.legal()
        batch = GameBatch.of(game)
        made = 0
        while len(left) > 1:
            ids = batch.legal()[0]
            decision = int(ids[0] if len(ids) == 1 else self._player.choose(batch, np.zeros(1, np.int64))[0])
            batch.apply([decision])
            left = {text: sequence for text, sequence in left.items() if sequence[made] == decision}
            made += 1
        return next(iter(left))


class Human:
    """A person at the terminal, who is asked until the input is a legal ply."""

    def __init__(self, console: Console, read: Callable[[str], str]) -> None:
        self._console = console
        self._read = read

    def choose(self, game: Game) -> str | None:
        """Read commands until one is a legal ply or ends the session."""
        show_board(self._console, game)
        plies = game.legal_plies()
        self._console.print(f"{len(plies)} legal moves ({', '.join(ply_letters(plies))}); type ? for help", style="dim")
        while True:
            try:
                line = self._read(f"seat {game.player}, {game.phase.replace('_', ' ')}> ").strip()
            except (EOFError, KeyboardInterrupt):
                self._console.print()
                return None
            except UnicodeDecodeError:
                raise StorageError("the input is not UTF-8; save a file of plies as UTF-8") from None
            ply, command = normalise_ply(line), keyword(line)
            if ply in plies:
                return ply
            if command in {"quit", "exit", "q"}:
                return None
            if command == "undo":
                return command
            self._console.print(self._answer(game, line), highlight=False, markup=False, soft_wrap=True)

    def _answer(self, game: Game, line: str) -> str:
        first, rest = [*line.split(maxsplit=1), "", ""][:2]
        word = keyword(first)
        try:
            if word == "?":
                return explain_phase(game, normalise_ply(rest))
            if word in {"", "help"}:
                return HELP
            if word in {"svg", "save"}:
                return _write(Path(rest or f"game.{'svg' if word == 'svg' else 'json'}"), word, game)
            game.play(line)
        except (RulesError, StorageError) as error:
            return str(error)
        raise AssertionError("a ply that is not in the legal list was played")


def explain_phase(game: Game, prefix: str) -> str:
    """Explain the current phase and its legal plies by kind; with a `prefix`, list the plies that begin with it."""
    plies = game.legal_plies()
    if prefix:
        found = [ply for ply in plies if ply.startswith(prefix)]
        more = f"\n... and {len(found) - LISTED} more" if len(found) > LISTED else ""
        return "\n".join(found[:LISTED]) + more if found else f"no legal move begins with {prefix!r}"
    kinds = []
    for letter in ply_letters(plies):
        of_kind = [ply for ply in plies if ply.split(" ", 1)[0] == letter]
        examples = "; ".join(of_kind[:4]) + ("; ..." if len(of_kind) > 4 else "")
        kinds.append(f"  {letter:4}{MEANINGS[letter]} ({len(of_kind)}): {examples}")
    return "\n".join([PHASE_HELP[game.phase], *kinds, f"Board: {LEGEND}", HELP])


def show_board(console: Console, game: Game) -> None:
    """Print the board, with each seat in its colour."""
    text = Text(game.text())
    for seat, style in SEAT_STYLES.items():
        text.highlight_regex(rf"(?<=[\s])([*#]{seat}|[1-4]{{0,3}}{seat}|{seat}:\d+/\d+)(?=\s)", style)
        text.highlight_regex(rf"seat {seat} .*", style.removeprefix("bold "))
    console.print()
    console.print(text, no_wrap=True, crop=False)


def _write(path: Path, kind: str, game: Game) -> str:
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        text = game.svg() if kind == "svg" else json.dumps(game.to_json(path.stem)) + "\n"
        path.write_text(text, encoding="utf-8")
    except OSError as error:
        raise StorageError(f"cannot write {path}: {error}") from None
    return f"wrote {path}"


@dataclass(frozen=True, slots=True)
class TerminalTable:
    """A game in the terminal and the agents that play it."""

    game: Game
    agents: list[MoveChooser]  # agent 1 first
    console: Console

    def run(self) -> None:
        """Play until the game is over or a person stops."""
        while not self.game.over:
            self._note_forced()
            if self.game.over:
                break
            seat = self.game.player
            agent = self.agents[self.game.agent_of_seat[seat - 1] - 1]
            choice = agent.choose(self.game)
            if choice is None:
                self.console.print(f"stopped after {len(self.game.plies)} plies")
                return
            if choice == "undo":
                self._undo()
                continue
            self.game.play(choice)
            self.console.print(
                f"ply {len(self.game.plies):4}  seat {seat}  {choice}", highlight=False, markup=False, soft_wrap=True
            )
        self._finish()

    def _note_forced(self) -> None:
        first = len(self.game.plies)
        self.game.advance()
        forced = [f"{PASSES[ply]} ({ply})" if ply in PASSES else ply for ply in self.game.plies[first:]]
        if forced:
            self.console.print(
                f"      automatic: {'; '.join(forced)}", style="dim", highlight=False, markup=False, soft_wrap=True
            )

    def _undo(self) -> None:
        """Go back to the last position in which a person had a choice."""
        while self.game.plies:
            self.game.undo()
            agent = self.game.agent_of_seat[self.game.player - 1]
            if isinstance(self.agents[agent - 1], Human) and len(self.game.legal_decisions()) > 1:
                return

    def _finish(self) -> None:
        outcome = self.game.outcome
        assert outcome is not None
        show_board(self.console, self.game)
        people = [number for number, agent in enumerate(self.agents, 1) if isinstance(agent, Human)]
        who = "You win" if people == [outcome.winner_agent] else f"Seat {outcome.winner} wins"
        places = "" if len(self.agents) == 2 else f" Places: {', '.join(_places(outcome.ranks))}."
        self.console.print(f"{who} {ending(self.game)}, after {self.game.turn} turns.{places}", soft_wrap=True)


def _places(ranks: Sequence[int]) -> Iterator[str]:
    """The seats by place, such as "1. seat 2"."""
    for place, seat in sorted((place, seat) for seat, place in enumerate(ranks, 1)):
        yield f"{place}. seat {seat}"


def make_agents(
    names: list[str], key: ConfigKey, seed: int, console: Console, read: Callable[[str], str]
) -> list[MoveChooser]:
    """Make the named agents: people and players of the roster; random players fill the remaining seats."""
    if len(names) > key.players:
        raise RulesError(f"{len(names)} agents are too many for a game with {key.players} seats")
    chosen = names + ["random"] * (key.players - len(names))
    rngs = map(np.random.default_rng, np.random.SeedSequence(seed).spawn(key.players))
    return [
        Human(console, read) if name == "human" else Computer(player_of(name, key, rng))
        for name, rng in zip(chosen, rngs, strict=True)
    ]


def play(game: Game, agents: list[str], seed: int, record: Path | None, console: Console) -> None:
    """Run a whole session; at its end the record is written, even if the game is not over."""
    table = TerminalTable(game, make_agents(agents, game.config_key, seed, console, input), console)
    try:
        table.run()
    finally:
        if record is not None:
            console.print(_write(record, "save", game), highlight=False, markup=False, soft_wrap=True)


def agent_names(text: str) -> list[str]:
    """Split a list of players at commas or spaces, and write each name as the roster does."""
    joined = re.sub(r"\s*([:\uff1a])\s*", r"\1", text)
    return [player_name(name) for name in re.split(r"[,\s]+", joined) if name]
