"""`ringrift selfplay`: plays games on all cores, with one single-threaded process per core and one joint report.

If the machine has GPUs, the nets run on them, and each GPU gets one process with an equal share of the cores.
"""

import json
import secrets
from dataclasses import dataclass, field
from time import perf_counter
from typing import Any

from pydantic import ValidationError

from ringrift_core.commands.progress_line import progress_display
from ringrift_core.commands.worker_processes import CUDA_DEVICE, SIGNAL_EXIT_BASE, WorkerProcesses, worker_gpus
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.spec import OpponentSpec, SelfplaySpec, format_validation_error
from ringrift_core.players.factory import load_evaluator, load_named_checkpoint
from ringrift_core.players.names import NET_FREE_DIGESTS, normalize_player_name
from ringrift_core.storage import make_writable_folder
from ringrift_core.system.resources import usable_cores
from ringrift_core.training.stages import choose_stage, count_checkpoint_draws

SEED_BITS = 48
DRAINING = "finishing the games in progress; Ctrl-C again drops them, which leaves too many short games"
SUMMED_FIELDS = (
    "games", "decisions", "samples", "simulations", "distinct", "judged", "cached", "forced",
    "shards", "written_games", "written_samples", "written_bytes",
)  # fmt: skip


@dataclass(slots=True)
class WorkerReportAggregator:
    """The last report of each worker of a run, and their sums."""

    latest: dict[int, dict[str, Any]] = field(default_factory=dict)
    started: float = field(default_factory=perf_counter)
    devices: set[str] = field(default_factory=set)  # the devices on which nets have run
    is_draining: bool = False  # a stopped worker is finishing its games

    def record_report(self, number: int, report: dict[str, Any]) -> None:
        """Store a report of worker `number`."""
        if report["event"] in {"progress", "done"}:
            self.latest[number] = report
        elif report["event"] == "device":
            self.devices.add(report["device"])
        elif report["event"] == "draining":
            self.is_draining = True

    def combined_report(self) -> dict[str, Any]:
        """Combine the reports of all workers into one."""
        total: dict[str, Any] = {name: sum(report[name] for report in self.latest.values()) for name in SUMMED_FIELDS}
        seconds = perf_counter() - self.started
        decisions = max(1, total["decisions"])
        total["batch_fill"] = min((report["batch_fill"] for report in self.latest.values()), default=0.0)
        total["distinct_per_decision"] = round(total.pop("distinct") / decisions, 2)
        total["seconds"] = round(seconds, 2)
        total["games_per_hour"] = round(total["games"] / seconds * 3600, 1)
        total["judged_per_s"] = round(total["judged"] / seconds, 1)
        return total


def split_among_processes(spec: SelfplaySpec, processes: int) -> list[SelfplaySpec]:
    """Divide a spec among processes, so that process p plays the games p, p + processes, and so on."""
    count = min(processes, spec.games) if spec.games else processes
    parts = []
    for number in range(count):
        games = len(range(number, spec.games, count)) if spec.games else 0
        parts.append(spec.model_copy(update={"first": number, "stride": count, "games": games}))
    return parts


