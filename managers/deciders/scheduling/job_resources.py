"""The GPUs and memory that jobs need, and how many GPU slots a node has for them; pure.

The leader counts slots when it chooses a node. Which device a job gets is decided by the node when the job starts,
because only the node sees how much memory each device has left.
"""

from managers.deciders.scheduling.teams import process_count
from managers.state.records.jobs import Job
from managers.state.records.tasks import NET_FREE_EVALUATORS, SelfplayTask, Task, TrainingTask, effective_task
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_sections import GPU_SLOTS_MAX
from ringrift_core.game.board_types import LARGE_BOARDS
from ringrift_core.units import MB

SAMPLES_PER_DEVICE = 1024  # smallest part of a batch for each device; with less, several are no faster than one
GPU_WAIT_S = 600.0  # how long a run waits for a GPU to recover, before learning continues on CPUs
# Memory for one process, based on measured peaks with a net of size nano on a CPU. The figures for the heuristic leave
# out library files, which processes share and the system can evict.
GAMES_BYTES = 200 * MB  # games by the heuristic, measured at 140 to 150 MB on small boards
LARGE_GAMES_BYTES = 400 * MB  # measured at 270 MB on square19 and 380 MB on hexagonal
NET_BYTES = 750 * MB  # measured at 490 to 680 MB for games with a net, and 740 MB for training on a small board
LARGE_TRAINING_BYTES = 1_200 * MB  # measured at 1,150 MB on hexagonal
CUDA_BYTES = 800 * MB  # extra when the net runs on a GPU: libraries, pinned memory, and more games in play


def uses_gpu(task: Task) -> bool:
    """Whether a net computes in the job; the heuristic and random play need cores only."""
    return not (isinstance(task, SelfplayTask) and task.model in NET_FREE_EVALUATORS)


def job_devices_max(task: Task) -> int:
    """How many devices a job can use at the same time."""
    if task.kind == "helper" and task.devices:
        return task.devices
    if task.kind == "trial":
        return 1
    task = effective_task(task)
    return max(1, task.batch // SAMPLES_PER_DEVICE) if isinstance(task, TrainingTask) else 1


def jobs_per_gpu_max(cores: int, gpus: int, settings: Settings) -> int:
    """How many jobs may share each of the `gpus` GPUs of a node with this many cores.

    By default there is a slot for each core. The node then runs one selfplay process per GPU, with the cores of all
    selfplay jobs (managers/jobs/gpu/selfplay_pool.py).
    """
    slots = settings.jobs.gpu_slots_per_device
    if slots != "auto":
        return slots
    return min(GPU_SLOTS_MAX, max(1, -(-cores // max(1, gpus))))


def gpu_slots(cores: int, gpus: int, settings: Settings) -> int:
    """How many jobs may compute on the GPUs of a node at the same time."""
    return gpus * jobs_per_gpu_max(cores, gpus, settings)


def process_memory_bytes(task: Task, *, gpus: bool = False) -> int:
    """Free memory that a node, with or without `gpus`, must have for one process of a job.

    With less it swaps, or the job is killed. Selfplay takes more where there is more (concurrency.py).
    """
    is_large = task.game.partition("_")[0] in LARGE_BOARDS
    if not uses_gpu(task):
        return LARGE_GAMES_BYTES if is_large else GAMES_BYTES
    needed = LARGE_TRAINING_BYTES if is_large and effective_task(task).kind == "training" else NET_BYTES
    return needed + (CUDA_BYTES if gpus else 0)


def job_memory_bytes(job: Job, *, gpus: bool = False) -> int:
    """Return the free memory that a node must have for all processes of a job."""
    return process_count(job) * process_memory_bytes(job.task, gpus=gpus)
