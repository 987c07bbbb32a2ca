"""Renders a local cluster for a terminal: champions and jobs first, then the nodes, then what is waiting."""

from collections.abc import Hashable, Iterator

from rich.console import Group, RenderableType
from rich.text import Text

from managers.events.transition_text import short_digest
from managers.report.learning.milestones import format_short_duration
from managers.report.status_records import NodeStatus
from managers.state.printable_line import one_line
from p2p.cli.loop_view import (
    RECENT_MAX,
    StatusRenderer,
    format_forecasts,
    format_outcome,
    format_waits,
    games_table,
    render_advice,
    render_section,
    summarize_games,
)
from p2p.cli.table import DASH, TerminalTable
from p2p.local_cluster.cluster_view import (
    LocalClusterView,
    NodeView,
    describe_missing_champions,
    installed_champion,
    running_jobs,
)

COLUMNS = ("node", "role", "address", "alive", "cores", "jobs", "games/h", "installed", "restarts")
NUMERIC_COLUMNS = frozenset({"cores", "jobs", "games/h", "restarts"})
STARTING = "starting the nodes"
BUSY_MAX = 8  # jobs that are shown
LIVENESS_LABELS = {
    "starts again": "restarting",
    "given up": "failed",
    "ends": "stopping",
    "does not end": "not stopping",
}


def render_cluster(view: LocalClusterView) -> RenderableType:
    """Render the whole cluster."""
    if view.is_starting:
        return Group(_render_header(view), Text(STARTING))
    leading = view.leader_status
    parts: list[RenderableType] = [_render_header(view)]
    if leading is not None:
        parts += [*render_advice(leading), games_table(leading), render_section("expected", format_forecasts(leading))]
        parts.append(render_section("busy", list(_format_running_jobs(view))))
    parts += [
        _render_nodes_table(view),
        render_section("leader", [describe_leader(view)]),
        render_section("waiting", _format_cluster_waits(view, leading)),
    ]
    if leading is not None:
        parts.append(render_section("recent", [format_outcome(it) for it in leading.recent[-RECENT_MAX:]]))
    return Group(*parts)


def describe_leader(view: LocalClusterView) -> str:
    """Describe who leads."""
    leading = view.leader_status
    if leading is None:
        return "none: no node has responded yet"
    if len(view.cluster_ids) > 1:
        clusters = f"they are in {len(view.cluster_ids)} clusters"
        return f"the nodes have not found each other: {clusters}; showing {leading.node_id}"
    if leading.leader_id is None:
        return f"none yet; {leading.node_id} is shown"
    term = "" if leading.term is None else f", term {leading.term}"
    return f"{leading.leader_id}, epoch {leading.epoch}{term}"


def summarize_cluster(view: LocalClusterView) -> dict[Hashable, str]:
    """Summarise the cluster in plain lines."""
    lines = [view.kernels] if view.kernels else []
    if view.is_starting:
        return {line: line for line in (STARTING, *lines)}
    leading, responding = view.leader_status, sum(node.status is not None for node in view.nodes)
    lines.append(f"{responding} of {len(view.nodes)} nodes responding; leader: {describe_leader(view)}")
    lines += [f"{node.plan.name}: {_liveness_label(node)}" for node in view.nodes if not node.is_healthy]
    if view.goal and leading is not None and leading.champions:
        lines += describe_missing_champions(view)
    summary: dict[Hashable, str] = {line: line for line in lines}
    return summary if leading is None else summary | summarize_games(leading)


def describe_liveness(node: NodeView) -> str:
    """Whether a node is responding, or why not."""
    if node.status is None:
        return node.process if node.process != "running" else node.silence_reason
    health = node.status.health
    return "yes" if health.status == "ok" else health.status


def _liveness_label(node: NodeView) -> str:
    """`describe_liveness` for people; the JSON output keeps the values that programs know."""
    text = describe_liveness(node)
    return LIVENESS_LABELS.get(text, text)


def _render_header(view: LocalClusterView) -> Text:
    header = Text(f"RingRift local cluster of {len(view.nodes)}", "bold")
    rate = "" if view.games_per_s is None else f", {view.games_per_s:.2f} games/s"
    aim = f", until there is {view.goal}" if view.goal else ""
    header.append(f"  up {format_short_duration(view.uptime_s)}{rate}{aim}", "dim")
    if view.ready:
        header.append(f"\n{view.ready}", "bold magenta")
    leading = view.leader_status
    if leading is not None and leading.halt is not None:
        text = one_line(f"halted by {leading.halt.by}: {leading.halt.reason}")
        header.append(f"\n{text}; resume with `ringrift loop --resume --data-dir {leading.data_dir}`", "bold yellow")
    return header


def _format_running_jobs(view: LocalClusterView) -> Iterator[str]:
    """Running jobs with their progress, as their own nodes report it; training and gauntlets come first."""
    found = [(node.plan.name, job) for node in view.nodes for job in running_jobs(node)]
    found.sort(key=lambda it: it[1].kind == "selfplay")
    yield from (f"{name}: {job.kind} of {job.game}: {job.progress or 'starting'}" for name, job in found[:BUSY_MAX])


def _format_cluster_waits(view: LocalClusterView, leading: NodeStatus | None) -> list[str]:
    lines = list(describe_missing_champions(view)) if view.goal else []
    if leading is not None:
        lines += format_waits(leading)
    return [*lines, view.kernels] if view.kernels else lines


def _render_nodes_table(view: LocalClusterView) -> TerminalTable:
    table = TerminalTable(*COLUMNS, right=NUMERIC_COLUMNS)
    for node in view.nodes:
        table.add_row(*_format_node_cells(view, node))
    return table


def _format_node_cells(view: LocalClusterView, node: NodeView) -> tuple[str, ...]:
    status, rate = node.status, view.games_per_h(node)
    nets = [short_digest(sha256) for game in view.games if (sha256 := installed_champion(node, game)) is not None]
    return (
        node.plan.name,
        DASH if status is None else status.role,
        node.plan.address,
        _liveness_label(node),
        f"{node.plan.cores}",
        f"{len(running_jobs(node))}",
        DASH if rate is None else f"{rate:.0f}",
        " ".join(nets) or DASH,
        f"{node.restarts}",
    )


CLUSTER_RENDERER = StatusRenderer(render_cluster, summarize_cluster, summary_s=5.0)
