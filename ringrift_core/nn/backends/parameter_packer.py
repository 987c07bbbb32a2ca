"""ParameterPacker: moves a net's weights to the layout of the training kernels, and their gradients back.

Packing only copies and pads. So it is done once, on a net whose weights are their own numbers, and the result is an
index with which each step packs all weights in one operation. Number 0 stands for padding.
"""

from copy import deepcopy
from itertools import accumulate, pairwise
from typing import Any

import numpy as np
import torch
import torch.nn.functional as F  # noqa: N812 - its usual name
from torch import Tensor, nn

from ringrift_core.game.board import Board
from ringrift_core.nn.backends import weight_packing as packing
from ringrift_core.nn.backends.cpu_net import pack_policy_head
from ringrift_core.nn.backends.cpu_training import TrunkLayout
from ringrift_core.nn.kernels.arrays import PolicyHeadArrays, TrunkWeightArrays
from ringrift_core.nn.kernels.float_matmul import LANES, OUTPUTS
from ringrift_core.nn.kernels.training_arrays import PackedParameters
from ringrift_core.nn.net import Net

# The first arguments of `add_net_gradients`: all weights, the trunk, the transposed trunk and the policy head.
KernelWeights = tuple[PackedParameters, TrunkWeightArrays, TrunkWeightArrays, PolicyHeadArrays]


class ParameterPacker:
    """Packs the weights of one net, which may change in place between calls."""

    @torch.no_grad()
    def __init__(self, layout: TrunkLayout) -> None:
        net = layout.net
        self._net = net
        self._weights = list(net.parameters())
        bounds = list(accumulate((weight.numel() for weight in self._weights), initial=1))
        self._number_count = bounds[-1]
        self._weight_spans = [slice(*pair) for pair in pairwise(bounds)]
        numbered: Any = deepcopy(net).requires_grad_(requires_grad=False)
        for weight, span in zip(numbered.parameters(), self._weight_spans, strict=True):
            weight.data = torch.arange(span.start, span.stop, dtype=torch.int32).view(weight.shape)

        # The kernels take a block's pooling bias as part of its first bias.
        pooling_blocks = [block for block in numbered.blocks if block.pool is not None]
        self._first_biases = np.array([block.first.bias.tolist() for block in pooling_blocks], np.int64)
        self._pool_biases = np.array([block.pool.bias.tolist() for block in pooling_blocks], np.int64)
        for block in pooling_blocks:
            block.pool.bias.zero_()

        parts = pack_parameters(numbered)
        part_bounds = accumulate(map(len, parts.values()), initial=0)
        self._part_spans = {name: slice(*pair) for name, pair in zip(parts, pairwise(part_bounds), strict=True)}
        self._weight_index = torch.cat(list(parts.values()))
        self._transposed_index = layout.transpose_weights(parts["matrices"])

        # Only the gradients of the trunk's matrices are not laid out like their weights.
        gradient_places = layout.reorder_gradients(torch.arange(len(parts["matrices"])))
        self._gradient_index = self._weight_index.clone()
        self._gradient_index[self._part_spans["matrices"]][gradient_places] = parts["matrices"]

        # `pack_weights` fills the weights into these records.
        empty = torch.zeros(0, 0)
        self._trunk = packing.pack_trunk(net, empty, empty, layout.blocks, empty, layout.neighbours)
        self._transposed = packing.pack_trunk(net, empty, empty, layout.blocks, empty, layout.reverse_neighbours)
        self._policy = pack_policy_head(net, Board.of(net.key.board_type), packing.PackedMatrices())
        self._channels = packing.padded_channels(net)
        self._table_size = len(net.stem.planes) * self._channels

    @torch.no_grad()
    def pack_weights(self) -> KernelWeights:
        """Pack the net's present weights."""
        padding = np.zeros(1, np.float32)
        by_number = np.concatenate([padding, *(weight.numpy() for weight in self._weights)], axis=None)
        by_number[self._first_biases] += by_number[self._pool_biases]
        source = torch.from_numpy(by_number)

        table = packing.cell_embedding_table(self._net).numpy()
        weights = self._split_parts(table, source.index_select(0, self._weight_index).numpy())
        trunk = self._trunk._replace(table=weights.table, matrices=weights.matrices, biases=weights.biases)
        transposed_matrices: Any = source.index_select(0, self._transposed_index).numpy()
        transposed = self._transposed._replace(matrices=transposed_matrices)
        return weights, trunk, transposed, self._policy._replace(reach=weights.reach)

    def allocate_gradients(self) -> packing.Array:
        """Allocate one array for all packed gradients."""
        return packing.aligned_zeros(self._table_size + len(self._gradient_index))

    def view_gradients(self, gradients: packing.Array) -> PackedParameters:
        """View an array from `allocate_gradients` as the kernels take it."""
        return self._split_parts(gradients[: self._table_size], gradients[self._table_size :])

    def unpack_gradients(self, gradients: packing.Array) -> None:
        """Set the `grad` of each of the net's weights from the packed gradients."""
        by_number = np.zeros(self._number_count, np.float32)
        packed = torch.from_numpy(gradients)
        torch.from_numpy(by_number).index_add_(0, self._gradient_index, packed[self._table_size :])
        by_number[self._pool_biases] = by_number[self._first_biases]
        for weight, span in zip(self._weights, self._weight_spans, strict=True):
            weight.grad = torch.from_numpy(by_number[span].reshape(weight.shape))

        # The table is not a copy of weights, but their product with the planes.
        stem = self._net.stem
        table_grad = packed[: self._table_size].view(-1, self._channels)
        stem.cells.weight.grad = packing.trim_channels(self._net, table_grad).t() @ stem.planes

    def _split_parts(self, table: packing.Array, packed: packing.Array) -> PackedParameters:
        parts: dict[str, Any] = {name: packed[span] for name, span in self._part_spans.items()}
        parts["table"] = table.reshape(-1, self._channels)
        parts["biases"] = parts["biases"].reshape(-1, self._channels * LANES)
        return PackedParameters(**parts)


