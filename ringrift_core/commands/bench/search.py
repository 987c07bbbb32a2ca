"""`ringrift bench search`: measures the speed of a search of n simulations, and how many positions it evaluates."""

from dataclasses import asdict, dataclass
from time import perf_counter

import numpy as np

from ringrift_core.commands.bench.engine import cpu_name
from ringrift_core.game import GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules.playout import LEHMER_MODULUS
from ringrift_core.players.factory import load_evaluator
from ringrift_core.search.evaluator import Evaluation, Evaluator, Positions
from ringrift_core.search.gumbel import GumbelSearch, GumbelSettings

PLIES = 30  # random plies before the positions that are searched


@dataclass(frozen=True, slots=True)
class SearchBenchResult:
    """What was measured with one number of simulations per decision."""

    sims: int
    decisions_per_s: float
    simulations_per_s: float
    judged_per_decision: float  # positions sent to the evaluator
    distinct_per_decision: float  # distinct positions in the tree, the root included
    cached_share: float  # share of the evaluations that came from the cache
    ended_share: float  # simulations that reached the end of a game
    batch_fill: float
    forced_judged: int  # evaluated positions with only one legal decision; 0 unless the search is wrong
    judge_share: float  # share of the time spent in the evaluator


@dataclass(slots=True)
class TimedEvaluator:
    """An evaluator and the time spent in it."""

    evaluator: Evaluator
    seconds: float = 0.0

    def evaluate(self, positions: Positions) -> Evaluation:
        """Evaluate the positions and add up the time."""
        started = perf_counter()
        evaluation = self.evaluator.evaluate(positions)
        self.seconds += perf_counter() - started
        return evaluation


def bench_search(game: str, model: str, sims: list[int], slots: int, seed: int) -> dict[str, object]:
    """Search positions from random games with each number of simulations; return the JSON report."""
    key = ConfigKey.parse(game)
    evaluator = load_evaluator(model, key)
    measure_search(key, TimedEvaluator(evaluator.evaluator), 1, 1, seed)  # the first calls of kernels and nets are slow
    results = [
        asdict(measure_search(key, TimedEvaluator(evaluator.evaluator), sim_count, slots, seed)) for sim_count in sims
    ]
    return {"game": game, "judge": evaluator.name, "slots": slots, "results": results, "cpu": cpu_name()}


def measure_search(key: ConfigKey, evaluator: TimedEvaluator, sims: int, slots: int, seed: int) -> SearchBenchResult:
    """Measure one search in each of `slots` positions, with an empty cache."""
    # Start twice as many games as needed, since some may end during the random plies.
    batch = GameBatch.start(key, 2 * slots)
    batch.play_random(np.random.default_rng(seed).integers(1, 1 << 30, 2 * slots), PLIES)
    batch.advance()
    batch = batch.copy(np.flatnonzero(~batch.over)[:slots])

    indices = np.arange(len(batch))
    search = GumbelSearch(batch.board, key.players, len(batch), GumbelSettings())
    seeds = np.random.default_rng(seed).integers(1, LEHMER_MODULUS, len(batch))
    started = perf_counter()
    search.begin(indices, batch.states.copy(), np.full(len(batch), sims), seeds)
    roots = search.run(evaluator, indices)
    seconds = perf_counter() - started

    counters = search.counters
    simulations = int(roots.visits.sum())
    return SearchBenchResult(
        sims=sims,
        decisions_per_s=round(len(batch) / seconds, 1),
        simulations_per_s=round(simulations / seconds, 1),
        judged_per_decision=round(counters.evaluated / len(batch), 2),
        distinct_per_decision=round(float(roots.distinct.mean()), 2),
        cached_share=round(counters.cached / (counters.cached + counters.evaluated), 4),
        ended_share=round(counters.ended / max(1, simulations), 4),
        batch_fill=round(counters.evaluated / max(1, counters.batch_slots), 4),
        forced_judged=counters.forced,
        judge_share=round(evaluator.seconds / seconds, 4),
    )


def format_search_report(report: dict[str, object]) -> str:
    """The report as a table."""
    results = report["results"]
    assert isinstance(results, list)
    names = list(results[0])
    widths = [max(len(name), 9) for name in names]
    rows = [names, *([str(result[name]) for name in names] for result in results)]
    table = "\n".join("  ".join(cell.rjust(width) for cell, width in zip(row, widths, strict=True)) for row in rows)
    return f"{report['game']}, {report['judge']}, {report['slots']} positions, {report['cpu']}\n{table}"
