"""Whether the first sentences of a node name what keeps it from learning, without being asked.

    python -m tests.soak.planted_problems FOLDER

Each time one real node with tiny settings. Planted are a full disk (as `node.disk_floor_gb` sees it), trainings that
all crash, and too little memory for a training. The headline of `/advice` must name the cause. One line of JSON each;
exit code 1 if one is not named.
"""

import argparse
import json
import os
import re
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from time import monotonic, sleep
from typing import Any

from tests.killer.cluster import learning_settings
from tests.soak.programs.easy_gate_node import PLANTED
from tests.support.nodes.process_cluster import JsonResponse, ProcessCluster
from tests.tidy import ROOT

NODE = "trainer"
NAMED_S = 300.0  # on a busy machine: the first games must be played
NO_DISK_GB = 1_000_000
SOON = ("selfplay.bootstrap_games=8", "jobs.attempts_max=1", "safety.max_consecutive_failures=1")  # in place of hours


@dataclass(frozen=True, slots=True)
class PlantedProblem:
    """What is planted, and the words by which it is known again."""

    words: str
    settings: Sequence[str] = ()
    planted: str = ""


CAUSES = {
    "disk": PlantedProblem("trainer .disk: .* free some space", settings=(f"node.disk_floor_gb={NO_DISK_GB}",)),
    "crashes": PlantedProblem("Training of hex8_2p is stuck. Failed ", planted="crashing"),
    "memory": PlantedProblem("Training of hex8_2p is stuck. .* GB of memory; trainer has the most", planted="poor"),
}


def named(folder: Path, cause: PlantedProblem) -> JsonResponse:
    """Seconds until a node names a cause, and its first sentences."""
    folder.mkdir(parents=True)
    cluster = ProcessCluster(
        folder, (NODE,), (*learning_settings(), *SOON), ("-m", "tests.soak.programs.easy_gate_node")
    )
    path = os.pathsep.join((str(ROOT), os.environ.get("PYTHONPATH", "")))
    began, told = monotonic(), ""
    try:
        cluster.start(NODE, (), *cause.settings, environment={"PYTHONPATH": path, PLANTED: cause.planted})
        while not re.search(cause.words, told) and monotonic() - began < NAMED_S:
            sleep(0.5)
            headline: Any = cluster.request(NODE, path="/advice").get("headline") or {}
            told = f"{headline.get('text', '')} {headline.get('second', '')}".strip()
    finally:
        cluster.end()
    return {"named": bool(re.search(cause.words, told)), "seconds": round(monotonic() - began, 1), "headline": told}


def main() -> int:
    """The command line."""
    parser = argparse.ArgumentParser(description="Plants what keeps nodes from learning, and reads their headlines.")
    parser.add_argument("folder", type=Path)
    parser.add_argument("--cause", choices=CAUSES, help="only this one")
    wish = parser.parse_args()
    missed = 0
    for name, cause in CAUSES.items():
        if wish.cause in {None, name}:
            found = named(wish.folder / name, cause)
            print(json.dumps({"cause": name, **found}), flush=True)
            missed += not found["named"]
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
