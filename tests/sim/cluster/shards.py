"""Where the games of a simulated cluster are, by the shipped rules for copies, training windows and retention.

A shard *reaches training* if it lies in the replay window of a run that completes, a live node held it when the run
began, the state has counted its games, and they were not retracted.

One record stands for all files that a machine writes of one configuration in one step. Own nodes do not merge theirs.
"""

from collections import defaultdict
from dataclasses import dataclass, field
from math import ceil
from random import Random
from typing import TYPE_CHECKING

from managers.machine.gpu_rates import SAMPLE_BYTES
from managers.runtime.token_bucket import TokenBucket
from managers.state.records.tasks import TrainingTask
from p2p.exchange.audits.guest_replicator import COPY_BURST_BYTES, COPY_BYTES_S
from p2p.exchange.audits.shard_acceptance import replay_window_start, unread_shards_start
from p2p.exchange.audits.shard_source import ARCHIVE_BYTES_S, ARCHIVE_FILE_BYTES, HANDOVER_BYTES
from p2p.exchange.replication.placement import choose_copy_targets
from p2p.exchange.retention.shard_retention import choose_guest_evictions, find_expired_shards
from p2p.file_services.job_inputs import AT_ONCE
from ringrift_core.selfplay.merge_policy import MERGED_SAMPLES_MAX
from ringrift_core.training.replay_window.shard_selector import ShardSelector
from tests.sim.cluster.machine_speeds import decisions_per_game

if TYPE_CHECKING:
    from tests.sim.cluster.fake_node import FakeNode
    from tests.sim.cluster.simulator import ClusterSim

FILE_BYTES, LISTING_BYTES = 4000, 400  # measured on hex8_2p
RETENTION_S = 600.0  # while a disk has space; otherwise it runs with each shard


@dataclass(slots=True, eq=False)
class Shard:
    """Games of one machine; the shipped rules read it as a `FileRef`."""

    game: str
    maker: str
    at: float
    games: int
    rows: int
    games_total: int  # of its maker, with these
    played_s: float  # machine-seconds that went into it
    net: str
    sims: float  # on average
    fault: str  # as in tests/soak/programs/cheating_node.py; "": none
    sha256: str = ""
    size_bytes: int = 0
    files: int = 1
    holders: list[str] = field(default_factory=list)
    is_usable: bool = True  # False while it waits for verification
    draws: float = 0.0  # how often completed runs are expected to have drawn each of its rows
    parts = ()
    own = True

    @property
    def stem(self) -> str:
        return self.sha256[:16]

    @property
    def newest_first_key(self) -> tuple[float, str]:
        return -self.at, self.sha256


@dataclass(slots=True)
class Replica:
    """A shard as one of its holders lists it."""

    shard: Shard
    game: str
    at: float
    size_bytes: int
    own: bool


