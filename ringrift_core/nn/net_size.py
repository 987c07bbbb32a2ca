"""The size and cost of each net size, computed without torch or a net.

`layers_of` repeats the shapes of net.py; tests/unit/nn/test_net_size.py compares them.
"""

from dataclasses import dataclass
from functools import lru_cache

from config.net_sizes import NET_VERSION
from ringrift_core.game import geometry as geo
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules import layout as at
from ringrift_core.nn.arch import DISTANCES, FINISH_ROUNDS, POOL_EVERY, RAY_WIDTH, Arch

PLANES = {1: 58, 2: 107}  # of a cell by net version, as features.py defines them
GLOBALS = 65  # features of the whole position
TAPS = 9  # of a convolution
WEIGHT_BYTES = 4  # in a checkpoint
ROUNDED_WEIGHTS_MIN = 1_000_000  # training publishes nets from `small` up rounded to bfloat16


@dataclass(frozen=True, slots=True)
class Layer:
    """A linear map with a bias, applied `times` to evaluate a position."""

    inputs: int
    outputs: int
    times: int = 1

    @property
    def weights(self) -> int:
        """Number of weights, with those of the bias."""
        return (self.inputs + 1) * self.outputs


@lru_cache
def weights_of(game: str, size: str, version: int = NET_VERSION) -> int:
    """Number of weights of a net."""
    return sum(layer.weights for layer in layers_of(game, size, version))


def cost_of(game: str, size: str) -> float:
    """Multiplications to evaluate a position, to compare sizes and games; hex cells count with nine neighbours too."""
    return float(sum(layer.inputs * layer.outputs * layer.times for layer in layers_of(game, size)))


@lru_cache
def layers_of(game: str, size: str, version: int = NET_VERSION) -> tuple[Layer, ...]:
    """The layers of a net; RulesError for an unknown game or size."""
    key, arch = ConfigKey.parse(game), Arch.parse(size, version)
    shape, channels = geo.SHAPES[key.board_type], arch.channels
    cells = len(geo.list_cells(shape))
    directions, axes = (geo.HEX_DIRS, geo.HEX_AXES) if shape.hexagonal else (geo.SQUARE_DIRS, geo.SQUARE_AXES)
    planes = at.PLACE_MAX + 2 * len(axes) + 1 + at.REGION_COLOURS
    pools = len(range(1, arch.blocks, POOL_EVERY))
    return (
        Layer(PLANES[version] + GLOBALS, channels),
        *[Layer(TAPS * channels, channels, cells)] * (2 * arch.blocks),
        *[Layer(2 * channels, channels)] * pools,
        Layer(channels, planes + 2 * RAY_WIDTH, cells),
        Layer(2 * channels, at.SPECIALS),
        Layer(0, len(directions) * DISTANCES),  # the biases of rays
        Layer(2 * channels + GLOBALS, arch.value_units),
        Layer(arch.value_units, key.players),
        Layer(arch.value_units, 2 * key.players, times=0),  # this head and the next ones are computed in training alone
        Layer(channels, key.players + 1, times=0),
        *([Layer(arch.value_units, key.players * len(FINISH_ROUNDS), times=0)] if version > 1 else []),
    )
