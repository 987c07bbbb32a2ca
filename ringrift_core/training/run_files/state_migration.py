"""Migrates the saved state of a run that began with a net of version 1, when it is loaded."""

from typing import Any

import torch

from ringrift_core.config.net_sizes import NET_VERSION
from ringrift_core.nn.net import Net
from ringrift_core.nn.weight_transfer import upgrade_net_version
from ringrift_core.training.trainer import Trainer


def migrate_trainer_state(state: dict[str, Any], trainer: Trainer) -> dict[str, Any]:
    """Return a state that a new `trainer` can load. Raises LookupError or RuntimeError if it is for another net.

    The step and the outputs of both nets stay the same. The optimiser starts afresh, because the layers have changed.
    """
    if "finish.weight" in state["net"]:  # version 1 lacks this head
        return state

    migrated = state | {"optimiser": trainer.state_dict()["optimiser"]}
    for name in ("net", "average"):
        with torch.random.fork_rng(devices=[]):
            torch.manual_seed(0)  # both nets, and all ranks, get the same new weights
            net = Net(trainer.net.key, trainer.net.arch.name, version=1)
            net.load_state_dict(state[name])
            migrated[name] = upgrade_net_version(net, NET_VERSION).state_dict()
    return migrated
