"""DiLoCo: lets other machines make some of the steps of a run (docs/guide/multi-machine.md#diloco).

The run never waits for them. Its node closes a round when their deltas have arrived; the run then merges these with
its own, counts their steps as made, and writes the weights for the next round.
"""

import shutil
from collections import defaultdict
from collections.abc import Callable, Iterator
from math import ceil
from pathlib import Path
from time import monotonic

import torch

from ringrift_core.errors import StorageError
from ringrift_core.jobs.ddp.process_group import broadcast_tensor
from ringrift_core.storage import make_folder, read_bounded
from ringrift_core.training import diloco_files
from ringrift_core.training.diloco_deltas import (
    DeltaMerger,
    DeltaValidator,
    WeightDelta,
    read_weights,
    write_weights,
)
from ringrift_core.training.process_rank import Rank
from ringrift_core.training.trainer import Trainer

ROUND_STEPS_MIN = 12  # the shortest round; with five steps per round, the loss rises instead of falling
TIMED_STEPS = 10  # the run reports its pace after this many steps
HELPER_SLOWDOWN_MAX = 1.5  # a helper may take this many times as long as this machine
CLAIMED_FILE = "taken.json"


class DilocoCoordinator:
    """The rounds of one run, on the machine that has the job."""

    def __init__(self, folder: Path, trainer: Trainer, rank: Rank, report: Callable[..., None]) -> None:
        """Keep the files of the rounds below `folder`. `report` is called with an event's name and values."""
        self._folder = folder / trainer.net.arch.name
        self._closed_file = self._folder / diloco_files.CLOSED_FILE
        self._trainer = trainer
        self._rank = rank
        self._report = report
        self._merger = DeltaMerger()
        self._validators = defaultdict[str, DeltaValidator](DeltaValidator)  # by helper
        self._open_round: diloco_files.RoundHeader | None = None
        self._start = torch.zeros(0)  # the weights from which the open round began
        self._steps_made = 0
        self._timed_from = 0.0

    def after_step(self) -> None:
        """Call this on all ranks after each step; it may change the trainer's weights and raise its step."""
        self._steps_made += 1
        if self._steps_made == 1:  # the first step is slow, and is not timed
            self._timed_from = monotonic()
        elif self._steps_made == TIMED_STEPS and self._rank.is_main:
            shutil.rmtree(self._folder, ignore_errors=True)  # an earlier attempt may have left files
            make_folder(self._folder)
            self._report("pace", size=self._folder.name, alone_s=round(self._steps_left * self._mean_step_s, 1))
        elif self._steps_made > TIMED_STEPS and broadcast_tensor(torch.tensor(int(self._closed_file.exists()))):
            self._merge_and_advance()

    @property
    def _steps_left(self) -> int:
        return self._trainer.settings.steps - self._trainer.step_number

    @property
    def _mean_step_s(self) -> float:
        return (monotonic() - self._timed_from) / (self._steps_made - 1)

    def _merge_and_advance(self) -> None:
        """Merge the deltas of the round that the node has closed, and start the next round if there are helpers."""
        weights = self._trainer.flat_weights()
        helper_steps = 0
        helper_count = 0
        if self._rank.is_main:
            # Move the file away first, because the node may write the next one at any time.
            claimed_file = self._closed_file.replace(self._folder / CLAIMED_FILE)
            deliveries = diloco_files.RoundDeliveries.model_validate_json(
                read_bounded(claimed_file, diloco_files.CLOSED_BYTES_MAX)
            )
            helper_count = deliveries.helpers
            if self._open_round is not None:
                own_delta = WeightDelta(weights - self._start, self._trainer.step_number - self._open_round.step)
                deltas = [*self._read_valid_deltas(deliveries, self._open_round, own_delta)]
                weights = self._start + self._merger.merge([own_delta, *deltas])
                helper_steps = sum(delta.steps for delta in deltas)

        # Only the first rank has read the deltas. Give its result to the others.
        helper_steps = int(broadcast_tensor(torch.tensor(helper_steps)))
        if helper_steps:
            self._trainer.load_flat_weights(broadcast_tensor(weights))
            self._trainer.step_number += min(helper_steps, self._steps_left)

        self._open_round = None
        lr_scale = self._merger.lr_scale if helper_count else 1.0
        self._trainer.lr_scale = float(broadcast_tensor(torch.tensor(lr_scale)))
        if helper_count and self._steps_left:
            self._start_round(weights, helper_count + 1)

    def _read_valid_deltas(
        self, deliveries: diloco_files.RoundDeliveries, expected: diloco_files.RoundHeader, own_delta: WeightDelta
    ) -> Iterator[WeightDelta]:
        """Yield the valid deltas, and report for each helper whether its delta was used."""
        for helper, path in deliveries.changes.items():
            try:
                delta = _read_helper_delta(path, expected, own_delta)
                self._validators[helper].validate(delta, own_delta)
            except StorageError as error:
                self._report("rejected", helper=helper, reason=str(error))
            else:
                self._report("helped", helper=helper, helper_steps=delta.steps)
                yield delta
            path.unlink(missing_ok=True)

    def _start_round(self, weights: torch.Tensor, machines: int) -> None:
        """Publish the weights for a new round, with the steps that each machine should make."""
        step = self._trainer.step_number
        round_steps = max(ROUND_STEPS_MIN, self._trainer.settings.steps / diloco_files.DILOCO_ROUNDS / machines)
        steps = ceil(min(self._steps_left / machines, round_steps))
        seconds = HELPER_SLOWDOWN_MAX * steps * self._mean_step_s
        rate = self._trainer.learning_rate_at(step + steps // 2)  # helpers use one rate for the whole round

        self._open_round = diloco_files.RoundHeader(step=step, steps=steps, seconds=seconds, learning_rate=rate)
        self._start = weights
        write_weights(self._folder / diloco_files.START_FILE, self._open_round, weights)
        self._report("round", machines=machines)


def _read_helper_delta(path: Path, expected: diloco_files.RoundHeader, own_delta: WeightDelta) -> WeightDelta:
    """Read a helper's delta. Raises StorageError unless it belongs to this round and net."""
    header, weights = read_weights(path, len(own_delta.weights))
    if header.step != expected.step or header.steps > expected.steps:
        raise StorageError("the change belongs to a different round")
    return WeightDelta(weights, header.steps)
