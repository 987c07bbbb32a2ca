"""The GPUs and memory that jobs need, and which jobs give way to others; pure.

The leader gives a job a number of whole GPUs. The node chooses the devices, because only it knows which ones work.
"""

from managers.state.records.jobs import Job
from managers.state.records.tasks import NET_FREE_EVALUATORS, SelfplayTask, Task, TrainingTask, effective_task
from ringrift_core.game.board_types import LARGE_BOARDS
from ringrift_core.units import MB

MATCH_KINDS = frozenset({"gauntlet", "part", "canary", "rating"})
MATCH_THREADS_MAX = 8  # on a machine with GPUs; a rating plays four chunks at once, with two threads for each
SAMPLES_PER_DEVICE = 1024  # smallest part of a batch for each device; with less, several are no faster than one
GPU_WAIT_S = 600.0  # how long a run waits for a GPU to recover, before learning continues on CPUs
# Memory for one process, based on measured peaks with a net of size nano on a CPU. The figures for the heuristic leave
# out library files, which processes share and the system can evict.
GAMES_BYTES = 200 * MB  # games by the heuristic, measured at 140 to 150 MB on small boards
LARGE_GAMES_BYTES = 400 * MB  # measured at 270 MB on square19 and 380 MB on hexagonal
NET_BYTES = 750 * MB  # measured at 490 to 680 MB for games with a net, and 740 MB for training on a small board
LARGE_TRAINING_BYTES = 1_200 * MB  # measured at 1,150 MB on hexagonal
CUDA_BYTES = 800 * MB  # extra when the net runs on a GPU: libraries, pinned memory, and more games in play


def uses_net(task: Task) -> bool:
    """Whether a net computes in the job; the heuristic and random play need cores only."""
    return not (isinstance(task, SelfplayTask) and task.model in NET_FREE_EVALUATORS)


def uses_gpu(task: Task) -> bool:
    """Whether a job takes a GPU where there is one. Matches have too few games at once to fill it."""
    return uses_net(task) and task.kind not in MATCH_KINDS


def is_on_large_board(task: Task) -> bool:
    """Whether a job plays or trains a game on a large board, where a game costs up to a hundred times as much."""
    return task.game.partition("_")[0] in LARGE_BOARDS


def is_open_ended(job: Job) -> bool:
    """Whether a job is selfplay that runs until it is cancelled."""
    return isinstance(job.task, SelfplayTask) and not job.task.games


def is_preemptible(job: Job) -> bool:
    """Whether a job is selfplay that only fills free capacity; selfplay that a user has requested runs to its end."""
    return job.kind == "selfplay" and job.pinned_node is None


def job_devices_max(task: Task) -> int:
    """How many devices a job can use at the same time."""
    if task.kind == "helper" and task.devices:
        return task.devices
    if task.kind == "trial":
        return 1
    task = effective_task(task)
    return max(1, task.batch // SAMPLES_PER_DEVICE) if isinstance(task, TrainingTask) else 1


def job_memory_bytes(task: Task, *, on_gpu: bool = False) -> int:
    """Return the free memory that a node must have for a job. With less it swaps, or the job is killed.

    Selfplay takes more where there is more (concurrency.py).
    """
    is_large = is_on_large_board(task)
    if not uses_net(task):
        return LARGE_GAMES_BYTES if is_large else GAMES_BYTES
    needed = LARGE_TRAINING_BYTES if is_large and effective_task(task).kind == "training" else NET_BYTES
    return needed + (CUDA_BYTES if on_gpu else 0)
