"""`ringrift play`: plays a game in the terminal, with any mix of people and computer players."""

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

import numpy as np
from rich.console import Console

from ringrift_core.commands.human_player import RESIGN, UNDO, HumanPlayer, print_wrapped, save_record_or_svg, show_board
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game import Game, GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.ply_descriptions import PASSES, describe_victory
from ringrift_core.play.annotated_replay import game_rule_thresholds, narrate_ply
from ringrift_core.players.baselines import Player
from ringrift_core.players.factory import build_player
from ringrift_core.players.names import LEVEL_PREFIX, VERSIONED_EXPERTS, normalize_player_name
from ringrift_core.players.search_player import SearchPlayer


class MoveChooser(Protocol):
    """A person or a computer player: chooses the text of a legal ply, UNDO, RESIGN, or None to stop the game."""

    def choose(self, game: Game) -> str | None:
        """Choose one of `game.legal_plies()`, UNDO, RESIGN or None."""


class ComputerPlayerAdapter:
    """Adapts a Player, which chooses single decisions, to whole plies."""

    def __init__(self, player: Player) -> None:
        self._player = player

    def choose(self, game: Game) -> str | None:
        """Request decisions from the player until they make up one ply, and return that ply."""
        candidates = game.legal()
        batch = GameBatch.of(game)
        depth = 0
        while len(candidates) > 1:
            ids = batch.legal()[0]
            decision = int(ids[0] if len(ids) == 1 else self._player.choose(batch, np.zeros(1, np.int64))[0])
            batch.apply([decision])
            candidates = {text: sequence for text, sequence in candidates.items() if sequence[depth] == decision}
            depth += 1
        return next(iter(candidates))


@dataclass(frozen=True, slots=True)
class TerminalGame:
    """A game in the terminal and the agents that play it."""

    game: Game
    agents: list[MoveChooser]  # agent 1 first
    console: Console

    def run(self) -> None:
        """Play until the game is over or a person stops."""
        if any(isinstance(agent, HumanPlayer) for agent in self.agents):
            limits = game_rule_thresholds(self.game)
            print_wrapped(
                self.console,
                f"To win, eliminate {limits.eliminated} rings, or own at least {limits.territory} cells and more than "
                "all your opponents together. New to the game? Type rules, or run: ringrift learn",
            )

        while not self.game.over:
            self._play_forced_plies()
            if self.game.over:
                break
            seat = self.game.player
            agent = self.agents[self.game.agent_of_seat[seat - 1] - 1]
            choice = agent.choose(self.game)
            if choice is None:
                self.console.print(f"stopped after {len(self.game.plies)} plies")
                return
            if choice == RESIGN:
                print_wrapped(self.console, f"Seat {seat} resigns on turn {self.game.turn}.")
                return
            if choice == UNDO:
                self._undo()
                continue

            before = self.game.row
            self.game.play(choice)
            print_wrapped(self.console, f"Seat {seat} {narrate_ply(self.game.board, choice, before, self.game.row)}.")
            if choice == "SW":
                print_wrapped(
                    self.console, "The players have swapped seats, along with their rings. Seat 2 moves next."
                )
        self._print_outcome()

    def _play_forced_plies(self) -> None:
        """Play and print the forced plies. Those that only pass are printed together on one line."""
        game = self.game
        passes = []
        while len(game.legal_decisions()) == 1:
            legal = game.legal_plies()
            if len(legal) != 1:
                break
            (text,) = legal
            seat = game.player
            before = game.row
            game.play(text)
            if text in PASSES:
                passes.append(f"{PASSES[text]} ({text})")
            else:
                narration = narrate_ply(game.board, text, before, game.row)
                print_wrapped(self.console, f"Seat {seat} {narration} (the only legal move).")
        if passes:
            print_wrapped(self.console, f"      automatic: {'; '.join(passes)}", "dim")

    def _undo(self) -> None:
        """Go back to the last position in which a person had a choice."""
        while self.game.plies:
            self.game.undo()
            agent = self.game.agent_of_seat[self.game.player - 1]
            if isinstance(self.agents[agent - 1], HumanPlayer) and len(self.game.legal_decisions()) > 1:
                return

    def _print_outcome(self) -> None:
        outcome = self.game.outcome
        assert outcome is not None
        show_board(self.console, self.game)
        people = [number for number, agent in enumerate(self.agents, 1) if isinstance(agent, HumanPlayer)]
        headline = "You win" if people == [outcome.winner_agent] else f"Seat {outcome.winner} wins"
        places = "" if len(self.agents) == 2 else f" Places: {', '.join(_format_ranking(outcome.ranks))}."
        summary = f"{headline} {describe_victory(self.game)}, after {self.game.turn} turns.{places}"
        self.console.print(summary, soft_wrap=True)


def _format_ranking(ranks: Sequence[int]) -> Iterator[str]:
    """The seats by place, such as "1. seat 2"."""
    for place, seat in sorted((place, seat) for seat, place in enumerate(ranks, 1)):
        yield f"{place}. seat {seat}"


def make_agents(
    names: list[str], key: ConfigKey, seed: int | None, console: Console, read: Callable[[str], str]
) -> list[MoveChooser]:
    """Build the named agents, people and computer players; random players fill the remaining seats.

    Without a seed, each game with a person is different, and a game of computer players uses the seed 0.
    """
    if len(names) > key.players:
        raise InvalidArgumentError(f"too many agents ({len(names)}) for a game with {key.players} seats")
    seat_names = names + ["random"] * (key.players - len(names))
    has_person = "human" in names
    if seed is None and not has_person:
        seed = 0
    rngs = map(np.random.default_rng, np.random.SeedSequence(seed).spawn(key.players))

    agents: list[MoveChooser] = []
    for name, rng in zip(seat_names, rngs, strict=True):
        if name == "human":
            agents.append(HumanPlayer(console, read))
            continue
        player = build_player(name, key, rng)
        # Scripts may rely on the moves of players that never change, so those vary only against a person.
        is_frozen = name.startswith((LEVEL_PREFIX, *VERSIONED_EXPERTS))
        if isinstance(player, SearchPlayer) and (has_person or not is_frozen):
            player.enable_variety()
        agents.append(ComputerPlayerAdapter(player))
    return agents


def play_in_terminal(game: Game, agents: list[str], seed: int | None, record: Path | None, console: Console) -> None:
    """Run a whole session; at its end the record is written, even if the game is not over."""
    session = TerminalGame(game, make_agents(agents, game.config_key, seed, console, input), console)
    try:
        session.run()
    finally:
        if record is not None:
            print_wrapped(console, save_record_or_svg(record, "save", game))


def parse_agent_names(text: str) -> list[str]:
    """Split a list of players at commas or spaces, and normalize each name."""
    # Remove spaces around colons, including full-width ones, so that `expert : 64` stays one name.
    joined = re.sub(r"\s*([:\uff1a])\s*", r"\1", text)
    return [normalize_player_name(name) for name in re.split(r"[,\s]+", joined) if name]
