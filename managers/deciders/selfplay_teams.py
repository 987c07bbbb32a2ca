"""Teams: in a large cluster one selfplay job fills many cores of a machine, with one process on each. Pure.

Every node applies every command about every job. With a job for each core, a large cluster would do little else, and
selfplay would fill the queue. So there are about JOBS_WANTED selfplay jobs at most, or one for each machine.

A machine downloads every new net of each configuration that it plays, and a rented one pays for that traffic. So a
cluster that rents machines for several configurations has only a few large teams for each.
"""

from managers.deciders.trust import Origin, origin_of
from managers.state.cluster_state import ClusterState
from managers.state.jobs import Job
from managers.state.tasks import SelfplayTask

JOBS_WANTED = 1024  # up to this many cores, each has its own job
JOBS_PER_GAME = 2  # with rented machines: enough for every configuration to keep playing
TEAM_MAX = 64  # processes of one job


def team_size(state: ClusterState, games: int = 1) -> int:
    """The most cores that a new selfplay job gets in a cluster that learns this many configurations."""
    members = [member for member in state.members.values() if member.cores and member.is_real and not member.draining]
    pays_for_nets = games > 1 and any(origin_of(member.node) is Origin.RENTED for member in members)
    jobs = JOBS_PER_GAME * games if pays_for_nets else JOBS_WANTED
    return min(TEAM_MAX, max(1, -(-sum(member.cores for member in members) // jobs)))


def teams_for(cores: int, size: int) -> list[int]:
    """The cores of each job that fills this many free cores of a machine; none has more than `size`."""
    whole, rest = divmod(max(0, cores), size)
    return [size] * whole + ([rest] if rest else [])


def processes_of(job: Job) -> int:
    """How many processes a job runs: one for each core if it is selfplay without a number of games, else one."""
    return job.cores if job.cores > 1 and isinstance(job.task, SelfplayTask) and not job.task.games else 1
