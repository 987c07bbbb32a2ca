"""Traffic budgets for nets in a cluster with rented machines. Pure.

A byte between two rented machines is billed at both ends. At a cent per GB and 0.40 dollars an hour, 55 kB/s into each
machine add 1 % to the bill. Every player gets every net of its configuration, so it already holds what a training, a
gauntlet or an audit needs; what is limited is how often a net is made.
"""

from itertools import chain
from math import inf

from managers.state.cluster_state import ClusterState
from managers.state.identity_cache import cache_by_identity
from managers.state.records.learners import Learner
from ringrift_core.config.settings_sections import MACHINES_MAX
from ringrift_core.nn.net_cost import ROUNDED_WEIGHTS_MIN, WEIGHT_BYTES
from ringrift_core.training.diloco_files import DILOCO_ROUNDS

PLAYER_BYTES_S = 200_000  # budget for the new nets that each selfplay machine downloads
HELPER_BYTES_S = 100_000  # budget for shared runs, per rented machine in the cluster
RUN_COPY_BYTES_S = 20_000  # budget for backup copies of runs, per rented machine in the cluster
RUN_COPY_BYTES_S_MAX = 1_000_000  # limit for the copies of one run: a state of 400 MB every 7 minutes
LEADER_BYTES_S = 1_200_000  # budget for all new nets that the leader downloads: a fifth of a 50 Mbit/s link
LEADER_NET_S = 20.0  # shortest mean time between two nets, because the leader needs a few CPU seconds to read each
CHAMPIONS_BYTES_MAX = 16_000_000  # rented machines install the champions only up to this total size
# The measured share of a net's file that remains after compression in byte planes, with rounded and exact weights.
ROUNDED_SHARE = 0.36
EXACT_SHARE = 0.85


def estimate_net_transfer_bytes(size_bytes: int) -> int:
    """About how many bytes are sent for a trained net whose file has this size."""
    is_rounded = size_bytes >= WEIGHT_BYTES * ROUNDED_WEIGHTS_MIN
    return round(size_bytes * (ROUNDED_SHARE if is_rounded else EXACT_SHARE))


def min_new_net_interval_s(state: ClusterState, game: str) -> float:
    """The shortest time between two nets of a configuration that the budgets allow; 0 without rented machines."""
    if not any(map(state.is_rented, chain(state.members, state.invitations))):
        return 0.0
    player_s = _current_net_transfer_bytes(state.learner(game)) / PLAYER_BYTES_S
    return max(_leader_interval_s(state.learners), player_s)


def helper_traffic_bytes(size_bytes: int) -> int:
    """About how many bytes a run exchanges with each helper, both directions together."""
    return round(2 * DILOCO_ROUNDS * ROUNDED_SHARE * size_bytes)


def affordable_helpers(state: ClusterState, size_bytes: int, run_s: float, runs: int) -> int:
    """How many helpers each of `runs` concurrent runs may have, if one begins every `run_s`."""
    rented_count = _count_rented(state)
    if not rented_count:
        return MACHINES_MAX - 1
    budget_bytes = rented_count * HELPER_BYTES_S * run_s / runs
    return min(MACHINES_MAX - 1, int(budget_bytes / max(1, helper_traffic_bytes(size_bytes))))


def run_backup_interval_s(state: ClusterState, trainer: str, size_bytes: int) -> float:
    """The time between two copies of a run; a rented trainer also waits this long before the first one."""
    runs = max(1, sum(job.kind == "training" for job in state.jobs.active.values()))
    budget = RUN_COPY_BYTES_S * max(1, _count_rented(state)) / runs if state.is_rented(trainer) else inf
    return size_bytes / min(RUN_COPY_BYTES_S_MAX, budget)


def should_install_champions(state: ClusterState, node: str) -> bool:
    """Whether a node fetches and installs all champions; if not, it gets only the nets of its jobs."""
    sizes = (_net_file_bytes(learner, learner.champion) for learner in state.learners.values())
    return not state.is_rented(node) or sum(sizes) <= CHAMPIONS_BYTES_MAX


@cache_by_identity(size_max=1)
def _leader_interval_s(learners: dict[str, Learner]) -> float:
    """Return the time in which the leader can download and read one net of each game."""
    sizes = map(_current_net_transfer_bytes, learners.values())
    return sum(max(LEADER_NET_S, size / LEADER_BYTES_S) for size in sizes if size)


def _current_net_transfer_bytes(learner: Learner) -> int:
    return estimate_net_transfer_bytes(_net_file_bytes(learner, learner.current))


def _count_rented(state: ClusterState) -> int:
    return sum(member.is_rented for member in state.members.values())


def _net_file_bytes(learner: Learner, sha256: str | None) -> int:
    net = learner.nets.get(sha256 or "")
    return 0 if net is None else net.size_bytes
