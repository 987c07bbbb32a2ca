"""Renders a local cluster: as a live display, as plain summary lines, or as JSON lines."""

import shlex
from collections.abc import Callable, Hashable, Iterator
from typing import TextIO

from pydantic import Field
from rich.console import Group, RenderableType
from rich.text import Text

from managers.report.text_format import count_with_noun, format_short_duration
from managers.state.printable_line import one_line
from managers.state.records.base import StateRecord
from p2p.cli.program_paths import add_program_paths, locate_program
from p2p.cli.views.displays import BackgroundWriter, JsonLinesDisplay
from p2p.cli.views.live_view import SummaryFeed, render_live_view
from p2p.cli.views.responsive_table import DASH, TerminalTable
from p2p.cli.views.status import render_section, summarize_game_configs
from p2p.local_cluster.status_snapshot import (
    LocalClusterSnapshot,
    LocalNodeSnapshot,
    describe_missing_champions,
    installed_champion,
    running_jobs,
)
from ringrift_core.evaluation.ratings.estimates import BundledNetResult

COLUMNS = ("node", "role", "address", "alive", "cores", "jobs", "games/h", "restarts")
NUMERIC_COLUMNS = frozenset({"cores", "jobs", "games/h", "restarts"})
STARTING = "starting the nodes"
BUSY_MAX = 8  # most running jobs that are shown
LIVENESS_LABELS = {
    "starts again": "restarting",
    "given up": "failed",
    "ends": "stopping",
    "does not end": "not stopping",
}
REPEAT_S = 5.0  # the cluster's JSON line is repeated at this interval while nothing changes


def render_cluster(view: LocalClusterSnapshot, summaries: SummaryFeed) -> RenderableType:
    """Render the whole cluster."""
    leader = view.leader_status
    if view.is_starting:
        return Group(_render_header(view), Text(STARTING))
    nodes = Group(_render_nodes_table(view), render_section("leader", [describe_leader(view)]))
    if leader is None:
        return Group(_render_header(view), nodes)
    missing = list(describe_missing_champions(view)) if view.goal and leader.champions else []
    details = [render_section("missing", missing), render_section("busy", list(_format_running_jobs(view))), nodes]
    return render_live_view(_render_header(view), leader, summaries.latest(leader), details)


def describe_leader(view: LocalClusterSnapshot) -> str:
    """Return the leader with its epoch and term, or why there is none."""
    leader = view.leader_status
    if leader is None:
        return "none: no node has responded yet"
    if len(view.cluster_ids) > 1:
        clusters = f"they are in {len(view.cluster_ids)} clusters"
        return f"the nodes have not found each other: {clusters}; showing {leader.node_id}"
    if leader.leader_id is None:
        return f"none yet; {leader.node_id} is shown"
    term = "" if leader.term is None else f", term {leader.term}"
    return f"{leader.leader_id}, epoch {leader.epoch}{term}"


def summarize_cluster(view: LocalClusterSnapshot) -> dict[Hashable, str]:
    """Summarise the cluster in plain lines."""
    lines = [view.kernels] if view.kernels else []
    if view.is_starting:
        return {line: line for line in (STARTING, *lines)}
    leader = view.leader_status
    responding = sum(node.status is not None for node in view.nodes)
    lines.append(f"{responding} of {len(view.nodes)} nodes responding; leader: {describe_leader(view)}")
    lines += [f"{node.plan.name}: {_liveness_label(node)}" for node in view.nodes if not node.is_healthy]
    if view.goal and leader is not None and leader.champions:
        lines += describe_missing_champions(view)
    summary: dict[Hashable, str] = {line: line for line in lines}
    if leader is not None:
        summary |= summarize_game_configs(leader)
    return {key: add_program_paths(line) for key, line in summary.items()}


def describe_liveness(node: LocalNodeSnapshot) -> str:
    """Return "yes" for a healthy node, and otherwise its state or the reason why it is not responding."""
    if node.status is None:
        return node.process if node.process != "running" else node.silence_reason
    health = node.status.health
    return "yes" if health.status == "ok" else health.status


def _liveness_label(node: LocalNodeSnapshot) -> str:
    """Reword the result of `describe_liveness` for people. The JSON output keeps the original values."""
    text = describe_liveness(node)
    return LIVENESS_LABELS.get(text, text)


