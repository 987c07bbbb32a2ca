"""What corrupted targets do: a net trained on them judges sound games clearly worse than one trained on sound ones."""

from collections.abc import Iterator
from dataclasses import replace

import numpy as np
import pytest
import torch

from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules import array_layout as at
from ringrift_core.jobs.selfplay import run_selfplay
from ringrift_core.jobs.spec import SelfplaySpec
from ringrift_core.nn.net import Net
from ringrift_core.training.loading.batch_stream import TrainingSamples
from ringrift_core.training.loading.tensors import BatchTensorBuilder
from ringrift_core.training.losses import Losses
from ringrift_core.training.trainer import Trainer, TrainerSettings
from tests.support.builders.training_shards import KEY, all_samples

STEPS, BATCH = 120, 32
LATE_SHARE = 0.2  # earlier positions say too little about the winner for so short a run


@pytest.fixture(scope="module")
def rows(tmp_path_factory: pytest.TempPathFactory) -> tuple[TrainingSamples, TrainingSamples]:
    """Late rows of the rules of thumb to train on, and of other games to judge by."""
    found = []
    for seed, count in ((1, 240), (2, 120)):
        folder = tmp_path_factory.mktemp("data")
        asked = SelfplaySpec(
            game=KEY, model="heuristic", out=folder, seed=seed, games=count, sims=0, deterministic=True
        )
        run_selfplay(asked, lambda _report: None, lambda: False)
        samples = all_samples(folder)
        plies = samples.states[:, at.PLY]
        found.append(samples.select(np.flatnonzero(plies >= np.quantile(plies, 1 - LATE_SHARE))))
    return found[0], found[1]


def with_shuffled_policies(rows: TrainingSamples) -> TrainingSamples:
    """The entries of each target among the decisions of its row."""
    rng, policy = np.random.default_rng(1), rows.policy.copy()
    for first, last in zip(rows.legal.offsets, rows.legal.offsets[1:], strict=False):
        rng.shuffle(policy[first:last])
    return replace(rows, policy=policy)


def with_shuffled_winners(rows: TrainingSamples) -> TrainingSamples:
    """The winners among the rows."""
    return replace(rows, value=rows.value[np.random.default_rng(1).permutation(len(rows))])


def trained_on(rows: TrainingSamples, judged: TrainingSamples) -> Losses:
    """The losses on rows that are judged, of a net trained on others."""
    key = ConfigKey.parse(KEY)
    torch.manual_seed(1)
    trainer = Trainer(
        Net(key, "nano", version=2), TrainerSettings(steps=STEPS, learning_rate=1e-2, ema=0.9), torch.device("cpu")
    )
    assembler = BatchTensorBuilder(key, torch.device("cpu"))
    for which, symmetries in drawn(assembler, len(rows)):
        trainer.step(*assembler.build_tensors(rows.select(which), symmetries))
    return trainer.validation_losses(*assembler.build_tensors(judged, np.zeros(len(judged), np.int64)))


def drawn(assembler: BatchTensorBuilder, count: int) -> Iterator[tuple[np.ndarray, np.ndarray]]:
    rng = np.random.default_rng(3)
    for _ in range(STEPS):
        yield rng.choice(count, BATCH, replace=False), assembler.draw_symmetries(BATCH, rng)


def test_shuffled_targets_teach_nothing_that_sound_games_confirm(rows):
    """Measured: policy 1.61 and 1.85 (chance 1.85), value 0.63 and 0.70."""
    taught, judged = rows
    chance = float(np.log(np.diff(judged.legal.offsets)).mean())
    sound = trained_on(taught, judged)
    shuffled = trained_on(with_shuffled_winners(with_shuffled_policies(taught)), judged)
    assert sound.policy < chance - 0.08
    assert sound.value < np.log(2) - 0.04
    assert shuffled.policy > chance - 0.02
    assert shuffled.value > np.log(2) - 0.02
