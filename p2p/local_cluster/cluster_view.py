"""The state of a local cluster at one moment, and what can be derived from it. Pure.

Facts about the cluster come from the leader's status, or without a leader from any node that answers; facts about a
node come from its own status.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from managers.events.outcomes import short
from managers.report.status_records import JobStatusRow, Status
from p2p.local_cluster.plan import NodePlan

GAMES_LINE = re.compile(r'ringrift_games_synced_total\{host="([^"\\]*)"\} ([0-9.eE+]+)')


@dataclass(frozen=True, slots=True)
class NodeView:
    """The state of one node."""

    plan: NodePlan
    process: str  # state of its process: starting, running, starts again, ...
    pid: int | None
    restarts: int
    status: Status | None  # its latest response; None: it is not responding
    no_answer_reason: str = ""  # why it is not responding
    games_per_h: float | None = None


@dataclass(frozen=True, slots=True)
class LocalClusterView:
    """The state of all nodes."""

    nodes: tuple[NodeView, ...]
    games: tuple[str, ...]  # configurations that are trained
    uptime_s: float
    goal: str = ""  # what the cluster runs until; "": no goal
    ready: str = ""  # once the goal is reached and the cluster continues: where to play its champion
    kernels: str = ""  # latest output of the compiler while it runs

    @property
    def leading(self) -> Status | None:
        """The status of the leader, or without one of any node that answers; None if none does."""
        statuses = [node.status for node in self.nodes if node.status is not None]
        return max(statuses, key=lambda it: (it.role == "leader", it.epoch), default=None)

    @property
    def clusters(self) -> tuple[str, ...]:
        """The ids of the clusters that the nodes belong to: one, once they have found each other."""
        ids = (node.status.cluster_id for node in self.nodes if node.status is not None)
        return tuple(dict.fromkeys(it for it in ids if it))

    @property
    def games_per_s(self) -> float | None:
        """Selfplay games per second of all nodes together; None if not measured yet."""
        rates = [node.games_per_h for node in self.nodes if node.games_per_h is not None]
        return sum(rates) / 3600 if rates else None


def missing_champions(view: LocalClusterView) -> Iterator[str]:
    """What is missing until every game has a champion that every node has installed."""
    leading = view.leading
    if leading is None:
        yield "no node has responded yet"
        return
    for game in view.games:
        champion = leading.champions.get(game)
        if champion is None:
            yield f"{game} has no champion yet"
            continue
        late = [node.plan.name for node in view.nodes if installed(node, game) != champion.sha256]
        if late:
            yield f"the {game} champion {short(champion.sha256)} is not installed on {', '.join(late)}"


def installed(node: NodeView, game: str) -> str | None:
    """The digest of the champion if a node says that it has installed it; None if it has none, or an older one."""
    status = node.status
    champion = None if status is None else status.champions.get(game)
    if status is None or champion is None:
        return None
    where = status.model_distribution.get(champion.sha256)
    return champion.sha256 if where is not None and node.plan.name in where.nodes else None


def own_jobs(node: NodeView) -> Sequence[JobStatusRow]:
    """The jobs that run on a node, from its own status: only that has their latest progress."""
    status = node.status
    return () if status is None else [it for it in status.jobs if it.node == node.plan.name and it.status == "running"]


def games_of(metrics: str, node: str) -> int | None:
    """Read from a node's metrics how many games it has played; None if they do not say."""
    for line in metrics.splitlines():
        found = GAMES_LINE.fullmatch(line.strip())
        if found is not None and found[1] == node:
            return int(float(found[2]))
    return None