def _render_header(view: LocalClusterSnapshot) -> Text:
    header = Text(f"RingRift on {count_with_noun(len(view.nodes), 'node')}", "bold")
    header.append(f"  up {format_short_duration(view.uptime_s)}, {view.nodes[0].plan.url}/dashboard", "dim")
    if view.ready:
        header.append(f"\n{view.ready}", "bold magenta")
    leader = view.leader_status
    if leader is not None and leader.halt is not None:
        text = one_line(f"halted by {leader.halt.by}: {leader.halt.reason}")
        command = f"{locate_program('ringrift')} loop --resume --data-dir {shlex.quote(leader.data_dir)}"
        header.append(f"\n{text}; resume with `{command}`", "bold yellow")
    return header


def _format_running_jobs(view: LocalClusterSnapshot) -> Iterator[str]:
    """Yield a line for each running job, with the progress that its own node reports. Selfplay comes last."""
    node_jobs = [(node.plan.name, job) for node in view.nodes for job in running_jobs(node)]
    node_jobs.sort(key=lambda node_job: node_job[1].kind == "selfplay")
    if view.kernels:
        yield view.kernels
    yield from (f"{name}: {job.kind} of {job.game}: {job.progress or 'starting'}" for name, job in node_jobs[:BUSY_MAX])


def _render_nodes_table(view: LocalClusterSnapshot) -> TerminalTable:
    table = TerminalTable(*COLUMNS, right=NUMERIC_COLUMNS)
    for node in view.nodes:
        table.add_row(*_format_node_cells(view, node))
    return table


def _installed_champions(view: LocalClusterSnapshot, node: LocalNodeSnapshot) -> dict[str, str]:
    digests = {game: installed_champion(node, game) for game in view.games}
    return {game: sha256 for game, sha256 in digests.items() if sha256 is not None}


def _format_node_cells(view: LocalClusterSnapshot, node: LocalNodeSnapshot) -> tuple[str, ...]:
    status = node.status
    rate = view.games_per_h(node)
    return (
        node.plan.name,
        DASH if status is None else status.role,
        node.plan.address,
        _liveness_label(node),
        f"{node.plan.cores}",
        f"{len(running_jobs(node))}",
        DASH if rate is None else f"{rate:.0f}",
        f"{node.restarts}",
    )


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
    cluster_ids: tuple[str, ...]  # has a single entry once the nodes have found each other
    games_per_s: float | None
    champions: dict[str, str]
    missing: tuple[str, ...]  # what is missing until every node has a champion of every game
    nodes: tuple[NodeJsonLine, ...]


class ClusterJsonLinesDisplay(JsonLinesDisplay[LocalClusterSnapshot]):
    """Prints the state of the cluster between the outcomes and messages."""

    def __init__(self, writer: BackgroundWriter, out: TextIO, wall: Callable[[], float]) -> None:
        super().__init__(writer, out, wall)
        self._shown: tuple[object, ...] = ()
        self._shown_at = 0.0

    def show_status(self, view: LocalClusterSnapshot, /) -> None:
        """Print the cluster if a node's state has changed or REPEAT_S have passed."""
        line = build_cluster_json_line(view, self._wall())
        state = (
            line.leader_id,
            line.missing,
            *((node.pid, node.process, node.alive, node.role) for node in line.nodes),
        )
        if state != self._shown or view.uptime_s - self._shown_at >= REPEAT_S:
            self._shown = state
            self._shown_at = view.uptime_s
            self._print_record(line)


class FinalJsonLine(StateRecord):
    """The last line of JSON."""

    event: str = "ended"
    code: int
    reached: bool  # whether the goal of --until-champion was reached
    seconds: float
    cpu_s: float  # CPU time of all processes that were started
    files: dict[str, tuple[str, ...]]  # canonical nets by game
    vs_bundled: dict[str, BundledNetResult] = Field(default_factory=dict)  # results of rated champions, by game


def build_cluster_json_line(view: LocalClusterSnapshot, at: float) -> ClusterJsonLine:
    """Return the state of a cluster as a record."""
    leader = view.leader_status
    return ClusterJsonLine(
        at=at,
        uptime_s=view.uptime_s,
        leader_id=None if leader is None else leader.leader_id,
        epoch=0 if leader is None else leader.epoch,
        cluster_ids=view.cluster_ids,
        games_per_s=view.games_per_s,
        champions={} if leader is None else {game: champion.sha256 for game, champion in leader.champions.items()},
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
                installed=_installed_champions(view, node),
                restarts=node.restarts,
            )
            for node in view.nodes
        ),
    )
