"""`python -m tests.soak.measurements.shared_training FOLDER`: times the first run of two nodes, alone and shared.

Selfplay rests until there is a net, so each node has a core for the run.
"""

import argparse
from pathlib import Path
from time import sleep

from tests.e2e.training.test_moved_training import COMPUTES, journal
from tests.support.nodes.process_cluster import SETTINGS, ProcessCluster

RUN = (
    COMPUTES, "node.cores=1", "games=[hex8_2p]", "selfplay.bootstrap_games=3000", "training.bootstrap_steps=8000",
    "training.batch_size=64", "training.precision=fp32", "training.threads=1",
)  # fmt: skip


def first_run(folder: Path, machines: int) -> str:
    """How long the steps took, and where the net is."""
    folder.mkdir(parents=True)
    cluster = ProcessCluster(folder, "ab", (*SETTINGS, *RUN, f"training.machines={machines}"))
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
    options = parser.parse_args()
    for number, count in enumerate((1, 2) * options.pairs):
        print(f"training.machines={count}: {first_run(options.folder / str(number), count)}", flush=True)
