"""Measures reviews and puzzles: what a review costs, whether it marks blunders, and whether solutions hold.

    python -m benchmarks.reviews reviews [--count 10]
    python -m benchmarks.reviews puzzles [--count 100]

A blunder is planted in a game of two equal players without asking the review's search: it is a random ply after which
its player wins at least BLUNDER fewer of the games that are played out than after the ply that the player had chosen.
A solution holds if it is still the best ply when the position after every legal ply is searched ten times as long.
Prints a line of JSON for each game or puzzle and one for all; exits with 1 if a bound is missed.
"""

import argparse
import json
import sys
from collections.abc import Iterator
from itertools import count, islice
from time import process_time

import numpy as np
import torch

from ringrift_core.commands.play import ComputerPlayerAdapter
from ringrift_core.game import Game, GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.play import puzzle_finder
from ringrift_core.play.engine import PlayEngine, PositionSnapshot
from ringrift_core.play.game_review import game_after_plies, list_unforced_plies, review_game
from ringrift_core.players.baselines import Player
from ringrift_core.players.factory import load_agent

KEY = ConfigKey("hex8", 2)
PLAYER = "level:intermediate"  # samples its moves, so that games differ
PLAYOUTS = 64
TRIES = 6  # random plies in each position
BLUNDER = 0.4
REVIEW_S_MAX = 30.0
DEEPER = 10
HOLDING_MIN = 0.97


def played_on(game: Game, player: Player) -> list[str]:
    """The plies of a game after it is played to its end."""
    game.advance()
    while not game.over:
        game.play(str(ComputerPlayerAdapter(player).choose(game)))
        game.advance()
    return game.plies


def share_won(start: Game, text: str, player: Player) -> float:
    """The share of games that the player to move wins after a ply."""
    batch = GameBatch.of(game_after_plies(start, [text]), PLAYOUTS)
    while len(rows := np.flatnonzero(~batch.over)):
        batch.apply(player.choose(batch, rows), rows)
        batch.advance()
    winners = batch.agent_of_seat[np.arange(PLAYOUTS), batch.winner - 1]
    return float(np.mean(winners == PositionSnapshot.from_game(start).agent_to_move))


def with_blunder(player: Player, rng: np.random.Generator) -> Iterator[tuple[list[str], int, float]]:
    """Games with a planted blunder: their plies, its number, and the share of wins that it costs."""
    while True:
        plies = played_on(Game.start(KEY), player)
        choices, _ = list_unforced_plies(str(KEY), plies)
        played = choices[rng.integers(len(choices) // 2, len(choices))]
        if (good := share_won(played.before, played.text, player)) < BLUNDER:
            continue
        for text in map(str, rng.permutation(played.before.legal_plies())[:TRIES]):
            if good - share_won(played.before, text, player) < BLUNDER:
                continue
            # measured anew, because the first plies that pass are often just lucky
            cost = share_won(played.before, played.text, player) - share_won(played.before, text, player)
            if cost >= BLUNDER:
                game = Game.start(KEY)
                for ply in [*plies[: played.number], text]:
                    game.play(ply)
                yield played_on(game, player), played.number, cost
                break


def measure_reviews(games: int, player: Player, rng: np.random.Generator) -> bool:
    """Review games with a planted blunder; whether all were marked in time."""
    engine = PlayEngine(rng)
    marked = 0
    marks = 0
    seconds = []
    for plies, number, cost in islice(with_blunder(player, rng), games):
        begun = process_time()
        mistakes = [mistake.ply for mistake in review_game(str(KEY), plies, engine, lambda _: None).mistakes]
        seconds.append(round(process_time() - begun, 1))
        marked += number in mistakes
        marks += len(mistakes)
        show(plies=len(plies), planted=number, cost=round(cost, 2), marked=mistakes, cpu_s=seconds[-1])
    show(games=games, blunders_marked=marked, marks_per_game=round(marks / games, 1), cpu_s_max=max(seconds))
    return marked == games and max(seconds) <= REVIEW_S_MAX


def measure_puzzles(wanted: int, player: Player, rng: np.random.Generator) -> bool:
    """Find puzzles and search them deeper; whether enough solutions hold."""
    engine = PlayEngine(rng)
    holding = 0
    finding_s = 0.0
    levels: list[str] = []
    for games in count(1):
        plies = played_on(Game.start(KEY), player)
        begun = process_time()
        puzzles = puzzle_finder.find_puzzles(str(KEY), plies, engine, lambda _: None).puzzles
        finding_s += process_time() - begun
        for puzzle in puzzles[: wanted - len(levels)]:
            chances = puzzle_finder.win_chance_by_ply(
                game_after_plies(Game.start(KEY), plies[: puzzle.ply]), engine, DEEPER * puzzle_finder.SIMS
            )
            solved = chances.pop(puzzle.solution)
            holding += solved > max(chances.values())
            levels.append(puzzle.difficulty)
            show(difficulty=puzzle.difficulty, solution=round(solved, 2), next_best=round(max(chances.values()), 2))
        if len(levels) == wanted:
            counts = {level: levels.count(level) for level in sorted(set(levels))}
            show(puzzles=wanted, holding=holding, games=games, cpu_s_per_game=round(finding_s / games, 1), **counts)
            break
    return holding >= HOLDING_MIN * wanted


def show(**figures: object) -> None:
    """Print a line of JSON."""
    print(json.dumps(figures), flush=True)


def main() -> int:
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=("reviews", "puzzles"))
    parser.add_argument("--count", type=int, help="games with a blunder (10), or puzzles (100)")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    torch.set_num_threads(1)
    rng = np.random.default_rng(options.seed)
    player = load_agent(PLAYER, KEY, device="cpu", deterministic=True).player(rng)
    if options.what == "reviews":
        return int(not measure_reviews(options.count or 10, player, rng))
    return int(not measure_puzzles(options.count or 100, player, rng))


if __name__ == "__main__":
    sys.exit(main())
