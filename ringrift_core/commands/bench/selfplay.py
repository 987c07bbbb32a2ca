"""`ringrift bench selfplay`: compares the speed of selfplay with that of its net alone. `doctor --gpu` runs it too.

Selfplay, the net alone and its evaluator take turns in one process. The games are at all stages, and their net plays
like the bundled one, because the searches of random weights are not like those of a real run.
"""

from collections.abc import Iterator, Sequence
from copy import copy
from dataclasses import asdict, dataclass
from itertools import product
from pathlib import Path
from statistics import fmean, median

import torch

from ringrift_core.commands.bench.engine import cpu_name, median_speedup
from ringrift_core.config.environment import allow_all_gpu_queues
from ringrift_core.config.net_sizes import can_grow
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.selfplay import create_runner, selfplay_settings
from ringrift_core.jobs.spec import SelfplaySpec
from ringrift_core.nn.autotune.compilation import compile_if_faster
from ringrift_core.nn.autotune.inference_settings import choose_device, make_evaluator, random_positions
from ringrift_core.nn.backends import cuda_devices
from ringrift_core.nn.backends.gpu_transfer import CPU
from ringrift_core.nn.net import Net
from ringrift_core.nn.net_evaluator import EvaluationCounters, NetEvaluator
from ringrift_core.nn.weight_transfer import grow_net
from ringrift_core.players.factory import NamedEvaluator, load_named_checkpoint
from ringrift_core.players.names import EXPERT
from ringrift_core.selfplay.concurrency import spread_over_stages
from ringrift_core.selfplay.slots import placement
from ringrift_core.selfplay.slots.cuda_check import check_cuda_kernels
from ringrift_core.selfplay.slots.cuda_runner import CudaRunner
from ringrift_core.selfplay.slots.runner import SlotRunner, ThreadRunner
from ringrift_core.selfplay.slots.settings import SelfplaySettings
from ringrift_core.selfplay.slots.timing import NetPass, SelfplayTimer, prepare_net_alone

BASELINE_SHARE = 0.25  # length of a run of the net alone, relative to one of selfplay
# All searches begin together and with empty caches. So timing begins after this many decisions per game, or at the
# latest after WARM_UP_RUNS_MAX runs.
WARM_UP_DECISIONS = 2
WARM_UP_RUNS_MAX = 4
ZERO_NOISE = 1e-4  # replaces weights that are all zero, which a GPU computes faster; too small to change the play
ROW = "{:<13}{:<8}{:<10}{:<7}{:>7}{:>11}{:>15}{:>13}{:>7}{:>13}"
HEADINGS = ("game", "net", "type", "search", "games", "samples/s", "evaluations/s", "net alone", "share", "evaluator")


@dataclass(frozen=True, slots=True)
class SelfplayBenchOptions:
    """How to play, and for how long. All searches are full ones."""

    sims: int
    search_version: int
    seconds: float  # of a run
    runs: int = 1
    threads: int = 1  # for a search on the cores
    slots: int | None = None  # games at once; None: as many as a job would play
    seed: int = 1
    may_compile: bool = False  # use a compiled net on a GPU if that is faster, as a long job does


@dataclass(frozen=True, slots=True)
class SelfplayBenchResult:
    """The figures of one net. docs/reference/cli.md explains them."""

    game: str
    arch: str
    precision: str
    compiled: bool
    search_on: str
    slots: int
    samples_per_s: float
    decisions_per_s: float
    judged_per_s: float
    forward_per_s: float
    forward_is_graph: bool
    evaluate_per_s: float
    share_of_forward: float
    share_of_evaluate: float
    batch_fill: float
    cached_share: float
    forced_judged: int
    distinct_per_decision: float
    legal_per_position: float
    to_device_bytes_per_position: float
    from_device_bytes_per_position: float


def bench_selfplay(
    games: Sequence[str], sizes: Sequence[str], placements: Sequence[str], options: SelfplayBenchOptions
) -> Iterator[SelfplayBenchResult]:
    """Measure each game with each size of net and each placement of the search: auto, cuda or cores."""
    allow_all_gpu_queues()
    device = choose_device("auto")
    if CudaRunner.DEVICE in placements and device.type == CPU:
        raise InvalidArgumentError("cannot search on cuda: PyTorch finds no GPU; use --search-on cores")
    for game, size, search_on in product(games, sizes, placements):
        net = create_benchmark_net(ConfigKey.parse(game), size, options.seed)
        yield measure_selfplay(make_evaluator(net, device), search_on, options)
        cuda_devices.release_memory()  # the next runner is sized by the free memory


def create_benchmark_net(key: ConfigKey, size: str, seed: int) -> Net:
    """Grow the bundled net to a size. A size with fewer blocks or channels gets random weights."""
    torch.manual_seed(seed)
    net = Net(key, size)
    bundled = load_named_checkpoint(EXPERT, key).net
    if not can_grow(bundled.arch.name, net.arch.name) and bundled.arch.name != net.arch.name:
        return net
    net = grow_net(bundled, size)
    for parameter in net.parameters():
        if not parameter.any():
            torch.nn.init.normal_(parameter, std=ZERO_NOISE)
    return net


