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
FINISH_LOGIT = -2.5  # about how often a seat wins soon
VALUE_OUTPUTS = ("win.weight", "score.weight", "finish.weight")  # they read value units, not channels
CELL_BIAS = 0.15  # more than an empty cell can subtract: new channels are positive there


@torch.no_grad()
def adapt_net_to_game(net: Net, key: ConfigKey) -> Net:
    """A net for another configuration, with the weights of this one.

    InvalidArgumentError if the boards differ in shape: a hexagonal one has other directions than a square one.
    """
    if Board.of(key.board_type).shape.hexagonal != net.grid.hexagonal:
        raise InvalidArgumentError(f"a net for {net.key} cannot be adapted to {key}: the board has a different shape")
    new = Net(key, net.arch.name, net.arch.version)
    known = net.key.players
    weights = net.state_dict()
    seats = [min(seat, known - 1) for seat in range(key.players)]
    plane_names = input_features.CELL_INPUTS[net.arch.version].names
    planes, globals_ = (torch.tensor(source_feature_indices(names, known)) for names in (plane_names, GLOBAL_FEATURES))
    hidden = weights["hidden.weight"]
    channels = hidden.shape[1] - len(GLOBAL_FEATURES)
    weights |= {
        "stem.cells.weight": weights["stem.cells.weight"][:, planes],
        "stem.globals.weight": weights["stem.globals.weight"][:, globals_],
        "hidden.weight": torch.cat([hidden[:, :channels], hidden[:, channels:][:, globals_]], 1),
    }
    rows = {"win": seats, "score": [2 * seat + part for seat in seats for part in (0, 1)]}
    rows["ownership"] = [0, *(seat + 1 for seat in seats)]
    if net.finish is not None:
        rows["finish"] = torch.arange(net.finish.out_features).view(known, -1)[seats].flatten().tolist()
    for head, chosen in rows.items():
        weights |= {name: weights[name][chosen] for name in (f"{head}.weight", f"{head}.bias")}
    new.load_state_dict(weights)
    return new


def source_feature_indices(names: Sequence[str], known: int) -> list[int]:
    """For each feature the one whose weights it begins with: its own, or that of the last known seat."""
    return [names.index(SEAT_PATTERN.sub(lambda match: _clamp_seat_in_name(match, known), name)) for name in names]


def _clamp_seat_in_name(match: re.Match[str], known: int) -> str:
    value, number, field, seat, rest = match.groups()
    return f"{value}{min(int(number), known)}" if value else f"{field}{min(int(seat), known - 1)}{rest}"


@torch.no_grad()
def upgrade_net_version(net: Net, version: int) -> Net:
    """The net in at least this version; one that has it already is returned as it is."""
    if net.arch.version >= version:
        return net
    converted = Net(net.key, net.arch.name, version)
    old = net.state_dict()
    units = net.arch.value_hidden_width
    # relu(x) = (leaky(x) + LEAKY_SLOPE * leaky(-x)) / (1 - LEAKY_SLOPE^2), so each value unit becomes a pair
    for name in ("hidden.weight", "hidden.bias"):
        added = converted.get_parameter(name)[2 * units :]
        old[name] = torch.cat([old[name], -old[name], added - added.mean(0)])  # the mean of all units is zero
    for name in ("win.weight", "score.weight"):
        old[name] = torch.cat([old[name], LEAKY_SLOPE * old[name]], 1) / (1 - LEAKY_SLOPE**2)
    for name, weight in old.items():  # nothing reads new planes and units yet
        converted.get_parameter(name).zero_()[..., : weight.shape[-1]] = weight
    converted.get_parameter("finish.weight").zero_()  # random ones would send noise into the trained trunk
    converted.get_parameter("finish.bias").fill_(FINISH_LOGIT)
    return converted


@torch.no_grad()
def grow_net(net: Net, arch: str) -> Net:
    """A larger net that plays like this one; this net for the same size, InvalidArgumentError for a smaller one."""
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
    known = net.state_dict()
    for name, weight in larger.state_dict().items():
        if name in VALUE_OUTPUTS:
            _copy_into_wider_layer(known[name], weight, old.value_hidden_width, larger.arch.value_hidden_width)
        elif name in known:
            _copy_into_wider_layer(known[name], weight, old.channels, larger.arch.channels)
    if larger.arch.value_hidden_width > old.value_hidden_width:
        for weight in larger.hidden.parameters():  # the head subtracts the mean of its units, which must stay the same
            width = old.value_hidden_width
            weight[width:] += weight[:width].mean(0) - weight[width:].mean(0)
    return larger


def _init_new_channels(larger: Net, old: NetArch) -> None:
    """Begin new channels so that each is positive on some cells, whatever the old ones have learned.

    The weights of a new filter sum to zero over its taps: it sees what differs between neighbours. So the large mean
    values of trained channels cannot keep it negative.
    """
    new = slice(old.channels, None)
    larger.stem.globals.weight[new] = 0
    larger.stem.globals.bias[new] = CELL_BIAS
    taps = larger.grid.taps
    for number, block in enumerate(larger.blocks):
        assert isinstance(block, ResidualBlock)
        assert block.first.bias is not None
        new = slice(old.channels if number < old.blocks else 0, None)
        filters = block.first.weight[new]
        filters.mul_(taps)
        filters.sub_(taps * filters.sum((2, 3), keepdim=True) / taps.sum())
        block.first.bias[new] = 0
        if block.pool is not None:
            block.pool.weight[new] = 0
            block.pool.bias[new] = 0


def _copy_into_wider_layer(old: Tensor, new: Tensor, channels: int, more: int) -> None:
    """Copy the weights of a layer into the larger layer, in place."""
    rows = new[: len(old)]
    if old.dim() == 1 or old.shape[1] == new.shape[1]:  # biases, and layers that do not read channels
        rows.copy_(old)
        return
    rows.zero_()
    groups = 2 if old.shape[1] >= 2 * channels else 1  # 2 in layers that read the mean and the maximum of channels
    for group in range(groups):
        rows[:, group * more : group * more + channels] = old[:, group * channels : (group + 1) * channels]
    rows[:, groups * more :] = old[:, groups * channels :]  # features that are not channels
