"""The ranks of a helper job, which work for a remote run through DDP (ddp/) or DiLoCo (diloco_coordinator.py)."""

from collections.abc import Callable, Iterator
from pathlib import Path
from time import monotonic, sleep

import torch

from ringrift_core.jobs.ddp.process_group import broadcast_tensor, join_process_group
from ringrift_core.jobs.runtime.lifecycle import EmitReport
from ringrift_core.jobs.spec import TrainingSpec
from ringrift_core.jobs.training import TrainingSession
from ringrift_core.training.diloco_deltas import read_weights, write_weights
from ringrift_core.training.diloco_files import DELTA_FILE, START_FILE, RoundHeader
from ringrift_core.training.loading.tensors import Batch
from ringrift_core.training.replay_window.window_builder import read_window
from ringrift_core.training.run_files.run_folder import WINDOW_FILE
from ringrift_core.training.trainer import Trainer

POLL_S = 0.02
WARMUP_STEPS = 10  # a helper joins with a new optimiser, whose first updates would be too large


def run_ddp_helper_rank(spec: TrainingSpec, emit: EmitReport, stopped: Callable[[], bool]) -> None:
    """Train with the group. Outside a group, make a trial step that tunes this machine and compiles its kernels."""
    with join_process_group(spec) as rank:
        run = TrainingSession(spec, rank, emit, read_window(spec.out / WINDOW_FILE))
        run.prepare()
        if rank.local is not None:
            run.train_to_end(stopped)
            return
        with run.open_batches() as batches:
            run.trainer.step(*next(batches), rate=0.0)
        run.report("device", device=run.trainer.device_name)


def run_diloco_helper(spec: TrainingSpec, folder: Path, emit: EmitReport, stopped: Callable[[], bool]) -> None:
    """DiLoCo: write a DELTA_FILE for each START_FILE in the folder; reports `ready` whenever it waits for one."""
    with join_process_group(spec) as rank:
        run = TrainingSession(spec, rank, emit)
        run.prepare()
        weight_count = sum(weight.numel() for weight in run.trainer.net.parameters())
        with run.open_batches() as batches:
            run.trainer.step(*next(batches), rate=0.0)  # the first step is slow, and would hold up a round
            run.report("device", device=run.trainer.device_name)
            run.report("ready")
            while _wait_for_file(folder / START_FILE, stopped):
                header, start = read_weights(folder / START_FILE, weight_count)
                run.trainer.load_flat_weights(start)
                steps = _train_diloco_round(run.trainer, batches, header, stopped)
                if rank.is_main:
                    (folder / START_FILE).unlink()
                    delta_header = header.model_copy(update={"steps": steps})
                    write_weights(folder / DELTA_FILE, delta_header, run.trainer.flat_weights() - start)
                run.report("ready")
        run.report("stopped")


def _wait_for_file(path: Path, stopped: Callable[[], bool]) -> bool:
    """Wait for a file. Return False if the job is stopped first."""
    while True:
        stopping, exists = broadcast_tensor(torch.tensor([int(stopped()), int(path.exists())]))
        if stopping or exists:
            return not stopping
        sleep(POLL_S)


def _train_diloco_round(
    trainer: Trainer, batches: Iterator[Batch], header: RoundHeader, stopped: Callable[[], bool]
) -> int:
    """Make the steps of a round, as far as its time allows. Return how many."""
    deadline = monotonic() + header.seconds
    for steps_made in range(1, header.steps + 1):
        warmup_factor = min(1.0, trainer.step_number / WARMUP_STEPS)
        trainer.step(*next(batches), rate=header.learning_rate * warmup_factor)
        if broadcast_tensor(torch.tensor(int(stopped() or monotonic() > deadline))):
            return steps_made
    return header.steps
