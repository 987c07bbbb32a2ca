"""Compares the speed of this version with that of another checkout, in runs that take turns.

python -m benchmarks.versions OTHER_CHECKOUT [--runs 10]

OTHER_CHECKOUT has an environment in `.venv`. For engine, search, selfplay and the start of a node, one line of JSON
says how many times as fast this version is: the geometric mean of all pairs of runs, and its 95 % interval. Each
version compiles its kernels first, into a folder of its own.
"""

import argparse
import json
import subprocess
import tempfile
from collections.abc import Callable, Mapping
from math import exp, log, sqrt
from pathlib import Path
from statistics import mean, stdev
from time import monotonic
from typing import Any

from scipy.stats import t as student

from benchmarks.node_process import running_node
from ringrift_core.config.environment import copy_environment

COMMAND = "import sys; from p2p.cli.main import main; sys.argv[0] = 'ringrift'; main()"
START = "start"
Figure = Callable[[Mapping[str, Any]], float]


def judged(report: Mapping[str, Any]) -> float:
    """Positions that the net of a selfplay run has judged per second."""
    return float(report["results"][0]["judged_per_s"])


WORK: Mapping[str, tuple[str, Figure]] = {
    "engine": ("bench engine --game square8_2p --games 8000 --runs 1", lambda report: report["plies_per_s_per_core"]),
    "search": ("bench search --game square8_2p --sims 32", lambda report: report["results"][0]["decisions_per_s"]),
    "selfplay": ("bench selfplay --game square8_2p --runs 1 --seconds 3 --size nano", judged),
}  # fmt: skip


def starts_per_s(checkout: Path) -> float:
    """The inverse of the time from the start of a node in an empty folder to its first healthy answer."""
    with tempfile.TemporaryDirectory() as folder:
        begun = monotonic()
        with running_node(Path(folder), {}, checkout / ".venv" / "bin" / "ringrift-p2p"):
            return 1 / (monotonic() - begun)


def measured(checkout: Path, cache: Path, name: str) -> float:
    """One run of a benchmark in a checkout."""
    if name == START:
        return starts_per_s(checkout)
    words, figure = WORK[name]
    line = [str(checkout / ".venv" / "bin" / "python"), "-P", "-c", COMMAND, *words.split(), "--json"]
    environment = {**copy_environment(), "RINGRIFT_CACHE_DIR": str(cache)}
    process = subprocess.run(line, cwd=checkout, env=environment, stdout=subprocess.PIPE, check=True, text=True)  # noqa: S603
    return figure(json.loads(process.stdout))


def compared(name: str, ours: Path, other: Path, caches: Path, runs: int) -> Mapping[str, object]:
    """How many times as fast this version is."""
    measured(ours, caches / "ours", name)  # compiles
    measured(other, caches / "other", name)
    ratios = []
    for number in range(runs):
        pair = {}
        for checkout, cache in [(ours, "ours"), (other, "other")][:: 1 if number % 2 else -1]:
            pair[cache] = measured(checkout, caches / cache, name)
        ratios.append(log(pair["ours"] / pair["other"]))
    middle = mean(ratios)
    half = float(student.ppf(0.975, runs - 1)) * stdev(ratios) / sqrt(runs)
    interval = [round(exp(middle - half), 3), round(exp(middle + half), 3)]
    return {"work": name, "times_as_fast": round(exp(middle), 3), "interval": interval, "runs": runs}


def main() -> None:
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("other", type=Path)
    parser.add_argument("--runs", type=int, default=10)
    parser.add_argument("--caches", type=Path, help="folder for the kernels of both, to be used again")
    parser.add_argument("--work", nargs="+", choices=[*WORK, START], default=[*WORK, START])
    options = parser.parse_args()
    ours = Path(__file__).parents[1]
    with tempfile.TemporaryDirectory() as spare:
        for name in options.work:
            print(
                json.dumps(compared(name, ours, options.other.resolve(), options.caches or Path(spare), options.runs)),
                flush=True,
            )


if __name__ == "__main__":
    main()
