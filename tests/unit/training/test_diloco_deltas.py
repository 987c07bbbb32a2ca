"""Changes with the cosine of 0.1 that real training has, and falsified ones."""

import pytest
import torch

from ringrift_core.errors import StorageError
from ringrift_core.training.diloco_deltas import DeltaValidator, WeightDelta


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
