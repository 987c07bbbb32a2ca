"""What the steps of DiLoCo helpers are worth, compared with those of one machine.

    python -m benchmarks.shared_runs SHARDS --game hex8_3p

A net is trained further in several ways; the machines are simulated one after the other, with the shipped merging
and with DiLoCo's usual outer optimizer. Prints by how much the loss falls on games that no way has trained on.
"""

import argparse
from collections.abc import Callable, Iterator, Sequence
from copy import deepcopy
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

import numba
import numpy as np
import torch

from ringrift_core.config.net_sizes import NET_VERSION
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.training_helper import WARMUP_STEPS
from ringrift_core.nn.net import Net
from ringrift_core.training.diloco_deltas import DeltaMerger, WeightDelta
from ringrift_core.training.diloco_files import DILOCO_ROUNDS
from ringrift_core.training.loading.batch_feed import open_batch_feed
from ringrift_core.training.loading.batch_stream import SampleStream
from ringrift_core.training.loading.tensors import Batch, BatchTensorBuilder
from ringrift_core.training.process_rank import Rank
from ringrift_core.training.replay_window.window_builder import ShardReader, build_replay_window
from ringrift_core.training.trainer import Trainer, TrainerSettings

CPU = torch.device("cpu")
BATCH = 64
RATE = 1e-3
OUTER_RATE = 0.7
OUTER_MOMENTUM = 0.9


class BaselineMerger(DeltaMerger):
    """DiLoCo's usual values: Nesterov SGD on the mean change, with an unchanged inner learning rate."""

    def merge(self, changes: Sequence[WeightDelta]) -> torch.Tensor:
        """What to add to the weights from which a round began."""
        mean = torch.stack([change.weights.float() for change in changes]).mean(0)
        self._momentum = OUTER_MOMENTUM * self._momentum + mean
        return OUTER_RATE * (mean + OUTER_MOMENTUM * self._momentum)


def trained(net: Net, batches: Iterator[Batch], steps: int, rate: float = RATE) -> Net:
    """The net that a run publishes."""
    trainer = Trainer(deepcopy(net).requires_grad_(), TrainerSettings(steps=steps, learning_rate=rate), CPU)
    for _ in range(steps):
        trainer.step(*next(batches))
    return trainer.average


def shared(
    net: Net,
    batches: Iterator[Batch],
    steps: int,
    machines: int,
    on_round: Callable[[list[WeightDelta]], None] = lambda _: None,
    *,
    merger_type: type[DeltaMerger] = DeltaMerger,
) -> Net:
    """The net of a run in which each machine makes `steps`."""
    settings = TrainerSettings(steps=machines * steps, learning_rate=RATE)
    each = steps // DILOCO_ROUNDS
    first, *helpers = (Trainer(deepcopy(net).requires_grad_(), settings, CPU) for _ in range(machines))
    merger = merger_type()
    for _ in range(DILOCO_ROUNDS):
        start = first.flat_weights()
        rate = first.learning_rate_at(first.step_number + each // 2)
        for _ in range(each):
            first.step(*next(batches))
        changes = [WeightDelta(first.flat_weights() - start, each)]
        for helper in helpers:
            helper.load_flat_weights(start.bfloat16())
            for _ in range(each):
                helper.step(*next(batches), rate=rate * min(1.0, (helper.step_number + 1) / WARMUP_STEPS))
            changes.append(WeightDelta((helper.flat_weights() - start.bfloat16()).bfloat16(), each))
        on_round(changes)
        first.load_flat_weights(start + merger.merge(changes))
        first.step_number += len(helpers) * each
        first.lr_scale = merger.lr_scale
    return first.average


def main() -> None:
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("shards", type=Path)
    parser.add_argument("--game", default="hex8_3p")
    parser.add_argument("--size", default="nano")
    parser.add_argument("--before", type=int, default=1600, help="steps that the net has made at the start")
    parser.add_argument("--machines", type=int, nargs="+", default=[2, 4, 8])
    parser.add_argument("--steps", type=int, default=800, help=f"of each machine; a multiple of {DILOCO_ROUNDS}")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    numba.set_num_threads(1)
    torch.set_num_threads(1)
    torch.manual_seed(options.seed)
    key = ConfigKey.parse(options.game)
    store = ShardReader((options.shards,))
    steps = options.steps
    stream = SampleStream(store, build_replay_window(store, key, datetime.now(UTC), None), BATCH, options.seed, 0.05)
    builder = BatchTensorBuilder(key, CPU)
    kept = stream.validation_samples()
    held = builder.build_tensors(kept, np.zeros(len(kept), np.int64))
    with open_batch_feed(stream, builder, Rank(), 0, loaders=0) as batches:
        parent = trained(Net(key, options.size, NET_VERSION), batches, options.before, 2 * RATE)

    def show(name: str, run: Callable[[Net, Iterator[Batch]], Net]) -> None:
        with open_batch_feed(replace(stream), builder, Rank(), 0, loaders=0) as same:
            nets = parent, run(parent, same)
        before, after = (Trainer(net, TrainerSettings(steps=1), CPU).validation_losses(*held).total for net in nets)
        print(f"{name}: {before - after:.3f}", flush=True)

    show("one machine", partial(trained, steps=steps))
    show("one machine, four times the learning rate", partial(trained, steps=steps, rate=4 * RATE))
    for count in options.machines:
        show(f"{count} machines", partial(shared, steps=steps, machines=count))
        show(f"{count} machines, baseline", partial(shared, steps=steps, machines=count, merger_type=BaselineMerger))
        show(f"one machine, {count} times as long", partial(trained, steps=count * steps))


if __name__ == "__main__":
    main()
