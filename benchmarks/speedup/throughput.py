"""Computes a run's rates of work. They compare a slowed node with a real one far more sharply than Elo does. Pure.

Samples count only once they are in a shard, so the selfplay rates of a run's first minutes are too low.
"""

from collections.abc import Sequence

from benchmarks.speedup.activities import ACTIVITIES
from benchmarks.speedup.records import Progress


def measure_rates(progress: Sequence[Progress], until_s: float) -> dict[str, float | None]:
    """Return rates per cluster second, and per CPU second of the jobs that did the work. None means no such work."""
    start = Progress(0.0, samples_made=0, evaluations=0, samples_trained=0, cpu_s=dict.fromkeys(ACTIVITIES, 0.0))
    totals = [start, *(entry for entry in progress if entry.at_s <= until_s)]

    # Counts arrive in batches, so each rate ends when its count last rose: `max` returns the first of equal entries.
    last_selfplay = max(totals, key=lambda entry: entry.samples_made)
    last_training = max(totals, key=lambda entry: entry.samples_trained)
    # The heuristic's games are far cheaper than a net's, so they have their own rate.
    bootstrap = max((entry for entry in totals if not entry.evaluations), key=lambda entry: entry.samples_made)
    net_samples = last_selfplay.samples_made - bootstrap.samples_made
    net_cpu_s = last_selfplay.cpu_s["selfplay"] - bootstrap.cpu_s["selfplay"]
    return {
        "bootstrap samples/CPU s": _rate(bootstrap.samples_made, bootstrap.cpu_s["selfplay"]),
        "net samples/CPU s": _rate(net_samples, net_cpu_s),
        "evaluations/CPU s": _rate(last_selfplay.evaluations, net_cpu_s),
        "trained/CPU s": _rate(last_training.samples_trained, last_training.cpu_s["training"]),
        "net samples/s": _rate(net_samples, last_selfplay.at_s - bootstrap.at_s),
        "trained/s": _rate(last_training.samples_trained, last_training.at_s),
    }


def _rate(count: int, seconds: float) -> float | None:
    return count / seconds if count and seconds else None