def run_selfplay_command(
    options: dict[str, Any], *, seed: int | None, opponents: list[str], processes: int | None, as_json: bool
) -> int:
    """Run the command; returns its exit code. Options that are None keep their defaults."""
    options = {name: value for name, value in options.items() if value is not None}
    device = str(options.get("device", "auto")).strip().lower()
    if CUDA_DEVICE.fullmatch(device):  # a worker sees only the GPU that it is to use
        options = {**options, "device": "cuda"}
    try:
        spec = SelfplaySpec(
            **options,
            drain=True,
            seed=secrets.randbits(SEED_BITS) if seed is None else seed,
            opponents=tuple(parse_opponent(text) for text in opponents),
        )
    except ValidationError as error:
        raise InvalidArgumentError(format_validation_error(error)) from None
    device = device if CUDA_DEVICE.fullmatch(device) else spec.device
    key = ConfigKey.parse(spec.game)

    # Refuse bad names before anything starts, and tune nets before the workers compete for the cores.
    evaluators = [
        load_evaluator(name, key, device=device, deterministic=spec.deterministic)
        for name in (spec.model, *(opponent.model for opponent in spec.opponents))
    ]
    make_writable_folder(spec.out)
    uses_net = any(evaluator.sha256 not in NET_FREE_DIGESTS for evaluator in evaluators)
    gpus = worker_gpus(device) if uses_net else ()
    if evaluators[0].sha256 not in NET_FREE_DIGESTS:
        spec = apply_recipe_search(spec, key)
    del evaluators  # the workers need the memory

    workers = WorkerProcesses(plan_workers(spec, processes, len(gpus)), gpus=gpus)
    totals = WorkerReportAggregator()
    with progress_display() as progress_line:

        def show(number: int, report: dict[str, Any]) -> None:
            if report["event"] == "draining" and not totals.is_draining:
                progress_line.print_warning(DRAINING)
            totals.record_report(number, report)
            progress_line.show(format_progress(totals.combined_report(), spec))

        workers.run(show)

    result = {
        "game": spec.game,
        "model": spec.model,
        "sims": spec.sims,
        "search": spec.search_version,
        "seed": spec.seed,
        "out": str(spec.out),
        "devices": sorted(totals.devices),
        **totals.combined_report(),
    }
    print(json.dumps(result) if as_json else format_summary(result))
    return SIGNAL_EXIT_BASE + workers.signal if workers.signal else 0


def plan_workers(spec: SelfplaySpec, processes: int | None, gpus: int) -> list[SelfplaySpec]:
    """Return a spec for each process. By default there is one per GPU, or else one per core."""
    cores = 1 if spec.deterministic else usable_cores()
    default_processes = 1 if spec.deterministic else gpus or cores
    specs = split_among_processes(spec, processes or default_processes)
    if gpus:
        specs = [part.model_copy(update={"threads": max(1, cores // len(specs))}) for part in specs]
    return specs


def apply_recipe_search(spec: SelfplaySpec, key: ConfigKey) -> SelfplaySpec:
    """Give a spec the search that a cluster would use for its net, except for what the user has set."""
    checkpoint = load_named_checkpoint(normalize_player_name(spec.model), key)
    stage = choose_stage(count_checkpoint_draws(key, checkpoint.sha256, checkpoint.head))
    defaults: dict[str, Any] = {"search_version": stage.search_version, "sims": stage.sims}
    if not spec.model_fields_set & {"sims", "cheap_sims"}:
        defaults["full_share"] = 1.0
    return spec.model_copy(update={name: defaults[name] for name in defaults.keys() - spec.model_fields_set})


def parse_opponent(text: str) -> OpponentSpec:
    """Parse an opponent written as MODEL=SHARE."""
    model, sign, share = text.rpartition("=")
    try:
        if sign:
            return OpponentSpec(model=model, share=float(share))
    except ValueError:
        pass
    raise InvalidArgumentError(
        f"{text!r}: use MODEL=SHARE for an opponent, with a share above 0 and up to 1, such as heuristic=0.1"
    )


def format_progress(sums: dict[str, Any], spec: SelfplaySpec) -> str:
    """Describe the progress of a run in one line."""
    goal = f" of {spec.games}" if spec.games else ""
    return (
        f"{spec.game}: {sums['games']}{goal} games, {sums['decisions']} decisions, {sums['judged_per_s']:.0f} "
        f"positions/s, {sums['written_games']} games in {sums['shards']} shards, {sums['seconds']:.0f} s"
    )


def format_summary(result: dict[str, Any]) -> str:
    """Describe a finished run in a few lines."""
    return (
        f"{result['game']}: {result['written_games']} games, {result['written_samples']} samples in "
        f"{result['shards']} shards ({result['written_bytes']} bytes) in {result['out']}\n"
        f"{result['seconds']} s, {result['games_per_hour']:.0f} games/h, {result['judged_per_s']:.0f} positions/s, "
        f"{result['distinct_per_decision']} distinct positions per decision, batches {result['batch_fill']:.0%} full, "
        f"seed {result['seed']}" + (f"\nnets computed on {', '.join(result['devices'])}" if result["devices"] else "")
    )
