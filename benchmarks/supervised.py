"""Compares nets by supervised training on one fixed set of games, each for the same CPU time on one thread.

    ringrift selfplay --game hex8_2p --model expert --games 3000 --sims 16 --out SHARDS
    python -m benchmarks.supervised SHARDS OUT version=1 version=2 size=2x32,learning_rate=0.01

A variant sets fields of `Variant`. Each prints a line of JSON with its losses on held-out games, and leaves a
checkpoint in OUT for `ringrift match`. Repeat one with another seed to see which differences mean anything.
"""

import argparse
import json
from datetime import UTC, datetime
from pathlib import Path
from time import process_time

import numba
import numpy as np
import torch
from pydantic import BaseModel

from ringrift_core.config.net_sizes import NET_VERSION
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.backends.cpu_training import CpuTrainingNet
from ringrift_core.nn.formats.checkpoint import load_checkpoint, save_checkpoint
from ringrift_core.nn.formats.checkpoint_metadata import CheckpointMetadata
from ringrift_core.nn.net import Net
from ringrift_core.nn.weight_transfer import upgrade_net_version
from ringrift_core.selfplay.shard_io import read_shard
from ringrift_core.training.loading.batch_stream import (
    TrainingSamples,
    add_training_targets,
    concatenate_samples,
    draw_weighted_indices,
)
from ringrift_core.training.loading.tensors import BatchTensorBuilder
from ringrift_core.training.losses import compute_losses
from ringrift_core.training.trainer import Trainer, TrainerSettings

CPU = torch.device("cpu")
HELD_OUT_EVERY = 12  # games
SCHEDULE_STEPS = 1000  # the schedule of the learning rate is stretched to the CPU time
VALIDATION_BATCH = 256


class Variant(BaseModel, extra="forbid"):
    """One training run."""

    version: int = NET_VERSION
    size: str = "nano"
    parent: Path | None = None  # to start from, instead of a new net of that size
    seconds: float = 60.0
    samples: int | None = None  # train on only the first ones
    batch: int = 128
    learning_rate: float = 0.005
    seed: int = 1


def load_samples(folder: Path) -> tuple[TrainingSamples, TrainingSamples]:
    """The samples for training, and those of held-out games."""
    training = []
    held_out = []
    for path in sorted(folder.rglob("*.npz")):
        shard = read_shard(path)
        samples = shard.samples(0, len(shard))
        rows = add_training_targets(samples, TrainerSettings(steps=1).root_share)
        is_held = samples.row_of[:, 0] % HELD_OUT_EVERY == 0
        training.append(rows.select(np.flatnonzero(~is_held)))
        held_out.append(rows.select(np.flatnonzero(is_held)))
    return concatenate_samples(training), concatenate_samples(held_out)


def train(key: ConfigKey, variant: Variant, rows: TrainingSamples) -> Trainer:
    """Train until the variant's CPU time is spent, which includes encoding."""
    torch.manual_seed(variant.seed)
    net = Net(key, variant.size, variant.version)
    if variant.parent is not None:
        net = upgrade_net_version(load_checkpoint(variant.parent, key).net, variant.version)
    rng = np.random.default_rng(variant.seed)
    builder = BatchTensorBuilder(key, CPU, net.arch.version)
    trainer = Trainer(net, TrainerSettings(steps=SCHEDULE_STEPS, learning_rate=variant.learning_rate), CPU)
    rows = rows.select(np.arange(len(rows))[: variant.samples])
    # A step without effect loads the kernels.
    trainer.step(*builder.build_tensors(rows.select(np.arange(2)), np.zeros(2, np.int64)), rate=0.0)
    started = process_time()
    draws = draw_weighted_indices(rows, rng)
    while (spent_s := process_time() - started) < variant.seconds:
        chosen, draws = np.split(
            draws if len(draws) >= variant.batch else draw_weighted_indices(rows, rng), [variant.batch]
        )
        batch = builder.build_tensors(rows.select(chosen), builder.draw_symmetries(len(chosen), rng))
        trainer.step(*batch, rate=trainer.learning_rate_at(int(SCHEDULE_STEPS * spent_s / variant.seconds)))
    return trainer


@torch.no_grad()
def validate(net: Net, rows: TrainingSamples) -> dict[str, float]:
    """The policy and value losses, and the share of value units that are never positive."""
    builder = BatchTensorBuilder(net.key, CPU, net.arch.version)
    forward = CpuTrainingNet(net)
    means = []
    peaks = []
    with net.win.register_forward_pre_hook(lambda _, inputs: peaks.append(inputs[0].amax(0))):
        for chosen in np.array_split(np.arange(len(rows)), -(-len(rows) // VALIDATION_BATCH)):
            inputs, targets = builder.build_tensors(rows.select(chosen), np.zeros(len(chosen), np.int64))
            losses = compute_losses(
                forward(inputs, auxiliary=True), inputs, targets, ownership_weight=0, score_weight=0
            )
            means.append((float(losses.policy), float(losses.value)))
    policy, value = np.mean(means, 0).round(4).tolist()
    return {"policy": policy, "value": value, "idle_units": float((torch.stack(peaks).amax(0) <= 0).float().mean())}


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("shards", type=Path)
    parser.add_argument("out", type=Path)
    parser.add_argument("variants", nargs="+", metavar="NAME=VALUE,...")
    parser.add_argument("--game", type=ConfigKey.parse, default="hex8_2p")
    arguments = parser.parse_args()
    variants = [
        Variant.model_validate(dict(pair.split("=", 1) for pair in text.split(","))) for text in arguments.variants
    ]
    numba.set_num_threads(1)  # first, because starting its threads resets those of torch
    torch.set_num_threads(1)
    training, held_out = load_samples(arguments.shards)
    for number, variant in enumerate(variants, 1):
        trainer = train(arguments.game, variant, training)
        path = arguments.out / f"{number}.pth"
        save_checkpoint(path, trainer.average, CheckpointMetadata(1, datetime.now(UTC).isoformat()))
        result = {"net": str(path), "steps": trainer.step_number, **validate(trainer.average, held_out)}
        print(json.dumps(variant.model_dump(mode="json", exclude_unset=True) | result), flush=True)


if __name__ == "__main__":
    main()
