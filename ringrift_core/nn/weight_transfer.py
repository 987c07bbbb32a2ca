"""Transfers the weights of a trained net to a larger size, a newer version or another game configuration.

`adapt_net_to_game`: all weights carry over, since none depends on the board size. A seat that the net has never seen
begins as a copy of the last one that it knows: to a net for two players, every other player is the opponent.

`upgrade_net_version` and `grow_net` give a net with the same results until it is trained. A grown net's new parts start
with random weights, so that new channels learn different things, and nothing reads them until training has changed the
layers after them. The random weights also avoid channels that are negative everywhere, whose ReLU passes no gradient.
"""

import re
from collections.abc import Sequence

import torch
from torch import Tensor

from ringrift_core.config.net_sizes import can_grow, list_larger_sizes
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game.board import Board
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn import input_features
from ringrift_core.nn.architecture_presets import LEAKY_SLOPE, NetArch
from ringrift_core.nn.net import Net, ResidualBlock

SEAT_VALUES = (  # features that hold a seat, counted from 1
    "controller",
    "second",
    "third",
    "fourth",
    "bottom",
    "marker",
    "collapsed",
    "lps_exclusive",
    "lps_first",
    "mover",
)
SEAT_PATTERN = re.compile(rf"((?:{'|'.join(SEAT_VALUES)})=)([1-4])|([a-z_]+_)([0-3])(.*)")  # `marker=2`, `rings_1>=1`
GLOBAL_FEATURES = (*input_features.GLOBAL_NAMES, *input_features.COUNT_FIELDS)
FINISH_LOGIT = -2.5  # initial bias of the finish head: roughly the log-odds that a seat wins soon
VALUE_OUTPUTS = ("win.weight", "score.weight", "finish.weight")  # they read value units, not channels
CELL_BIAS = 0.15  # initial bias of new channels, large enough to make them positive on an empty cell


@torch.no_grad()
def adapt_net_to_game(net: Net, key: ConfigKey) -> Net:
    """Create a net for another configuration from the weights of this one.

    Raises InvalidArgumentError if the boards differ in shape, because hex and square boards have other directions.
    """
    if Board.of(key.board_type).shape.hexagonal != net.grid.hexagonal:
        raise InvalidArgumentError(f"a net for {net.key} cannot be adapted to {key}: the board has a different shape")
    adapted_net = Net(key, net.arch.name, net.arch.version)
    known_seats = net.key.players
    weights = net.state_dict()
    seats = [min(seat, known_seats - 1) for seat in range(key.players)]

    # Inputs: the features of new seats get the weights of the last known seat.
    plane_names = input_features.CELL_INPUTS[net.arch.version].names
    plane_columns = torch.tensor(source_feature_indices(plane_names, known_seats))
    global_columns = torch.tensor(source_feature_indices(GLOBAL_FEATURES, known_seats))
    hidden = weights["hidden.weight"]
    channels = hidden.shape[1] - len(GLOBAL_FEATURES)
    weights |= {
        "stem.cells.weight": weights["stem.cells.weight"][:, plane_columns],
        "stem.globals.weight": weights["stem.globals.weight"][:, global_columns],
        "hidden.weight": torch.cat([hidden[:, :channels], hidden[:, channels:][:, global_columns]], 1),
    }

    # Outputs: each head repeats or drops the rows of seats in the same way.
    rows = {"win": seats, "score": [2 * seat + part for seat in seats for part in (0, 1)]}
    rows["ownership"] = [0, *(seat + 1 for seat in seats)]
    if net.finish is not None:
        rows["finish"] = torch.arange(net.finish.out_features).view(known_seats, -1)[seats].flatten().tolist()
    for head, head_rows in rows.items():
        weights |= {name: weights[name][head_rows] for name in (f"{head}.weight", f"{head}.bias")}
    adapted_net.load_state_dict(weights)
    return adapted_net


def source_feature_indices(names: Sequence[str], known: int) -> list[int]:
    """For each feature, return the index of the one whose weights it inherits from a net for `known` seats."""
    return [names.index(SEAT_PATTERN.sub(lambda match: _clamp_seat_in_name(match, known), name)) for name in names]


def _clamp_seat_in_name(match: re.Match[str], known_seats: int) -> str:
    value, number, field, seat, rest = match.groups()
    return f"{value}{min(int(number), known_seats)}" if value else f"{field}{min(int(seat), known_seats - 1)}{rest}"


