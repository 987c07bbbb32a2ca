"""Shows a local cluster as plain lines or JSON lines; the live display is Picture in loop_screen.py."""

from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from typing import TextIO

from managers.events.outcomes import OutcomeLine
from managers.report.status_records import Status
from managers.state.line import one_line
from managers.state.record import StateRecord
from p2p.cli.loop_screen import ScreenWriter
from p2p.cli.loop_view import clock_line
from p2p.cli.up_view import alive_text, lines_of
from p2p.local_cluster.cluster_view import LocalClusterView, installed, missing_champions, own_jobs

SUMMARY_S = 30.0  # between two summaries in plain lines
PICTURE_S = 5.0  # between two JSON lines on the cluster when nothing changes


class NodeLine(StateRecord):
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


class ClusterLine(StateRecord):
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
    nodes: tuple[NodeLine, ...]


class NewOutcomes:
    """Picks the new outcomes out of the leader's statuses, so that each is shown once, even when the leader changes."""

    def __init__(self) -> None:
        self._shown: set[tuple[float, str, str]] = set()

    def of(self, status: Status | None) -> Iterator[OutcomeLine]:
        """The outcomes that are new since the last status."""
        recent = () if status is None else status.recent
        keys = {(it.at, it.event, it.text) for it in recent}
        yield from (it for it in recent if (it.at, it.event, it.text) not in self._shown)
        self._shown = keys if status is not None else self._shown


class PlainClusterScreen:
    """Prints outcomes as lines, and a summary every SUMMARY_S."""

    def __init__(self, writer: ScreenWriter, out: TextIO) -> None:
        self._writer = writer
        self._out = out
        self._news = NewOutcomes()
        self._summed_at: float | None = None

    def show(self, view: LocalClusterView) -> None:
        """Print new outcomes, and a summary if it is time for one."""
        for outcome in self._news.of(view.leading):
            self.show_message(clock_line(outcome))
        if self._summed_at is None or view.uptime_s - self._summed_at >= SUMMARY_S:
            self._summed_at = view.uptime_s
            for line in lines_of(view):
                self.show_message(line)

    def show_message(self, text: str) -> None:
        """Print a message as a line."""
        line = one_line(text)
        self._writer.put(lambda: print(line, file=self._out, flush=True))


class JsonClusterScreen:
    """Prints outcomes, messages and the state of the cluster as JSON objects, one per line."""

    def __init__(self, writer: ScreenWriter, out: TextIO, wall: Callable[[], float]) -> None:
        self._writer = writer
        self._out = out
        self._wall = wall
        self._news = NewOutcomes()
        self._shown: tuple[object, ...] = ()
        self._shown_at = 0.0

    def show(self, view: LocalClusterView) -> None:
        """Print new outcomes, and the cluster if a node's state has changed or PICTURE_S have passed."""
        for outcome in self._news.of(view.leading):
            self._print(outcome)
        line = cluster_line(view, self._wall())
        standing = (line.leader_id, line.missing, *((it.pid, it.process, it.alive, it.role) for it in line.nodes))
        if standing != self._shown or view.uptime_s - self._shown_at >= PICTURE_S:
            self._shown, self._shown_at = standing, view.uptime_s
            self._print(line)

    def show_message(self, text: str) -> None:
        """Print a message as an outcome with the event `said`."""
        self._print(OutcomeLine(at=self._wall(), event="said", weight="step", text=text))

    def _print(self, record: StateRecord) -> None:
        line = record.model_dump_json()
        self._writer.put(lambda: print(line, file=self._out, flush=True))


class EndLine(StateRecord):
    """The last line of JSON."""

    event: str = "ended"
    code: int
    reached: bool  # whether the goal of --until-champion was reached
    seconds: float
    cpu_s: float  # of all processes that were started
    files: dict[str, tuple[str, ...]]  # canonical nets by game


def cluster_line(view: LocalClusterView, at: float) -> ClusterLine:
    """The state of a cluster as a record."""
    leading = view.leading
    return ClusterLine(
        at=at,
        uptime_s=view.uptime_s,
        leader_id=None if leading is None else leading.leader_id,
        epoch=0 if leading is None else leading.epoch,
        cluster_ids=view.clusters,
        games_per_s=view.games_per_s,
        champions={} if leading is None else {game: it.sha256 for game, it in leading.champions.items()},
        missing=tuple(missing_champions(view)),
        nodes=tuple(
            NodeLine(
                node_id=node.plan.name,
                address=node.plan.address,
                data_dir=str(node.plan.folder),
                process=node.process,
                pid=node.pid,
                alive=alive_text(node),
                role=None if node.status is None else node.status.role,
                cores=node.plan.cores,
                jobs=len(own_jobs(node)),
                games_per_h=node.games_per_h,
                installed={game: it for game in view.games if (it := installed(node, game)) is not None},
                restarts=node.restarts,
            )
            for node in view.nodes
        ),
    )


def wall() -> float:
    """Unix seconds."""
    return datetime.now(UTC).timestamp()
