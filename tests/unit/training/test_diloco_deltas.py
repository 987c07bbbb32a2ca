"""Changes with the cosine of 0.1 that real training has, and falsified ones."""

from contextlib import nullcontext

import pytest
import torch

from ringrift_core.errors import StorageError
from ringrift_core.training.diloco_deltas import DeltaValidator, WeightDelta, read_weights, write_weights
from ringrift_core.training.diloco_files import RoundHeader


def validate(falsify, rounds: int) -> None:
    validator, generator = DeltaValidator(), torch.Generator().manual_seed(1)
    for _ in range(rounds):
        slope, first, second = torch.randn(3, 50_000, generator=generator)
        own = slope + 3 * first
        validator.validate(WeightDelta(falsify(slope + 3 * second, own), 12), WeightDelta(own, 12))


def test_honest_changes_are_accepted():
    validate(lambda honest, _: honest, 16)


@pytest.mark.parametrize(
    ("falsify", "rounds", "reason"),
    [
        (lambda _, own: -3.9 * own, 1, "reverses"),
        (lambda honest, own: 3.5 * honest - own, 1, "reverses"),
        (lambda honest, _: -honest, 4, "reverses"),
        (lambda honest, _: 0 * honest, 1, "far smaller"),
        (lambda honest, _: honest.roll(1), 4, "noise"),
    ],
)
def test_falsified_changes_are_rejected(falsify, rounds, reason):
    with pytest.raises(StorageError, match=reason):
        validate(falsify, rounds)


@pytest.mark.parametrize(
    ("steps", "length", "reason"),
    [(100, 3000, None), (100, 5000, "far larger"), (1, 0.5, None), (1, 0.05, "far smaller")],
)
def test_the_plausible_length_of_a_delta_depends_on_its_steps(steps, length, reason):
    own = WeightDelta(torch.tensor([100.0]), 10)
    with pytest.raises(StorageError, match=reason) if reason else nullcontext():
        DeltaValidator().validate(WeightDelta(torch.tensor([length]), steps), own)


def test_only_a_file_with_the_weights_of_this_net_is_read(tmp_path):
    path = tmp_path / "weights"
    with pytest.raises(StorageError, match="cannot be read"):
        read_weights(path, 1000)
    path.touch()
    with pytest.raises(StorageError, match="not a file of weights"):
        read_weights(path, 1000)
    write_weights(path, RoundHeader(step=0, steps=1, seconds=1, learning_rate=1), torch.ones(1001))
    with pytest.raises(StorageError, match="for a different net"):
        read_weights(path, 1000)
