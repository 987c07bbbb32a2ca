"""DdpGroupPlanner: which machines can train one net together through torch.distributed (DDP); pure.

All ranks wait for the slowest one and for the network in every step. So groups consist of equal machines where
possible, and are not formed again for a while if one was slower than a single machine. A number in `training.machines`
overrides the rules about speed, but not those about trust and devices.
"""

from collections.abc import Mapping
from functools import cached_property
from math import ceil, inf
from typing import NamedTuple

from managers.deciders.scheduling.job_resources import SAMPLES_PER_DEVICE
from managers.deciders.scheduling.training_limits import active_run_count
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import JobEndCause
from managers.state.records.members import Member
from ringrift_core.config.address_parsing import is_in_network
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_sections import MACHINES_MAX

# A run gets one machine for each such period of work, because helpers must first fetch the replay window and the run
# must restart for them.
DDP_SHARE_S = 60.0
SAMPLES_PER_CPU_RANK = 64  # smallest part of a batch for a CPU rank; with less, exchanging gradients dominates a step
SLOW_PAUSE_S = 3 * 3600.0  # pause after a slow group; it costs about one run, so retrying wastes a few percent


class GroupSize(NamedTuple):
    """The size of a run's group, including its own machine."""

    machines: int
    reason: str = ""  # why there is only one


