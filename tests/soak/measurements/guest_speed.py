"""Whether a cluster learns as fast with guests as with machines of its own.

`python -m tests.soak.measurements.guest_speed FOLDER --pairs 2` lets one node that trains and three that play learn
until they have trained a net, alternately with three guests and with three machines of one's own. It prints the time
and the CPU time that each took, and the ratio of the medians.
"""

import argparse
import json
import statistics
from pathlib import Path
from time import monotonic, sleep

import psutil

from tests.soak.measurements.cheating_guests import GAME, PLAYS, invited, rows
from tests.support.nodes.process_cluster import SETTINGS, ProcessCluster

PLAYERS = 3
GAMES = 6000
SETTINGS_OF_ALL = (
    *SETTINGS, f"games=[{GAME}]", f"selfplay.bootstrap_games={GAMES}", f"training.trigger_threshold_games={GAMES}",
    "training.bootstrap_steps=300", "promotion.skip_gauntlet=true",
)  # fmt: skip
LOOK_S = 0.5


def cpu_s(processes: list[psutil.Process]) -> float:
    """The CPU seconds of some nodes, with their children that have ended."""
    total = 0.0
    for each in [it for node in processes for it in (node, *node.children(recursive=True))]:
        try:
            total += sum(each.cpu_times()[:4])
        except psutil.Error:  # it has just ended
            continue
    return total


def learned(folder: Path, *, with_guests: bool) -> dict[str, float]:
    """What it takes to train the first net."""
    folder.mkdir(parents=True)
    names = [f"player{number}" for number in range(PLAYERS)]
    cluster = ProcessCluster(folder, ["a", *names], SETTINGS_OF_ALL)
    try:
        cluster.start("a", (), "node.disable_local_tasks=false", "node.cores=1")
        cluster.until(lambda found: found[0]["role"] == "leader")
        began = monotonic()
        for name in names:
            if with_guests:
                guest = invited(cluster)
                cluster.ports[guest] = cluster.ports[name]
                cluster.start(guest, (), *PLAYS)
            else:
                cluster.start(name, "a", *PLAYS)
        nodes = [psutil.Process(it.pid) for it in cluster.processes.values()]
        while not rows(cluster, "/models", "models"):
            sleep(LOOK_S)
        return {"seconds": round(monotonic() - began, 1), "cpu_seconds": round(cpu_s(nodes), 1)}
    finally:
        cluster.end()


def main() -> None:
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--pairs", type=int, default=2)
    options = parser.parse_args()
    found: dict[str, list[dict[str, float]]] = {"guests": [], "own": []}
    for number in range(options.pairs):
        for who in found if number % 2 == 0 else reversed(found):
            found[who].append(learned(options.folder.absolute() / f"{who}-{number}", with_guests=who == "guests"))
            print(who, json.dumps(found[who][-1]), flush=True)
    for what in ("seconds", "cpu_seconds"):
        one, other = (statistics.median(it[what] for it in runs) for runs in found.values())
        print(f"{what}: {one:g} with guests, {other:g} with machines of one's own, ratio {one / other:.3f}")


if __name__ == "__main__":
    main()
