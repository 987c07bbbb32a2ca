"""Measures how often each difficulty of the web game beats the one two below it, with alternating seats.

    python -m benchmarks.web_game_ladder [--games 200] [--results FILE] [GAME ...]
    python -m benchmarks.web_game_ladder --pair 10 control --share-min 0.85

`control` is an exploitable player. Prints JSON, and exits with 1 if a share of wins is below `--share-min`.
"""

import json
import sys
from time import process_time

from benchmarks.web_game_matches import (
    DIFFICULTIES,
    Contestant,
    GameRunner,
    Pairing,
    build_parser,
    build_served_contestant,
)
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.serving.evaluator_cache import EvaluatorCache
from ringrift_core.serving.web_game.difficulty_ladder import LADDER

STEP = 2
DEFAULT_PAIRS = [(str(difficulty), str(difficulty - STEP)) for difficulty in list(LADDER)[STEP:]]
SHARE_MIN = 0.65
FIRST_SEED = 100_000  # the difficulties are tuned on the seeds from 0, which would flatter them


def measure_pair(
    runner: GameRunner, key: ConfigKey, upper: Contestant, lower: Contestant, games: int
) -> dict[str, int]:
    """Play a match, and return the score of `upper`."""
    start_s = process_time()
    pairings = [Pairing(key, upper, 1 + number % 2, lower, FIRST_SEED + number) for number in range(games)]
    outcomes = runner.play(pairings)
    return {
        "won": sum(outcome.has_won for outcome in outcomes),
        "won_in_seat_1": sum(outcome.has_won for outcome in outcomes[::2]),
        "games": games,
        "distinct_games": len({outcome.moves for outcome in outcomes}),
        "long_lines": sum(outcome.has_long_line for outcome in outcomes),
        "cpu_s": round(process_time() - start_s),
    }


def main() -> int:
    """Measure every pair of each game."""
    parser = build_parser(__doc__)
    parser.add_argument("--games", type=int, default=200, help="games for each pair")
    parser.add_argument("--pair", nargs=2, action="append", choices=DIFFICULTIES, metavar=("UPPER", "LOWER"))
    parser.add_argument("--share-min", type=float, default=SHARE_MIN)
    options = parser.parse_args()
    if any(key.players != 2 for key in options.keys):
        parser.error("choose games with two players")
    evaluators = EvaluatorCache("cpu")
    runner = GameRunner(options.results)

    has_passed = True
    for upper_name, lower_name in options.pair or DEFAULT_PAIRS:
        for key in options.keys:
            upper = build_served_contestant(evaluators, key, upper_name, options.caller, options.sims)
            lower = build_served_contestant(evaluators, key, lower_name, options.caller, options.sims)
            score = measure_pair(runner, key, upper, lower, options.games)
            match = {"game": str(key), "caller": options.caller, "difficulties": [upper_name, lower_name]}
            print(json.dumps({**match, "sims": upper.player.tier.sims, **score}), flush=True)
            has_passed &= score["won"] >= options.share_min * options.games
    return 0 if has_passed else 1


if __name__ == "__main__":
    sys.exit(main())
