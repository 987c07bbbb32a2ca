"""Shows a local cluster as JSON lines; plain lines and the live display are those of loop_screen.py."""

from collections.abc import Callable
from typing import TextIO

from managers.state.records.base import StateRecord
from p2p.cli.loop_screen import BackgroundWriter, JsonLinesDisplay
from p2p.cli.up_view import describe_liveness
from p2p.local_cluster.cluster_view import (
    LocalClusterView,
    describe_missing_champions,
    installed_champion,
    running_jobs,
)

REPEAT_S = 5.0  # between two JSON lines on the cluster when nothing changes


class NodeJsonLine(StateRecord):
    """A node in a line of JSON."""

    node_id: str
    address: str
    data_dir: str
    process: str  # running, starting, starts again, given up, ended
    pid: int | None
    alive: str  # yes, halted, failing, or why it is not responding
    role: str | None
    cores: int
    jobs: int
    games_per_h: float | None
    installed: dict[str, str]  # digest of the champion that is installed, by game
    restarts: int


class ClusterJsonLine(StateRecord):
    """The cluster in a line of JSON."""

    at: float  # unix seconds
    event: str = "cluster"
    uptime_s: float
    leader_id: str | None
    epoch: int
    cluster_ids: tuple[str, ...]  # one, once the nodes have found each other
    games_per_s: float | None
    champions: dict[str, str]
    missing: tuple[str, ...]  # what is missing until every node has a champion of every game
    nodes: tuple[NodeJsonLine, ...]


class JsonClusterDisplay(JsonLinesDisplay[LocalClusterView]):
    """Prints the state of the cluster between the outcomes and messages."""

    def __init__(self, writer: BackgroundWriter, out: TextIO, wall: Callable[[], float]) -> None:
        super().__init__(writer, out, wall)
        self._shown: tuple[object, ...] = ()
        self._shown_at = 0.0

    def show(self, view: LocalClusterView, /) -> None:
        """Print the cluster if a node's state has changed or REPEAT_S have passed."""
        line = build_cluster_json_line(view, self._wall())
        standing = (line.leader_id, line.missing, *((it.pid, it.process, it.alive, it.role) for it in line.nodes))
        if standing != self._shown or view.uptime_s - self._shown_at >= REPEAT_S:
            self._shown, self._shown_at = standing, view.uptime_s
            self._print_record(line)


class FinalJsonLine(StateRecord):
    """The last line of JSON."""

    event: str = "ended"
    code: int
    reached: bool  # whether the goal of --until-champion was reached
    seconds: float
    cpu_s: float  # of all processes that were started
    files: dict[str, tuple[str, ...]]  # canonical nets by game


def build_cluster_json_line(view: LocalClusterView, at: float) -> ClusterJsonLine:
    """The state of a cluster as a record."""
    leading = view.leader_status
    return ClusterJsonLine(
        at=at,
        uptime_s=view.uptime_s,
        leader_id=None if leading is None else leading.leader_id,
        epoch=0 if leading is None else leading.epoch,
        cluster_ids=view.cluster_ids,
        games_per_s=view.games_per_s,
        champions={} if leading is None else {game: it.sha256 for game, it in leading.champions.items()},
        missing=tuple(describe_missing_champions(view)),
        nodes=tuple(
            NodeJsonLine(
                node_id=node.plan.name,
                address=node.plan.address,
                data_dir=str(node.plan.folder),
                process=node.process,
                pid=node.pid,
                alive=describe_liveness(node),
                role=None if node.status is None else node.status.role,
                cores=node.plan.cores,
                jobs=len(running_jobs(node)),
                games_per_h=view.games_per_h(node),
                installed={game: it for game in view.games if (it := installed_champion(node, game)) is not None},
                restarts=node.restarts,
            )
            for node in view.nodes
        ),
    )
