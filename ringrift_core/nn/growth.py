"""Makes a larger net from a smaller one; both give the same results until the larger one is trained.

New parts start with random weights, so that new channels learn different things, and nothing reads them yet. The
first steps of a training run change what reads them, and from then on they learn, too. A channel that is negative on
all cells of all positions would never learn, since its ReLU passes no gradient; the random weights avoid that.
"""

import torch
from torch import Tensor

from ringrift_core.config.net_sizes import can_grow, list_larger_sizes
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.nn.arch import NetArch
from ringrift_core.nn.net import Net, ResidualBlock

VALUE_OUTPUTS = ("win.weight", "score.weight", "finish.weight")  # they read value units, not channels
CELL_BIAS = 0.15  # more than an empty cell can subtract: new channels are positive there


@torch.no_grad()
def grow_net(net: Net, arch: str) -> Net:
    """A net of a larger size that plays like this one; RulesError for a smaller size. The same size: this net."""
    old, size = net.arch, NetArch.parse(arch).name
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
            _copy_into_wider_layer(known[name], weight, old.value_units, larger.arch.value_units)
        elif name in known:
            _copy_into_wider_layer(known[name], weight, old.channels, larger.arch.channels)
    if larger.arch.value_units > old.value_units:
        for weight in larger.hidden.parameters():  # the head subtracts the mean of its units, which must stay the same
            weight[old.value_units :] += weight[: old.value_units].mean(0) - weight[old.value_units :].mean(0)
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
