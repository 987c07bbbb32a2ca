"""What further machines add to a training run if they exchange weights only at its end.

    python -m benchmarks.averaged_runs SHARDS --game hex8_3p

A young net is trained further for some runs in each of several ways, with the same number of steps per machine unless
the way says otherwise. Prints the loss on games that no way has trained on.
"""

import argparse
from collections.abc import Callable, Iterator
from copy import deepcopy
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import numba
import numpy as np
import torch
from torch.nn.utils import parameters_to_vector, vector_to_parameters

from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.net import Net
from ringrift_core.training.batches import Batch, BatchBuilder
from ringrift_core.training.feed import feed
from ringrift_core.training.rank import Rank
from ringrift_core.training.stream import SampleStream
from ringrift_core.training.trainer import Trainer, TrainerSettings
from ringrift_core.training.window import ShardStore, commit_window

CPU = torch.device("cpu")
BATCH, RATE = 64, 1e-3


def trained(net: Net, batches: Iterator[Batch], steps: int, rate: float = RATE) -> Net:
    """The net that a run publishes."""
    trainer = Trainer(deepcopy(net).requires_grad_(), TrainerSettings(steps=steps, learning_rate=rate), CPU)
    for _ in range(steps):
        trainer.step(*next(batches))
    return trainer.average


def averaged(parent: Net, nets: list[Net], stretch: float) -> Net:
    """The parent plus a multiple of the mean change that the nets have made."""
    start, found = parameters_to_vector(parent.parameters()), deepcopy(parent)
    mean = torch.stack([parameters_to_vector(it.parameters()) for it in nets]).mean(0)
    vector_to_parameters(start + stretch * (mean - start), found.parameters())
    return found


def main() -> None:
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("shards", type=Path)
    parser.add_argument("--game", default="hex8_3p")
    parser.add_argument("--machines", type=int, default=4)
    parser.add_argument("--steps", type=int, default=400, help="of a run")
    parser.add_argument("--runs", type=int, default=2)
    asked = parser.parse_args()
    numba.set_num_threads(1)
    torch.set_num_threads(1)
    torch.manual_seed(1)
    key, store, count, steps = ConfigKey.parse(asked.game), ShardStore((asked.shards,)), asked.machines, asked.steps
    stream = SampleStream(store, commit_window(store, key, datetime.now(UTC), None), BATCH, 1, 0.05)
    builder, kept = BatchBuilder(key, CPU), stream.validation()
    held = builder.assemble(kept, np.zeros(len(kept), np.int64))
    with (
        feed(stream, builder, Rank(), 0, loaders=0) as small,
        feed(replace(stream, batch=count * BATCH, seed=2), builder, Rank(), 0, loaders=0) as large,
    ):
        young = trained(Net(key, "nano"), small, 4 * steps, 2 * RATE)
        ways: dict[str, Callable[[Net], Net]] = {
            "one machine": lambda net: trained(net, small, steps),
            "averaged": lambda net: averaged(net, [trained(net, small, steps) for _ in range(count)], 1.0),
            "averaged, twice the rate": lambda net: averaged(
                net, [trained(net, small, steps, 2 * RATE) for _ in range(count)], 1.0
            ),
            "averaged, change times 1.5": lambda net: averaged(
                net, [trained(net, small, steps) for _ in range(count)], 1.5
            ),
            "one batch on all, twice the rate": lambda net: trained(net, large, steps, 2 * RATE),
            "one machine, as long as all": lambda net: trained(net, small, count * steps),
        }
        for name, run in ways.items():
            nets = [young]
            for _ in range(asked.runs):
                nets.append(run(nets[-1]))
            losses = (Trainer(it, TrainerSettings(steps=1), CPU).judge(*held).total for it in nets)
            print(f"{name}: {', '.join(f'{it:.3f}' for it in losses)}", flush=True)


if __name__ == "__main__":
    main()
