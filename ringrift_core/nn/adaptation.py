"""Adapts a trained net to another board or number of players, so that it keeps what it has learned.

All weights carry over, since none depends on the size of a board. A seat that the net has never seen begins as a copy
of the last one that it knows: to a net for two players, every other player is the opponent.
"""

import re
from collections.abc import Sequence

import torch

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game.board import Board
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn import features
from ringrift_core.nn.net import Net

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
GLOBAL_FEATURES = (*features.GLOBAL_NAMES, *features.COUNT_FIELDS)


@torch.no_grad()
def adapt_net(net: Net, key: ConfigKey) -> Net:
    """A net for another configuration, with the weights of this one.

    InvalidArgumentError if the boards differ in shape: a hexagonal one has other directions than a square one.
    """
    if Board.of(key.board_type).shape.hexagonal != net.grid.hexagonal:
        raise InvalidArgumentError(f"a net for {net.key} cannot be adapted to {key}: the board has a different shape")
    new, known = Net(key, net.arch.name, net.arch.version), net.key.players
    weights = net.state_dict()
    seats = [min(seat, known - 1) for seat in range(key.players)]
    plane_names = features.CELL_INPUTS[net.arch.version].names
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
    return [names.index(SEAT_PATTERN.sub(lambda found: _clamp_seat_in_name(found, known), name)) for name in names]


def _clamp_seat_in_name(found: re.Match[str], known: int) -> str:
    value, number, field, seat, rest = found.groups()
    return f"{value}{min(int(number), known)}" if value else f"{field}{min(int(seat), known - 1)}{rest}"
