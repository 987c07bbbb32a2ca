"""A training run in which two sizes of net compete (docs/formats/job.md). Only a user's own job spec starts one.

The parent and a larger net are trained on the same batches, and then play a match with equal time per decision. The
larger net becomes the candidate if it is significantly stronger. Otherwise the smaller one does, so the run is never
wasted. The larger net is grown from the parent, and is kept on this machine until it wins or falls behind the parent.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from ringrift_core.errors import StorageError
from ringrift_core.evaluation.matches.size_comparison import (
    STAGES,
    is_weaker_at_equal_sims,
    play_equal_time,
    significant_win_rate,
)
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.ddp.process_group import join_process_group
from ringrift_core.jobs.runtime.gpu_priority import GpuPriorityLease
from ringrift_core.jobs.runtime.lifecycle import EmitReport, JobStopped, make_raise_if_stopped
from ringrift_core.jobs.spec import LargerRivalNetSpec, TrainingSpec
from ringrift_core.jobs.training import train_on_rank
from ringrift_core.nn.formats.checkpoint import load_checkpoint
from ringrift_core.players.factory import load_evaluator
from ringrift_core.registry import ModelRegistry
from ringrift_core.storage import copy_atomic, exists, is_read_error, make_folder
from ringrift_core.training.replay_window.window_builder import read_window
from ringrift_core.training.run_files.run_folder import RUN_FILE, WINDOW_FILE

MATCH_GAMES_MAX = 400
# The folders of the two runs.
SMALLER = "parent"
LARGER = "larger"


def run_net_size_contest(
    spec: TrainingSpec, rival: LargerRivalNetSpec, emit: EmitReport, stopped: Callable[[], bool]
) -> None:
    """Run the job to its end or until `stopped()`; the reports are those of a training run, and one of the match."""
    reports = [ContestReportRelay(emit, number) for number in range(2)]
    with join_process_group(spec) as rank:
        if rank.is_main:  # the other ranks wait for it in the first run
            with suppress(JobStopped):  # after a stop request, the training run below stops all ranks together
                _delete_rival_if_weaker(spec, rival, emit, _lease_renewing_callback(stopped))

        train_on_rank(contestant_training_spec(spec, is_larger=False), rank, reports[0], stopped)
        if reports[0].stopped:
            return
        # Reuse the first run's window. Selfplay continues meanwhile, so a new window would have different games.
        window = read_window(spec.out / SMALLER / WINDOW_FILE)
        train_on_rank(contestant_training_spec(spec, is_larger=True), rank, reports[1], stopped, window)
    if reports[1].stopped or not rank.is_main:
        return

    try:
        has_larger_won = _does_larger_net_win(spec, reports, emit, _lease_renewing_callback(stopped))
    except JobStopped:
        emit({"event": "stopped"})
        return

    winner_report = reports[has_larger_won].done_report
    if spec.registry is not None:
        ModelRegistry(spec.registry).register(Path(str(winner_report["candidate"])), datetime.now(UTC))
    emit(winner_report)

    # Change the stored rival only after reporting, because a restarted contest must begin from the same net.
    if has_larger_won:
        rival.kept.unlink(missing_ok=True)
    else:
        make_folder(rival.kept.parent)
        copy_atomic(Path(str(reports[1].done_report["candidate"])), rival.kept)


def _lease_renewing_callback(stopped: Callable[[], bool]) -> Callable[[], None]:
    """Make a match callback that checks for a stop and renews the run's priority on its GPU."""
    lease = GpuPriorityLease()
    raise_if_stopped = make_raise_if_stopped(stopped)

    def beat() -> None:
        raise_if_stopped()
        lease.renew()

    return beat


def _delete_rival_if_weaker(
    spec: TrainingSpec, rival: LargerRivalNetSpec, emit: EmitReport, beat: Callable[[], None]
) -> None:
    """Delete the stored rival if it is weaker than the parent, which has kept training since the last contest."""
    if spec.parent is None or (spec.out / LARGER / RUN_FILE).exists() or not is_net_of_size(rival.kept, rival.size):
        return
    key = ConfigKey.parse(spec.game)
    stored_rival, parent = (load_evaluator(str(path), key, device=spec.device) for path in (rival.kept, spec.parent))
    if is_weaker_at_equal_sims(key, stored_rival, parent, spec.seed, beat):
        rival.kept.unlink()
        emit({"event": "behind"})


def contestant_training_spec(spec: TrainingSpec, *, is_larger: bool) -> TrainingSpec:
    """The training run of one of the two nets."""
    rival = spec.rival
    assert rival is not None, "only a contest has two nets"
    changes: dict[str, object] = {"rival": None, "registry": None, "out": contestant_folder(spec, is_larger=is_larger)}
    if is_larger:
        changes |= {"parent": rival.kept if is_net_of_size(rival.kept, rival.size) else spec.parent, "size": rival.size}
    return spec.model_copy(update=changes)


def contestant_folder(spec: TrainingSpec, *, is_larger: bool) -> Path:
    """The run folder of one of the two nets."""
    return spec.out / (LARGER if is_larger else SMALLER)


def is_net_of_size(path: Path, size: str) -> bool:
    """Whether a file is a valid net of a size."""
    try:
        return exists(path) and load_checkpoint(path).net.arch.name == size
    except StorageError as error:
        if is_read_error(error):  # else the contest would start over, and overwrite the net
            raise
        return False


class ContestReportRelay:
    """Forwards the reports of one of the two runs as one half of a single run, and holds back its done report."""

    def __init__(self, emit: EmitReport, number: int) -> None:
        self.done_report: dict[str, object] = {}
        self.stopped = False
        self._emit = emit
        self._number = number

    def __call__(self, report: dict[str, object]) -> None:
        """Handle a report of the training run."""
        if report["event"] == "done":
            self.done_report = report
            return
        self.stopped |= report["event"] == "stopped"
        match report:
            case {"step": int(step), "steps": int(steps)}:
                report = {**report, "step": self._number * steps + step, "steps": 2 * steps}
        self._emit(report)


def _does_larger_net_win(
    spec: TrainingSpec, reports: Sequence[ContestReportRelay], emit: EmitReport, beat: Callable[[], None]
) -> bool:
    """Whether the larger net wins the match by a margin: nets never shrink, so luck must not make one grow."""
    key = ConfigKey.parse(spec.game)
    smaller, larger = (
        load_evaluator(str(report.done_report["candidate"]), key, device=spec.device) for report in reports
    )
    result = play_equal_time(key, larger, smaller, MATCH_GAMES_MAX, spec.seed, beat, STAGES)
    sims = dict(zip(("larger_sims", "smaller_sims"), result.sims, strict=True))
    emit({"event": "contest", "games": result.games, "share": round(result.share, 4), **sims})
    return result.share >= significant_win_rate(key.players, result.games, result.design_effect)
