"""`ringrift train`: runs training as a job, in one process or in several."""

import json
import secrets
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from ringrift_core.commands.existing_run import check_existing_run
from ringrift_core.commands.progress_line import progress_display
from ringrift_core.commands.worker_processes import JOB_ARGUMENTS, SIGNAL_EXIT_BASE, WorkerProcesses
from ringrift_core.config.hyperparameters import Hyperparameters
from ringrift_core.config.loading import parse_override
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.jobs.spec import TrainingSpec, format_validation_error
from ringrift_core.system.resources import usable_cores
from ringrift_core.training.run_files.run_folder import CANDIDATE_FILE, RUN_FILE, read_run_settings
from ringrift_core.training.sample_reuse import default_steps

SEED_BITS = 48
THREADS_MAX = 256  # the most threads that a TrainingSpec accepts
_SAME_NAMES = (*Hyperparameters.model_fields, "size", "steps", "save_every", "precision")
# The fields of a spec, by the name of the setting in the section `training`
SPEC_FIELDS = {name: name for name in _SAME_NAMES} | {"batch_size": "batch", "ema_decay": "ema"}


def run_train_command(options: dict[str, Any], *, seed: int | None, processes: int, as_json: bool) -> int:
    """Run the command; returns its exit code."""
    previous_settings = read_run_settings(options["out"] / RUN_FILE)
    if seed is None:
        seed = previous_settings.get("seed", secrets.randbits(SEED_BITS))
    options |= {"data": expand_shard_folders(options["data"], str(options["game"]))}
    options["threads"] = min(processes * options["threads"], THREADS_MAX)  # a spec counts all processes' threads

    # A resumed run keeps the values that the command does not set, even if the defaults have changed.
    unset = previous_settings.keys() - options
    inherited = {name: previous_settings[name] for name in ("ema", *Hyperparameters.model_fields) if name in unset}
    try:
        spec = TrainingSpec(**options, **inherited, seed=seed)
    except ValidationError as error:
        raise InvalidArgumentError(format_validation_error(error)) from None
    if processes > 1 and spec.batch % processes:
        raise InvalidArgumentError(f"a batch of {spec.batch} cannot be divided among {processes} processes")

    unused_games_warning = check_existing_run(spec)
    had_candidate = (spec.out / CANDIDATE_FILE).exists()

    workers = WorkerProcesses([spec], JOB_ARGUMENTS if processes == 1 else [*JOB_ARGUMENTS, f"--processes={processes}"])
    reports: dict[str, dict[str, Any]] = {}
    with progress_display() as progress_line:
        if unused_games_warning:
            progress_line.print_warning(unused_games_warning)

        def show(_number: int, report: dict[str, Any]) -> None:
            reports[report["event"]] = report
            for warning in list_warnings(spec, report, reports.get("window", {})):
                progress_line.print_warning(warning)
            progress_line.show(format_progress(spec, reports))

        workers.run(show)

    result = {"game": spec.game, "seed": spec.seed, "out": str(spec.out), "window": reports.get("window")}
    result |= reports.get("done") or reports.get("stopped") or {}
    resumed_at = reports.get("resumed", {}).get("step")
    is_repeated = had_candidate and "done" in reports and resumed_at == result["steps"]
    result |= {"resumed_at": resumed_at, "already_finished": is_repeated}
    print(json.dumps(result) if as_json else format_summary(result))
    return SIGNAL_EXIT_BASE + workers.signal if workers.signal else 0


def parse_training_overrides(assignments: Sequence[str]) -> dict[str, Any]:
    """The fields of a spec that `--set` options change; InvalidArgumentError for other settings."""
    options = {}
    for path, value in map(parse_override, assignments):
        section, _, name = path.partition(".")
        if section != "training" or name not in SPEC_FIELDS:
            choices = ", ".join(f"training.{name}" for name in sorted(SPEC_FIELDS))
            raise InvalidArgumentError(f"{path} is not a setting of a single training run; choose from {choices}")
        if value == "auto" and name != "precision":
            raise InvalidArgumentError(f"{path}=auto works only in a node; choose a value, or leave the setting out")
        options[SPEC_FIELDS[name]] = value
    return options


def expand_shard_folders(folders: Sequence[Path], game: str) -> tuple[Path, ...]:
    """Return the folders, each followed by its subfolder for this game if it has one, as `data/shards` does."""
    expanded_folders = []
    for folder in folders:
        expanded_folders.append(folder)
        if (folder / game).is_dir():
            expanded_folders.append(folder / game)
    return tuple(expanded_folders)


def default_threads(processes: int) -> int:
    """Return the default threads per process.

    Only half of the cores are used, because one thread that waits for a busy core delays all others.
    """
    return max(1, usable_cores() // (2 * processes))


def list_warnings(spec: TrainingSpec, report: dict[str, Any], window: dict[str, Any]) -> Iterator[str]:
    """Yield what a report says about how the run differs from a new one on all the given data."""
    match report:
        case {"event": "window", "refused": refused_shards}:
            for refused in refused_shards:
                yield f"left out {refused['file']}: {refused['reason']}"
        case {"event": "resumed", "step": step, "steps": steps} if step < steps:
            yield f"resuming the run in {spec.out} at step {step} of {steps}"
        case {"event": "device", "steps": steps} if not spec.steps and window["spent_draws"]:
            full_steps = default_steps(window["rows"], spec.batch)
            if steps < full_steps:
                yield (
                    f"making {steps} steps instead of {full_steps}, because the parent has already drawn "
                    f"{window['spent_draws']} samples from these games; play new games, or raise --passes"
                )


def format_progress(spec: TrainingSpec, reports: dict[str, dict[str, Any]]) -> str:
    """Describe the progress of a run in one line."""
    window = reports.get("window")
    progress = reports.get("progress")
    if window is None:
        return f"{spec.game}: checking the shards"
    prefix = f"{spec.game}: {window['rows']} of {window['rows_total']} rows"
    if progress is None:
        return f"{prefix}, starting"
    return (
        f"{prefix}, step {progress['step']} of {progress['steps']}, policy {progress['policy']:.3f}, "
        f"value {progress['value']:.3f}, {progress['samples_per_s']:.0f} samples/s"
    )


def format_summary(result: dict[str, Any]) -> str:
    """Describe the end of a run in a few lines."""
    if "candidate" not in result:
        step = f" at step {result['step']} of {result['steps']}" if "step" in result else ""
        return f"{result['game']}: stopped{step}; run the same command to continue"
    losses = ", ".join(f"{name} {value:.4f}" for name, value in (result["validation"] or {}).items())
    summary = (
        f"{result['game']}: {result['candidate']}, sha256 {result['sha256']}\n{result['steps']} steps, seed "
        f"{result['seed']}" + (f"; on validation games: {losses}" if losses else "")
    )
    if result.get("already_finished"):
        summary += "\nnothing was trained: this run had already finished; choose another --out for a new run"
    return summary