@torch.no_grad()
def upgrade_net_version(net: Net, version: int) -> Net:
    """Convert a net to a newer version with equal outputs. A net that is new enough is returned unchanged."""
    if net.arch.version >= version:
        return net
    converted = Net(net.key, net.arch.name, version)
    weights = net.state_dict()
    units = net.arch.value_hidden_width

    # Version 1 uses ReLU in the value head, and later versions leaky ReLU. Each old unit becomes a pair (x, -x),
    # because relu(x) = (leaky(x) + LEAKY_SLOPE * leaky(-x)) / (1 - LEAKY_SLOPE^2).
    for name in ("hidden.weight", "hidden.bias"):
        extra_units = converted.get_parameter(name)[2 * units :]
        # The head subtracts the mean of all units. Centre the extra units, so that this mean is zero.
        weights[name] = torch.cat([weights[name], -weights[name], extra_units - extra_units.mean(0)])
    for name in ("win.weight", "score.weight"):
        weights[name] = torch.cat([weights[name], LEAKY_SLOPE * weights[name]], 1) / (1 - LEAKY_SLOPE**2)

    # Copy the weights. Those that read new planes or units stay zero, so the outputs do not change.
    for name, weight in weights.items():
        converted.get_parameter(name).zero_()[..., : weight.shape[-1]] = weight
    converted.get_parameter("finish.weight").zero_()  # random weights would send noise into the trained trunk
    converted.get_parameter("finish.bias").fill_(FINISH_LOGIT)
    return converted


@torch.no_grad()
def grow_net(net: Net, arch: str) -> Net:
    """Return a net of the size `arch` that plays like this one, or the net itself if it has that size.

    Raises InvalidArgumentError if `arch` is smaller.
    """
    old = net.arch
    size = NetArch.parse(arch).name
    if size == old.name:
        return net
    if not can_grow(old.name, size):
        raise InvalidArgumentError(
            f"cannot grow a {old.name} net into a {size} net, which is smaller; choose "
            f"{', '.join([old.name, *list_larger_sizes(old.name)])} or another size with at least {old.blocks} blocks "
            f"and {old.channels} channels"
        )

    larger = Net(net.key, size, old.version)
    _init_new_channels(larger, old)
    old_weights = net.state_dict()
    for name, weight in larger.state_dict().items():
        if name in VALUE_OUTPUTS:
            _copy_into_wider_layer(old_weights[name], weight, old.value_hidden_width, larger.arch.value_hidden_width)
        elif name in old_weights:
            _copy_into_wider_layer(old_weights[name], weight, old.channels, larger.arch.channels)

    if larger.arch.value_hidden_width > old.value_hidden_width:
        for weight in larger.hidden.parameters():  # the head subtracts the mean of its units, which must stay the same
            width = old.value_hidden_width
            weight[width:] += weight[:width].mean(0) - weight[width:].mean(0)
    return larger


def _init_new_channels(larger: Net, old: NetArch) -> None:
    """Initialise new channels so that each is positive on some cells, whatever the old ones have learned.

    The weights of a new filter sum to zero over its taps: it sees what differs between neighbours. So the large mean
    values of trained channels cannot keep it negative.
    """
    new_channels = slice(old.channels, None)
    larger.stem.globals.weight[new_channels] = 0
    larger.stem.globals.bias[new_channels] = CELL_BIAS
    taps = larger.grid.taps
    for number, block in enumerate(larger.blocks):
        assert isinstance(block, ResidualBlock)
        assert block.first.bias is not None
        new_channels = slice(old.channels if number < old.blocks else 0, None)
        filters = block.first.weight[new_channels]
        filters.mul_(taps)
        filters.sub_(taps * filters.sum((2, 3), keepdim=True) / taps.sum())
        block.first.bias[new_channels] = 0
        if block.pool is not None:
            block.pool.weight[new_channels] = 0
            block.pool.bias[new_channels] = 0


def _copy_into_wider_layer(old: Tensor, new: Tensor, old_width: int, new_width: int) -> None:
    """Copy the weights of a layer into the larger layer, in place."""
    rows = new[: len(old)]
    if old.dim() == 1 or old.shape[1] == new.shape[1]:  # biases, and layers that do not read channels
        rows.copy_(old)
        return
    rows.zero_()
    groups = 2 if old.shape[1] >= 2 * old_width else 1  # 2 in layers that read the mean and the maximum of channels
    for group in range(groups):
        old_columns = old[:, group * old_width : (group + 1) * old_width]
        rows[:, group * new_width : group * new_width + old_width] = old_columns
    rows[:, groups * new_width :] = old[:, groups * old_width :]  # features that are not channels
