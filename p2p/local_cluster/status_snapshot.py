"""The state of a local cluster at one moment, and what can be derived from it. No I/O.

Facts about the cluster come from the leader's status, or without a leader from any node that responds; facts about a
node come from its own status. Nothing is measured here.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from managers.deciders.voter_policy import GROUP
from managers.events.records import ActivityLine, short_digest
from managers.report.diagnostics.problems import unpaused_games
from managers.report.status_records import JobStatusRow, NodeStatus
from p2p.local_cluster.launch_plan import NodeLaunchPlan
from ringrift_core.evaluation.ratings.estimates import BundledNetResult

STARTUP_S = 60.0  # time for all nodes to start and elect a leader, on a busy machine


@dataclass(frozen=True, slots=True)
class LocalNodeSnapshot:
    """The state of one node."""

    plan: NodeLaunchPlan
    process: str  # state of its process: starting, running, starts again, ...
    pid: int | None
    restarts: int
    status: NodeStatus | None  # its latest response; None: it is not responding
    silence_reason: str = ""  # why it is not responding

    @property
    def is_healthy(self) -> bool:
        """Whether it is responding and not failing."""
        return self.status is not None and self.status.health.status != "failing"


@dataclass(frozen=True, slots=True)
class LocalClusterSnapshot:
    """The state of all nodes."""

    nodes: tuple[LocalNodeSnapshot, ...]
    games: tuple[str, ...]  # configurations that are trained
    uptime_s: float
    goal: str = ""  # what the cluster runs until; "": no goal
    ready: str = ""  # where to play the champion, if the cluster keeps running after reaching its goal
    kernels: str = ""  # a note while the compiler runs
    has_started: bool = False  # whether an earlier snapshot has already seen the end of start-up

    @property
    def is_starting(self) -> bool:
        """Whether the nodes are still finding each other, so that a missing majority is no cause for alarm."""
        is_up = self.has_started or (all(node.is_healthy for node in self.nodes) and self._has_chosen_voters)
        return not is_up and self.uptime_s < STARTUP_S and not any(node.restarts for node in self.nodes)

    @property
    def _has_chosen_voters(self) -> bool:
        """Whether the Raft group is complete, or the cluster is too small to have one.

        New nodes are healthy at first, but lack a majority for some seconds while they become voters.
        """
        if len(self.nodes) < GROUP:
            return True
        return all(node.status is not None and len(node.status.voters) >= GROUP for node in self.nodes)

    @property
    def leader_status(self) -> NodeStatus | None:
        """The leader's status or, if there is no leader, that of any node that responds; None if none does."""
        statuses = [node.status for node in self.nodes if node.status is not None]
        return max(statuses, key=lambda status: (status.role == "leader", status.epoch), default=None)

    @property
    def cluster_games(self) -> tuple[str, ...]:
        """The games that the cluster trains, which it may have from an earlier start; `games` until a node responds."""
        status = self.leader_status
        if status is None or not status.games:
            return self.games
        return tuple(game.game for game in unpaused_games(status) or status.games)

    @property
    def bundled_results(self) -> dict[str, BundledNetResult]:
        """The results of the rated champions against the bundled net, by game."""
        games = () if self.leader_status is None else self.leader_status.games
        return {game.game: game.champion.vs_bundled for game in games if game.champion and game.champion.vs_bundled}

    @property
    def cluster_ids(self) -> tuple[str, ...]:
        """The ids of the clusters that the nodes belong to: one, once they have found each other."""
        ids = (node.status.cluster_id for node in self.nodes if node.status is not None)
        return tuple(dict.fromkeys(cluster_id for cluster_id in ids if cluster_id))

    @property
    def games_per_s(self) -> float | None:
        """Selfplay games per second of all nodes together; None if not measured yet."""
        games = () if self.leader_status is None else self.leader_status.games
        rates = [game.games_per_h for game in games if game.games_per_h is not None]
        return sum(rates) / 3600 if rates else None

    def games_per_h(self, node: LocalNodeSnapshot) -> float | None:
        """Return a node's selfplay games per hour, or None if that has not been measured yet.

        The rate comes from another node's status, because a node does not list itself among its peers.
        """
        if len(self.nodes) == 1:
            return None if self.games_per_s is None else 3600 * self.games_per_s
        statuses = (self.leader_status, *(peer.status for peer in self.nodes))
        rows = (row for status in statuses if status is not None for row in status.peers)
        return next((row.games_per_h for row in rows if row.node_id == node.plan.name), None)


class ActivityLineDeduplicator:
    """Picks the new outcomes out of the leader's statuses, so that each is shown once, even when the leader changes."""

    def __init__(self) -> None:
        self._shown: tuple[ActivityLine, ...] = ()

    def filter_new(self, status: NodeStatus | None) -> list[ActivityLine]:
        """The outcomes that are new since the last status."""
        if status is None:
            return []
        shown_lines = self._shown
        self._shown = status.recent
        return [line for line in status.recent if line not in shown_lines]


def describe_missing_champions(snapshot: LocalClusterSnapshot) -> Iterator[str]:
    """What is missing until every game has a champion that every node has installed."""
    leader_status = snapshot.leader_status
    if leader_status is None:
        yield "no node has responded yet"
        return
    bundled_games = {row.game for row in leader_status.games if row.champion and row.champion.kind == "bundled"}
    for game in snapshot.games:
        champion = leader_status.champions.get(game)
        if champion is None:
            yield f"{game} has no champion yet"
            continue
        if game in bundled_games:
            yield f"no net of {game} has beaten the bundled net yet"
            continue
        lagging_nodes = [node.plan.name for node in snapshot.nodes if installed_champion(node, game) != champion.sha256]
        if lagging_nodes:
            yield f"the {game} champion {short_digest(champion.sha256)} is not installed on {', '.join(lagging_nodes)}"


def installed_champion(node: LocalNodeSnapshot, game: str) -> str | None:
    """The digest of the champion if a node reports that it has installed it; None if it has none, or an older one."""
    status = node.status
    champion = None if status is None else status.champions.get(game)
    if status is None or champion is None:
        return None
    distribution = status.model_distribution.get(champion.sha256)
    return champion.sha256 if distribution is not None and node.plan.name in distribution.nodes else None


def running_jobs(node: LocalNodeSnapshot) -> Sequence[JobStatusRow]:
    """The jobs that run on a node, from its own status: only that has their latest progress."""
    status = node.status
    if status is None:
        return ()
    return [job for job in status.jobs if job.node == node.plan.name and job.status == "running"]
