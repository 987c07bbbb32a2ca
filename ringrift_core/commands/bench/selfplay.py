"""`ringrift bench selfplay`: compares the speed of selfplay with that of the bare net in PyTorch, on one core.

Selfplay and bare forward passes take turns in one process, on one thread. The forward passes use batches recorded from
this selfplay and encoded beforehand, so both sides gather the same legal ids.
"""

import itertools
from collections.abc import Callable, Iterator
from copy import deepcopy
from dataclasses import asdict, dataclass, replace
from statistics import median
from time import perf_counter

import numba
import torch

from ringrift_core.commands.bench.engine import cpu_name, median_speedup
from ringrift_core.config.net_sizes import NET_VERSION
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.autotune.inference_settings import choose_device, make_evaluator
from ringrift_core.nn.net import Net, NetInputs
from ringrift_core.nn.net_evaluator import EvaluationCounters, NetEvaluator
from ringrift_core.search.evaluator import Evaluation, Positions
from ringrift_core.selfplay.game_loop import Selfplay, SelfplaySettings
from ringrift_core.selfplay.played_game import PlayedGame
from ringrift_core.text_normalization import normalize_keyword

RECORDED_BATCHES = 8  # batches recorded for the bare forward passes
RECORD_EVERY = 40  # evaluator calls between two recorded batches
OPENING_MAX = 60  # most random opening decisions, so that the games are at different stages from the start


@dataclass(frozen=True, slots=True)
class SelfplayBenchResult:
    """The figures of one net."""

    arch: str
    precision: str
    slots: int
    judged_per_s: float  # positions per second in selfplay
    # Positions per second in bare forward passes on encoded batches, including gathering the legal logits.
    forward_per_s: float
    evaluate_per_s: float  # positions per second in the evaluator: encoding, forward pass and reading back
    share_of_forward: float  # median ratio of selfplay's speed to that of the bare forward passes
    share_of_evaluate: float
    batch_fill: float
    cached_share: float
    forced_judged: int
    distinct_per_decision: float
    decisions_per_s: float
    legal_per_position: float
    to_device_bytes_per_position: float
    from_device_bytes_per_position: float


@dataclass(slots=True)
class BatchRecordingEvaluator:
    """An evaluator that records some of the batches that it gets."""

    evaluator: NetEvaluator
    batches: list[Positions]
    ticks: int = 0

    def evaluate(self, positions: Positions) -> Evaluation:
        """Evaluate the positions; record a copy of every RECORD_EVERYth batch until there are RECORDED_BATCHES."""
        self.ticks += 1
        if self.ticks % RECORD_EVERY == 0 and len(self.batches) < RECORDED_BATCHES:
            states = positions.states[positions.rows].copy()
            rows = torch.arange(len(positions)).numpy()
            self.batches.append(replace(positions, states=states, rows=rows))
        return self.evaluator.evaluate(positions)


def bench_selfplay(game: str, archs: list[str], sims: int, seconds: float, runs: int, seed: int) -> dict[str, object]:
    """Measure nets with random weights of the given sizes; return the JSON report."""
    key = ConfigKey.parse(game)
    numba.set_num_threads(1)
    torch.manual_seed(seed)
    results = [asdict(measure_selfplay(key, arch, sims, seconds, runs, seed)) for arch in map(normalize_keyword, archs)]
    return {"game": game, "sims": sims, "seconds": seconds, "runs": runs, "results": results, "cpu": cpu_name()}


