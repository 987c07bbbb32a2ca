"""`python -m tests.soak.measurements.shared_training FOLDER`: times the first run of two nodes, alone and shared.

Selfplay rests until there is a net, so each node has a core for the run.
"""

import argparse
from pathlib import Path
from time import sleep

from tests.e2e.training.test_moved_training import COMPUTES, journal
from tests.support.nodes.process_cluster import SETTINGS, ProcessCluster

RUN = (
    COMPUTES, "node.cores=1", "games=[hex8_2p]", "training.batch_size=64", "training.precision=fp32",
    "training.threads=1",
)  # fmt: skip


def first_run(folder: Path, machines: int, games: int, steps: int) -> str:
    """How long the steps took, and where the net is."""
    folder.mkdir(parents=True)
    length = (f"selfplay.bootstrap_games={games}", f"training.bootstrap_steps={steps}")
    cluster = ProcessCluster(folder, "ab", (*SETTINGS, *RUN, *length, f"training.machines={machines}"))
    cluster.wait_s = 1800
    try:
        cluster.start("a")
        cluster.until(lambda found: found[0]["role"] == "leader")
        cluster.start("b", "a")
        cluster.until(lambda found: found[0]["current_net"] or sleep(3))  # asking often would slow the run
    finally:
        cluster.end()
    (net,) = folder.glob("*/data/jobs/training-*/run/candidate.pth")
    first, *_, last = journal(net.parent).values()
    return f"{last['at'] - first['at']:.0f} s, {net}"


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--pairs", type=int, default=3)
    parser.add_argument("--games", type=int, default=3000)
    parser.add_argument("--steps", type=int, default=8000)
    options = parser.parse_args()
    for number, count in enumerate((1, 2) * options.pairs):
        result = first_run(options.folder / str(number), count, options.games, options.steps)
        print(f"training.machines={count}: {result}", flush=True)
