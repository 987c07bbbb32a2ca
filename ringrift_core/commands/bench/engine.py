"""`ringrift bench engine`: measures the speed of random play, with all legal decisions listed at every ply."""

import hashlib
import platform
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from statistics import median
from time import perf_counter

import numba
import numpy as np

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game import GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules.playout import LEHMER_MODULUS
from ringrift_core.system.cgroups import read_kernel_file
from ringrift_core.system.resources import usable_cores

GAMES = {"square8": 4000, "hex8": 4000, "square19": 320, "hexagonal": 160}  # about two seconds a run on one core
RUNS = 5


@dataclass(frozen=True, slots=True)
class EngineBenchResult:
    """Figures of one configuration; the JSON output has these keys (docs/reference/cli.md)."""

    game: str
    plies_per_s_per_core: float
    plies_per_s_all_cores: float
    games_per_s_per_core: float
    cores: int
    plies: int
    games: int
    final_state_checksum: str
    cpu: str


def bench_engine(key: ConfigKey, *, games: int | None = None, seed: int = 1, runs: int = RUNS) -> EngineBenchResult:
    """Time the same random games on one core and on all cores in turn, and report the medians of `runs` runs.

    As in the reference engine, every recorded ply counts, including bookkeeping plies. The checksum depends only on the
    configuration, `games` and `seed`.
    """
    count = GAMES[key.board_type] if games is None else games
    if count < 1 or runs < 1:
        raise InvalidArgumentError("games and runs must be at least 1")

    previous_threads = numba.get_num_threads()
    cores = min(int(numba.config.NUMBA_NUM_THREADS), usable_cores())
    _time_random_games(key, min(count, 2 * cores), seed)  # compile or load, and start the threads

    durations_by_threads: dict[int, list[float]] = {1: [], cores: []}
    checksums = set()
    plies = 0
    for _ in range(runs):
        for threads, durations in durations_by_threads.items():
            numba.set_num_threads(threads)
            batch, elapsed_s = _time_random_games(key, count, seed)
            durations.append(elapsed_s)
            checksums.add(final_state_checksum(batch))
            plies = int(batch.plies.sum(dtype=np.int64))
    numba.set_num_threads(previous_threads)

    assert len(checksums) == 1, "the games depend on the number of threads"
    return EngineBenchResult(
        game=str(key),
        plies_per_s_per_core=round(plies / median(durations_by_threads[1])),
        plies_per_s_all_cores=round(plies / median(durations_by_threads[cores])),
        games_per_s_per_core=round(count / median(durations_by_threads[1]), 1),
        cores=cores,
        plies=plies,
        games=count,
        final_state_checksum=checksums.pop(),
        cpu=cpu_name(),
    )


def _time_random_games(key: ConfigKey, count: int, seed: int) -> tuple[GameBatch, float]:
    batch = GameBatch.start(key, count)
    seeds = np.random.default_rng(seed).integers(1, LEHMER_MODULUS, count)
    started = perf_counter()
    batch.play_random(seeds)
    return batch, perf_counter() - started


def final_state_checksum(batch: GameBatch) -> str:
    """Return a checksum of the games' final state hashes, as 16 hex digits."""
    return hashlib.sha256(batch.hashes().astype("<i8").tobytes()).hexdigest()[:16]


def median_speedup(runs: Sequence[float], baseline: Sequence[float]) -> float:
    """Return the median ratio of each run's rate to the mean of the baselines before and after it.

    `baseline` has one more entry than `runs`.
    """
    triples = zip(runs, baseline[:-1], baseline[1:], strict=True)
    return round(median(rate / ((before + after) / 2) for rate, before, after in triples), 4)


def cpu_name() -> str:
    """The name of the processor, as the system reports it."""
    for line in read_kernel_file("/proc/cpuinfo").splitlines():
        if line.startswith("model name"):
            return line.split(":", 1)[1].strip()
    return platform.processor() or platform.machine()


def format_engine_report(report: EngineBenchResult) -> str:
    """The figures as text."""
    speedup = report.plies_per_s_all_cores / report.plies_per_s_per_core
    return (
        f"{report.game}: {report.plies_per_s_per_core:,.0f} plies/s on one core, "
        f"{report.plies_per_s_all_cores:,.0f} on {report.cores} ({speedup:.2f} x); "
        f"{report.games_per_s_per_core:,.1f} games/s per core; "
        f"{report.games} games, {report.plies} plies, checksum {report.final_state_checksum}; {report.cpu}"
    )


def report_to_dict(report: EngineBenchResult) -> dict[str, object]:
    """The figures for JSON output."""
    return asdict(report)
