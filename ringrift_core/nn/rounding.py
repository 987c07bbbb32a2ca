"""Rounds the weights of a net to bfloat16, in which GPUs compute anyway, so that its file compresses to a third."""

import torch

from ringrift_core.nn.net import Net


@torch.no_grad()
def round_to_bfloat16(net: Net) -> None:
    """Round in place; the tensors remain float32. Biases stay exact, because they are few."""
    for weight in net.parameters():
        if weight.ndim > 1:
            weight.copy_(weight.bfloat16())
