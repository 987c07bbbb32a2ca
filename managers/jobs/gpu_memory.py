"""How much GPU memory jobs need; pure."""

from managers.deciders.scheduling.job_resources import usable_devices
from managers.state.tasks import TrainingTask
from ringrift_core.errors import RulesError
from ringrift_core.game import geometry
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.arch import NetArch
from ringrift_core.nn.net_size import WEIGHT_BYTES, count_parameters

GIB = 1 << 30
PROCESS_BYTES = GIB  # of a process that only evaluates positions; its CUDA context takes half
TRAINING_BYTES_MIN = 3 * GIB  # with which any net trains, if need be by splitting its batches
WEIGHT_COPIES = 6  # the net, its average, gradients, DDP's buckets and AdamW's two moments
ACTIVATION_BYTES = 10  # per sample, cell, channel and block, in 16 bits, with the padding of hex boards and some slack
OUTER_BLOCKS = 2  # the inputs and the heads take as much as this many blocks


def required_gpu_bytes(kind: str) -> int:
    """Free memory without which a job of a kind does not start on a GPU."""
    return TRAINING_BYTES_MIN if kind == "training" else PROCESS_BYTES


def estimate_training_bytes(task: TrainingTask, parent_size: str | None, gpus: int) -> int:
    """Memory on each GPU with which a run need not split its batches, on a node with this many GPUs."""
    size = task.rival_size or task.size or parent_size or ""
    try:
        arch = NetArch.parse(size)
    except RulesError:
        return TRAINING_BYTES_MIN
    cells = len(geometry.list_cells(geometry.SHAPES[ConfigKey.parse(task.game).board_type]))
    samples = task.batch // max(1, min(gpus, usable_devices(task)))
    activations = ACTIVATION_BYTES * samples * cells * arch.channels * (arch.blocks + OUTER_BLOCKS)
    weights = WEIGHT_COPIES * WEIGHT_BYTES * count_parameters(task.game, size)
    return max(TRAINING_BYTES_MIN, PROCESS_BYTES + weights + activations)
