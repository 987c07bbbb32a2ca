"""Writes a net as an ONNX graph (docs/formats/exported-net.md).

The graph computes what net.py does, but for all action ids at once, so that the caller needs no lists of legal
ids. It is built node by node: PyTorch's exporter would need further packages, and handles variable-length lists badly.
tests/unit/nn/formats/test_export.py compares the two.
"""

from typing import Any

import numpy as np
import onnx
import torch
from onnx import TensorProto, helper, numpy_helper
from torch import Tensor, nn

from ringrift_core.game.actions import ActionKind
from ringrift_core.game.board import Board
from ringrift_core.game.rules.observation import GLOBAL_FIELDS
from ringrift_core.nn.architecture_presets import LEAKY_SLOPE, RAY_WIDTH
from ringrift_core.nn.net import BoardGrid, Net, PolicyHead, ResidualBlock, Stem

OPSET = 17
IR_VERSION = 8  # the one that came with this opset, so that older runtimes read the file
BATCH = "batch"


class OnnxGraphBuilder:
    """Collects nodes and weights; values are referred to by name."""

    def __init__(self) -> None:
        self.nodes: list[onnx.NodeProto] = []
        self.weights: list[TensorProto] = []

    def add_node(self, kind: str, *inputs: str | Tensor | list[int], to_name: str = "", **attributes: Any) -> str:  # noqa: ANN401
        """Add a node; tensors and lists among its inputs become constants. Returns the name of its output."""
        names = [value if isinstance(value, str) else self._add_constant(value) for value in inputs]
        output = to_name or f"{kind.lower()}_{len(self.nodes)}"
        self.nodes.append(helper.make_node(kind, names, [output], **attributes))
        return output

    def linear(self, x: str, layer: nn.Linear, rows: slice = slice(None)) -> str:
        """Add a linear layer over the last axis, limited to the outputs in `rows`."""
        return self.add_node("Add", self.add_node("MatMul", x, layer.weight[rows].t()), layer.bias[rows])

    def _add_constant(self, value: Tensor | list[int]) -> str:
        array = np.array(value, np.int64) if isinstance(value, list) else value.detach().contiguous().numpy()
        self.weights.append(numpy_helper.from_array(array, f"constant_{len(self.weights)}"))
        return self.weights[-1].name


@torch.no_grad()
def build_onnx_model(net: Net, metadata: dict[str, str]) -> onnx.ModelProto:
    """Build the ONNX model of a net, with the inputs `cells` and `globals`, and the outputs `logits` and `chances`."""
    graph = OnnxGraphBuilder()
    grid = net.grid
    board = Board.of(net.key.board_type)

    # The trunk.
    global_features = _add_global_features(graph, net.stem)
    x = _add_cells_to_grid(graph, _add_stem(graph, net.stem, global_features), grid)
    for block in net.blocks:
        assert isinstance(block, ResidualBlock)
        x = _add_residual_block(graph, x, block, grid)
    x = graph.add_node("Relu", x)
    pooled = _add_pooling(graph, x, grid)
    flat = graph.add_node("Transpose", graph.add_node("Reshape", x, [0, 0, -1]), perm=[0, 2, 1])
    cells = graph.add_node("Gather", flat, grid.place, axis=1)

    # The heads.
    _add_policy_head(graph, cells, pooled, net.policy, board)
    hidden = _add_value_features(graph, pooled, global_features, net)
    graph.add_node("Softmax", graph.linear(hidden, net.win), axis=1, to_name="chances")

    inputs = [
        helper.make_tensor_value_info("cells", TensorProto.INT32, [BATCH, len(net.stem.last), board.cell_count]),
        helper.make_tensor_value_info("globals", TensorProto.INT32, [BATCH, len(GLOBAL_FIELDS)]),
    ]
    outputs = [
        helper.make_tensor_value_info("logits", TensorProto.FLOAT, [BATCH, board.actions.size]),
        helper.make_tensor_value_info("chances", TensorProto.FLOAT, [BATCH, net.key.players]),
    ]
    model = helper.make_model(
        helper.make_graph(graph.nodes, f"ringrift_{net.key}", inputs, outputs, graph.weights),
        opset_imports=[helper.make_opsetid("", OPSET)],
        ir_version=IR_VERSION,
        producer_name="ringrift",
    )
    helper.set_model_props(model, metadata)
    return model


def _add_global_features(graph: OnnxGraphBuilder, stem: Stem) -> str:
    """Add the nodes that compute `Stem.encode_globals`."""
    pairs = graph.add_node("Equal", graph.add_node("Gather", "globals", stem.pair_field, axis=1), stem.pair_value.int())
    counts = graph.add_node("Cast", graph.add_node("Gather", "globals", stem.count_field, axis=1), to=TensorProto.FLOAT)
    scaled = graph.add_node("Mul", counts, stem.count_scale)
    return graph.add_node("Concat", graph.add_node("Cast", pairs, to=TensorProto.FLOAT), scaled, axis=1)