class DdpGroupPlanner:
    """Plans groups among the machines in `training.trusted_network`. A *host* is a run's machine, with rank 0."""

    def __init__(self, state: ClusterState, settings: Settings) -> None:
        self._state = state
        self._settings = settings
        self._cidr = settings.training.trusted_network
        self._is_auto = settings.training.machines == "auto"
        # Cached by the host's hardware and the batch, so that large clusters take linear time.
        self._sizes: dict[tuple[int, str, int, int], GroupSize] = {}

    @cached_property
    def members(self) -> Mapping[str, Member]:
        """The machines in the network that take jobs."""
        members = self._state.members.values() if self._cidr else ()
        usable = (member for member in members if member.cores and member.is_real and not member.draining)
        return {member.node: member for member in usable if not self.outside_network_reason(member)}

    @cached_property
    def slow_gpu_models(self) -> frozenset[str]:
        """The GPU models of helpers whose group was recently slower than one machine; "" stands for CPUs."""
        jobs = self._state.jobs.recent_jobs(self._state.now - SLOW_PAUSE_S) if self._is_auto and self.members else ()
        nodes = {job.node for job in jobs if job.cause is JobEndCause.SLOW_GROUP and job.kind == "helper"}
        return frozenset(member.gpu_model for member in self.members.values() if member.node in nodes)

    def outside_network_reason(self, member: Member) -> str:
        """Why a member is outside the network; "" if it is inside."""
        if member.is_guest:
            return "is not one of your own machines"
        is_inside = is_in_network(member.trusted_address, self._cidr)
        return "" if is_inside else "has reported no address in training.trusted_network"

    def ineligible_reasons(self, host: Member, batch: int, cores: int) -> dict[str, str]:
        """The other machines in the network, each with the reason why it cannot join a run; "" if it can."""
        others = [member for member in self.members.values() if member.node != host.node]
        reasons = {member.node: self._hardware_mismatch(member, host, batch, cores) for member in others}
        suitable = [member for member in others if not reasons[member.node]]
        other_model_nodes = [member.node for member in suitable if member.gpu_model != host.gpu_model]
        if self._is_auto and len(other_model_nodes) < len(suitable):
            reasons |= dict.fromkeys(other_model_nodes, f"has a different GPU model than {host.node}")
        return reasons

    def group_size(self, host: Member, batch: int, cores: int = 1, alone_s: float = inf) -> GroupSize:
        """Choose the size of the group for a run that its host alone would finish in `alone_s` seconds."""
        if host.node not in self.members:
            return GroupSize(1, f"{host.node} {self.outside_network_reason(host) or 'is draining'}")
        machines_max = ceil(min(MACHINES_MAX, alone_s / DDP_SHARE_S)) if self._is_auto else MACHINES_MAX
        if machines_max <= 1:
            return GroupSize(1, f"the run takes at most {DDP_SHARE_S:.0f} s")

        key = (host.gpus, host.gpu_model, min(cores, host.cores), batch)
        if key not in self._sizes:
            by_batch = self._size_limit_by_batch(host, batch)
            self._sizes[key] = min(by_batch, self._size_limit_by_peers(host, batch, cores))
        return min(self._sizes[key], GroupSize(machines_max))

    def usable_rank_count(self, host: Member, batch: int, cores: int = 1) -> int:
        """Count the ranks that a long run on `host` can use: one per GPU, or one per machine without GPUs."""
        return self.group_size(host, batch, cores).machines * max(1, gpus_used_for_batch(host.gpus, batch))

    def machines_max(self, batch: int) -> int:
        """The size of the largest group for a batch size."""
        return max((self.group_size(host, batch).machines for host in self._possible_hosts), default=1)

    @cached_property
    def _possible_hosts(self) -> list[Member]:
        """The members that could host a run. If the cluster has GPUs, only those with a GPU can."""
        has_gpus = bool(self.members) and any(member.gpus for member in self._state.members.values())
        return [member for member in self.members.values() if member.gpus or not has_gpus]

    def _hardware_mismatch(self, member: Member, host: Member, batch: int, cores: int) -> str:
        if bool(member.gpus) != bool(host.gpus):
            return "has no GPU" if host.gpus else "has a GPU, but the run is on a CPU"
        if member.gpus < gpus_used_for_batch(host.gpus, batch):
            return "has fewer GPUs than the run uses on each machine"
        if self._is_auto and not host.gpus and 2 * member.cores <= min(cores, host.cores):
            return "has too few cores to keep up"
        return "has hardware that recently slowed a run down" if member.gpu_model in self.slow_gpu_models else ""

    def _size_limit_by_batch(self, host: Member, batch: int) -> GroupSize:
        """Limit the group to as many machines as get a large enough part of the batch."""
        samples_per_rank = 1
        if self._is_auto:
            samples_per_rank = SAMPLES_PER_DEVICE if host.gpus else SAMPLES_PER_CPU_RANK
        samples_per_machine = samples_per_rank * max(1, gpus_used_for_batch(host.gpus, batch))
        if batch < 2 * samples_per_machine:
            return GroupSize(1, f"its batch of {batch} fits one machine (training.batch_size)")
        return GroupSize(batch // samples_per_machine)

    def _size_limit_by_peers(self, host: Member, batch: int, cores: int) -> GroupSize:
        """Limit the group to the machines that can join, which concurrent runs divide among themselves."""
        refusals = self.ineligible_reasons(host, batch, cores)
        requested = self._settings.training.machines
        peers = [self.members[node] for node, reason in refusals.items() if not reason]
        if not peers:
            reasons = (f"no other machine can join; {node} {reason}" for node, reason in refusals.items())
            return GroupSize(1, next(reasons, "no other machine is available in training.trusted_network"))
        if requested != "auto":
            return GroupSize(min(requested, 1 + len(peers)), "training.machines is 1" if requested == 1 else "")
        # Try just one helper of another GPU model, so that a slow group is blamed on that model alone.
        if peers[0].gpu_model != host.gpu_model:
            return GroupSize(2)
        return GroupSize(max(2, (1 + len(peers)) // active_run_count(self._state, self._settings)))


def gpus_used_for_batch(gpus: int, batch: int) -> int:
    """Count how many of a machine's GPUs a run uses: the most that split the batch into equal, large enough parts."""
    gpus_max = min(gpus, max(1, batch // SAMPLES_PER_DEVICE))
    return next((count for count in range(gpus_max, 0, -1) if batch % count == 0), 0)
