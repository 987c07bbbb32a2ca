"""CpuNet: evaluates positions with our own kernels, on a CPU in fp32 or int8.

torch convolves a whole grid, with the padding around a hex board and the two taps that are not neighbours there: half
of its work is wasted. The layers of small nets are also so short that the overhead between them matters.
"""

from itertools import pairwise
from math import ceil

import numpy as np
import torch
import torch.nn.functional as F  # noqa: N812 - its usual name
from torch import Tensor

from ringrift_core.game.actions import ActionKind
from ringrift_core.game.board import Board
from ringrift_core.game.rules import jit
from ringrift_core.nn.backends import weight_packing as packing
from ringrift_core.nn.kernels import forward
from ringrift_core.nn.kernels.arrays import BIAS, CELL, LANDING, NONE, PLANE, PolicyHeadArrays
from ringrift_core.nn.kernels.float_matmul import LANES, OUTPUTS
from ringrift_core.nn.net import Net, NetInputs, NetOutputs, PolicyHead
from ringrift_core.system.worker_threads import map_in_threads

# The smallest batch worth running in our fp32 kernels, where even a small batch takes as long as LANES positions.
FP32_BATCH_MIN = LANES // 4
THREAD_CELLS_MIN = 512  # cells of the positions that a thread gets; the smallest net takes about a millisecond for them


class CpuNet:
    """A copy of a frozen net's weights. Not thread-safe: calls share their scratch memory."""

    def __init__(self, net: Net, *, int8: bool = False, threads: int = 1) -> None:
        """Pack a net's weights. With `int8`, the convolutions are quantised (kernels/int8_trunk.py).

        Up to `threads` threads divide a batch. Their number does not change the results.
        """
        self.batch_min = 1 if int8 else FP32_BATCH_MIN  # PyTorch is faster for smaller batches
        self._net = net  # PyTorch still computes the global features and the value head
        board = Board.of(net.key.board_type)
        matrices = packing.PackedMatrices()
        blocks, biases = packing.pack_residual_blocks(net, matrices)
        self._policy = pack_policy_head(net, board, matrices)
        weights = torch.cat(matrices.parts)
        table = packing.cell_embedding_table(net)
        pairs = packing.list_neighbour_taps(board)
        neighbours = packing.pack_neighbour_taps(pairs, net)
        self._trunk = packing.pack_trunk(net, table, weights, blocks, biases, neighbours)

        # The quantised trunk has scratch memory too, so each thread needs its own.
        self._quantized = [packing.pack_int8_trunk(net, pairs, used=int8) for _ in range(threads)]
        self._scratch = [packing.allocate_scratch(net, len(self._policy.planes_bias)) for _ in range(threads)]
        self._part_min = max(1 if int8 else LANES, THREAD_CELLS_MIN // board.cell_count)  # positions

    def __call__(self, inputs: NetInputs) -> NetOutputs:
        """Evaluate positions, without score and ownership."""
        net = self._net
        count = len(inputs.counts)
        global_features = net.stem.encode_globals(inputs.globals)
        offsets = np.zeros(count + 1, np.int64)
        np.cumsum(inputs.counts.numpy(), out=offsets[1:])
        logits = np.zeros(len(inputs.ids), np.float32)
        pooled = np.zeros((count, 2 * packing.padded_channels(net)), np.float32)

        cells = inputs.cells.flatten(1).numpy()
        shift = packing.pad_channels(net, net.stem.globals(global_features), 1).numpy()
        ids, member_of, member_cell = (tensor.numpy() for tensor in (inputs.ids, inputs.member_of, inputs.member_cell))

        def run_part(part: tuple[int, tuple[int, int]]) -> None:
            thread, (first, last) = part
            member = np.searchsorted(member_of, offsets[first])
            arrays = (
                cells[first:last],
                shift[first:last],
                offsets[first : last + 1],
                ids,
                member_of[member:],
                member_cell[member:],
                logits,
                pooled[first:last],
            )
            weights = self._trunk, self._quantized[thread], self._policy
            forward.run_forward_pass(*weights, self._scratch[thread], *map(jit.as_kernel_arg, arrays))

        part_size = self._part_min * max(1, ceil(count / self._part_min / len(self._scratch)))
        parts = list(enumerate(pairwise([*range(0, count, part_size), count])))
        map_in_threads(run_part, parts, len(parts))

        pooled_features = packing.trim_channels(net, torch.from_numpy(pooled))
        win = net.win(net.summary(pooled_features, global_features))
        return NetOutputs(torch.from_numpy(logits), win, None, None)


def pack_policy_head(net: Net, board: Board, matrices: packing.PackedMatrices) -> PolicyHeadArrays:
    """Pack the policy head for the kernels, and append its matrices to `matrices`."""
    policy = net.policy
    arrays = {
        "planes_bias": broadcast_bias_to_lanes(policy.out.bias),
        "special_bias": broadcast_bias_to_lanes(policy.special.bias),
        "reach": policy.reach.numpy(),
        "ids": build_logit_index(policy, board),
    }
    return PolicyHeadArrays(
        planes=matrices.add(packing.pad_channels(net, policy.out.weight, 1)),
        special=matrices.add(packing.pad_channels(net, policy.special.weight, 1)),
        **{name: jit.as_kernel_arg(array) for name, array in arrays.items()},
    )


def broadcast_bias_to_lanes(bias: Tensor) -> packing.Array:
    """Repeat a bias as [output][lane], padded to as many outputs as its packed matrix has."""
    array: packing.Array = F.pad(bias, (0, -len(bias) % OUTPUTS)).repeat_interleave(LANES).numpy()
    return array


def build_logit_index(policy: PolicyHead, board: Board) -> packing.Array:
    """Build `PolicyHeadArrays.ids`, which tells the kernel where to find the logit of each action."""
    first = board.actions.first
    index = np.full((board.actions.size, 4), NONE, np.int32)
    index[:, CELL], index[:, PLANE] = np.divmod(policy.place_of.numpy(), policy.planes)

    special = index[first[ActionKind.SPECIAL] :]
    special[:, CELL] = board.cell_count
    special[:, PLANE] = np.arange(len(special))

    rays = index[first[ActionKind.RAY] : first[ActionKind.LINE_ALL]]
    rays[:, CELL] = policy.ray_from.numpy()
    rays[:, PLANE] = policy.planes
    rays[:, LANDING] = policy.ray_to.numpy()
    rays[:, BIAS] = policy.ray_bias.numpy()
    return index
