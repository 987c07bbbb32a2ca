"""Measures how often each difficulty of the web game beats the one two below it.

    python -m benchmarks.web_game_ladder [--games 200] [--caller server] [--results FILE] [GAME ...]

The served players play from the empty board with alternating seats, under the caller's restrictions: online, the game
takes the first line, region and payment itself. `expert-v1` is the champion. One process plays the games in
batches, and `--results` keeps each finished batch for the next run; delete that file when the code changes.
Prints JSON, and exits with 1 below 65 %.
"""

import argparse
import json
import sys
from collections.abc import Generator, Sequence
from math import inf
from pathlib import Path
from time import monotonic, process_time
from typing import Any, NamedTuple, TypeVar

import numpy as np

from ringrift_core.game import Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.notation import Position
from ringrift_core.game.rules import array_layout as at
from ringrift_core.players.names import EXPERT_V1
from ringrift_core.serving.evaluator_cache import EvaluatorCache
from ringrift_core.serving.search_scheduler import SearchQuery, SearchResult, SearchScheduler
from ringrift_core.serving.web_game.difficulty_ladder import LADDER
from ringrift_core.serving.web_game.position_decoding import reset_last_standing_rounds
from ringrift_core.serving.web_game.request_schemas import WebCallerKind
from ringrift_core.serving.web_game.safe_moves import is_overlength_line, list_accepted_moves
from ringrift_core.serving.web_game.tier_player import TierPlayer
from ringrift_core.storage import write_atomic

BATCH_GAMES = 100
STEP = 2
SHARE_MIN = 0.65
FIRST_SEED = 100_000  # the difficulties are tuned on the seeds from 0, which would flatter them

Result = TypeVar("Result")


class Outcome(NamedTuple):
    """The end of one game."""

    has_upper_won: bool
    has_long_line: bool  # the web game would hang on it
    digest: int  # of the decisions


def run_concurrently(tasks: Sequence[Generator[SearchQuery, SearchResult | None, Result]]) -> list[Result]:
    """The results of generators whose searches share batches, as in a worker."""
    searches = SearchScheduler(monotonic)
    results: dict[int, Result] = {}
    ready: list[tuple[int, SearchResult | None]] = [(number, None) for number in range(len(tasks))]
    while len(results) < len(tasks):
        for number, search_result in ready:
            try:
                searches.enqueue_search(number, tasks[number].send(search_result))
            except StopIteration as stop:
                results[number] = stop.value
        ready = searches.step()
    return [results[number] for number in range(len(tasks))]


def play_game(
    key: ConfigKey, upper: TierPlayer, lower: TierPlayer, caller: WebCallerKind, number: int
) -> Generator[SearchQuery, SearchResult | None, Outcome]:
    """Play one game; its number selects the seats and the seed."""
    start = Game.start(key, swap=False)
    rng = np.random.default_rng(number)
    upper_seat = 1 + number % 2
    position = Position(start.board, start.row)
    decisions = []
    has_long_line = False
    claim_turn = 0
    while legal := position.legal_decisions():
        reset_last_standing_rounds(position.state)
        has_claimed_region = claim_turn == position.fields[at.TURN]
        accepted = list_accepted_moves(position, caller, has_claimed_region=has_claimed_region) or legal[-1:]
        decision = accepted[0]
        if len(accepted) > 1 and (caller is WebCallerKind.SANDBOX or position.fields[at.PHASE] < at.LINES):
            player = upper if position.fields[at.PLAYER] == upper_seat else lower
            decision = (yield from player.choose(position, accepted, caller, rng)).decision
        has_long_line |= position.fields[at.PHASE] == at.LINES and is_overlength_line(position, decision)
        decisions.append(decision)
        position.apply(decision)
        if position.fields[at.REGION_DUE]:
            claim_turn = position.fields[at.TURN]
    return Outcome(position.fields[at.WINNER] == upper_seat, has_long_line, hash(tuple(decisions)))


def measure_pair(
    judges: EvaluatorCache,
    key: ConfigKey,
    difficulty: int,
    caller: WebCallerKind,
    games: int,
    results: Path | None = None,
) -> dict[str, Any]:
    """The score of a difficulty; batches in `results` are reused if they had the same players."""
    start_s = process_time()
    net = judges.get(key, EXPERT_V1)
    outcomes = []
    upper, lower = (TierPlayer(LADDER[level], net, inf) for level in (difficulty, difficulty - STEP))
    stored = json.loads(results.read_text("utf-8")) if results and results.exists() else {}
    for first in range(0, games, BATCH_GAMES):
        numbers = range(FIRST_SEED + first, FIRST_SEED + min(games, first + BATCH_GAMES))
        name = f"{key} {caller} {net.sha256} {upper.tier} {lower.tier} {numbers}"
        if name not in stored:
            stored[name] = run_concurrently([play_game(key, upper, lower, caller, number) for number in numbers])
            if results:
                write_atomic(results, json.dumps(stored).encode())
        outcomes += [Outcome(*outcome) for outcome in stored[name]]
    return {
        "game": str(key),
        "caller": caller,
        "difficulties": [difficulty, difficulty - STEP],
        "won": sum(outcome.has_upper_won for outcome in outcomes),
        "games": games,
        "distinct_games": len({outcome.digest for outcome in outcomes}),
        "long_lines": sum(outcome.has_long_line for outcome in outcomes),
        "cpu_s": round(process_time() - start_s),
    }


def main() -> int:
    """Measure every pair of each game."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("keys", nargs="*", metavar="GAME", default=["hex8_2p", "square8_2p"])
    parser.add_argument("--games", type=int, default=200, help="for each pair")
    parser.add_argument("--caller", type=WebCallerKind, choices=list(WebCallerKind), default=WebCallerKind.SERVER)
    parser.add_argument("--results", type=Path, help="JSON file from which an interrupted run resumes")
    options = parser.parse_args()
    keys = list(map(ConfigKey.parse, options.keys))
    if any(key.players != 2 for key in keys):
        parser.error("choose games with two players")
    judges = EvaluatorCache("cpu")
    has_passed = True
    for difficulty in list(LADDER)[STEP:]:
        for key in keys:
            score = measure_pair(judges, key, difficulty, options.caller, options.games, options.results)
            print(json.dumps(score), flush=True)
            has_passed &= score["won"] >= SHARE_MIN * options.games
    return 0 if has_passed else 1


if __name__ == "__main__":
    sys.exit(main())