def measure_selfplay(evaluator: NetEvaluator, search_on: str, options: SelfplayBenchOptions) -> SelfplayBenchResult:
    """Measure selfplay, with the net alone and the evaluator before and after each run."""
    if options.may_compile and evaluator.may_compile:
        compile_if_faster(evaluator, lambda: False)
    runner, timer = _start_selfplay(evaluator, search_on, options)
    traffic = copy(evaluator.traffic)  # without the batches of the baseline

    net_alone = prepare_net_alone(evaluator)
    positions = random_positions(evaluator.net, evaluator.batch)
    evaluation = NetPass(lambda: evaluator.evaluate(positions), len(positions), evaluator.device)
    baseline_s = BASELINE_SHARE * options.seconds
    runs = []
    forward_rates = [net_alone.measure(baseline_s)]
    evaluator_rates = [evaluation.measure(baseline_s)]
    for _ in range(options.runs):
        runs.append(timer.measure(options.seconds))
        forward_rates.append(net_alone.measure(baseline_s))
        evaluator_rates.append(evaluation.measure(baseline_s))
    runner.wait()

    selfplay_rates = [run.evaluations_per_s for run in runs]
    tally = timer.selfplay.tally
    counters = timer.selfplay.search.counters
    return SelfplayBenchResult(
        game=str(evaluator.net.key),
        arch=evaluator.net.arch.name,
        precision=str(evaluator.dtype).removeprefix("torch."),
        compiled=evaluator.compiled and not evaluator.compile_failed,
        search_on=runner.DEVICE,
        slots=len(runner.status),
        samples_per_s=round(fmean(run.samples_per_s for run in runs), 1),
        decisions_per_s=round(fmean(run.decisions_per_s for run in runs), 1),
        judged_per_s=round(median(selfplay_rates), 1),
        forward_per_s=round(median(forward_rates), 1),
        forward_is_graph=net_alone.is_graph,
        evaluate_per_s=round(median(evaluator_rates), 1),
        share_of_forward=median_speedup(selfplay_rates, forward_rates),
        share_of_evaluate=median_speedup(selfplay_rates, evaluator_rates),
        batch_fill=round(tally.batch_fill_ratio, 4),
        cached_share=round(counters.cached / max(1, counters.cached + counters.evaluated), 4),
        forced_judged=counters.forced,
        distinct_per_decision=round(tally.distinct / max(1, tally.decisions), 2),
        legal_per_position=round(traffic.legal / max(1, traffic.positions), 1),
        to_device_bytes_per_position=round(traffic.to_device_bytes / max(1, traffic.positions), 1),
        from_device_bytes_per_position=round(traffic.from_device_bytes / max(1, traffic.positions), 1),
    )


def _start_selfplay(
    evaluator: NetEvaluator, search_on: str, options: SelfplayBenchOptions
) -> tuple[SlotRunner, SelfplayTimer]:
    """Start games at all stages, and play until their searches are out of step."""
    spec = SelfplaySpec(
        game=str(evaluator.net.key),
        model=EXPERT,
        out=Path(),  # nothing is written
        seed=options.seed,
        sims=options.sims,
        full_share=1.0,
        search_version=options.search_version,
        slots=options.slots,
        threads=options.threads,
    )
    settings = selfplay_settings(spec, by_net=True, on_gpu=evaluator.device.type != "cpu")
    settings = spread_over_stages(evaluator.net.key, settings)
    runner = _create_runner(spec, evaluator, settings, search_on)
    evaluator.traffic = EvaluationCounters()
    timer = SelfplayTimer(evaluator, settings, runner, options.seed)
    for _ in range(WARM_UP_RUNS_MAX):
        if timer.selfplay.tally.decisions < WARM_UP_DECISIONS * len(runner.status):
            timer.measure(options.seconds)
    return runner, timer


def _create_runner(
    spec: SelfplaySpec, evaluator: NetEvaluator, settings: SelfplaySettings, search_on: str
) -> SlotRunner:
    key = evaluator.net.key
    device = evaluator.device
    resources = placement.SearchResources(spec.threads, spec.slots, are_slots_fixed=bool(spec.slots))
    if search_on == CudaRunner.DEVICE:
        check_cuda_kernels(key, evaluator, settings)
        return CudaRunner(key, settings, placement.count_cuda_slots(key, settings, device, resources), device)
    if search_on == ThreadRunner.DEVICE and device.type != CPU:
        return placement.create_thread_runner(key, evaluator, settings, resources)
    learner = NamedEvaluator(spec.model, "", evaluator, evaluator.batch)
    return create_runner(spec, [learner], settings, lambda: False)


def build_selfplay_report(
    games: Sequence[str], options: SelfplayBenchOptions, results: Sequence[SelfplayBenchResult]
) -> dict[str, object]:
    """Return the JSON report."""
    machine = {"cpu": cpu_name(), "gpu": _name_gpu()}
    return {"game": ",".join(games), **asdict(options), **machine, "results": list(map(asdict, results))}


def format_selfplay_table(options: SelfplayBenchOptions, results: Iterator[SelfplayBenchResult]) -> Iterator[str]:
    """Yield the lines of a table, each as soon as it is measured."""
    for number, result in enumerate(results):
        if not number:
            machine = ", ".join(filter(None, (cpu_name(), _name_gpu())))
            yield f"search {options.search_version}, n = {options.sims}, threads {options.threads}, {machine}"
            yield ROW.format(*HEADINGS)
        labels = result.game, result.arch, result.precision, result.search_on
        counts = result.slots, result.samples_per_s, result.judged_per_s, result.forward_per_s
        figures = [f"{count:,.0f}" for count in counts]
        yield ROW.format(*labels, *figures, f"{result.share_of_forward:.0%}", f"{result.evaluate_per_s:,.0f}")


def _name_gpu() -> str | None:
    device = choose_device("auto")
    return None if device.type == CPU else cuda_devices.gpu_model(device)
