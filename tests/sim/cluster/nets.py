"""Where the nets of a simulated cluster are, by the shipped rules for distribution and eviction.

The leader can always send a net that it has begun to fetch, so no net is ever lost here.
"""

from collections import defaultdict
from functools import partial
from math import ceil
from typing import TYPE_CHECKING

from managers.deciders.learning.traffic_budgets import (
    estimate_net_transfer_bytes,
    run_backup_interval_s,
    should_install_champions,
)
from p2p.exchange.manifests import NET_CHUNK_BYTES
from p2p.exchange.retention.net_eviction import choose_evicted_nets
from p2p.exchange.transfer.relay_chain import RelayChain
from ringrift_core.units import GB

if TYPE_CHECKING:
    from tests.sim.cluster.fake_node import FakeNode
    from tests.sim.cluster.simulator import ClusterSim

READ_S = 4.0  # of CPU time, in which the leader validates a net
RUN_COPY_FILES = 4  # size of a run's saved state, in nets
EVICTION_S = 600.0  # ten times the shipped interval, so disks get fuller than real ones


class NetPlacement:
    """All net files of a cluster."""

    def __init__(self, sim: "ClusterSim") -> None:
        self._sim = sim
        self.held: dict[str, dict[str, int]] = defaultdict(dict)  # sizes by node and net, oldest first
        self._arrives_t: dict[str, dict[str, float]] = defaultdict(dict)  # by net and node
        self._plans: dict[str, RelayChain] = {}
        sim.every(EVICTION_S, self._evict)

    def store(self, node: "FakeNode", net: str, size_bytes: int, t: float) -> None:
        """A node has a net from this time on."""
        if net not in self.held[node.name]:
            self.held[node.name][net] = size_bytes
            self._arrives_t[net][node.name] = t
            node.volume.add(size_bytes)

    def fetch(self, node: "FakeNode", game: str, net: str | None) -> float:
        """Download a net unless the node has it; return when it is there."""
        sim, holders = self._sim, self._arrives_t[net]
        if node.name in holders:
            return max(sim.t, holders[node.name])
        if (record := sim.state.learner(game).nets.get(net)) is None:  # a built-in player
            return sim.t
        sender = self._choose_sender(node, net, record.size_bytes)
        sent_t = sender.link.send(node.link, sim.t, estimate_net_transfer_bytes(record.size_bytes), "nets")
        self.store(node, net, record.size_bytes, max(sent_t, holders.get(sender.name, 0.0) + sim.plan.round_trip_s))
        sim.load.modelled_s["reading nets"] += READ_S if node is sim.owner else 0.0
        return holders[node.name]

    def distribute(self, game: str) -> None:
        """A configuration has another current net or champion."""
        sim, learner = self._sim, self._sim.state.learner(game)
        for net in (learner.current, learner.champion):
            self.fetch(sim.owner, game, net)
        player, champion = learner.player, learner.champion
        for node in sim.nodes.values():
            if not node.reachable:
                continue
            if champion not in self.held[node.name] and should_install_champions(sim.state, node.name):
                self.fetch(node, game, champion)
            if node.plays(game):
                sim.after(self.fetch(node, game, player) - sim.t, partial(node.switch_net, game, player))

    def copy_run(self, trainer: "FakeNode", size_bytes: int, run_s: float) -> None:
        """Send the copies of a run that takes this long."""
        sim, state_bytes = self._sim, RUN_COPY_FILES * size_bytes
        if trainer.is_audited:
            copies = run_s // max(60.0, run_backup_interval_s(sim.state, trainer.name, state_bytes))
            for name in sim.living.guest_ring.successors([trainer.name]):
                trainer.link.send(sim.nodes[name].link, sim.t, copies * state_bytes, "runs")

    def _choose_sender(self, node: "FakeNode", net: str, size_bytes: int) -> "FakeNode":
        """Rented machines form a chain among themselves; the owner sends only what none of them has."""
        sim, holders = self._sim, self._arrives_t[net]
        source = next((name for name in holders if sim.state.is_rented(name) and sim.nodes[name].reachable), None)
        if source is None:
            return sim.owner
        if not sim.state.is_rented(node.name):
            return sim.nodes[source]
        plan = self._plans.setdefault(net, RelayChain(ceil(size_bytes / NET_CHUNK_BYTES)))
        parent = plan.assign_parent(node.name, [source])
        return sim.nodes[parent if parent in holders and sim.nodes[parent].reachable else source]

    def _evict(self) -> None:
        sim, quota_bytes = self._sim, int(self._sim.settings.exchange.nets_gb * GB)
        jobs = sim.state.jobs.assigned_by_node()
        for name, node in sim.nodes.items():
            if not node.up:
                continue
            state, held = sim.state, self.held[name]
            if sim.state.is_rented(name):  # only its own jobs matter, and finding them among all is slow
                own = state.jobs.model_copy(update={"active": {job.id: job for job in jobs.get(name, ())}})
                state = state.model_copy(update={"jobs": own})
            for net in choose_evicted_nets(state, name, held, quota_bytes, node.missing_bytes):
                node.volume.remove(held.pop(net))
                del self._arrives_t[net][name]
