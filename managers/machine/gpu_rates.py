"""How fast GPUs play and train: the one table of rates that the renter's forecasts and the simulators use. Pure.

Each rate names its source. A figure that rests on an assumed rate must say so wherever it is shown.
"""

import re
from functools import cache
from typing import NamedTuple

from ringrift_core.game.board_types import SHAPES
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.geometry import list_cells
from ringrift_core.nn.net_cost import inference_multiplications

# A rate without further words is for this game and size of net, with the recipe's search for trained nets.
REFERENCE_GAME = "square8_2p"
REFERENCE_SIZE = "nano"


class Rate(NamedTuple):
    """A figure, and where it comes from."""

    value: float
    unit: str
    source: str


SELFPLAY = Rate(20_000, "samples/s of selfplay on an RTX 4090", "assumed; an H200 plays 48,000 without the solver")
TRAINING = Rate(200_000, "draws/s in large batches on an RTX 4090", "assumed; only small batches are measured")
SHORTEST_STEP = Rate(0.0025, "s for a step with a batch of 256", "measured on an H200 by `ringrift bench train`")
CORE_SELFPLAY = Rate(222, "samples/s of selfplay on one core", "measured on Zen 3 by benchmarks.board_costs")
# Fitted to `ringrift bench selfplay` with nano and micro, and to benchmarks.board_costs on all boards, within a third.
CORE_SEARCH = Rate(80e-6, "s of a core to search a position", "fitted to measurements on a Xeon and Zen 3")
CORE_NET = Rate(1e11, "multiplications/s of a net on one core", "fitted to the same measurements")
MATCH_SEARCH = Rate(220e-6, "s per position of a match, outside the net", "measured in ratings on a busy host")
GAUNTLET_CORES = Rate(8, "cores on which a gauntlet searches", "assumed: its parts are processes")
RATING_CORES = Rate(3, "cores on which a rating searches", "assumed: its four threads share the GIL")
GPU_CORES = Rate(3, "cores that a playing GPU needs", "assumed: one each to drive it, to write and for the node")
SAMPLE_BYTES = Rate(29, "bytes of a sample in a shard", "measured on 256 games of `expert`")
RATES = (
    SELFPLAY,
    TRAINING,
    SHORTEST_STEP,
    CORE_SELFPLAY,
    CORE_SEARCH,
    CORE_NET,
    MATCH_SEARCH,
    GAUNTLET_CORES,
    RATING_CORES,
    GPU_CORES,
    SAMPLE_BYTES,
)

# Measured with two players by benchmarks.board_costs; roughly on the large boards.
EVALUATIONS_PER_SAMPLE = {"square8": 29, "hex8": 37, "square19": 47, "hexagonal": 64}
# Assumed: memory traffic costs a GPU as much as this many multiplications per cell (tests/fake_gpu/cost_model.py).
CELL_OVERHEAD = 450_000
HEX_PADDING = 4 / 3  # a GPU computes the whole square around a hexagonal board
# Assumed speeds relative to an RTX 4090. They roughly follow the memory bandwidth, which limits small nets.
GPU_SPEEDS = {
    "3060": 0.3,
    "3070": 0.4,
    "3080": 0.55,
    "3090": 0.65,
    "4060": 0.3,
    "4070": 0.45,
    "4080": 0.7,
    "4090": 1.0,
    "5060": 0.35,
    "5070": 0.55,
    "5080": 0.85,
    "5090": 1.5,
    "T4": 0.25,
    "L4": 0.3,
    "A4000": 0.35,
    "L40": 0.85,
    "L40S": 0.85,
    "A100": 1.2,
    "H100": 1.8,
    "H200": 2.2,
}
OTHER_GPU_SPEED = 0.5


@cache
def gpu_speed(name: str) -> float:
    """Return the speed of a GPU relative to an RTX 4090, however a provider spells its name."""
    words = re.findall(r"[A-Z]\d+S?|\d+", name.upper().replace("RTX", " "))
    return next((GPU_SPEEDS[word] for word in words if word in GPU_SPEEDS), OTHER_GPU_SPEED)


@cache
def evaluation_work(game: str, size: str) -> float:
    """Estimate the cost of evaluating one position with a net of this size, in multiplications."""
    shape = SHAPES[ConfigKey.parse(game).board_type]
    work = inference_multiplications(game, size) + CELL_OVERHEAD * len(list_cells(shape))
    return work * HEX_PADDING if shape.hexagonal else work


def selfplay_samples_per_s(game: str, size: str) -> float:
    """Estimate how many samples an RTX 4090 plays per second."""
    evaluations_per_s = SELFPLAY.value * evaluations_per_sample(REFERENCE_GAME) / _relative_work(game, size)
    return evaluations_per_s / evaluations_per_sample(game)


def training_draws_per_s(game: str, size: str) -> float:
    """Estimate how many samples an RTX 4090 trains on per second, in large batches."""
    return TRAINING.value / _relative_work(game, size)


def core_position_s(game: str, size: str) -> float:
    """Estimate the time in which one core searches and evaluates a position, as in an audit."""
    return CORE_SEARCH.value + inference_multiplications(game, size) / CORE_NET.value


def evaluations_per_sample(game: str) -> int:
    """Return how many positions a net evaluates for one sample."""
    return EVALUATIONS_PER_SAMPLE[game.partition("_")[0]]


def _relative_work(game: str, size: str) -> float:
    return evaluation_work(game, size) / evaluation_work(REFERENCE_GAME, REFERENCE_SIZE)
