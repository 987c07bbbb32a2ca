"""How much memory jobs need; pure."""

from managers.deciders.gpu_slots import uses_gpu
from managers.deciders.selfplay_teams import process_count
from managers.state.jobs import Job
from managers.state.tasks import Task, effective_task

MB = 1_000_000
GB = 1_000 * MB
# Peaks of one process with a net of size nano on a CPU. Games by the heuristic are counted without the files of
# libraries: processes share those, and the system may drop them.
GAMES_BYTES = 200 * MB  # by the heuristic: 140 to 150 on small boards
LARGE_GAMES_BYTES = 400 * MB  # 270 on square19, 380 on hexagonal
NET_BYTES = 750 * MB  # games with a net: 490 to 680 on all boards; training on a small one: 740
LARGE_TRAINING_BYTES = 1_200 * MB  # on hexagonal: 1,150
CUDA_BYTES = 800 * MB  # extra when the net runs on a GPU: libraries, pinned memory, and more games in play
LARGE_BOARDS = frozenset({"square19", "hexagonal"})


def process_memory_bytes(task: Task, *, gpus: bool = False) -> int:
    """Free memory that a node, with or without `gpus`, must have for one process of a job.

    With less it swaps, or the system kills the job. Selfplay takes more where there is more (games_in_play.py).
    """
    is_large = task.game.partition("_")[0] in LARGE_BOARDS
    if not uses_gpu(task):
        return LARGE_GAMES_BYTES if is_large else GAMES_BYTES
    needed = LARGE_TRAINING_BYTES if is_large and effective_task(task).kind == "training" else NET_BYTES
    return needed + (CUDA_BYTES if gpus else 0)


def job_memory_bytes(job: Job, *, gpus: bool = False) -> int:
    """The same for all processes of a job."""
    return process_count(job) * process_memory_bytes(job.task, gpus=gpus)
