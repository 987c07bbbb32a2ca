"""Chooses which nets a node deletes. Pure.

An own node is an archive with a quota. A rented machine is a cache: the leader holds the champions and current nets.
Nets that the state does not know are never chosen, because a person may have put them there.
"""

from collections.abc import Iterable, Iterator, Mapping

from managers.audit.trust import node_that_trained_net
from managers.deciders.learning.promotion_controller import passed_nets
from managers.essentials import ANCHORS, retained_nets
from managers.state.cluster_state import ClusterState
from managers.state.records.learners import Learner, NetStatus
from managers.state.records.tasks import required_nets

NEWEST = 20  # an own node keeps this many of a configuration's newest nets, whatever their status
NEWEST_MIN = 2  # this many stay even if they exceed NEWEST_BYTES
NEWEST_BYTES = 2_000_000_000  # size limit of the newest nets of all configurations together
RENTED_CACHE_BYTES = 2_000_000_000  # space for nets that a rented machine does not need now


def choose_evicted_nets(
    state: ClusterState, node: str, held: Mapping[str, int], quota_bytes: int, shortage_bytes: int
) -> list[str]:
    """Choose the nets that a node deletes. `held` has the sizes of its nets, oldest first.

    `quota_bytes` is `exchange.nets_gb`; `shortage_bytes` is positive when the disk is nearly full.
    """
    if not state.is_rented(node):
        unneeded = unneeded_nets(state)
        spare_nets = [net for net in held if net in unneeded]
        excess_bytes = sum(held[net] for net in spare_nets) - quota_bytes
        return spare_nets if shortage_bytes > 0 else _take_until_bytes(spare_nets, held, excess_bytes)

    # A rented machine may delete any net that is not pinned, and starts with those that the cluster no longer uses.
    pinned = set(_pinned_nets_on_rented(state, node))
    useful = {net for learner in state.learners.values() for net in _nets_in_use(learner)}
    spare_nets = [
        net for net in held if net not in pinned and any(net in game.nets for game in state.learners.values())
    ]
    excess_bytes = sum(held[net] for net in spare_nets) - min(quota_bytes, RENTED_CACHE_BYTES)
    return _take_until_bytes(sorted(spare_nets, key=lambda net: net in useful), held, max(excess_bytes, shortage_bytes))


def unneeded_nets(state: ClusterState) -> frozenset[str]:
    """Return the nets that are not new, promotable or retained, and that no job or experiment needs."""
    old_nets = set[str]()
    for learner in state.learners.values():
        # Keep as many of the newest nets as fit into this configuration's share of NEWEST_BYTES.
        nets = list(learner.nets.values())
        largest_bytes = max([1, *(net.size_bytes for net in nets[-NEWEST:])])
        fitting_count = NEWEST_BYTES // len(state.learners) // largest_bytes
        kept_count = min(NEWEST, max(NEWEST_MIN, fitting_count))
        old_nets |= {net.sha256 for net in nets[:-kept_count]} - set(_pending_nets(learner))
    return frozenset(old_nets - retained_nets(state) - _nets_used_by_jobs(state) - experiment_nets(state).keys())


def experiment_nets(state: ClusterState) -> dict[str, str]:
    """Return the nets that running experiments need, each with its configuration."""
    designs = (experiment.plan.design for experiment in state.experiments.values() if experiment.is_running)
    return {net: design.game for design in designs for net in design.required_net_digests}


def _pinned_nets_on_rented(state: ClusterState, node: str) -> Iterator[str | None]:
    """Yield the nets of a node's jobs and of experiments, and those that it has trained and the leader may not have."""
    yield from experiment_nets(state)
    for job in state.jobs.on(node):
        yield from (*required_nets(job.task), state.learner(job.game).player)
    for game, learner in state.learners.items():
        nets = _current_and_pending_nets(learner)
        yield from (net for net in nets if net and node_that_trained_net(state, game, net) == node)


def _current_and_pending_nets(learner: Learner) -> Iterator[str | None]:
    yield learner.current
    yield from (net.sha256 for net in learner.nets.values() if net.name)
    yield from _pending_nets(learner)


def _pending_nets(learner: Learner) -> Iterator[str]:
    yield from (net.sha256 for net in learner.nets.values() if net.status is NetStatus.CANDIDATE)
    yield from (net.sha256 for net in passed_nets(learner))


def _nets_in_use(learner: Learner) -> set[str | None]:
    return {*_current_and_pending_nets(learner), learner.champion, *learner.anchor_nets(ANCHORS)}


def _nets_used_by_jobs(state: ClusterState) -> set[str]:
    return {sha256 for job in state.jobs.active.values() for sha256 in required_nets(job.task)}


def _take_until_bytes(nets: Iterable[str], sizes: Mapping[str, int], wanted_bytes: int) -> list[str]:
    taken = []
    for net in nets:
        if wanted_bytes <= 0:
            break
        taken.append(net)
        wanted_bytes -= sizes[net]
    return taken
