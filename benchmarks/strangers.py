"""Measures bundled nets against the strangers, and judges one net against another with the real rating job.

    python -m benchmarks.strangers table expert-v4 [GAME ...]
    python -m benchmarks.strangers judge square8_3p expert-v3 expert-v2 [--sims 256]

`table` appends the lines that ringrift_core/evaluation/ratings/strangers.csv lacks, so it resumes.
In `judge`, the new net may be a path, and the old one is a bundled net.
"""

import argparse
import json
from math import ceil
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from managers.deciders.learning.rating_scheduler import LONG_MATCH_FACTOR, choose_match_lengths
from ringrift_core.evaluation.confidence_intervals import design_effect
from ringrift_core.evaluation.matches.series import NO_HOOKS
from ringrift_core.evaluation.openings import OpeningBook
from ringrift_core.evaluation.ratings.estimates import NetStrength
from ringrift_core.evaluation.ratings.gains import judge_gain
from ringrift_core.evaluation.ratings.strangers import HANDICAP, TABLE_FILE, find_bundled_strength, list_strangers
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.jobs.rating import BOOK, GrowingMatch, run_rating
from ringrift_core.jobs.spec import BaselineSpec, RatingSpec
from ringrift_core.players.factory import load_agent
from ringrift_core.players.ladder import LADDER_SEARCH, list_rated_experts
from ringrift_core.players.names import NET_SIMS, expert_net_path, net_file_path

TABLE_SEED = 9400
TABLE_FACTOR = 2  # a bundled net is in every comparison, so it plays this many times a champion's games


def extend_table(net: str, key: ConfigKey) -> None:
    """Play each stranger that the table lacks for this net and game, and append its line."""
    strangers = list_strangers(str(key))
    games = ceil(TABLE_FACTOR * choose_match_lengths(str(key)).strangers / len(strangers))
    for stranger in strangers:
        start = f"{key},{net},{stranger},"
        if start in TABLE_FILE.read_text():
            continue
        players = (stranger, f"{net}:{NET_SIMS // HANDICAP}")
        one, other = (load_agent(player, key, search=LADDER_SEARCH) for player in players)
        match = GrowingMatch.begin(start, one, other, OpeningBook.of(key, BOOK), TABLE_SEED, NO_HOOKS)
        while len(match.games) < games:
            match.play_chunk(games)
        line = f"{start}{len(match.games)},{match.result.wins[0]}"
        with TABLE_FILE.open("a") as file:
            print(line, file=file)
        print(f"{line}; design effect {design_effect(match.result.blocks()):.2f}", flush=True)


def judge(key: ConfigKey, new: Path, old: str, sims: int, seed: int) -> dict[str, object]:
    """Rate a net as a cluster would, with a bundled net as its baseline, and return the verdict."""
    lengths = choose_match_lengths(str(key))
    baseline = find_bundled_strength(str(key), old)
    reports: list[dict[str, Any]] = []
    with TemporaryDirectory() as folder:
        spec = RatingSpec(
            kind="rating",
            game=str(key),
            model=net_file_path(new, key),
            sims=sims,
            bundled=old,
            baselines=(BaselineSpec(net=expert_net_path(key, old), **dict(baseline)),),
            games=lengths.opponent,
            quick=True,
            long_match_games=LONG_MATCH_FACTOR * lengths.opponent,
            stranger_games=lengths.strangers,
            no_net_baseline=False,
            out=Path(folder, "out"),
            work=Path(folder, "work"),
            seed=seed,
        )
        run_rating(spec, lambda report: reports.append(dict(report)), lambda: False)

    strength = NetStrength.model_validate({name: reports[-1][name] for name in NetStrength.model_fields})
    verdict = judge_gain(baseline, strength, key.players)
    return {
        "outcome": verdict.outcome,
        "against the bundled net": str(verdict.change),
        "against strangers": str(verdict.stranger_change),
        "games": [strength.vs_bundled.games, strength.vs_strangers and strength.vs_strangers.games],
    }


def main() -> None:
    """Run one of the two commands."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(dest="command", required=True)
    table = commands.add_parser("table")
    table.add_argument("net", help="a versioned expert that is on the ladder")
    table.add_argument("keys", nargs="*", metavar="GAME", type=ConfigKey.parse, default=CONFIG_KEYS)
    verdict = commands.add_parser("judge")
    verdict.add_argument("key", metavar="GAME", type=ConfigKey.parse)
    verdict.add_argument("new", type=Path)
    verdict.add_argument("old", help="a versioned expert that has lines in the table")
    verdict.add_argument("--sims", type=int, default=NET_SIMS, help="of the new net")
    verdict.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()

    if options.command == "table":
        for key in options.keys:
            extend_table(list_rated_experts(str(key), options.net)[-1], key)
    else:
        print(json.dumps(judge(options.key, options.new, options.old, options.sims, options.seed), ensure_ascii=False))


if __name__ == "__main__":
    main()
