"""The size and cost of each net size, computed without torch or a net.

`layer_shapes` repeats the shapes of net.py; tests/unit/nn/test_net_cost.py compares them.
"""

from dataclasses import dataclass
from functools import lru_cache

from ringrift_core.config.net_sizes import NET_VERSION
from ringrift_core.game import geometry as geo
from ringrift_core.game.board_types import SHAPES
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules import array_layout as at
from ringrift_core.nn.architecture_presets import DISTANCES, FINISH_ROUNDS, POOL_EVERY, RAY_WIDTH, NetArch

PLANES = {1: 58, 2: 107}  # input planes per cell, by net version, as input_features.py defines them
GLOBALS = 65  # features of the whole position
TAPS = 9  # taps of a 3x3 convolution
WEIGHT_BYTES = 4  # size of a weight in a checkpoint
# Training rounds a net with at least this many weights (size `small` and larger) to bfloat16 before publishing it.
ROUNDED_WEIGHTS_MIN = 1_000_000


@dataclass(frozen=True, slots=True)
class LinearLayerShape:
    """A linear map with a bias, applied `times` to evaluate a position."""

    inputs: int
    outputs: int
    times: int = 1

    @property
    def parameter_count(self) -> int:
        """Number of weights, with those of the bias."""
        return (self.inputs + 1) * self.outputs


@lru_cache
def count_parameters(game: str, size: str, version: int = NET_VERSION) -> int:
    """Number of weights of a net."""
    return sum(layer.parameter_count for layer in layer_shapes(game, size, version))


@lru_cache
def inference_multiplications(game: str, size: str) -> float:
    """Count the multiplications per position, to compare sizes and games. Hex cells count with nine taps too."""
    return float(sum(layer.inputs * layer.outputs * layer.times for layer in layer_shapes(game, size)))


@lru_cache
def layer_shapes(game: str, size: str, version: int = NET_VERSION) -> tuple[LinearLayerShape, ...]:
    """List a net's layers. Raises RulesError for an unknown game, and InvalidArgumentError for an unknown size."""
    key = ConfigKey.parse(game)
    arch = NetArch.parse(size, version)
    shape = SHAPES[key.board_type]
    channels = arch.channels
    cells = len(geo.list_cells(shape))
    directions, axes = (geo.HEX_DIRS, geo.HEX_AXES) if shape.hexagonal else (geo.SQUARE_DIRS, geo.SQUARE_AXES)
    planes = at.PLACE_MAX + 2 * len(axes) + 1 + at.REGION_COLOURS
    pools = len(range(1, arch.blocks, POOL_EVERY))
    hidden = arch.value_hidden_width
    return (
        LinearLayerShape(PLANES[version] + GLOBALS, channels),  # stem
        *[LinearLayerShape(TAPS * channels, channels, cells)] * (2 * arch.blocks),  # convolutions
        *[LinearLayerShape(2 * channels, channels)] * pools,  # pooling branches
        LinearLayerShape(channels, planes + 2 * RAY_WIDTH, cells),  # policy planes
        LinearLayerShape(2 * channels, at.SPECIALS),  # SPECIAL ids
        LinearLayerShape(0, len(directions) * DISTANCES),  # the biases of rays
        LinearLayerShape(2 * channels + GLOBALS, hidden),  # value head
        LinearLayerShape(hidden, key.players),
        LinearLayerShape(hidden, 2 * key.players, times=0),  # this head and the next ones are for training only
        LinearLayerShape(channels, key.players + 1, times=0),
        *([LinearLayerShape(hidden, key.players * len(FINISH_ROUNDS), times=0)] if version > 1 else []),
    )
