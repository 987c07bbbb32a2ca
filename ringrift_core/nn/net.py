"""The network: a convolutional trunk with global pooling, a policy head and a win probability per seat.

It works on every board: hex boards lie in an (x, y) grid, where their 3x3 kernels use seven of nine taps. There is no
batch norm, so the result for a position does not depend on its batch. The input has no history. The policy head
computes logits of legal ids only. docs/design/net.md describes the architecture.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import reduce
from typing import Any, Self

import numpy as np
import numpy.typing as npt
import torch
import torch.nn.functional as F  # noqa: N812 - its usual name
from torch import Tensor, nn

from ringrift_core.config.net_sizes import NET_VERSION
from ringrift_core.game.actions import ActionKind
from ringrift_core.game.board import Board
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules import array_layout as at
from ringrift_core.nn import input_features
from ringrift_core.nn.architecture_presets import DISTANCES, FINISH_ROUNDS, LEAKY_SLOPE, POOL_EVERY, RAY_WIDTH, NetArch

TrunkFn = Callable[[Tensor, Tensor], tuple[Tensor, Tensor]]  # the signature of `Net.trunk`


@dataclass(frozen=True, slots=True)
class NetInputs:
    """Observations and legal ids of k positions, on one device."""

    cells: Tensor  # int8 [k, fields, cells]
    globals: Tensor  # int16 [k, fields]
    counts: Tensor  # int64 [k] legal ids per position
    ids: Tensor  # int32 [legal] legal ids, position by position
    rays: Tensor  # int64 [rays] indices into `ids` of the RAY ids
    member_of: Tensor  # int64 [members] index into `ids` of a LINE or REGION id, once for each of its cells
    member_cell: Tensor  # int64 [members] that cell

    @classmethod
    def of(cls, arrays: Mapping[str, npt.NDArray[Any]], device: torch.device | None = None) -> Self:
        """Convert the arrays of `PositionEncoder.encode` to tensors. On the CPU, the default, nothing is copied."""
        return cls(**{name: torch.from_numpy(array).to(device) for name, array in arrays.items()})


@dataclass(frozen=True, slots=True)
class NetOutputs:
    """Results for k positions; seats are relative to the mover, who is entry 0."""

    logits: Tensor  # float32 [legal]
    win: Tensor  # float32 [k, players] logits
    score: Tensor | None  # float32 [k, players, 2] final eliminated rings and territory, each divided by what wins
    ownership: Tensor | None  # float32 [k, players + 1, cells] logits: nobody, then seats
    finish: Tensor | None = None  # float32 [k, players, FINISH_ROUNDS] logits of a win that soon; from version 2 on


class ResidualBlock(nn.Module):
    """Pre-activation residual block; its second convolution starts at zero, so a new block returns its input."""

    def __init__(self, channels: int, *, pools: bool) -> None:
        super().__init__()
        self.first = nn.Conv2d(channels, channels, 3, padding=1)
        self.second = nn.Conv2d(channels, channels, 3, padding=1)
        for parameter in self.second.parameters():
            nn.init.zeros_(parameter)
        self.pool = nn.Linear(2 * channels, channels) if pools else None

    def forward(self, x: Tensor, grid: "BoardGrid") -> Tensor:
        """Apply the block to x [k, channels, side, side]."""
        active = torch.relu(x)
        # In-place operations are safe here, because a convolution's gradient does not need its output.
        hidden = grid.convolve(self.first, active)
        if self.pool is not None:
            pooling_bias = self.pool(grid.pool(active))
            hidden.add_(pooling_bias[:, :, None, None])
        hidden = grid.zero_off_board(hidden).relu_()
        residual = grid.convolve(self.second, hidden)
        return grid.zero_off_board(residual.add_(x))


class BoardGrid(nn.Module):
    """Places the cells of a board in a square grid, and convolves and pools there without the off-board padding."""

    mask: Tensor  # [1, 1, side, side] 1 on the board, 0 off it
    taps: Tensor  # [3, 3] 1 for the taps that a convolution uses
    place: Tensor  # [cells] each cell's index in the flattened grid
    cell_at: Tensor  # [side * side] the inverse of `place`; the number of cells stands for off the board

    def __init__(self, board: Board) -> None:
        super().__init__()
        low = min(min(cell) for cell in board.cells)
        self.side = max(max(cell) for cell in board.cells) - low + 1
        place = torch.tensor([(x - low) * self.side + (y - low) for x, y in board.cells])
        mask = torch.zeros(self.side * self.side)
        mask[place] = 1
        cell_at = torch.full((self.side * self.side,), board.cell_count)
        cell_at[place] = torch.arange(board.cell_count)
        taps = torch.ones(3, 3)
        if board.shape.hexagonal:
            taps[0, 0] = taps[2, 2] = 0  # (-1, -1) and (1, 1) are not neighbours on axial coordinates

        self.register_buffer("mask", mask.view(1, 1, self.side, self.side), persistent=False)
        self.register_buffer("taps", taps, persistent=False)
        self.register_buffer("place", place, persistent=False)
        self.register_buffer("cell_at", cell_at, persistent=False)
        self.cells = board.cell_count
        self.hexagonal = board.shape.hexagonal
        self.folded = False  # True after `Net.freeze`: the weights of masked taps are zero already

    def convolve(self, conv: nn.Conv2d, x: Tensor) -> Tensor:
        """Apply a 3x3 convolution. On hex boards the two taps that are not neighbours of the cell count as zero."""
        weight = conv.weight * self.taps if self.hexagonal and not self.folded else conv.weight
        return F.conv2d(x, weight, conv.bias, padding=1)

    def pool(self, x: Tensor) -> Tensor:
        """Return the mean and maximum over the cells, [k, 2 * channels]. x must be >= 0, and zero off the board."""
        flat = x.permute(0, 2, 3, 1).flatten(1, 2)
        wide = flat.float() if flat.is_cpu else flat  # the maximum is ten times slower in bf16 on a CPU
        largest = wide.amax(1).to(flat.dtype)
        if flat.dtype == torch.float16:  # the sum would overflow long before any of its terms
            return torch.cat([(flat.sum(1, dtype=torch.float32) / self.cells).half(), largest], 1)
        return torch.cat([flat.sum(1) / self.cells, largest], 1)

    def zero_off_board(self, x: Tensor) -> Tensor:
        """Set x to zero off the board, in place."""
        return x.mul_(self.mask) if self.hexagonal else x

    def to_grid(self, cells: Tensor) -> Tensor:
        """Lay [k, cells, channels] out as [k, channels, side, side] in channels-last memory, zero off the board."""
        padded = F.pad(cells, (0, 0, 0, 1))
        rows = padded.index_select(1, self.cell_at)
        grid: Tensor = rows.view(len(cells), self.side, self.side, -1).permute(0, 3, 1, 2)
        return grid

    def to_cells(self, x: Tensor) -> Tensor:
        """Pick the cells [k, cells, channels] out of a grid [k, channels, side, side]."""
        return x.permute(0, 2, 3, 1).flatten(1, 2).index_select(1, self.place)


class Stem(nn.Module):
    """The first layer: a linear map of the global features plus a 1x1 convolution over the planes.

    Except in training, the convolution is a table lookup from the raw cell fields, without building the planes
    (input_features.py).
    """

    planes: Tensor  # the planes that each value of each cell field sets
    start: Tensor  # by cell field: its first row in `planes`
    last: Tensor  # by cell field: its largest value
    pair_field: Tensor  # by one-hot feature: the global field that it tests
    pair_value: Tensor  # by one-hot feature: the value for which it is 1
    count_field: Tensor  # the global fields that are counts
    count_scale: Tensor  # the factors that normalise them

    def __init__(self, channels: int, scales: list[float], inputs: input_features.CellPlaneTable) -> None:
        super().__init__()
        self.cells = nn.Linear(len(inputs.names), channels, bias=False)
        self.globals = nn.Linear(input_features.GLOBALS, channels)
        constants = {
            "planes": torch.from_numpy(inputs.table),
            "start": torch.tensor(inputs.start, dtype=torch.int32),
            "last": torch.tensor(inputs.last, dtype=torch.int8),
            "pair_field": torch.tensor([field for field, _ in input_features.GLOBAL_PAIRS]),
            "pair_value": torch.tensor([value for _, value in input_features.GLOBAL_PAIRS], dtype=torch.int16),
            "count_field": torch.tensor(input_features.COUNT_INDEX),
            "count_scale": 1 / torch.tensor(scales),
        }
        for name, tensor in constants.items():
            self.register_buffer(name, tensor, persistent=False)

    def encode_globals(self, values: Tensor) -> Tensor:
        """Convert raw global fields [k, fields] to features [k, GLOBALS]."""
        one_hots = values.index_select(1, self.pair_field) == self.pair_value
        counts = values.index_select(1, self.count_field) * self.count_scale
        return torch.cat([one_hots.to(counts.dtype), counts], 1)

    def forward(self, cells: Tensor, vector: Tensor) -> Tensor:
        """Embed raw cell fields [k, fields, cells] and the global features `vector` as [k, cells, channels]."""
        fields = cells[:, : len(self.last)].permute(0, 2, 1)  # without the fields of later net versions
        rows = torch.minimum(fields, self.last) + self.start
        bags = rows.reshape(-1, rows.shape[2])
        if torch.is_grad_enabled() and self.cells.weight.requires_grad:
            # The gradient of a table would have to sort all lookups; that of a product is another product.
            summed = self.cells(F.embedding_bag(bags, self.planes, mode="sum"))
        elif torch.compiler.is_compiling():  # it fuses these lookups with what follows, but not a bag
            table = self.planes @ self.cells.weight.t()
            summed = reduce(torch.add, (table[field] for field in bags.unbind(1)))
        else:
            summed = F.embedding_bag(bags, self.planes @ self.cells.weight.t(), mode="sum")
        features: Tensor = summed.view(rows.shape[0], rows.shape[1], -1) + self.globals(vector)[:, None]
        return features


class PolicyHead(nn.Module):
    """Computes the logits of the legal ids.

    PLACE and ELIM ids read a plane at their cell; LINE and REGION ids take the mean of a plane over their cells. RAY
    ids use the product of a source and a destination vector, SPECIAL ids a linear map of the pooled features.

    What needs a gradient is read with `index_select`: on a GPU, the gradient of `x[indices]` sorts the indices.
    """

    place_of: Tensor  # by id: where its logit is among a position's outputs
    ray_from: Tensor  # by ray: its source cell
    ray_to: Tensor  # by ray: its destination cell
    ray_bias: Tensor  # by ray: the index of its bias in `reach`

    def __init__(self, board: Board, channels: int) -> None:
        super().__init__()
        first = board.actions.first
        axes = len(board.axes)
        self.planes = at.PLACE_MAX + 2 * axes + 1 + at.REGION_COLOURS
        self.cells = board.cell_count
        self.ray_first = first[ActionKind.RAY]
        self.out = nn.Linear(channels, self.planes + 2 * RAY_WIDTH)
        self.special = nn.Linear(2 * channels, at.SPECIALS)
        self.reach = nn.Parameter(torch.zeros(len(board.directions) * DISTANCES))

        # A position's outputs are [cells * planes | specials | 0]. RAY ids read the 0 and get their logit later.
        zero_index = self.cells * self.planes + at.SPECIALS
        place = np.full(board.actions.size, zero_index)
        channel = 0
        for kind, width in (
            (ActionKind.PLACE, at.PLACE_MAX),
            (ActionKind.LINE_ALL, axes),
            (ActionKind.LINE_SEG, axes),
            (ActionKind.ELIM, 1),
            (ActionKind.REGION, at.REGION_COLOURS),
        ):
            offsets = np.arange(self.cells * width)
            place[first[kind] + offsets] = offsets // width * self.planes + channel + offsets % width
            channel += width
        place[first[ActionKind.SPECIAL] :] = self.cells * self.planes + np.arange(at.SPECIALS)

        # Rays of the same direction and length share a bias.
        lengths = np.diff(board.ray_start)
        distance = np.arange(len(board.ray_to)) - np.repeat(board.ray_start[:-1], lengths)
        bias = board.ray_direction * DISTANCES + np.minimum(distance, DISTANCES - 1)
        indices = {"place_of": place, "ray_from": board.ray_from, "ray_to": board.ray_to, "ray_bias": bias}
        for name, array in indices.items():
            self.register_buffer(name, torch.from_numpy(np.asarray(array, np.int64)), persistent=False)

    def forward(self, cells: Tensor, pooled: Tensor, inputs: NetInputs) -> Tensor:
        """Return float32 logits [legal], given the trunk's `cells` [k, cells, channels] and their pooled features."""
        rows = torch.repeat_interleave(inputs.counts, output_size=len(inputs.ids))  # the position of each legal id
        # Slice the weights, not the result, where the gradient of each slice would be as large as the whole.
        planes, ends = (
            F.linear(cells, self.out.weight[part], self.out.bias[part]).float().flatten(1)
            for part in (slice(self.planes), slice(self.planes, None))
        )
        flat = F.pad(torch.cat([planes, self.special(pooled).float()], 1), (0, 1))

        # Look up each id's logit. Rays, lines and regions start from the padded zero.
        ids = inputs.ids.long()
        is_member = torch.zeros_like(ids, dtype=torch.bool).index_fill_(0, inputs.member_of, True)  # noqa: FBT003
        place = self.place_of[ids].masked_fill(is_member, flat.shape[1] - 1)
        logits = flat.view(-1).index_select(0, rows * flat.shape[1] + place)
        logits = self._add_ray_logits(logits, ends.view(-1, RAY_WIDTH), rows, ids, inputs)
        return self._add_multi_cell_logits(logits, flat, rows, ids, inputs)

    def _add_ray_logits(self, logits: Tensor, ends: Tensor, rows: Tensor, ids: Tensor, inputs: NetInputs) -> Tensor:
        """Add the logits of RAY ids; `ends` has two rows for each cell, its source and its destination vector."""
        ray = ids[inputs.rays] - self.ray_first
        row = rows[inputs.rays] * self.cells
        places = torch.cat([2 * (row + self.ray_from[ray]), 2 * (row + self.ray_to[ray]) + 1])
        source, landing = ends.index_select(0, places).view(2, len(ray), RAY_WIDTH).unbind()
        # The logit is the scaled dot product of the two vectors, plus a bias for the ray's direction and length.
        bias = self.reach.float().index_select(0, self.ray_bias[ray])
        ray_logits = (source * landing).sum(1) * RAY_WIDTH**-0.5 + bias
        return logits.index_add(0, inputs.rays, ray_logits)

    def _add_multi_cell_logits(
        self, logits: Tensor, flat: Tensor, rows: Tensor, ids: Tensor, inputs: NetInputs
    ) -> Tensor:
        """Add the logits of LINE and REGION ids: the mean of their plane over their cells."""
        if not len(inputs.member_of):
            return logits
        channel = self.place_of[ids[inputs.member_of]] % self.planes
        place = rows[inputs.member_of] * flat.shape[1] + inputs.member_cell * self.planes + channel
        sizes = torch.zeros_like(logits).index_add(0, inputs.member_of, torch.ones_like(place, dtype=logits.dtype))
        return logits.index_add(0, inputs.member_of, flat.view(-1).index_select(0, place) / sizes[inputs.member_of])