def pack_parameters(net: Net) -> dict[str, Tensor]:
    """Return the fields of `PackedParameters` as flat tensors, except for the table."""
    matrices = packing.PackedMatrices()
    _, biases = packing.pack_residual_blocks(net, matrices)
    special = net.policy.special

    pooled_count = 2 * net.arch.channels
    from_pooled = packing.pad_channels(net, net.hidden.weight[:, :pooled_count], 1)
    hidden_matrix = torch.cat([from_pooled, net.hidden.weight[:, pooled_count:]], 1)
    return {
        "matrices": torch.cat(matrices.parts),
        "biases": biases.repeat_interleave(LANES),
        "globals": pack_layer(net.stem.globals.weight, net.stem.globals.bias, LANES),
        "planes": pack_joined_layers([net.policy.out, net.ownership]),
        "special": pack_layer(packing.pad_channels(net, special.weight, 1), special.bias, OUTPUTS),
        "hidden": pack_layer(hidden_matrix, net.hidden.bias, LANES),
        "results": pack_joined_layers(result_heads(net)),
        "reach": net.policy.reach,
    }


def result_heads(net: Net) -> list[nn.Linear]:
    """Return the heads that read the hidden layer."""
    return [head for head in (net.win, net.score, net.finish) if head is not None]


def pack_joined_layers(layers: list[nn.Linear]) -> Tensor:
    """Pack layers that read the same input as one layer."""
    matrix = torch.cat([layer.weight for layer in layers])
    bias = torch.cat([layer.bias for layer in layers])
    return pack_layer(matrix, bias, OUTPUTS)


def pack_layer(matrix: Tensor, bias: Tensor, output_multiple: int) -> Tensor:
    """Pack a layer as kernels/linear.py describes, with its outputs padded to a multiple of `output_multiple`."""
    missing_outputs = -len(matrix) % output_multiple
    padded_matrix = F.pad(matrix, (0, -matrix.shape[1] % LANES, 0, missing_outputs))
    padded_bias = F.pad(bias, (0, missing_outputs))
    return torch.cat([padded_matrix.flatten(), padded_bias.repeat_interleave(LANES)])
