"""Our optimiser against PyTorch's Muon and AdamW."""

import pytest
import torch

from ringrift_core.training.muon import Muon


@pytest.mark.parametrize("shape", [(16, 8, 3, 3), (40, 12)])
def test_matrices_move_as_with_the_muon_of_torch_and_biases_as_with_adamw(shape):
    torch.manual_seed(1)
    weight, bias = torch.zeros(shape), torch.zeros(5)
    matrix, other_bias = weight.flatten(1).clone(), bias.clone()
    optimisers = (
        Muon([{"params": [bias]}, {"params": [weight], "muon": True}], lr=0.1, weight_decay=1),
        torch.optim.Muon([matrix], lr=0.1, weight_decay=1, adjust_lr_fn="match_rms_adamw"),
        torch.optim.AdamW([other_bias], lr=0.1, weight_decay=1),
    )
    for _ in range(5):
        weight.grad, bias.grad = torch.randn(shape), torch.randn(5)
        matrix.grad, other_bias.grad = weight.grad.flatten(1).clone(), bias.grad.clone()
        for optimiser in optimisers:
            optimiser.step()
    assert (weight.flatten(1) - matrix).norm() < 0.03 * matrix.norm()  # torch computes in bf16
    assert torch.equal(bias, other_bias)
