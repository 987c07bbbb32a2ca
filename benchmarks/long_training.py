"""One long training on all games of a hex8 net, with Muon and all 12 symmetries, also the inexact ones.

    OMP_NUM_THREADS=1 NUMBA_NUM_THREADS=1 python -m benchmarks.long_training PARENT OUT SHARDS UNSEARCHED_SHARDS STEPS

Of the games without a search, only the wins give policy targets. The newest five of SHARDS are left out.
"""

import sys
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path

import numpy as np
import torch

from benchmarks.optimiser import Optimiser
from ringrift_core.game.rules import layout as at
from ringrift_core.nn.checkpoint import load_checkpoint, save_checkpoint
from ringrift_core.search.winning_turn import SURPRISE
from ringrift_core.selfplay.shard import read_shard
from ringrift_core.training.batches import BatchBuilder
from ringrift_core.training.stream import SampleRows, joined, rows_of, weights_of
from ringrift_core.training.trainer import Trainer, TrainerSettings

BATCH = 256


def rows_in(folder: Path) -> list[SampleRows]:
    """The rows of each shard, the oldest first."""
    paths = sorted(folder.glob("*.json"), key=lambda it: it.stat().st_mtime)
    return [rows_of(read_shard(it).samples(), 0.4) for it in paths]


def main() -> None:
    """Train, and write the net."""
    source, out, searched, unsearched = map(Path, sys.argv[1:5])
    steps, cpu, rng = int(sys.argv[5]), torch.device("cpu"), np.random.default_rng(1)
    parent, quick = load_checkpoint(source), joined(rows_in(unsearched))
    quick.policy[np.repeat(quick.surprise < SURPRISE, np.diff(quick.legal.offsets))] = 0
    rows, builder = joined([*rows_in(searched)[:-5], quick]), BatchBuilder(parent.net.key, cpu)
    trainer = Trainer(parent.net, TrainerSettings(steps=steps, ownership_weight=0.15), cpu)
    muon = Optimiser(parent.net, 3e-4, muon=True)
    trainer._optimiser.step = lambda: muon.step(trainer.learning_rate, nullcontext())  # type: ignore  # noqa
    weights = weights_of(rows).astype(float) * np.where(rows.states[:, at.PHASE] <= at.MOVEMENT, 1, 0.5)
    value_weights = torch.tensor(4 / np.sqrt(weights_of(rows)))
    for drawn in rng.choice(len(rows), (steps, BATCH), p=weights / weights.sum()):
        inputs, targets = builder.assemble(rows.take(drawn), rng.integers(12, size=BATCH))
        targets.value.mul_(value_weights[drawn, None])
        trainer.step(inputs, targets)
    save_checkpoint(out, trainer.average, replace(parent.head, parent=parent.sha256, train={"steps": steps}))


if __name__ == "__main__":
    main()
