"""The trial job: one seed of a training experiment, or one part of a match experiment (docs/guide/training.md).

It trains all arms on the same window, plays each variant against the base from the same openings, and reports the
counts. Its nets stay in the job's folder, and its games are not stored, so neither reaches ratings or training.
"""

from collections.abc import Callable, Sequence
from functools import partial

import numpy as np

from ringrift_core.errors import DivergedError, TrainingError
from ringrift_core.evaluation.matches.runner import play_match
from ringrift_core.evaluation.openings import Opening, OpeningBook, random_openings
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.canary import draw_fresh_openings
from ringrift_core.jobs.runtime.device_reporter import DeviceReporter
from ringrift_core.jobs.runtime.lifecycle import EmitReport, JobStopped, make_raise_if_stopped
from ringrift_core.jobs.spec import ExperimentTrialSpec
from ringrift_core.players.factory import build_player_and_evaluator
from ringrift_core.training.replay_window.window_builder import read_window
from ringrift_core.training.run_files.run_folder import WINDOW_FILE

CHUNK_BLOCKS = 256  # blocks played between two progress reports; enough to fill the batches of a GPU


def run_trial(spec: ExperimentTrialSpec, emit: EmitReport, stopped: Callable[[], bool]) -> None:
    """Run the job to its end or until `stopped()`. After a restart its runs resume, and its matches start over."""
    try:
        diverged = _train_arm_nets(spec, emit, stopped) if spec.runs else []
        openings = choose_openings(spec)
        # A variant whose training diverged counts as having lost every game.
        forfeit = [spec.blocks] + [0] * ConfigKey.parse(spec.game).players
        counts = [
            forfeit if arm in diverged else _play_variant_vs_base(spec, arm, openings, emit, stopped)
            for arm in range(1, len(spec.players))
        ]
    except JobStopped:
        emit({"event": "stopped"})
        return
    emit({"event": "done", "counts": counts, "diverged": diverged, "runs": [str(run.out) for run in spec.runs]})


def choose_openings(spec: ExperimentTrialSpec) -> tuple[Opening, ...]:
    """Choose openings that no other trial of the experiment plays, or random ones if the book is too small."""
    book = OpeningBook.of(spec.game)
    if spec.trials * spec.blocks <= len(book.openings):
        return draw_fresh_openings(book, spec.blocks, spec.number, [spec.seed])
    return random_openings(spec.game, spec.blocks, spec.seed + spec.number)


def _train_arm_nets(spec: ExperimentTrialSpec, emit: EmitReport, stopped: Callable[[], bool]) -> list[int]:
    """Train a net for each arm. Return the variants that diverged."""
    from ringrift_core.jobs.ddp.process_group import join_process_group  # noqa: PLC0415 - torch takes seconds to import
    from ringrift_core.jobs.training import train_on_rank  # noqa: PLC0415

    def relay(stage: int, arm: int, report: dict[str, object]) -> None:
        match report:
            case {"event": "stopped"}:
                raise JobStopped
            case {"event": "device" | "window"}:
                emit(report)
            case {"event": "progress", "step": int(step), "steps": int(steps)}:
                name = f"variant {arm}" if arm else "the base"
                emit(_progress_report(spec, stage + step / steps, f"training {name}, step {step} of {steps}"))

    diverged = []
    window = None
    # The longest run chooses the window: the node has fetched the shards for that one.
    longest_first = sorted(enumerate(spec.runs), key=lambda arm: -arm[1].steps * arm[1].batch)
    for stage, (arm, run) in enumerate(longest_first):
        try:
            with join_process_group(run) as rank:
                train_on_rank(run, rank, partial(relay, stage, arm), stopped, window)
        except DivergedError as error:
            if not arm:
                raise TrainingError(f"the base cannot be trained: {error}") from error
            diverged.append(arm)
        window = window or read_window(run.out / WINDOW_FILE)
    return diverged


def _play_variant_vs_base(
    spec: ExperimentTrialSpec, arm: int, openings: Sequence[Opening], emit: EmitReport, stopped: Callable[[], bool]
) -> list[int]:
    """Play a variant against copies of the base. Return its block counts."""
    key = ConfigKey.parse(spec.game)
    variant_rng = np.random.default_rng([spec.seed, spec.number, arm])
    base_rng = np.random.default_rng([spec.seed, spec.number, 0])
    variant, variant_net = build_player_and_evaluator(spec.players[arm], key, variant_rng)
    base, base_net = build_player_and_evaluator(spec.players[0], key, base_rng)

    # Compiling only one of two nets would decide a match at equal time.
    beat = make_raise_if_stopped(DeviceReporter(stopped, emit, [variant_net, base_net], may_compile=False))

    players = [variant, *[base] * (key.players - 1)]
    counts = np.zeros(key.players + 1, np.int64)
    for first in range(0, spec.blocks, CHUNK_BLOCKS):
        text = f"playing variant {arm}, {first * key.players} of {spec.blocks * key.players} games finished"
        emit(_progress_report(spec, len(spec.runs) + arm - 1 + first / spec.blocks, text))
        counts += play_match(key, players, openings[first : first + CHUNK_BLOCKS], beat).blocks()
    return [int(count) for count in counts]


def _progress_report(spec: ExperimentTrialSpec, stages_done: float, text: str) -> dict[str, object]:
    return {"event": "progress", "stage": text, "share": stages_done / (len(spec.runs) + len(spec.players) - 1)}
