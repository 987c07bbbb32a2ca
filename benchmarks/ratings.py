"""Tests whether ratings predict direct matches.

    python -m benchmarks.ratings FOLDER square8_2p benchmarks/nets/square8_2p-*.pth expert-v1 expert-v2

Rates each net as a node does, and then plays all pairs. It continues from what FOLDER has. Exits with 1 if the mean
error is over 7 points, or if a pair that is over 100 Elo apart, by its ratings or its match, has the wrong order.
"""

import argparse
import json
import sys
from itertools import combinations
from pathlib import Path
from statistics import fmean
from zlib import crc32

from benchmarks.ladder import play_missing
from ringrift_core.evaluation.elo_conversion import elo_to_win_rate
from ringrift_core.evaluation.matches.significance import count_games, count_wins
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.rating import run_rating
from ringrift_core.jobs.spec import RatingSpec

ERROR_MAX = 0.07
APART_ELO = 100.0


def rate(net: str, key: ConfigKey, folder: Path) -> float:
    """Run the rating job, print its report and return the Elo."""
    name = Path(net).stem
    work = folder / name
    spec = RatingSpec(
        kind="rating",
        game=str(key),
        model=Path(net),
        out=work,
        work=work,
        seed=crc32(name.encode()),
        no_net_baseline=False,
    )
    reports: list[dict[str, object]] = []
    run_rating(spec, reports.append, lambda: False)
    print(json.dumps({"net": net, **reports[-1]}), flush=True)
    return float(str(reports[-1]["elo"]))


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("game", type=ConfigKey.parse)
    parser.add_argument("nets", nargs="+")
    parser.add_argument("--games", type=int, default=300)
    options = parser.parse_args()
    key = options.game
    elos = {net: rate(net, key, options.folder) for net in options.nets}
    pairs = [(one, other, options.games) for one, other in combinations(sorted(options.nets), 2)]
    behind, even, ahead = (elo_to_win_rate(elo, key.players) for elo in (-APART_ELO, 0, APART_ELO))
    errors = []
    wrong_orders = 0
    for result in play_missing(key, pairs, options.folder / "matches.jsonl"):
        predicted = elo_to_win_rate(elos[result.player] - elos[result.opponent], key.players)
        share = count_wins(result.blocks) / count_games(result.blocks)
        errors.append(abs(predicted - share))
        is_apart = not (behind <= predicted <= ahead and behind <= share <= ahead)
        wrong_orders += is_apart and (predicted > even) != (share > even)
        pair = [result.player, result.opponent]
        print(json.dumps({"pair": pair, "predicted": round(predicted, 3), "share": round(share, 3)}))
    if errors:
        print(json.dumps({"pairs": len(errors), "mean_error": round(fmean(errors), 4), "wrong_orders": wrong_orders}))
        sys.exit(1 if wrong_orders or fmean(errors) > ERROR_MAX else 0)


if __name__ == "__main__":
    main()
