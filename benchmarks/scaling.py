"""Rates the nets of several runs of `benchmarks.learn`.

    python -m benchmarks.learn small --core-minutes 32 --set node.cores=1 --set training.size=2x32
    python -m benchmarks.learn deep --core-minutes 32 --set node.cores=1 --set selfplay.sims=64
    python -m benchmarks.scaling small deep ... > docs/learning/hex8_2p-scaling.json

A run is rated each time its CPU time has doubled, and at its end. The bundled expert is rated too.
"""

import argparse
import json
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass
from math import floor, log2
from pathlib import Path

from benchmarks.learn import SIMS, LearningRun, net_at, played
from managers.deciders.learning.recipe import YOUNG
from ringrift_core.commands.bench.engine import cpu_name
from ringrift_core.evaluation.confidence_intervals import Z
from ringrift_core.evaluation.elo_conversion import win_rate_to_elo
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.formats.checkpoint_metadata import parse_zip_comment
from ringrift_core.players.names import EXPERT_V1, expert_net_path

OPPONENT = f"{EXPERT_V1}:8"  # cheap, and in the middle of the nets that a few core-hours make
FIRST_CORE_MINUTES = 8
GAME = "hex8_2p"


@dataclass(frozen=True, slots=True)
class RatedNet:
    """The net of a run after some CPU time."""

    size: str
    sims: int  # simulations of the run's selfplay
    core_minutes: float | None  # None for the bundled expert
    samples: int
    elo: float
    elo_error: float  # standard error of its match


def find_marks(run: LearningRun) -> dict[str, float]:
    """The nets of a run that are rated, each with the core-minutes at which it was current."""
    doublings = range(floor(log2(run.spent / FIRST_CORE_MINUTES)) + 1)
    marks = [*(FIRST_CORE_MINUTES * 2**doubling for doubling in doublings), floor(run.spent)]
    return {net: mark for mark in marks if (net := net_at(run.moments, mark))}


def rate_net(run: LearningRun, path: Path, core_minutes: float | None, games: int) -> RatedNet:
    """Play a net against OPPONENT; the run stores the match."""
    header = parse_zip_comment(path.read_bytes())
    assert header is not None, "training writes a header into each net"
    match = played(run, f"{path}:{SIMS}", OPPONENT, games)
    elo, low, high = (win_rate_to_elo(match[name]) for name in ("share", "low", "high"))
    sims = YOUNG.sims if core_minutes is None else int(run.settings.get("selfplay.sims", YOUNG.sims))
    samples = header["train"]["samples_total"]
    error = (high - low) / (2 * Z)
    return RatedNet(header["arch"], sims, core_minutes, samples, round(elo), round(error))


def main() -> None:
    """Print the report as JSON."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folders", type=Path, nargs="+")
    parser.add_argument("--games", type=int, default=400, help="per match")
    options = parser.parse_args()
    runs = [LearningRun(folder) for folder in options.folders]
    if any(run.start["game"] != GAME for run in runs):
        parser.error(f"all runs must be of {GAME}")
    matches: list[tuple[LearningRun, Path, float | None]] = [
        (run, Path(run.net(net)), mark) for run in runs for net, mark in find_marks(run).items()
    ]
    matches.append((runs[0], expert_net_path(ConfigKey.parse(GAME)), None))
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        nets = list(pool.map(lambda match: rate_net(match[0], match[1], match[2], options.games), matches))
    report = {
        "cpu": cpu_name(),
        "games_per_match": options.games,
        "elo_zero": OPPONENT,
        "nets": [asdict(net) for net in nets],
    }
    sys.stdout.write(json.dumps(report, indent=1) + "\n")


if __name__ == "__main__":
    main()