def measure_selfplay(key: ConfigKey, arch: str, sims: int, seconds: float, runs: int, seed: int) -> SelfplayBenchResult:
    """Measure one net, alternating between selfplay and the baselines: the bare net and its evaluator."""
    net = Net(key, arch, NET_VERSION)
    evaluator = make_evaluator(net, choose_device("auto"))
    recorder = BatchRecordingEvaluator(evaluator, [])
    settings = SelfplaySettings(sims=sims, opening_max=OPENING_MAX)
    selfplay = Selfplay(key, [recorder], settings, slots=evaluator.batch, seed=seed)
    selfplay_steps = selfplay.play(itertools.count())

    # Record real batches for the baselines.
    while len(recorder.batches) < RECORDED_BATCHES:
        next(selfplay_steps)
    inputs = [NetInputs.of(evaluator.encode(positions), evaluator.device) for positions in recorder.batches]
    sizes = [len(positions) for positions in recorder.batches]

    # Measure the baselines before and after each run of selfplay.
    evaluator.traffic = EvaluationCounters()
    counters_before = _read_counters(selfplay)
    selfplay_rates: list[float] = []
    bare_net = torch.inference_mode()(deepcopy(net).to(evaluator.device, evaluator.float_type).freeze())
    forward_rates = [_measure_positions_per_s(bare_net, inputs, sizes, seconds)]
    evaluator_rates = [_measure_positions_per_s(evaluator.evaluate, recorder.batches, sizes, seconds)]
    played_s = 0.0
    for _ in range(runs):
        rate, elapsed_s = _time_selfplay(selfplay_steps, selfplay, seconds)
        selfplay_rates.append(rate)
        played_s += elapsed_s
        forward_rates.append(_measure_positions_per_s(bare_net, inputs, sizes, seconds))
        evaluator_rates.append(_measure_positions_per_s(evaluator.evaluate, recorder.batches, sizes, seconds))

    counts = [end - start for start, end in zip(counters_before, _read_counters(selfplay), strict=True)]
    decisions, distinct, cached, positions = counts
    traffic = evaluator.traffic
    return SelfplayBenchResult(
        arch=arch,
        precision=str(evaluator.dtype).removeprefix("torch."),
        slots=evaluator.batch,
        judged_per_s=round(median(selfplay_rates), 1),
        forward_per_s=round(median(forward_rates), 1),
        evaluate_per_s=round(median(evaluator_rates), 1),
        share_of_forward=median_speedup(selfplay_rates, forward_rates),
        share_of_evaluate=median_speedup(selfplay_rates, evaluator_rates),
        batch_fill=round(selfplay.tally.batch_fill_ratio, 4),
        cached_share=round(cached / max(1, cached + positions), 4),
        forced_judged=selfplay.search.counters.forced,
        distinct_per_decision=round(distinct / max(1, decisions), 2),
        decisions_per_s=round(decisions / played_s, 1),
        legal_per_position=round(traffic.legal / max(1, traffic.positions), 1),
        to_device_bytes_per_position=round(traffic.to_device_bytes / max(1, traffic.positions), 1),
        from_device_bytes_per_position=round(traffic.from_device_bytes / max(1, traffic.positions), 1),
    )


def _read_counters(selfplay: Selfplay) -> tuple[int, int, int, int]:
    tally = selfplay.tally
    counters = selfplay.search.counters
    return tally.decisions, tally.distinct, counters.cached, counters.evaluated


def _time_selfplay(playing: Iterator[list[PlayedGame]], selfplay: Selfplay, seconds: float) -> tuple[float, float]:
    """Run selfplay for about `seconds`. Return the positions evaluated per second, and the elapsed time."""
    before = selfplay.search.counters.evaluated
    started = perf_counter()
    while perf_counter() - started < seconds:
        next(playing)
    elapsed_s = perf_counter() - started
    return (selfplay.search.counters.evaluated - before) / elapsed_s, elapsed_s


def _measure_positions_per_s[Batch](
    run: Callable[[Batch], object], batches: list[Batch], sizes: list[int], seconds: float
) -> float:
    """Positions per second through `run`, measured for half of `seconds`."""
    count = 0
    started = perf_counter()
    while perf_counter() - started < seconds / 2:
        for batch, size in zip(batches, sizes, strict=True):
            run(batch)
            count += size
    return count / (perf_counter() - started)


def format_selfplay_report(report: dict[str, object]) -> str:
    """The report as one column per net."""
    results = report["results"]
    assert isinstance(results, list)
    lines = [f"{report['game']}, n = {report['sims']}, one core, {report['cpu']}"]
    lines += [f"{name:32}" + "".join(f"{result[name]!s:>14}" for result in results) for name in results[0]]
    return "\n".join(lines)
