"""Teams: in a large cluster one selfplay job fills many cores of a machine, with one process on each. Pure.

Every node applies every command about every job. With a job for each core, a large cluster would do little else, and
selfplay would fill the queue. So there are about JOBS_WANTED selfplay jobs at most, or one for each machine.
"""

from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import Job
from managers.state.records.tasks import SelfplayTask

JOBS_WANTED = 1024  # up to this many cores, each has its own job
TEAM_MAX = 64  # processes of one job


def cores_per_job_max(state: ClusterState) -> int:
    """The most cores that a new selfplay job gets."""
    cores = sum(member.cores for member in state.members.values() if member.is_real and not member.draining)
    return min(TEAM_MAX, max(1, -(-cores // JOBS_WANTED)))


def split_cores(cores: int, size: int) -> list[int]:
    """Divide a machine's free cores into teams of at most `size`, and return the cores of each."""
    full_teams, rest = divmod(max(0, cores), size)
    return [size] * full_teams + ([rest] if rest else [])


def is_open_ended(job: Job) -> bool:
    """Whether a job is selfplay that runs until it is cancelled."""
    return isinstance(job.task, SelfplayTask) and not job.task.games


def is_preemptible(job: Job) -> bool:
    """Whether a job is selfplay that only fills free cores; selfplay that a user has requested runs to its end."""
    return job.kind == "selfplay" and job.pinned_node is None


def process_count(job: Job) -> int:
    """How many processes a job runs: one for each core if it is selfplay without a number of games, else one."""
    return job.cores if job.cores > 1 and is_open_ended(job) else 1