class Net(nn.Module):
    """The net of one configuration (board type and number of players)."""

    def __init__(self, key: ConfigKey, arch: str, version: int = NET_VERSION) -> None:
        super().__init__()
        self.key = key
        self.arch = NetArch.parse(arch, version)
        board = Board.of(key.board_type)
        channels = self.arch.channels
        players = key.players
        rings = board.shape.rings_per_player
        scales = input_features.count_field_divisors(
            rings, board.rings_to_win(players), board.territory_to_win(players)
        )

        self.grid = BoardGrid(board)
        self.stem = Stem(channels, scales, input_features.CELL_INPUTS[version])
        self.blocks = nn.ModuleList(
            ResidualBlock(channels, pools=number % POOL_EVERY == 1) for number in range(self.arch.blocks)
        )

        self.policy = PolicyHead(board, channels)
        self.hidden = nn.Linear(2 * channels + input_features.GLOBALS, self.arch.value_hidden_width)
        self.win = nn.Linear(self.arch.value_hidden_width, players)
        self.score = nn.Linear(self.arch.value_hidden_width, 2 * players)
        self.ownership = nn.Linear(channels, players + 1)
        self.finish = nn.Linear(self.arch.value_hidden_width, players * len(FINISH_ROUNDS)) if version > 1 else None
        nn.init.zeros_(self.win.weight)

    def load_state_dict(self, state_dict: Mapping[str, Any], strict: bool = True, assign: bool = False) -> Any:  # noqa: ANN401, FBT001, FBT002 - as in nn.Module
        """Load weights as any module does. If they are those of another version of this net, it takes that version.

        A stored state dict does not name its version.
        """
        planes = getattr(state_dict.get("stem.cells.weight"), "shape", ())[1:]
        for version, inputs in input_features.CELL_INPUTS.items():
            if version != self.arch.version and planes == (len(inputs.names),):
                other = Net(self.key, self.arch.name, version).to(self.win.weight)
                if _list_shapes(other.state_dict()) == _list_shapes(state_dict):
                    self._take_layers(other)
        return super().load_state_dict(state_dict, strict, assign)

    def _take_layers(self, other: "Net") -> None:
        """Take the layers that differ between versions. Parameters keep their identity, for an existing optimiser."""
        own_parameters = dict(self.named_parameters())
        self.arch = other.arch
        for name in ("stem", "hidden", "win", "score", "finish"):
            setattr(self, name, getattr(other, name))
        for name, new in list(self.named_parameters()):
            own = own_parameters.get(name, new)
            if own is not new:
                own.grad = None
                own.data = new.data
                layer, _, attribute = name.rpartition(".")
                self.get_submodule(layer).register_parameter(attribute, own)

    @torch.no_grad()
    def freeze(self) -> Self:
        """Prepare the net for fast evaluation: applies the mask of hex kernels to the weights and disables gradients.

        The net cannot be trained afterwards.
        """
        if self.grid.hexagonal:
            for module in self.blocks.modules():
                if isinstance(module, nn.Conv2d):
                    module.weight.mul_(self.grid.taps)
        self.grid.folded = True
        return self.eval().requires_grad_(requires_grad=False)

    def summary(self, pooled: Tensor, vector: Tensor) -> Tensor:
        """Compute the hidden layer of the win, score and finish heads from the pooled and the global features."""
        hidden = self.hidden(torch.cat([pooled, vector], 1))
        if self.arch.version == 1:
            return torch.relu(hidden)
        # Centring keeps the units from all drifting below zero.
        return F.leaky_relu(hidden - hidden.mean(1, keepdim=True), LEAKY_SLOPE)

    def forward(self, inputs: NetInputs, *, auxiliary: bool = False, trunk: TrunkFn | None = None) -> NetOutputs:
        """Evaluate positions.

        The heads for training are computed only with `auxiliary`. If `trunk` is given, it replaces `Net.trunk`.
        """
        global_features = self.stem.encode_globals(inputs.globals)
        cells, pooled = (trunk or self.trunk)(inputs.cells, global_features)
        return self.heads(cells, pooled, global_features, inputs, auxiliary=auxiliary)

    def trunk(self, fields: Tensor, vector: Tensor) -> tuple[Tensor, Tensor]:
        """Run the stem and the blocks. Return the cells [k, cells, channels] and pooled features [k, 2 * channels]."""
        x = self.grid.to_grid(self.stem(fields, vector))
        for block in self.blocks:
            x = block(x, self.grid)
        x = torch.relu(x)
        return self.grid.to_cells(x), self.grid.pool(x)

    def heads(self, cells: Tensor, pooled: Tensor, vector: Tensor, inputs: NetInputs, *, auxiliary: bool) -> NetOutputs:
        """Apply the heads to the two results of `trunk` and the global features `vector`."""
        hidden = self.summary(pooled, vector)
        players = self.key.players
        return NetOutputs(
            logits=self.policy(cells, pooled, inputs),
            win=self.win(hidden).float(),
            score=self.score(hidden).float().view(-1, players, 2) if auxiliary else None,
            ownership=self.ownership(cells).float().transpose(1, 2) if auxiliary else None,
            finish=self.finish(hidden).float().view(len(hidden), players, -1) if auxiliary and self.finish else None,
        )


def _list_shapes(state_dict: Mapping[str, Tensor]) -> dict[str, torch.Size]:
    return {name: tensor.shape for name, tensor in state_dict.items()}
