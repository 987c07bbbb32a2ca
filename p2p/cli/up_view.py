"""Renders a local cluster for a terminal: champions and jobs first, then the nodes, then what is waiting."""

from collections.abc import Hashable, Iterator

from rich.console import Group, RenderableType
from rich.text import Text

from managers.events.outcomes import short_digest
from managers.report.milestones import format_short_duration
from managers.report.status_records import NodeStatus
from managers.state.line import one_line
from p2p.cli.loop_view import (
    RECENT_MAX,
    Display,
    clock_line,
    expected_lines,
    games_table,
    section,
    sentences,
    summary_lines,
    wait_lines,
)
from p2p.cli.table import NOTHING, Table
from p2p.local_cluster.cluster_view import LocalClusterView, NodeView, installed, missing_champions, own_jobs

COLUMNS = ("node", "role", "address", "alive", "cores", "jobs", "games/h", "installed", "restarts")
NUMBERS = frozenset({"cores", "jobs", "games/h", "restarts"})
STARTING = "starting the nodes"
BUSY_MAX = 8  # jobs that are shown
SHOWN = {"starts again": "restarting", "given up": "failed", "ends": "stopping", "does not end": "not stopping"}


def view_of(view: LocalClusterView) -> RenderableType:
    """Render the whole cluster."""
    if view.is_starting:
        return Group(_render_header(view), Text(STARTING))
    leading = view.leading
    parts: list[RenderableType] = [_render_header(view)]
    if leading is not None:
        parts += [*sentences(leading), games_table(leading), section("expected", expected_lines(leading))]
        parts.append(section("busy", list(_busy(view))))
    parts += [_nodes(view), section("leader", [leader_line(view)]), section("waiting", _waits(view, leading))]
    if leading is not None:
        parts.append(section("recent", [clock_line(it) for it in leading.recent[-RECENT_MAX:]]))
    return Group(*parts)


def leader_line(view: LocalClusterView) -> str:
    """Describe who leads."""
    leading = view.leading
    if leading is None:
        return "none: no node has responded yet"
    if len(view.clusters) > 1:
        clusters = f"they are in {len(view.clusters)} clusters"
        return f"the nodes have not found each other: {clusters}; showing {leading.node_id}"
    if leading.leader_id is None:
        return f"none yet; {leading.node_id} is shown"
    term = "" if leading.term is None else f", term {leading.term}"
    return f"{leading.leader_id}, epoch {leading.epoch}{term}"


def lines_of(view: LocalClusterView) -> dict[Hashable, str]:
    """Summarise the cluster in plain lines."""
    lines = [view.kernels] if view.kernels else []
    if view.is_starting:
        return {line: line for line in (STARTING, *lines)}
    leading, responding = view.leading, sum(node.status is not None for node in view.nodes)
    lines.append(f"{responding} of {len(view.nodes)} nodes responding; leader: {leader_line(view)}")
    lines += [f"{node.plan.name}: {_shown(node)}" for node in view.nodes if not node.is_healthy]
    if view.goal and leading is not None and leading.champions:
        lines += missing_champions(view)
    summary: dict[Hashable, str] = {line: line for line in lines}
    return summary if leading is None else summary | summary_lines(leading)


def alive_text(node: NodeView) -> str:
    """Whether a node is responding, or why not."""
    if node.status is None:
        return node.process if node.process != "running" else node.silence_reason
    health = node.status.health
    return "yes" if health.status == "ok" else health.status


def _shown(node: NodeView) -> str:
    """`alive_text` for people; the JSON output keeps the values that programs know."""
    text = alive_text(node)
    return SHOWN.get(text, text)


def _render_header(view: LocalClusterView) -> Text:
    header = Text(f"RingRift local cluster of {len(view.nodes)}", "bold")
    rate = "" if view.games_per_s is None else f", {view.games_per_s:.2f} games/s"
    aim = f", until there is {view.goal}" if view.goal else ""
    header.append(f"  up {format_short_duration(view.uptime_s)}{rate}{aim}", "dim")
    if view.ready:
        header.append(f"\n{view.ready}", "bold magenta")
    leading = view.leading
    if leading is not None and leading.halt is not None:
        text = one_line(f"halted by {leading.halt.by}: {leading.halt.reason}")
        header.append(f"\n{text}; resume with `ringrift loop --resume --data-dir {leading.data_dir}`", "bold yellow")
    return header


def _busy(view: LocalClusterView) -> Iterator[str]:
    """Running jobs with their progress, as their own nodes report it; training and gauntlets come first."""
    found = [(node.plan.name, job) for node in view.nodes for job in own_jobs(node)]
    found.sort(key=lambda it: it[1].kind == "selfplay")
    yield from (f"{name}: {job.kind} of {job.game}: {job.progress or 'starting'}" for name, job in found[:BUSY_MAX])


def _waits(view: LocalClusterView, leading: NodeStatus | None) -> list[str]:
    lines = list(missing_champions(view)) if view.goal else []
    if leading is not None:
        lines += wait_lines(leading)
    return [*lines, view.kernels] if view.kernels else lines


def _nodes(view: LocalClusterView) -> Table:
    table = Table(*COLUMNS, right=NUMBERS)
    for node in view.nodes:
        table.add(*_cells(view, node))
    return table


def _cells(view: LocalClusterView, node: NodeView) -> tuple[str, ...]:
    status, rate = node.status, view.games_per_h(node)
    nets = [short_digest(sha256) for game in view.games if (sha256 := installed(node, game)) is not None]
    return (
        node.plan.name,
        NOTHING if status is None else status.role,
        node.plan.address,
        _shown(node),
        f"{node.plan.cores}",
        f"{len(own_jobs(node))}",
        NOTHING if rate is None else f"{rate:.0f}",
        " ".join(nets) or NOTHING,
        f"{node.restarts}",
    )


CLUSTER = Display(view_of, lines_of, summary_s=5.0)