def _add_stem(graph: OnnxGraphBuilder, stem: Stem, vector: str) -> str:
    """Add the nodes that compute `Stem.forward`, [k, cells, channels]."""
    rows = graph.add_node("Add", graph.add_node("Min", "cells", stem.last.int()[:, None]), stem.start[:, None])
    embedded = graph.add_node("Gather", stem.planes @ stem.cells.weight.t(), rows)
    summed = graph.add_node("ReduceSum", embedded, [1], keepdims=0)
    return graph.add_node("Add", summed, graph.add_node("Unsqueeze", graph.linear(vector, stem.globals), [1]))


def _add_cells_to_grid(graph: OnnxGraphBuilder, cells: str, grid: BoardGrid) -> str:
    """Add the nodes that compute `BoardGrid.to_grid`."""
    if grid.hexagonal:
        cells = graph.add_node("Gather", graph.add_node("Pad", cells, [0, 0, 0, 0, 1, 0]), grid.cell_at, axis=1)
    return graph.add_node("Reshape", graph.add_node("Transpose", cells, perm=[0, 2, 1]), [0, 0, grid.side, grid.side])


def _add_residual_block(graph: OnnxGraphBuilder, x: str, block: ResidualBlock, grid: BoardGrid) -> str:
    """Add the nodes that compute `ResidualBlock.forward`."""

    def convolve(value: str, conv: nn.Conv2d) -> str:
        assert conv.bias is not None
        return graph.add_node("Conv", value, conv.weight * grid.taps, conv.bias, pads=[1, 1, 1, 1])

    def zero_off_board(value: str) -> str:
        return graph.add_node("Mul", value, grid.mask) if grid.hexagonal else value

    active = graph.add_node("Relu", x)
    hidden = convolve(active, block.first)
    if block.pool is not None:
        shift = graph.add_node("Unsqueeze", graph.linear(_add_pooling(graph, active, grid), block.pool), [2, 3])
        hidden = graph.add_node("Add", hidden, shift)
    residual = convolve(zero_off_board(graph.add_node("Relu", hidden)), block.second)
    return zero_off_board(graph.add_node("Add", residual, x))


def _add_pooling(graph: OnnxGraphBuilder, x: str, grid: BoardGrid) -> str:
    """Add the nodes that compute `BoardGrid.pool`."""
    mean = graph.add_node("Mul", graph.add_node("GlobalAveragePool", x), torch.tensor(grid.side**2 / grid.cells))
    return graph.add_node("Flatten", graph.add_node("Concat", mean, graph.add_node("GlobalMaxPool", x), axis=1))


def _add_value_features(graph: OnnxGraphBuilder, pooled: str, vector: str, net: Net) -> str:
    """Add the nodes that compute `Net.summary`."""
    hidden = graph.linear(graph.add_node("Concat", pooled, vector, axis=1), net.hidden)
    if net.arch.version == 1:
        return graph.add_node("Relu", hidden)
    centred = graph.add_node("Sub", hidden, graph.add_node("ReduceMean", hidden, axes=[1]))
    return graph.add_node("LeakyRelu", centred, alpha=LEAKY_SLOPE)


def _add_policy_head(graph: OnnxGraphBuilder, cells: str, pooled: str, head: PolicyHead, board: Board) -> None:
    """Add the output `logits`, for all ids. For a line or region, the caller must average it over the cells."""
    first = board.actions.first
    landing_row = head.planes + RAY_WIDTH
    planes = graph.add_node("Flatten", graph.linear(cells, head.out, slice(head.planes)))

    # Multiply the vectors of all pairs of cells, and pick the pairs that are rays.
    source = graph.linear(cells, head.out, slice(head.planes, landing_row))
    landing = graph.add_node("Transpose", graph.linear(cells, head.out, slice(landing_row, None)), perm=[0, 2, 1])
    scaled = graph.add_node("Mul", source, torch.tensor(RAY_WIDTH**-0.5))
    pairs = graph.add_node("Flatten", graph.add_node("MatMul", scaled, landing))
    rays = graph.add_node("Gather", pairs, head.ray_from * head.cells + head.ray_to, axis=1)

    graph.add_node(
        "Concat",
        graph.add_node("Gather", planes, head.place_of[: first[ActionKind.RAY]], axis=1),
        graph.add_node("Add", rays, head.reach[head.ray_bias]),
        graph.add_node("Gather", planes, head.place_of[first[ActionKind.LINE_ALL] : first[ActionKind.SPECIAL]], axis=1),
        graph.linear(pooled, head.special),
        axis=1,
        to_name="logits",
    )