class ShardPlacement:
    """All shards of a cluster."""

    def __init__(self, sim: "ClusterSim") -> None:
        self._sim = sim
        self._rng = Random(sim.plan.seed)
        self.by_game: dict[str, list[Shard]] = defaultdict(list)  # oldest first
        self.held: dict[str, dict[Shard, Replica]] = defaultdict(dict)  # by node
        self._archive_t = 0.0
        self._copy_budgets = defaultdict[str, TokenBucket](lambda: TokenBucket(COPY_BYTES_S, COPY_BURST_BYTES))
        sim.every(RETENTION_S * sim.plan.coarseness, self._apply_retention)

    def write(self, node: "FakeNode", shard: Shard) -> None:
        """Store new games and have them copied."""
        sim = self._sim
        shard.sha256 = f"{self._rng.getrandbits(64):016x}"
        shard.files = max(sim.plan.coarseness, ceil(shard.rows / MERGED_SAMPLES_MAX))
        shard.size_bytes = shard.games * decisions_per_game(shard.game) * SAMPLE_BYTES.value + shard.files * FILE_BYTES
        self.by_game[shard.game].append(shard)
        self._store(node, shard)
        if node.missing_bytes > 0:
            self._apply_retention(node)
        self._replicate(shard)
        if node.is_audited and sim.t >= self._archive_t:
            self._archive_t = sim.t + max(shard.size_bytes, ARCHIVE_FILE_BYTES) / ARCHIVE_BYTES_S
            self._copy(shard, sim.owner, "archive")
        if node.is_guest and not node.is_audited:
            sim.verification.verify_first(shard)
        else:
            node.announce(shard)

    def hand_over(self, node: "FakeNode") -> None:
        """Copy again what a node holds that is leaving or has gone."""
        for shard in list(self.held[node.name]):
            self._replicate(shard)
        if node.is_audited and node.reachable:  # only the traffic counts, since no simulated rental follows this one
            for game in self.by_game:
                own_bytes = sum(
                    copy.size_bytes for copy in self.held[node.name].values() if copy.own and copy.game == game
                )
                node.link.send(self._sim.owner.link, self._sim.t, min(own_bytes, HANDOVER_BYTES), "archive")

    def erase(self, node: "FakeNode") -> None:
        """A machine has been destroyed with its disk."""
        for shard in list(self.held[node.name]):
            self._delete(node, shard)

    def fetch_replay_window(self, task: TrainingTask, node: "FakeNode") -> tuple[list[Shard], float]:
        """Bring a run's shards to a machine; return its window, and when the machine has what it reads."""
        sim, choice, listed = self._sim, ShardSelector.from_run(task), self._list_usable(task.game)
        chosen = choice.select_shards(choice.order_by_priority(listed))
        window, rows = [], 0
        for shard in listed:
            if rows + shard.rows / 2 > choice.window_samples and window:
                break
            window.append(shard)
            rows += shard.rows
        listing_bytes = LISTING_BYTES * sum(shard.files * len(shard.holders) for shard in listed)
        missing = [shard for shard in chosen if node.name not in shard.holders]
        calls = len(sim.living.nodes) + 2 * sum(shard.files for shard in missing)
        listed_t = node.link.down.carry(sim.t, listing_bytes, "lists")
        arrived_t = max((self._copy(shard, node, "windows") for shard in missing), default=listed_t)
        return window, max(arrived_t, listed_t + calls * sim.plan.round_trip_s / AT_ONCE)

    def record_run(self, task: TrainingTask, window: list[Shard]) -> None:
        """A run has completed."""
        rows = sum(shard.rows for shard in window)
        for shard in window:
            shard.draws += task.steps * task.batch / rows

    def _list_usable(self, game: str) -> list[Shard]:
        """What a trainer can fetch now, newest first."""
        sim, start, listed = self._sim, replay_window_start(self._sim.state, game), []
        reachable = {name for name, node in sim.nodes.items() if node.reachable}
        for shard in reversed(self.by_game[game]):
            if shard.at < start:
                break
            is_valid = shard.is_usable and shard.fault != "winners"  # a run replays its games
            if is_valid and shard.maker not in sim.verification.withdrawn and not reachable.isdisjoint(shard.holders):
                listed.append(shard)
        return listed

    def _replicate(self, shard: Shard) -> None:
        sim, living = self._sim, self._sim.living
        holders = [name for name in shard.holders if sim.nodes[name].reachable]
        if not holders or shard.maker in sim.verification.withdrawn:
            return
        budget = self._copy_budgets[shard.maker]
        if sim.nodes[shard.maker].is_audited:
            must_survive = shard.maker in living.draining and shard.at >= unread_shards_start(sim.state, shard.game)
            is_copied = shard.maker in holders and (must_survive or budget.fill_fraction(sim.t))
            names = living.guest_ring.successors([shard.maker]) if is_copied else ()
        else:
            names = choose_copy_targets(
                shard, [(name, self.held[name][shard]) for name in holders], living.without_audited_guests
            )
        for name in sorted(names):
            if name not in shard.holders and sim.nodes[name].reachable:
                self._copy(shard, sim.nodes[name], "copies")
                budget.spend(shard.size_bytes, sim.t)

    def _copy(self, shard: Shard, receiver: "FakeNode", purpose: str) -> float:
        sim = self._sim
        sender = next((sim.nodes[name] for name in shard.holders if sim.nodes[name].reachable), None)
        if sender is None:
            return sim.t
        self._store(receiver, shard)
        return sender.link.send(receiver.link, sim.t, shard.size_bytes, purpose)

    def _store(self, node: "FakeNode", shard: Shard) -> None:
        shard.holders.append(node.name)
        self.held[node.name][shard] = Replica(shard, shard.game, shard.at, shard.size_bytes, node.name == shard.maker)
        node.volume.add(shard.size_bytes, shard.files)

    def _delete(self, node: "FakeNode", shard: Shard) -> None:
        shard.holders.remove(node.name)
        del self.held[node.name][shard]
        node.volume.remove(shard.size_bytes, shard.files)

    def _apply_retention(self, *only: "FakeNode") -> None:
        sim = self._sim
        starts = {game: replay_window_start(sim.state, game) for game in self.by_game}
        for node in only or sim.nodes.values():
            held = self.held[node.name]
            if node.up and node.is_audited:
                training = {attempt.job.game for attempt in node.running.values() if attempt.run}
                unused = [copy for copy in held.values() if copy.game not in training or copy.at < starts[copy.game]]
                for replica in choose_guest_evictions(unused, starts, node.missing_bytes):
                    self._delete(node, replica.shard)
            elif node.up and node.missing_bytes > 0:
                rows = {game: sim.state.learner(game).total_data.rows for game in self.by_game}
                new = {game: sim.state.learner(game).untrained_data.rows for game in self.by_game}
                for shard in find_expired_shards(held, (), rows, new):
                    if node.missing_bytes > 0:
                        self._delete(node, shard)
