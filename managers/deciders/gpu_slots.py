"""Which jobs compute on a GPU, and how many of them a node has room for; pure.

The leader counts slots when it chooses a node. Which device a job gets is decided by the node when the job starts,
because only the node sees how much memory each device has left.
"""

from managers.state.tasks import NET_FREE_EVALUATORS, SelfplayTask, Task, TrainingTask, effective_task
from ringrift_core.config.schema import Settings
from ringrift_core.config.sections import GPU_SLOTS_MAX

SAMPLES_PER_DEVICE = 1024  # of a batch: with fewer, several devices are not faster than one
GPU_WAIT_S = 600.0  # for a GPU to recover or its machine to restart, before learning continues on CPUs


def uses_gpu(task: Task) -> bool:
    """Whether a net computes in the job; the heuristic and random play need cores only."""
    return not (isinstance(task, SelfplayTask) and task.model in NET_FREE_EVALUATORS)


def usable_devices(task: Task) -> int:
    """How many devices a job can use at the same time."""
    if task.kind == "helper" and task.devices:
        return task.devices
    if task.kind == "trial":
        return 1
    task = effective_task(task)
    return max(1, task.batch // SAMPLES_PER_DEVICE) if isinstance(task, TrainingTask) else 1


def slots_per_device(cores: int, gpus: int, settings: Settings) -> int:
    """How many jobs may share each of the `gpus` GPUs of a node with this many cores.

    While a job of one process grows its trees, its GPU waits for it. So by default each core may feed a GPU, and the
    node starts as many processes as fill it (managers/jobs/selfplay_pool.py).
    """
    slots = settings.jobs.gpu_slots_per_device
    if slots != "auto":
        return slots
    return min(GPU_SLOTS_MAX, max(1, -(-cores // max(1, gpus))))


def gpu_slots(cores: int, gpus: int, settings: Settings) -> int:
    """How many jobs may compute on the GPUs of a node at the same time."""
    return gpus * slots_per_device(cores, gpus, settings)
