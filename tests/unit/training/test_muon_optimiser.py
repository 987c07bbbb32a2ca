"""Our optimiser against PyTorch's Muon and AdamW."""

import subprocess
import sys

import pytest
import torch

from ringrift_core.training.muon_optimiser import Muon
from tests.support.builders.training_shards import shard
from tests.tidy import ROOT


@pytest.mark.parametrize("shape", [(16, 8, 3, 3), (40, 12)])
def test_matrices_move_as_with_the_muon_of_torch_and_biases_as_with_adamw(shape):
    torch.manual_seed(1)
    weight, bias = torch.zeros(shape), torch.zeros(5)
    matrix, other_bias = weight.flatten(1).clone(), bias.clone()
    optimisers = (
        Muon([{"params": [bias]}, {"params": [weight], "muon": True}], lr=0.1, weight_decay=2),
        torch.optim.Muon([matrix], lr=0.1, weight_decay=2, adjust_lr_fn="match_rms_adamw"),
        torch.optim.AdamW([other_bias], lr=0.1, weight_decay=2),
    )
    for _ in range(5):
        weight.grad, bias.grad = torch.randn(shape), torch.randn(5)
        matrix.grad, other_bias.grad = weight.grad.flatten(1).clone(), bias.grad.clone()
        for optimiser in optimisers:
            optimiser.step()
    assert (weight.flatten(1) - matrix).norm() < 0.03 * matrix.norm()  # torch computes in bf16
    assert torch.equal(bias, other_bias)


def test_training_does_not_import_the_compiler(tmp_path):
    shard(tmp_path)
    code = f"""
import sys
from tests.support.builders.training_shards import Path, spec, train
for stop_at in (1, None):
    train(spec(Path({str(tmp_path)!r}), Path({str(tmp_path / "run")!r}), steps=2), stop_at)
assert "torch._dynamo" not in sys.modules
"""
    subprocess.run([sys.executable, "-c", code], cwd=ROOT, check=True)


def test_a_loaded_state_replaces_settings_and_moments_unless_its_groups_differ():
    weight = torch.zeros(2)
    weight.grad = torch.ones(2)
    saved = Muon([{"params": [weight]}], lr=0.5, weight_decay=0).state_dict()
    optimiser = Muon([{"params": [weight]}], lr=0.1, weight_decay=0)
    optimiser.step()
    optimiser.load_state_dict(saved)
    assert optimiser.state_dict() == saved
    with pytest.raises(ValueError, match="different parameter groups"):
        optimiser.load_state_dict(saved | {"param_groups": []})
