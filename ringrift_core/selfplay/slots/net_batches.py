"""NetBatch: evaluates the leaves of slots without leaving the GPU. A kernel encodes them, a CUDA graph runs the net,
and a kernel writes the logits of the legal ids back."""

from collections.abc import Callable
from typing import Any

import numpy as np
import torch
import torch.nn.functional as F  # noqa: N812 - its usual name

from ringrift_core.cuda.kernel_call import KernelCall
from ringrift_core.game.batch import IntArray
from ringrift_core.game.rules.observation import GLOBAL_FIELDS
from ringrift_core.game.state_vector import scratch_length
from ringrift_core.nn.backends.cpu_net import build_logit_index
from ringrift_core.nn.backends.gpu_transfer import CPU, tensor_device_name
from ringrift_core.nn.input_features import CELL_INPUTS
from ringrift_core.nn.kernels.encoding import observe_states
from ringrift_core.nn.kernels.policy_logits import read_net_outputs
from ringrift_core.nn.net import Net
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.nn.position_encoder import tactics_scratch_shapes
from ringrift_core.selfplay.slots.games import SlotGames

ACTIVATIONS_MAX = 1 << 25  # numbers in one layer of a batch; a GPU is no faster with more
LANES = 8  # positions per warp in the two kernels
MATRIX_STEP = 8  # tensor cores need the sides of matrices in multiples of this


def count_batch_max(net: Net, slots: int) -> int:
    """The largest batch for a net, a power of two. It leaves most slots to the game kernel."""
    positions = min(ACTIVATIONS_MAX // (net.grid.side**2 * net.arch.channels), slots // 2)
    return 1 << max(1, positions).bit_length() - 1


class NetBatch:
    """The stream, the buffers and the graphs for one batch at a time. `done` is the event at its end."""

    def __init__(self, games: SlotGames, evaluator: NetEvaluator, size_max: int) -> None:
        device = evaluator.device
        self.size_max = size_max
        self._module: Any = torch.get_device_module(device)
        self.done = self._module.Event()
        self._stream = self._module.Stream(priority=-1)
        self._evaluator = evaluator
        self._net, self._trunk = evaluator.get_device_net()
        self._replays: dict[int, Callable[[], None]] = {}  # by size
        self._pool = None if device.type == CPU else torch.cuda.graph_pool_handle()

        board = games.board
        zeros = games.memory.zeros
        fields = len(CELL_INPUTS[self._net.arch.version].fields)
        width = -(-self._net.policy.out.out_features // MATRIX_STEP) * MATRIX_STEP
        self._leaves = games.arrays.leaves
        self._slots = zeros((size_max,), np.int64)
        self._rows = zeros((size_max,), np.int64)
        self._cells = zeros((size_max, fields, board.cell_count), np.int8)
        self._globals = zeros((size_max, len(GLOBAL_FIELDS)), np.int16)
        self._planes = zeros((size_max, board.cell_count + 1, width), np.float32)
        self._reach = zeros(tuple(self._net.policy.reach.shape), np.float32)

        positions = games.geometry, games.searches.states, self._rows
        tactics = [zeros(shape, np.int64) for shape in tactics_scratch_shapes(board, size_max)]
        inputs = self._cells.flatten(1), self._globals
        self._encode = KernelCall(observe_states, device, *positions, *tactics, *inputs, lanes=LANES)

        legal = self._slots, games.arrays.legal, games.arrays.legal_counts
        policy = self._planes, games.memory.upload(build_logit_index(evaluator.net.policy, board)), self._reach
        results = zeros((size_max, scratch_length(board)), np.int16), games.arrays.logits, games.arrays.values
        self._decode = KernelCall(read_net_outputs, device, *positions, *legal, *policy, *results, lanes=LANES)
        evaluator.computed_on = tensor_device_name(self._planes)

    def runs_current_net(self) -> bool:
        """False once the evaluator has replaced its net on the device, for another precision or a compiled one."""
        return self._evaluator.get_device_net()[0] is self._net

    def evaluate(self, slots: IntArray) -> None:
        """Queue the evaluation of at most `size_max` slots. The previous batch must be done."""
        count = len(slots)
        self._slots[:count].copy_(torch.from_numpy(slots), non_blocking=True)
        self._stream.wait_stream(self._module.current_stream())
        with self._module.stream(self._stream):
            torch.index_select(self._leaves, 0, self._slots[:count], out=self._rows[:count])
            self._encode.launch(count)
            self.run_net(1 << (count - 1).bit_length())
            self._decode.launch(count)
            self.done.record()

    def run_net(self, size: int) -> None:
        """Queue the net alone, for the first `size` positions that are encoded."""
        if size not in self._replays:
            self._replays[size] = self._capture(size)
        self._replays[size]()

    def _capture(self, size: int) -> Callable[[], None]:
        if self._pool is None:
            return lambda: self._forward(size)
        graph = torch.cuda.CUDAGraph()
        with torch.cuda.stream(self._stream):
            self._forward(size)  # libraries choose and load their kernels in the first pass
        with torch.cuda.graph(graph, self._pool, self._stream, capture_error_mode="thread_local"):
            self._forward(size)
        return graph.replay

    @torch.inference_mode()
    def _forward(self, size: int) -> None:
        """Compute the planes as `read_net_outputs` takes them."""
        net = self._net
        vector = net.stem.encode_globals(self._globals[:size])
        cells, pooled = self._trunk(self._cells[:size], vector)
        win = torch.softmax(net.win(net.summary(pooled, vector)).float(), 1)
        last_row = torch.cat([net.policy.special(pooled).float(), win], 1)

        head = net.policy.out
        padding = self._planes.shape[2] - head.out_features
        planes = F.linear(cells, F.pad(head.weight, (0, 0, 0, padding)), F.pad(head.bias, (0, padding)))
        self._planes[:size, :-1] = planes
        self._planes[:size, -1, : last_row.shape[1]] = last_row
        self._reach.copy_(net.policy.reach)
