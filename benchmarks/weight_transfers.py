"""What rounding to bfloat16 costs a net, and which changes of helpers a shared run rejects.

python -m benchmarks.weight_transfers SHARDS NET
"""

import argparse
from collections import defaultdict
from collections.abc import Callable, Iterator
from copy import deepcopy
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import numba
import numpy as np
import torch

from benchmarks.shared_runs import BATCH, CPU, shared, trained
from ringrift_core.errors import StorageError
from ringrift_core.nn.formats.checkpoint import load_checkpoint, round_to_bfloat16
from ringrift_core.nn.net import Net
from ringrift_core.nn.weight_transfer import grow_net
from ringrift_core.training.diloco_deltas import DeltaValidator, WeightDelta
from ringrift_core.training.diloco_files import DILOCO_ROUNDS
from ringrift_core.training.loading.batch_feed import open_batch_feed
from ringrift_core.training.loading.batch_stream import SampleStream
from ringrift_core.training.loading.tensors import Batch, BatchTensorBuilder
from ringrift_core.training.process_rank import Rank
from ringrift_core.training.replay_window.window_builder import ShardReader, build_replay_window
from ringrift_core.training.trainer import Trainer, TrainerSettings

HELPERS: dict[str, Callable[[torch.Tensor, torch.Tensor], torch.Tensor]] = {
    "honest": lambda honest, _: honest,
    "reverses the run's change": lambda _, own: -3.9 * own,
    "reverses its own change": lambda honest, _: -honest,
    "zeros": lambda honest, _: 0 * honest,
    "noise": lambda honest, _: honest.std() * torch.randn(len(honest)),
}


def measure_validation(net: Net, batches: Iterator[Batch], steps: int, machines: int) -> None:
    """Print in which round each kind of helper would be rejected."""
    rounds = list[list[WeightDelta]]()
    shared(net, batches, DILOCO_ROUNDS * steps, machines, rounds.append)
    cosines = [
        torch.cosine_similarity(own.weights, delta.weights.float(), 0) for own, *rest in rounds for delta in rest
    ]
    print("cosines of honest changes (min, median, max):", np.percentile(cosines, [0, 50, 100]).round(2))
    for name, falsify in HELPERS.items():
        validators = defaultdict[int, DeltaValidator](DeltaValidator)
        rejected = dict[int, int]()
        for number, (own, *changes) in enumerate(rounds, 1):
            for helper, change in enumerate(changes):
                try:
                    validators[helper].validate(WeightDelta(falsify(change.weights, own.weights), steps), own)
                except StorageError:
                    rejected.setdefault(helper, number)
        print(f"{name}: {len(rejected)} of {machines - 1} rejected, in rounds {[*rejected.values()]}", flush=True)


def measure_rounding(first: Net, stream: SampleStream, runs: int, steps: int) -> None:
    """Print the held-out loss after successive runs on the same batches, with and without rounding after each."""
    builder = BatchTensorBuilder(first.key, CPU)
    samples = stream.validation_samples()
    held_out = builder.build_tensors(samples, np.zeros(len(samples), np.int64))
    for is_rounded in (False, True):
        net = deepcopy(first)
        with open_batch_feed(replace(stream), builder, Rank(), 0, loaders=0) as batches:
            for _ in range(runs):
                net = trained(net, batches, steps)
                if is_rounded:
                    round_to_bfloat16(net)
        loss = Trainer(net, TrainerSettings(steps=1), CPU).validation_losses(*held_out).total
        print(f"loss after {runs} {'rounded' if is_rounded else 'exact'} runs: {loss:.4f}", flush=True)


def main() -> None:
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("shards", type=Path)
    parser.add_argument("net", type=Path)
    parser.add_argument("--size", help="enlarge the net to this size first")
    parser.add_argument("--machines", type=int, default=8, help="1 measures only the rounding")
    parser.add_argument("--steps", type=int, default=12, help="of a round, and of each rounded run")
    parser.add_argument("--runs", type=int, default=40)
    parser.add_argument("--seed", type=int, default=1)
    args = parser.parse_args()
    torch.manual_seed(args.seed)
    torch.set_num_threads(1)
    numba.set_num_threads(1)
    net = load_checkpoint(args.net).net
    store = ShardReader((args.shards,))
    net = grow_net(net, args.size) if args.size else net
    stream = SampleStream(store, build_replay_window(store, net.key, datetime.now(UTC), None), BATCH, args.seed, 0.05)
    if args.machines > 1:
        with open_batch_feed(replace(stream), BatchTensorBuilder(net.key, CPU), Rank(), 0, loaders=0) as batches:
            measure_validation(net, batches, args.steps, args.machines)
    measure_rounding(net, stream, args.runs, args.steps)


if __name__ == "__main__":
    main()
