"""Converts a net to a newer version that gives the same results until it is trained."""

import torch

from ringrift_core.nn.arch import LEAKY_SLOPE
from ringrift_core.nn.net import Net

FINISH_LOGIT = -2.5  # about how often a seat wins soon


@torch.no_grad()
def upgrade_net_version(net: Net, version: int) -> Net:
    """The net in at least this version; one that has it already is returned as it is."""
    if net.arch.version >= version:
        return net
    converted = Net(net.key, net.arch.name, version)
    old, units = net.state_dict(), net.arch.value_units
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
